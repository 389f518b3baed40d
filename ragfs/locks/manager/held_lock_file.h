// The state of one lock file that a FileLockStore holds. Private to that class and its Removal.
// Thread-safety: the constant and atomic fields may be used from any thread; the others need an Exclusive.
#pragma once

#include "ragfs/base/interrupt.h"
#include "ragfs/locks/manager/file_lock_store.h"

namespace ragfs {

// A lock file of this store. The lock sets and operations of one owner share it.
struct FileLockStore::File {
  File(const LockTarget& target, std::string id, std::shared_ptr<KernelLocks> locks)
      : path(target.path),
        name(target.file),
        owner(std::move(id)),
        kernel_locks(std::move(locks)),
        holder(kernel_locks != nullptr ? owner + std::string(kHolderMark) + kernel_locks->name() : owner) {}

  const std::string path;  // the locked path
  const std::string name;
  const std::string owner;
  const std::shared_ptr<KernelLocks> kernel_locks;  // of the mount, if it has any
  const std::string holder;                         // LockToken::owner until a handoff
  // The file may be missing, because this store removed or renamed its directory, or because the disk was full.
  std::atomic<bool> displaced{false};
  std::atomic<bool> invalid{false};            // lost or released; never reset
  std::atomic<bool> interrupt_renewal{false};  // asks renew_all() to abort its I/O on this file; see Exclusive
  // Time of the last token that is known to hold the lock. After a gap it lags behind the token in the file, until
  // rewrite() has searched for conflicts.
  std::atomic<int64_t> confirmed_ns{0};
  std::atomic<int64_t> displaced_renewal_ns{0};  // the last renewal that had no file to write, or only the guard
  std::atomic<int64_t> inherited_ns{0};          // when it was adopted from a dead process, or 0
  bool busy = true;                              // guarded by FileLockStore::mutex_; its setter owns the fields below

  LockToken stored;  // as last written
  uint32_t references = 0;
  uint32_t tree_references = 0;    // the part of `references` that locks the subtree
  uint32_t parked_references = 0;  // the part of `references` that waits for adoption
  uint32_t removals = 0;           // Removal objects that include it
  bool deleted = false;            // displaced, and known to be missing
  FilePtr guard;                   // a sidecar that holds the lock while this file is displaced
  // Holds the lock while the disk has no room for this file.
  std::unique_ptr<KernelLocks::Substitute> substitute;
};

// Serializes the I/O on one File.
//
// Acquisition cannot fail, because an interrupted thread (Ctrl-C) must still release its locks. Such a thread continues
// to wait, but sets `interrupt_renewal`, so that a background renewal that holds the File ends early.
class FileLockStore::Exclusive {
 public:
  // With `already_busy`, takes over the flag of a new File.
  Exclusive(FileLockStore& store, File& file, bool already_busy = false) : store_(store), file_(file) {
    if (already_busy) return;
    const MutexLock lock(store.mutex_);
    while (file.busy && wait_interruptibly(store.idle_, store.mutex_, Deadline::never())) {
    }
    while (file.busy) {  // only after an interrupt; bounded by the timeout of the holder's backend call
      file.interrupt_renewal = true;
      (void)store.idle_.wait_until(store.mutex_, Deadline::never());
    }
    file.interrupt_renewal = false;
    file.busy = true;
  }
  ~Exclusive() {
    const MutexLock lock(store_.mutex_);
    file_.busy = false;
    store_.idle_.notify_all();
  }
  Exclusive(const Exclusive&) = delete;
  Exclusive& operator=(const Exclusive&) = delete;

 private:
  FileLockStore& store_;
  File& file_;
};

}  // namespace ragfs
