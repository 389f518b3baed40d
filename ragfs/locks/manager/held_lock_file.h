// HeldLockFile: the state of one lock file that a FileLockStore holds. All locks of one owner on that file share it,
// unless their tokens have holders (lock_token.h). Each holder then has its own object.
//
// FileLockStore ("the store") does the I/O, and reports each result by calling an on_...() method. Only those methods
// change the state:
//
//   from                   event                 to         cause
//   acquiring              on_confirmed()        in_place   the file was created, or its token was taken over
//   acquiring              on_substituted()      displaced  the disk is full
//   in_place               on_removal_begun()    displaced  this store is about to remove or rename its directory
//   displaced              on_deleted()          deleted    that removal has succeeded in an object store
//   deleted                on_rewrite_begun()    displaced  a renewal, which may create the file again
//   displaced              on_confirmed()        in_place   a renewal has found the file, or has created it again
//   any other              on_ended()            ended      the acquisition has failed, or the lock is lost or released
//
// Events that keep the state are not listed, such as a successful renewal or a second removal.
// If the write of a renewal fails, the lock is kept, and the next renewal tries again. The lock is lost if a renewal
// finds another owner's token, finds that a file in the state in_place is missing, or finds that the stand-in (see
// below) is lost. A "gap" is a period in which the token was stale or missing. After a gap, the renewal searches for
// conflicts again, and the lock is lost unless that search finds none.
//
// A "stand-in" holds the lock while the lock file is displaced or deleted. It is either a guard, which is a second lock
// file beside the removed directory, or a substitute, which is a kernel lock on a full disk. Only the lock of the
// removed directory itself gets a guard, and not if that directory is the root of a mount. A lock deeper in the removed
// tree is therefore displaced without a stand-in.
// A handoff does not change the state. It only counts references as parked, and the file is renewed as before until an
// adopter changes its token. A file that was on offer when a removal displaced it gets no guard and is never restored,
// because another process may already have adopted and released that lock. A file that is handed off after its removal
// cannot be adopted by another process, whose job then locks the path anew. Its guard is therefore dropped, and is
// created again only if this process adopts the lock.
//
// Thread-safety: the const data members, state() and the methods under "Times" may be used from any thread. For
// everything else, the caller must hold the file's Exclusive (see below), or the store's mutex while no thread holds
// that Exclusive.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/locks/manager/file_lock_store.h"

namespace ragfs {

enum class LockFileState : uint8_t {
  acquiring,  // its first token is being written
  in_place,   // the lock file has our token
  displaced,  // the lock is held, but the file may be missing
  deleted,    // the lock is held, and the file is known to be missing, so a release need not remove it
  ended,      // final; a later lock of the same file gets a new object
};

class HeldLockFile {
 public:
  HeldLockFile(const LockTarget& target, std::string owner_id, std::shared_ptr<KernelLocks> locks);

  LockFileState state() const { return state_; }
  bool has_ended() const { return state_ == LockFileState::ended; }
  bool may_be_missing() const;
  bool may_be_restored() const { return may_be_missing() && !was_removed_on_offer_; }

  // --- Events ---

  // Records the first token: the one that is about to be written to a new lock file, or the one that was read from a
  // file that this process is taking over.
  // FileLockStore::create() may then find that an earlier run of the same job has left the file behind, and reuse it
  // without calling this method again. has_gap() thus misses an expiry of that older token. This is harmless, because
  // every acquisition searches for conflicts after it has written its tokens.
  void on_first_token(LockToken token);
  // Records that this process is taking over the lock file from a dead holder: that holder has exited, or its token has
  // expired.
  void on_inherited(int64_t now_ns);
  // Records that the lock file holds the token `stored`, and that no other process took a conflicting lock while the
  // token was stale or missing. Releases the kernel lock that replaced the file on a full disk, if there is one.
  void on_confirmed();
  // Record that the search has skipped the ancestors of an outer lock (lock_confirmation.cc), and that a later search
  // has read them. Until then, this lock expires together with the outer lock's token of the time `outer_ns`.
  void on_ancestors_skipped(int64_t outer_ns);
  void on_ancestors_searched() { has_skipped_ancestors_ = false; }
  // Records that a kernel lock (the substitute) was taken or renewed in place of the lock file, because the disk is
  // full. Here and below, `start_ns` is the wall clock time before the I/O.
  void on_substituted(std::unique_ptr<KernelLocks::Substitute> substitute, int64_t start_ns);
  // Called before and after the removal of a directory that contains the file. Between the two calls, the file must not
  // be written, because a write could create it again. Several removals may overlap.
  void on_removal_begun();
  void on_removal_ended();
  // Records that the removal of its directory has deleted the lock file. `guard`, the second lock file that holds the
  // lock meanwhile, must be set.
  void on_deleted();
  // Records that a renewal has not written the file, because its directory is being removed.
  void on_rewrite_skipped(int64_t start_ns);
  void on_rewrite_begun(const LockToken& next);
  // Records that a renewal has found the lock file missing, because its directory was removed or renamed, or the disk
  // was full. The next token that is written must therefore be followed by a new search for conflicts (has_gap()).
  void on_found_missing(int64_t start_ns);
  // Records that the lock is no longer held, and releases the kernel lock that replaced the file on a full disk. The
  // second lock file beside a removed directory (`guard`) is kept until the last reference is dropped, because a write
  // under this lock may still be on its way to the backend.
  void on_ended();

