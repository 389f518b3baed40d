// SoleWriterLock: admits one writing process of a host to a tree whose path locks are in memory.
//
// Such path locks exclude no other process, so two writers would lose each other's updates. The lock belongs to the
// kernel and ends with its process. The objects of one process share it. A child of fork() does not hold its parent's
// lock. It may write through the inherited object until another process takes the lock. If the parent had not
// taken the lock yet, the child takes it itself, and shares it with the parent.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/posix_files.h"
#include "ragfs/base/sync.h"
#include "ragfs/coordination/host/host_log_source.h"
#include "ragfs/file_system.h"

namespace ragfs {

class SoleWriterLock {
 public:
  // `storage` names the tree in errors.
  SoleWriterLock(const HostTree& tree, std::string storage);
  ~SoleWriterLock() { release(); }
  SoleWriterLock(const SoleWriterLock&) = delete;
  SoleWriterLock& operator=(const SoleWriterLock&) = delete;

  // Returns at once if the lock is held. The first call that finds another writer waits up to 3 s for its exit.
  // Errors: lock_conflict with EUSERS; those of open(2).
  Result<void> acquire(Deadline deadline);
  // A later acquire() takes the lock again.
  void release();

 private:
  enum class Attempt : uint8_t { may_write, other_writer };
  Result<Attempt> try_acquire();
  void close_in_child();

  const std::vector<std::string> directories_;
  const off_t first_offset_;  // of the tree's range
  const off_t own_offset_;
  const std::string storage_;
  std::atomic<bool> is_held_{false};
  std::atomic<bool> was_refused_{false};
  Mutex mutex_;                                                // lock calls on directories do not wait
  bool is_held_by_ancestor_ RAGFS_GUARDED_BY(mutex_) = false;  // at the time of fork()
  std::vector<OwnedFd> locked_ RAGFS_GUARDED_BY(mutex_);
  ForkGuard fork_guard_{[this] { close_in_child(); }};
};

// Returns `files` with a layer that calls `admit`, such as SoleWriterLock::acquire(), before each mutation. The
// mutation fails with its error.
using AdmitWriter = std::function<Result<void>(Deadline)>;
std::shared_ptr<FileSystem> with_writer_check(std::shared_ptr<FileSystem> files, AdmitWriter admit);

}  // namespace ragfs
