// WriterLocks: takes the writer locks that this process needs to cache or modify its backends.
//
// A cache does not learn of writes by other processes. A writer lock therefore has two kinds:
// - exclusive: no other process can lock the backend. It is needed to serve hits without asking the backend.
// - shared: several processes can hold it at once. A process without the exclusive lock needs it to modify the backend.
//
// IdentityLocks (identity_lock.h) implements the locks. This class adds the fallback from exclusive to shared, and it
// reports a conflict as read_only. The argument `tree` names the backend to lock. It also names the trees that enclose
// the backend, so that locks on nested backends conflict.
//
// Thread-safety: not thread-safe, except for lock_in_child() and close_in_child().
#pragma once

#include <string>

#include "ragfs/cache/recovery/identity_lock.h"
#include "ragfs/cache/recovery/state_dir.h"

namespace ragfs {

class WriterLocks {
 public:
  // A writer lock is a set of fcntl locks on directories. A local backend is locked on its own directory and on the
  // enclosing ones. Every backend is also locked on `lock_dir` and `state_dir`, because some, such as S3, have no local
  // directory. `lock_dir` is common to the whole machine ("" for none). `state_dir` must outlive this object.
  WriterLocks(std::string lock_dir, const StateDir& state_dir);

  // Locks a backend that will be cached. The granted kind can differ from `preferred`, so the caller must check it:
  // - It is shared if another process holds a shared lock.
  // - It is shared if other writers might not see the lock, as on a network file system. GrantedLock::problem says why.
  // - If this object has already locked `tree`, that lock is returned unchanged.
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
