// FileLockStore: the `filesystem` lock provider. It tracks, renews and releases the lock files that this process
// holds.
//
// A lock file holds a token: owner, time of the last renewal and kind. It is stale if it is not renewed in time. Names
// and contents are upstream's (docs/internals/formats.md), so the two modules exclude each other.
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
  // object exists, because a renewal could recreate one. A later renewal restores each one if its directory exists.
  // Until then, the lock of the directory itself is held by a "guard": a sidecar, which is outside the directory.
  class Removal {
   public:
    Removal() = default;
    Removal(Removal&&) noexcept = default;
    Removal& operator=(Removal&&) = delete;
    ~Removal();

    // Empties the directory if it contains only stale lock files and those of this store. Returns whether it did.
    bool remove_lock_files();
    // Call this after the directory has been removed. It saves the search for the lock file that was inside.
    void removed();
    // Removes the lock files that a rename has carried to `target`.
    void renamed_to(PathView target);

   private:
    friend class FileLockStore;
    // Creates the guard of `file`, the lock of the directory itself. Requires an Exclusive for it.
    Result<void> guard(File& file);

    FileLockStore* store_ = nullptr;
    std::string dir_;
    std::vector<FilePtr> files_;
  };
  // Errors: as acquire(); lock_conflict if a competing process does not withdraw its lock file.
  Result<Removal> begin_removal(PathView dir);

 private:
  class Exclusive;  // scoped lock of one File; unlike mutex_, it is held across I/O
  // One use of a lock file. Its token is a tree lock while any reference has `tree` set.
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
    replaced,  // by a renewal, which is not in the invalidation log
    created,
  };
  using GrantKey = std::tuple<std::string, uint64_t, std::string, bool, std::string>;  // owner and request

  static GrantKey key_of(const LockRequest& request, const std::string& owner);
  // Resets the hints of `requests` to what this store knows: a directory exists if it contains a held lock file.
  void reset_hints(Requests& requests) const;
  // `refresh` may be nullptr.
  LockOutcome acquire_files(const Requests& requests, const std::string& owner, const CacheRefresh* refresh);
  // Creates the files of `targets`, and searches for conflicts. Sets `references` as create_all() does.
  LockOutcome create_and_confirm(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                                 const CacheRefresh* refresh, References& references);
  // Creates the files of `targets`. Sets an element of `references` for each file that it has attached, even if it
  // fails.
  LockOutcome create_all(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                         References& references);
  // Adds a reference to the owner's file, and creates the file if necessary. Returns nullptr if it belongs to another
  // owner.
  Result<FilePtr> attach(const LockTarget& target, const std::string& owner);
  // The same for an adoption, which takes over the file from the token `adopted`.
  Result<FilePtr> attach_adopted(const LockTarget& target, const std::string& owner, const LockToken& adopted);
  // The common part of these two. `write_token(file, is_new)` returns a Result<LockStatus>.
  template <typename WriteToken>
  Result<FilePtr> add_reference(const LockTarget& target, const std::string& owner, const WriteToken& write_token);
  // Drops a reference. The last one removes the lock file, unless `parked` leaves it for another process to adopt.
  void detach(const Reference& reference, bool parked);
  // `granted` has one element per request.
  void add_grants(const Requests& requests, const std::string& owner, std::vector<References> granted);
  // Erases one grant per request and detaches its references.
  void end_grants(const Requests& requests, const std::string& owner, bool parked);
  // Returns a grant of a later owner, or the end, if `owner` has none.
  std::map<GrantKey, References>::const_iterator first_grant_of(const std::string& owner) const RAGFS_REQUIRES(mutex_) {
    return grants_.lower_bound({owner, 0, "", false, ""});
  }
  // Like LockFileIo::create(), but does not let the LockFileCache trust the token if a handoff names the file.
  Result<void> create_file(const File& file, const LockToken& token, bool make_parents);
  void forget_offers_unless_granted(const std::string& owner);
  // Returns the lock files of `requests`.
  References references_of(const Requests& requests, const std::string& owner) const;
  // Returns `held` if `test` does for all those files. In an object store, the calls run in parallel.
  Result<LockStatus> all_files(const Requests& requests, const std::string& owner,
                               const std::function<Result<LockStatus>(File&)>& test);
  // The suffix of the tokens that this store adopts in the mount of `file`.
  std::string adopter_suffix_in(std::string_view file) const;
  bool is_expired(const LockToken& token) const;
  // Whether the token has expired, or its process has provably exited.
  bool has_dead_holder(const std::string& file, const LockToken& token) const;
  // Whether `token`, which has the owner of the new `file`, remains from an earlier run of a resumed job.
  bool is_left_over(const File& file, const LockToken& token) const;
  bool is_adoptable(const std::string& file, const LockToken& token, const std::string& owner) const;
  // Returns nothing if the lock cannot be adopted.
  Result<std::optional<Offer>> read_offer(const LockHandoff& handoff, const std::string& lock_path) const;
  // Adopts the files and adds them to Offer::adopted. One that has changed is lost.
  Result<LockStatus> accept(Offer& offer, const std::string& owner);
  // Undoes accept().
  void offer_again(const Offer& offer);

  // The following require an Exclusive for `file`.
  // Creates the lock file of a new File. It is lost if it belongs to another process.
  Result<LockStatus> create(File& file, const LockTarget& target);
  // Replaces the token `found` of the same owner by one with this store's suffix, unless it has changed.
  Result<LockStatus> take_over(File& file, const LockToken& found);
  // Counts one reference as parked, and offers the token if it can.
  Parked park_reference(File& file);
  // Makes the offer that park_reference() could not, because the token was in use or the disk was full.
  void finish_parking(File& file);
  // Takes or renews the kernel lock that stands for `file` on a full disk. Returns whether it did.
  bool take_substitute(File& file);
  // Renews the guard and the substitute, if any.
  Result<LockStatus> renew_stand_ins(File& file, const Cancellation* stop);
  // Writes a token with the current time.
  Result<LockStatus> rewrite(File& file, const std::string& token_owner, const Cancellation* stop = nullptr);
  // Creates a displaced file again, which rewrite() has found missing.
  Result<Restored> restore(File& file, const LockToken& token);
  // The last step of rewrite(), after the token was written.
  LockStatus confirm(File& file, Written written);
  // Calls forget(), and returns `lost`.
  LockStatus lose(File& file);
  // Releases the guard of `file`, if any: the second lock file that a Removal creates beside the directory.
  void drop_guard(File& file);
  // Ends the file, unless it has ended, and erases it from files_.
  void forget(File& file);

  LockFileIo io_;
  const LockPlanner planner_{io_};
  const std::string adopter_suffix_ = adopter_suffix();  // for mounts without KernelLocks
  const int64_t opened_ns_ = Clock::system().wall_ns();
  mutable Mutex mutex_;
  CondVar idle_;  // a File is no longer busy
  // Both are bounded by the locks that LockManager has granted.
  std::map<std::pair<std::string, std::string>, FilePtr> files_ RAGFS_GUARDED_BY(mutex_);  // by name and owner
  std::map<GrantKey, References> grants_ RAGFS_GUARDED_BY(mutex_);  // the files of each granted request
  // The lock files that a handoff may name, for each owner that still has a grant.
  std::map<std::string, std::set<std::string>> offered_names_ RAGFS_GUARDED_BY(mutex_);
  RenewalQueue renewals_;
};

}  // namespace ragfs
