// WriterLocks: decides which writer lock (identity_lock.h) this process needs to cache or modify a backend. Serving
// hits without asking the backend needs the exclusive lock; any other writer needs a shared one. A LockedTree holds the
// identities of the backend to lock and of the directories that enclose it.
//
// Thread-safety: not thread-safe, except for lock_in_child() and close_in_child().
#pragma once

#include <string>

#include "ragfs/cache/recovery/identity_lock.h"
#include "ragfs/cache/recovery/state_dir.h"

namespace ragfs {

class WriterLocks {
 public:
  // A writer lock consists of fcntl locks on directories. Besides the backend's local directories, if it has any, two
  // more are locked: `lock_dir`, which is common to the whole machine ("" for none), and `state_dir`. `state_dir` must
  // outlive this object.
  WriterLocks(std::string lock_dir, const StateDir& state_dir);

  // Locks a backend that will be cached. The caller must check the kind that was granted, because:
  // - If another process holds a shared lock, this method falls back from exclusive to shared.
  // - If other writers might not see the lock, as on a network file system, IdentityLocks::acquire() grants only a
  //   shared lock and gives the reason in GrantedLock::problem.
  // - If this object has already locked `tree`, acquire() returns that lock unchanged.
  // Errors: read_only if another process holds the exclusive lock (the message names it); other errors of
  // IdentityLocks::acquire().
  Result<GrantedLock> lock_for_caching(const LockedTree& tree, LockKind preferred);
  // Takes a shared lock. As above, an existing lock of either kind on `tree` is kept instead. Errors: as above.
  Result<void> lock_for_writing(const LockedTree& tree);
  // Like lock_for_writing(), for a child of fork(). It does not use this object's table of locks, which another thread
  // may have been changing during the fork. The lock is held until the child exits.
  Result<void> lock_in_child(const LockedTree& tree) const;

  void release_all() { locks_.release_all(); }
  // Closes the descriptors that a child of fork() inherited. Async-signal-safe.
  void close_in_child() noexcept { locks_.close_in_child(); }

 private:
  const std::string lock_dir_;
  const StateDir& state_dir_;
  IdentityLocks locks_;
};

}  // namespace ragfs
