// FileLockStore: the `filesystem` lock provider. It tracks, renews and releases the lock files that this process
// holds.
//
// A lock file holds a token: the owner, the time of the last renewal, and the kind of lock (exact or tree). A token is
// stale if it is not renewed in time. The names and contents of the files are those of upstream, OpenViking's own
// module (docs/internals/formats.md), so upstream and RAGFS exclude each other.
//
// To take a lock: search for conflicts (probe()), then create the lock file exclusively and search again (acquire()).
// lock_planner.h explains why that excludes other processes.
// A "grant" is a request that acquire() or adopt() has satisfied. An owner that locks the same path twice has two
// grants. The grants of one owner share their lock files, which are therefore reference-counted.
//
// Location of lock files:
// - Only "shared" mounts, which other processes can reach, get lock files.
// - A directory's lock file is inside the directory. Other paths have a "sidecar", a lock file in their parent
//   directory (lock_names.h).
// - A tree lock also needs a lock file in the root of each shared mount below its path. Another process may have
//   mounted only that inner backend, and could not see a lock file outside it.
// - A lock set reports the names of its lock files to its holder, who needs them for a handoff. Its requests therefore
//   carry the name in LockRequest::lock_path, and probe() updates it. An "automatic lock", which protects a single
//   mutation, leaves that field empty, and LockPlanner chooses the file.
//
// A handoff passes a lock set to another process without releasing it:
// 1. The holder calls park(), which writes the plain owner ID to the token. It continues to renew the "parked" token.
// 2. Another process calls adopt(), which appends its suffix (lock_token.h) to that ID with a compare-and-swap.
//    Only one adopter can succeed. resume() does the same in the process that parked the token.
// 3. The previous holder's next renewal finds the token changed. That process then treats the lock as lost.
// An adopter can hand the lock set off again, because step 1 removes its suffix.
//
// Thread-safety: all methods may be called from any thread; no mutex is held across I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/locks/manager/lock_file_io.h"
#include "ragfs/locks/manager/lock_planner.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/locks/manager/renewal_queue.h"

namespace ragfs {

class HeldLockFile;  // held_lock_file.h has the states of a lock file

class FileLockStore final : public LockStore {
  using File = HeldLockFile;
  using FilePtr = std::shared_ptr<File>;

 public:
  // See LockFileIo for the arguments.
  FileLockStore(std::shared_ptr<MountTable> table, std::shared_ptr<MountTable> backends, int64_t expire_ms)
      : io_(std::move(table), std::move(backends), expire_ms) {}

  // Whether a lock of `path` gets a lock file.
  bool is_shared(std::string_view path) const { return io_.is_shared(path); }