  // The last tokens that were sent to the file, whatever the result. A late request can still store one of them.
  const std::vector<LockToken>& recent_tokens() const { return recent_tokens_; }
  bool has_skipped_ancestors() const { return has_skipped_ancestors_; }
  bool is_being_removed() const { return removals_ > 0; }
  bool has_substitute() const { return substitute_ != nullptr; }
  // Whether the last write of the file has succeeded, its token has the kind that the references need, and
  // confirmed_ns() is less than `max_age_ms` before `now_ns`. A renewal would then change only the token's time.
  bool has_young_confirmed_token(int64_t now_ns, int64_t max_age_ms) const;

  // --- Times ---

  // The time in the last token that is known to have held the lock, or 0 if the lock file has been missing since.
  int64_t confirmed_ns() const { return confirmed_ns_; }
  // Whether the token has been stale or missing at some time since confirmed_ns(). During such a gap, it did not
  // exclude other processes.
  bool has_gap(int64_t now_ns, int64_t expire_ms) const { return now_ns - confirmed_ns_ > expire_ms * kNsPerMs; }
  // The time of the last renewal that could write no token, because of a removal or rename of the lock file's
  // directory, or because the disk was full.
  int64_t displaced_renewal_ns() const { return displaced_renewal_ns_; }
  // The time of the last renewal, whether or not it wrote a token: the later of confirmed_ns() and
  // displaced_renewal_ns(). 0 once the lock has ended.
  int64_t renewed_ns() const;
  // The time at which this process took over the lock file from a dead holder, or 0 if it did not.
  int64_t inherited_ns() const { return inherited_ns_; }

  // --- References: one for each granted lock request that uses this file, and for each file that it guards ---

  // Call begin_reference() before the token is written for a new reference, and end_reference() afterwards. The first
  // call makes needs_tree_token() include the new reference, so that the written token has the right kind. The second
  // call keeps the reference only if `status` is `held`.
  void begin_reference(bool tree);
  void end_reference(bool tree, LockStatus status);
  void drop_reference(bool tree);
  // A reference is "parked" while its lock set has been handed off and waits for a new holder to take it over.
  void park_reference();
  void unpark_reference();
  uint32_t references() const { return references_; }
  uint32_t parked_references() const { return parked_references_; }
  bool needs_tree_token() const { return tree_references_ > 0; }
  // Whether the token is offered to other processes: every lock that uses the file has been handed off (parked), so no
  // running job of this process needs it. Also true while this process is taking the token over, because the file has
  // no reference yet.
  bool is_offered() const { return parked_references_ == references_; }

  const std::string path;  // the locked path
  const std::string name;
  const bool locks_directory;  // as LockTarget::is_directory
  const std::string owner;
  const std::string holder_id;                      // "" if the token has the old format
  const std::string claim;                          // LockToken::claim() of our tokens
  const std::shared_ptr<KernelLocks> kernel_locks;  // of the lock file's mount; nullptr if that mount has none
  // The owner field of our tokens until the lock is handed off: `claim` and, on a local disk, a suffix that names this
  // process.
  const std::string holder;
  LockToken stored;  // the token that was last written to the file
  std::shared_ptr<HeldLockFile> guard;
  bool has_dropped_guard = false;                   // at a handoff
  std::vector<std::weak_ptr<HeldLockFile>> nested;  // the files whose search has relied on this lock
  // The first failure among the releases of those files that ran in the background. Guarded by the store's mutex.
  Result<void> nested_releases;
  // True once it is certain that no holder of an enclosing tree has removed the file during our search. Only then may
  // the LockFileCache answer the reads of our token. May be used from any thread.
  std::atomic<bool> has_survived_search{false};
  // True if a token has ever been stale or missing. A process that has seen that may still be about to delete the file.
  bool has_had_gap = false;

  // Whether a thread is doing I/O on this lock file. Only the scoped lock FileLockStore::Exclusive changes this state,
  // under FileLockStore's mutex.
  enum class Access : uint8_t {
    idle,
    busy,
    urgently_wanted,  // busy, and an interrupted thread waits; a background renewal must end early
  };
  std::atomic<Access> access{Access::busy};

 private:
  static constexpr size_t kMaxRecentTokens = 32;

  std::atomic<LockFileState> state_{LockFileState::acquiring};
  std::atomic<int64_t> confirmed_ns_{0};
  std::atomic<int64_t> displaced_renewal_ns_{0};
  std::atomic<int64_t> inherited_ns_{0};
  std::vector<LockToken> recent_tokens_;
  uint32_t references_ = 0;
  uint32_t tree_references_ = 0;
  uint32_t parked_references_ = 0;
  uint32_t removals_ = 0;
  bool has_skipped_ancestors_ = false;
  bool is_last_write_confirmed_ = false;
  bool was_removed_on_offer_ = false;
  std::unique_ptr<KernelLocks::Substitute> substitute_;
};

// A scoped lock that serializes the I/O on one HeldLockFile. Its constructor keeps waiting even after an interrupt,
// because an interrupted thread must still release its path locks.
class FileLockStore::Exclusive {
 public:
  // Waits until no other thread uses `file`. A new HeldLockFile starts out locked, so its creator passes `is_new` to
  // own that lock without waiting.
  Exclusive(FileLockStore& store, HeldLockFile& file, bool is_new = false);
  ~Exclusive();
  Exclusive(const Exclusive&) = delete;
  Exclusive& operator=(const Exclusive&) = delete;

 private:
  FileLockStore& store_;
  HeldLockFile& file_;
};

}  // namespace ragfs
