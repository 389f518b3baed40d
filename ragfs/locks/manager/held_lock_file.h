// HeldLockFile: the state of one lock file that a FileLockStore holds. All locks of one owner on that file share it.
//
// The store does the I/O and reports each result. Only the on_...() methods change the state:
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
// A renewal whose write fails keeps the lock, and the next one tries again. A renewal
// loses the lock if it finds another owner's token, a missing file that was in_place, or a lost stand-in. After a gap
// (see has_gap()), it also loses the lock unless a new search finds no conflict.
//
// A "stand-in" holds the lock of a displaced or deleted file. It is either a guard, which is a second lock file beside
// the removed directory, or a substitute, which is a kernel lock. A file deeper in the removed tree has none, and
// the root of a mount has no guard.
// A handoff is not a state: it parks references, and the file is renewed as before until an adopter changes its token.
//
// Thread-safety: the constants, state() and the times may be read from any thread. The rest needs an Exclusive, or
// the store's mutex while no Exclusive exists.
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
  in_place,   // the file has our token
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

  // --- Events ---

  // `token` is about to be written to a new file, or was read from the file that is being taken over. A takeover
  // during an acquisition skips this event, because the acquisition searches for conflicts anyway.
  void on_first_token(LockToken token);
  // That token belongs to a dead process.
  void on_inherited(int64_t now_ns);
  // `stored` is in the file, and no conflicting lock was taken during a gap. Releases the substitute.
  void on_confirmed();
  // A substitute was taken or renewed. The times here and below are the wall clock before the I/O.
  void on_substituted(std::unique_ptr<KernelLocks::Substitute> substitute, int64_t start_ns);
  // Between these two, the file must not be written, because that could create it again. Removals may overlap.
  void on_removal_begun();
  void on_removal_ended();
  // Requires a guard.
  void on_deleted();
  // A renewal has skipped the file, because of a removal.
  void on_rewrite_skipped(int64_t start_ns);
  void on_rewrite_begun(const LockToken& next);
  // A renewal has found a displaced file missing. That begins a gap.
  void on_found_missing(int64_t start_ns);
  // Releases the substitute. The guard stays until the last reference goes, because a write may be in transit.
  void on_ended();

  // The last tokens that were sent to the file, whatever the result. A late request can still store one of them.
  const std::vector<LockToken>& recent_tokens() const { return recent_tokens_; }
  bool is_being_removed() const { return removals_ > 0; }
  bool has_substitute() const { return substitute_ != nullptr; }

  // --- Times ---

  // The time of the last token that is known to hold the lock; 0 if the file has been missing since.
  int64_t confirmed_ns() const { return confirmed_ns_; }
  // Whether the token has been stale or missing since then, so that it did not exclude other processes.
  bool has_gap(int64_t now_ns, int64_t expire_ms) const { return now_ns - confirmed_ns_ > expire_ms * kNsPerMs; }
  // The last renewal that wrote no token to this file.
  int64_t displaced_renewal_ns() const { return displaced_renewal_ns_; }
  // The last renewal of either kind; 0 once the lock has ended.
  int64_t renewed_ns() const;
  // When it was taken over from a dead process, or 0.
  int64_t inherited_ns() const { return inherited_ns_; }

  // --- References: one for each grant or guarded file that uses the file ---

  // Call these around the write for a new reference. The token must have its kind already, but it counts only if held.
  void begin_reference(bool tree);
  void end_reference(bool tree, LockStatus status);
  void drop_reference(bool tree);
  // A parked reference waits for adoption.
  void park_reference();
  void unpark_reference();
  uint32_t references() const { return references_; }
  uint32_t parked_references() const { return parked_references_; }
  bool needs_tree_token() const { return tree_references_ > 0; }
  // Whether no running job of this process uses the token. That includes a token that is still being taken over.
  bool is_offered() const { return parked_references_ == references_; }

  const std::string path;  // the locked path
  const std::string name;
  const std::string owner;
  const std::shared_ptr<KernelLocks> kernel_locks;  // of the mount, if it has any
  const std::string holder;                         // LockToken::owner until a handoff
  LockToken stored;                                 // as last written
  std::shared_ptr<HeldLockFile> guard;

  // The lock word of FileLockStore::Exclusive, which alone writes it, under the store's mutex.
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
  std::unique_ptr<KernelLocks::Substitute> substitute_;
};

// Serializes the I/O on one HeldLockFile. It cannot fail, because an interrupted thread must still release its locks.
class FileLockStore::Exclusive {
 public:
  // A new file is busy from the start. With `is_new`, its creator takes that over.
  Exclusive(FileLockStore& store, HeldLockFile& file, bool is_new = false);
  ~Exclusive();
  Exclusive(const Exclusive&) = delete;
  Exclusive& operator=(const Exclusive&) = delete;

 private:
  FileLockStore& store_;
  HeldLockFile& file_;
};

}  // namespace ragfs