  LockOutcome probe(Requests& requests, const std::string& owner) override;
  // Also returns the backend's error if the lock file cannot be created.
  LockOutcome acquire(const Requests& requests, const std::string& owner) override {
    return acquire_files(requests, owner, /*refresh=*/nullptr);
  }
  LockOutcome acquire_and_refresh(const Requests& requests, const std::string& owner,
                                  const CacheRefresh& refresh) override {
    return acquire_files(requests, owner, &refresh);
  }
  void release(const Requests& requests, const std::string& owner) override;
  Result<bool> is_locked(const std::string& path, bool ignore_stale) override;
  LockOutcome find_holder(const Requests& requests) override;
  uint64_t stale_removed() const override { return io_.stale_removed(); }
  void renew_all(const Cancellation& stop) override;
  void cancel_renewals() override;
  LockStatus renew(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> verify(const Requests& requests, const std::string& owner) override;
  int64_t renewed_at_ns(const Requests& requests, const std::string& owner) const override;
  void expect_adoption(const std::string& owner) override;
  Parked park(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> resume(const Requests& requests, const std::string& owner) override;
  void stop_renewing(const Requests& requests, const std::string& owner) override;
  Result<std::optional<Requests>> adopt(const LockHandoff& handoff) override;

  // Keeps this store's locks valid while the directory that contains their files is removed or renamed.
  //
  // The lock files inside the directory disappear with it; they are then "displaced". They are not renewed while this
  // object exists, because a renewal could create such a file again. Afterwards, a renewal restores each displaced file
  // whose directory exists. Until the lock file of the removed directory itself is restored, a "guard" holds that lock:
  // a sidecar, which is outside the directory.
  class Removal {
   public:
    Removal() = default;
    Removal(Removal&&) noexcept = default;
    Removal& operator=(Removal&&) = delete;
    ~Removal();

    // Empties the directory if it contains only stale lock files and those of this store. Returns whether it did.
    bool remove_lock_files();
    // Call this after the directory has been removed. In an object store, it records that the directory's own lock file
    // is gone, so that the destructor and the release need not send requests for that file.
    void removed();
    // Removes the lock files that a rename has carried to `target`.
    void renamed_to(PathView target);

   private:
    friend class FileLockStore;
    // Creates the guard for `file`, which is the lock file of the removed directory itself. The caller must hold an
    // Exclusive for `file`.
    Result<void> guard(File& file);

    FileLockStore* store_ = nullptr;
    std::string dir_;
    std::vector<FilePtr> files_;
  };
  // Errors: as acquire(); lock_conflict if a competing process does not withdraw its lock file.
  Result<Removal> begin_removal(PathView dir);

 private:
  class Exclusive;  // scoped lock of one File; unlike mutex_, it is held across I/O
  // One use of a lock file by a grant. The file's token is a tree lock while any of its references has `tree` set.
  struct Reference {
    FilePtr file;
    bool tree = false;
  };
  using References = std::vector<Reference>;
  // One lock of a handoff, with the tokens that were read from its files.
  struct Offer {
    LockRequest request;
    std::vector<std::pair<LockTarget, LockToken>> files;
    References adopted;
  };
  enum class Restored : uint8_t {
    written,
    no_place_yet,  // no directory or no room; the file stays displaced, and the next renewal tries again
    taken_by_other,
  };
  enum class Written : uint8_t {
    replaced,  // an existing token was replaced; the invalidation log does not show such a write
    created,
  };
  using GrantKey = std::tuple<std::string, uint64_t, std::string, bool, std::string>;  // owner and request

  static GrantKey key_of(const LockRequest& request, const std::string& owner);
  // Resets the `hints` of each request. Sets `has_parent` if it finds a lock file of this store in place below the
  // parent directory, because that file proves that the directory exists.
  void reset_hints(Requests& requests) const;
  // `refresh` may be nullptr.
  LockOutcome acquire_files(const Requests& requests, const std::string& owner, const CacheRefresh* refresh);
  // Creates the files of `targets`, and searches for conflicts. Sets `references` as create_all() does.
  LockOutcome create_and_confirm(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                                 const CacheRefresh* refresh, References& references);
  // Creates the lock files of `targets`. For each file that it has attached, it sets the element of `references` with
  // the same index. It does so even if it fails on another file, so that the caller can detach the attached files.
  LockOutcome create_all(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                         References& references);
  // Adds a reference to the lock file of `target`, and creates that file unless `owner` already holds it. Returns
  // nullptr if the file belongs to another owner.
  Result<FilePtr> attach(const LockTarget& target, const std::string& owner);
  // Like attach(), for an adoption: takes over the existing file by replacing its token `adopted`.
  Result<FilePtr> attach_adopted(const LockTarget& target, const std::string& owner, const LockToken& adopted);
  // The common part of attach() and attach_adopted(). `write_token(file, is_new)` writes the token and returns a
  // Result<LockStatus>.
  template <typename WriteToken>
  Result<FilePtr> add_reference(const LockTarget& target, const std::string& owner, const WriteToken& write_token);
  // Drops a reference. Dropping the last reference removes the lock file, unless `parked` is true; the file then
  // remains for another process to adopt.
  void detach(const Reference& reference, bool parked);
  // `granted` has one element per request.
  void add_grants(const Requests& requests, const std::string& owner, std::vector<References> granted);
  // Erases one grant per request and detaches its references.
  void end_grants(const Requests& requests, const std::string& owner, bool parked);
  // Returns the first grant of `owner` in grants_. If `owner` has none, the result is another owner's grant or end(),
  // so the caller must check it.
  std::map<GrantKey, References>::const_iterator first_grant_of(const std::string& owner) const RAGFS_REQUIRES(mutex_) {
    return grants_.lower_bound({owner, 0, "", false, ""});
  }
  // Like LockFileIo::create(). If a handoff names the file, it also makes the LockFileCache forget the new token,
  // because another process could adopt that token without the cache noticing.
  Result<void> create_file(const File& file, const LockToken& token, bool make_parents);
  void forget_offers_unless_granted(const std::string& owner);
  // Returns the lock files of `requests`.
  References references_of(const Requests& requests, const std::string& owner) const;
  // Calls `test` for the lock files of `requests`, and returns `held` if every call returns `held`. In an object store,
  // the calls run in parallel.
  Result<LockStatus> all_files(const Requests& requests, const std::string& owner,
                               const std::function<Result<LockStatus>(File&)>& test);
  // The suffix of the tokens that this store adopts in the mount of `file`.
  std::string adopter_suffix_in(std::string_view file) const;
  bool is_expired(const LockToken& token) const;
  // Whether the token has expired, or its process has provably exited.
  bool has_dead_holder(const std::string& file, const LockToken& token) const;
  // Whether `token` was left by an earlier run of a job that this process has resumed. `token` was found where `file`
  // was to be created, and has the same owner ID.
  bool is_left_over(const File& file, const LockToken& token) const;
  bool is_adoptable(const std::string& file, const LockToken& token, const std::string& owner) const;
  // Reads the tokens of the handoff's lock `lock_path`. Returns nothing if that lock cannot be adopted.
  Result<std::optional<Offer>> read_offer(const LockHandoff& handoff, const std::string& lock_path) const;
  // Adopts the lock files of `offer`, and adds them to Offer::adopted. Returns `lost` if a token has changed since
  // read_offer() read it.
  Result<LockStatus> accept(Offer& offer, const std::string& owner);
  // Undoes accept().
  void offer_again(const Offer& offer);

  // The caller of each of the following methods must hold an Exclusive for `file`.
  //
  // Creates the lock file of a new File. Returns `lost` if that file already exists and belongs to another holder.
  Result<LockStatus> create(File& file, const LockTarget& target);
  // Replaces the token `found`, which has the same owner ID, by a token with this store's adopter suffix. Returns
  // `lost` if the file no longer holds `found`.
  Result<LockStatus> take_over(File& file, const LockToken& found);
  // Counts one reference as parked, and offers the token for adoption by removing its suffix. An adopted token keeps
  // its suffix while another job of this process still uses it.
  Parked park_reference(File& file);
  // Offers the token for adoption if all references are parked and the token still has a suffix. park_reference()
  // leaves the suffix if the token is in use or the disk is full.
  void finish_parking(File& file);
  // Takes or renews the substitute: the kernel lock that replaces `file` while the disk is full. Returns true on
  // success.
  bool take_substitute(File& file);
  // Renews the guard and the substitute of `file`, if it has them. They hold the lock while the file itself is missing.
  Result<LockStatus> renew_stand_ins(File& file, const Cancellation* stop);
  // Writes a token with the current time.
  Result<LockStatus> rewrite(File& file, const std::string& token_owner, const Cancellation* stop = nullptr);
  // Creates a displaced file again, which rewrite() has found missing.
  Result<Restored> restore(File& file, const LockToken& token);
  // The last step of rewrite(), after the token was written. If the previous token had expired or the file was missing
  // (HeldLockFile::has_gap()), searches for conflicts again, and returns `lost` if there is one.
  LockStatus confirm(File& file, Written written);
  // Calls forget(), and returns `lost`.
  LockStatus lose(File& file);
  // Releases the guard of `file`, if any: the second lock file that a Removal creates beside the directory.
  void drop_guard(File& file);
  // Puts `file` into the state `ended` and erases it from files_. Does nothing if it is already in that state.
  void forget(File& file);

  LockFileIo io_;
  const LockPlanner planner_{io_};
  const std::string adopter_suffix_ = adopter_suffix();  // for mounts without KernelLocks
  const int64_t opened_ns_ = Clock::system().wall_ns();
  mutable Mutex mutex_;
  CondVar idle_;  // notified when an Exclusive ends
  // files_ and grants_ need no limit of their own, because they grow only with the locks that LockManager grants.
  std::map<std::pair<std::string, std::string>, FilePtr> files_ RAGFS_GUARDED_BY(mutex_);  // by name and owner
  std::map<GrantKey, References> grants_ RAGFS_GUARDED_BY(mutex_);  // the files of each granted request
  // For each owner, the lock files that a handoff may name; see expect_adoption(). An owner's entry is erased with its
  // last grant.
  std::map<std::string, std::set<std::string>> offered_names_ RAGFS_GUARDED_BY(mutex_);
  RenewalQueue renewals_;
};

}  // namespace ragfs
