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
// If a request has a `holder_id` (lock_protocol.h), it instead has a token of its own in the shared file.
//
// Location of lock files:
// - Only "shared" mounts, which other processes can reach, get lock files.
// - A directory's lock file is inside the directory. Other paths have a "sidecar", a lock file in their parent
//   directory (lock_names.h). With LockRequest::is_beside, only a mount point has its lock file inside.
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
// An adopter can hand the lock set off again, because step 1 removes its suffix. If the tokens have holders, step 2
// also replaces the ID of the holder, and adopt() serves the process that parked the token too.
//
// Thread-safety: all methods may be called from any thread; no mutex is held across I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/locks/manager/background_releases.h"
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
  // `table` is the instance's mount table. `backends` has the unwrapped backends of the mounts that other processes can
  // reach. A token expires `expire_ms` after its last renewal.
  FileLockStore(std::shared_ptr<MountTable> table, std::shared_ptr<MountTable> backends, int64_t expire_ms)
      : io_(std::move(table), std::move(backends), expire_ms) {}

  // Whether a lock of `path` gets a lock file.
  bool is_shared(std::string_view path) const { return io_.is_shared(path); }
  // Checks that a lock file of `path` could be removed again. An object store may allow only its creation, and it would
  // then block all writers until it expires. Errors: as ObjectLockSupport::check_right_to_remove().
  Result<void> check_right_to_release(const Context& ctx, PathView path, bool tree) const {
    return io_.check_right_to_release(ctx, path, tree);
  }

  LockOutcome probe(Requests& requests, const std::string& owner) override;
  // Takes the locks by creating their lock files. Besides the errors of LockStore::acquire(), it returns the backend's
  // error if a lock file cannot be created.
  LockOutcome acquire(const Requests& requests, const std::string& owner) override {
    return acquire_files(requests, owner, /*refresh=*/nullptr);
  }
  LockOutcome acquire_and_refresh(const Requests& requests, const std::string& owner,
                                  const CacheRefresh& refresh) override {
    return acquire_files(requests, owner, &refresh);
  }
  Result<void> release(const Requests& requests, const std::string& owner) override;
  Result<bool> is_locked(const std::string& path, bool ignore_stale) override;
  LockOutcome find_holder(const Requests& requests) override;
  uint64_t stale_removed() const override { return io_.stale_removed(); }
  LatencySnapshot scans() const override { return io_.scans().snapshot(); }
  void renew_all(const Cancellation& stop) override;
  void cancel_renewals() override;
  LockStatus renew(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> verify(const Requests& requests, const std::string& owner) override;
  int64_t renewed_at_ns(const Requests& requests, const std::string& owner) const override;
  void expect_adoption(const std::string& owner) override;
  void allow_adoption(const Requests& requests, const std::string& owner) override;
  Parked park(const Requests& requests, const std::string& owner) override;
  Result<LockStatus> resume(const Requests& requests, const std::string& owner) override;
  void stop_renewing(const Requests& requests, const std::string& owner) override;
  Result<std::optional<Requests>> adopt(const LockHandoff& handoff) override;
  Result<std::vector<ListedLock>> list(const Context& ctx, PathView path,
                                       const LockListingProgress& on_progress) override;

  // Keeps this object's locks valid while the directory that contains their lock files is removed or renamed.
  //
  // Those lock files disappear with the directory, and are then called "displaced". They are not renewed while the
  // Removal exists, because a renewal could create them again. Afterwards, a renewal restores each file whose directory
  // exists. The lock on the removed directory itself is meanwhile held by a "guard": a second lock file, which is in
  // the parent of that directory.
  class Removal {
   public:
    Removal() = default;
    Removal(Removal&&) noexcept = default;
    Removal& operator=(Removal&&) = delete;
    ~Removal();

    // If the directory contains only lock files, and each of them is stale or held by this FileLockStore, deletes them
    // and returns true.
    bool remove_lock_files();
    // Call this after the directory has been removed. In an object store, it records that the directory's own lock file
    // is gone, so that the destructor and the release need not send requests for that file.
    void removed();
    // Removes the lock files that a rename has carried to `target`.
    void renamed_to(PathView target);

   private:
    friend class FileLockStore;
    // Creates the guard: a second lock file beside the directory that is being removed, which holds the lock while the
    // directory's own lock file, `file`, is missing. The caller must have locked `file` with an Exclusive.
    Result<void> guard(File& file);

    FileLockStore* store_ = nullptr;
    std::string dir_;
    std::vector<FilePtr> files_;
  };
  // Call this before removing or renaming `dir`. The result keeps the locks whose files are inside `dir` valid
  // meanwhile.
  // Errors: as acquire(); lock_conflict if another process is trying to lock `dir` or a tree above it, and does not
  // give up in time.
  Result<Removal> begin_removal(PathView dir);

 private:
  class Exclusive;  // scoped lock of one File; unlike mutex_, it is held across I/O
  // Records that one granted lock request uses a lock file. Several requests of one owner can share the file. Its token
  // locks the whole subtree as long as any of their References has `tree` set.
  struct Reference {
    FilePtr file;
    bool tree = false;
  };
  using References = std::vector<Reference>;
  // One lock of a lock set that is being taken over (adopted), with the tokens that were read from its lock files.
  struct Offer {
    LockRequest request;
    std::vector<std::pair<LockTarget, LockToken>> files;
    References adopted;
  };
  enum class Restored : uint8_t {
    written,
    // The lock file's directory is missing, or the disk is full. The lock is kept, and the next renewal tries again.
    no_place_yet,
    taken_by_other,
  };
  // Identifies one granted lock request: its owner, then its grant_id, path, tree and lock_path.
  using GrantKey = std::tuple<std::string, uint64_t, std::string, bool, std::string>;

  static GrantKey key_of(const LockRequest& request, const std::string& owner);
  static LockTarget guard_target(const std::string& dir);
  // Resets the `hints` of each request. Sets `has_parent` if it finds that this object holds an existing lock file
  // below the parent of the request's path, because that file proves that the parent directory exists.
  void reset_hints(Requests& requests) const;
  // Implements acquire() and acquire_and_refresh(). `refresh` is nullptr for acquire().
  LockOutcome acquire_files(const Requests& requests, const std::string& owner, const CacheRefresh* refresh);
  // The part of an acquisition that follows the creation of the lock files `references`: searches for conflicts, checks
  // that those files still exist, and runs `refresh`.
  LockOutcome confirm_created(const Requests& requests, std::span<const LockTarget> targets,
                              const References& references, const std::string& owner, const CacheRefresh* refresh);
  // Returns a granted lock above all `requests` of `owner` on which their search may rely, or an empty Reference.
  Reference find_outer(const Requests& requests, const std::string& owner) const RAGFS_REQUIRES(mutex_);
  // The part of find_outer() that tries the locks of one owner, `holder`.
  Reference find_outer_of(const std::string& holder, const Requests& requests) const RAGFS_REQUIRES(mutex_);
  // Like find_outer(), but also records that the lock files `references` rely on the result.
  Reference rely_on_outer(const Requests& requests, const std::string& owner, const References& references);
  // Reads `file`, and returns whether it holds a token of this process.
  Result<bool> has_our_token(File& file) const;
  // Creates the lock files of `targets`, and stores a reference to each file at the same index of `references`. If one
  // file fails, the references to the files obtained so far remain, so that the caller can release them with detach().
  LockOutcome create_all(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                         References& references);
  // Adds a reference to the lock file of `target`, and writes a token unless `owner` already has that one. Returns
  // nullptr if the file belongs to another owner.
  Result<FilePtr> attach(const LockTarget& target, const std::string& owner);
  // Adds a reference to the lock file of `target`, like attach(), when a lock set is taken over (adopted). The file
  // already exists, and its token `adopted` is replaced with ours.
  Result<FilePtr> attach_adopted(const LockTarget& target, const std::string& owner, const LockToken& adopted);
  // The common part of attach() and attach_adopted(). `write_token(file, is_new)` writes the token and returns a
  // Result<LockStatus>.
  template <typename WriteToken>
  Result<FilePtr> add_reference(const LockTarget& target, const std::string& owner, const WriteToken& write_token);
  // Drops a reference to a lock file. Dropping the last reference removes the file, unless `parked` is true: the lock
  // has then been handed off, and the file remains so that another process can take it over. The removal of a nested
  // lock's file may still be running when this method returns.
  Result<void> detach(const Reference& reference, bool parked);
  // Records in grants_ that `owner` now holds `requests`. `granted[i]` lists the lock files that request i uses.
  void add_grants(const Requests& requests, const std::string& owner, std::vector<References> granted);
  // Erases `requests` from grants_, and drops their references to lock files with detach().
  Result<void> end_grants(const Requests& requests, const std::string& owner, bool parked);
  // Returns the first granted request of `owner` in grants_. If `owner` has none, the result is another owner's entry
  // or end(), so the caller must check it.
  std::map<GrantKey, References>::const_iterator first_grant_of(const std::string& owner) const RAGFS_REQUIRES(mutex_) {
    return grants_.lower_bound({owner, 0, "", false, ""});
  }
  // Creates the lock file with LockFileIo::create(). If a lock set that was passed to a new holder names this file, it
  // also makes the LockFileCache forget the new token, because another process could take that token over unnoticed.
  Result<void> create_file(const File& file, const LockToken& token, bool make_parents);
  void forget_offers_unless_granted(const std::string& owner);
  // Returns the lock files of `requests`.
  References references_of(const Requests& requests, const std::string& owner) const;
  // Calls `test` for the lock files of `requests`, and returns `held` if every call returns `held`. In an object store,
  // the calls run in parallel.
  Result<LockStatus> all_files(const Requests& requests, const std::string& owner,
                               const std::function<Result<LockStatus>(File&)>& test);
  // Returns the suffix that this object appends to the owner ID when it takes over (adopts) a token in `file`. The
  // suffix names this process, and its form depends on the mount.
  std::string adopter_suffix_in(std::string_view file) const;
  bool is_expired(const LockToken& token) const { return token.time_ns < io_.oldest_valid_ns(); }
  // Whether the token has expired, or its process has provably exited.
  bool has_dead_holder(const std::string& file, const LockToken& token) const;
  // Whether `token` was left by an earlier run of an OpenViking job that this process has resumed. The caller has tried
  // to create `file`, and found that it already holds `token`, with the same owner ID.
  bool is_left_over(const File& file, const LockToken& token) const;
  // Returns the token in `file` that this process may take over. `claim` is its LockToken::claim().
  Result<std::optional<LockToken>> read_adoptable(const std::string& file, const std::string& claim) const;
  // Reads the tokens of one lock of a handed-off lock set. `lock_path` names that lock's file. Returns nothing if the
  // lock cannot be taken over.
  Result<std::optional<Offer>> read_offer(const LockHandoff& handoff, const std::string& lock_path,
                                          LockRequest request) const;
  // Takes over the lock files of `offer` by replacing their tokens, and adds them to Offer::adopted. Returns `lost` if
  // a token has changed since read_offer() read it.
  Result<LockStatus> accept(Offer& offer, const std::string& owner);
  // Undoes accept(): gives up the lock files that it has taken over, and leaves them for another process to take.
  void offer_again(const Offer& offer);

  // The caller of each of the following methods must hold an Exclusive for `file`.
  //
  // Creates the lock file of a new File. Returns `lost` if that file already exists and belongs to another holder.
  Result<LockStatus> create(File& file, const LockTarget& target);
  // Takes over a handed-off lock: replaces the token `found` with one that has the same owner ID and a suffix that
  // names this process. Returns `lost` if the file no longer holds `found`.
  Result<LockStatus> take_over(File& file, const LockToken& found);
  // Hands off one lock that uses `file`: counts its reference as waiting for a new holder (parked). Also offers the
  // token to other processes, by removing the suffix that names this process. The suffix stays if this process got the
  // token through an earlier handoff and another of its jobs still uses it, because that job would lose the lock.
  Parked park_reference(File& file);
  // Completes a handoff that park_reference() could not complete, because another job still used the token or the disk
  // was full. The token then still has the suffix that names this process. If no job of this process uses `file` any
  // more, this method removes that suffix, so that another process can take the token over. It also drops the guard.
  void finish_parking(File& file);
  // Creates the guard that finish_parking() has dropped, and searches for conflicts.
  LockStatus guard_again(File& file);
  // Takes or renews the substitute: the kernel lock that replaces `file` while the disk is full. Returns true on
  // success.
  bool take_substitute(File& file);
  // Renews whatever holds the lock while `file` itself is missing: a second lock file beside a removed directory (the
  // guard), or a kernel lock on a full disk (the substitute). Does nothing if `file` has neither.
  Result<LockStatus> renew_stand_ins(File& file, const Cancellation* stop);
  // Whether renew_all() may leave `file` to its next call. Needs no Exclusive while no other thread holds one.
  bool can_skip_renewal(const File& file) const RAGFS_REQUIRES(mutex_);
  // Renews the lock: writes a token with the owner `token_owner` and the current time to `file`.
  Result<LockStatus> rewrite(File& file, const std::string& token_owner, const Cancellation* stop = nullptr);
  // Creates the lock file with `token` when rewrite() has found it missing for a known reason: its directory was
  // removed or renamed, or the disk was full.
  Result<Restored> restore(File& file, const LockToken& token);
  // The last step of rewrite(), after the token was written. If the previous token had expired or the file was missing
  // (HeldLockFile::has_gap()), searches for conflicts again, and returns `lost` if there is one.
  LockStatus confirm(File& file);
  // If the search of `file` has skipped its ancestors, searches them now. Returns false if that fails, or if a
  // conflicting lock file is not withdrawn in time.
  bool search_skipped_ancestors(File& file);
  // Call this before `file` is released or offered. Makes its nested locks independent of it, or gives them up.
  void detach_nested(File& file);
  // Starts the removal of `file`, whose last reference has been dropped, in the background. Returns false unless it is
  // an exact lock of a child of an outer lock's directory.
  bool try_release_in_background(File& file);
  // Whether only this process may replace or remove the token of `file`: it has never been stale, and its owner has
  // neither offered nor adopted a lock.
  bool has_private_token(const File& file) const;
  // Removes our token from `file`, and then calls lose().
  LockStatus give_up(File& file);
  // Gives up a lock that another process may have taken: stops tracking `file` with forget(), and returns `lost`.
  LockStatus lose(File& file);
  // Releases the guard of `file`, if any: the second lock file that a Removal creates beside the directory.
  Result<void> drop_guard(File& file);
  // Puts `file` into the state `ended` and erases it from files_. Does nothing if it is already in that state.
  void forget(File& file);

  LockFileIo io_;
  const LockSearch search_{io_};
  const LockPlanner planner_{io_};
  // The suffix that names this process in the tokens that it takes over, in mounts without KernelLocks.
  const std::string adopter_suffix_ = adopter_suffix();
  const int64_t opened_ns_ = Clock::system().wall_ns();
  mutable Mutex mutex_;
  CondVar idle_;  // notified when an Exclusive ends
  // Neither files_ nor grants_ needs a size limit, because they grow only with the locks that LockManager has granted.
  std::map<std::pair<std::string, std::string>, FilePtr> files_ RAGFS_GUARDED_BY(mutex_);  // by name and claim
  std::map<GrantKey, References> grants_ RAGFS_GUARDED_BY(mutex_);  // the files of each granted request
  // For each owner, the lock files that another process may take over, because a lock set with these files was or will
  // be passed on. expect_adoption() adds them. An owner's entry is erased when grants_ has no more locks of that owner.
  std::map<std::string, std::set<std::string>> offered_names_ RAGFS_GUARDED_BY(mutex_);
  RenewalQueue renewals_;
  BackgroundReleases releases_;
};

}  // namespace ragfs
