// LocalLockStorage: a local directory as the storage of lock files. It adds KernelLocks to the backend.
// Thread-safety: all methods may be called from any thread. A child of fork() gets its own KernelLocks.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "ragfs/base/file_system_kind.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/locks/manager/kernel_locks.h"

namespace ragfs {

class LocalLockStorage final : public BackendFileSystem {
 public:
  // `root_fd` is the backend's root directory. `root_changes` counts how often another directory has taken its place.
  // `on_created`, if set, is called after a lock file was created, and before its owner searches for conflicts.
  LocalLockStorage(std::shared_ptr<Backend> backend, int root_fd, std::function<uint64_t()> root_changes,
                   std::function<void()> on_created = {})
      : BackendFileSystem(std::move(backend)),
        root_fd_(root_fd),
        root_changes_(std::move(root_changes)),
        on_created_(std::move(on_created)) {}

  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    Result<WriteResult> written = BackendFileSystem::write(ctx, path, data, offset, flag, options);
    if (written && on_created_) on_created_();
    return written;
  }

  // Returns the KernelLocks of the root directory, or nullptr if they are not available, as on a non-local file system.
  // The result is kept, so normally only the first call for a root directory makes system calls.
  std::shared_ptr<KernelLocks> kernel_locks() {
    const uint64_t changes = root_changes_();
    {
      const MutexLock lock(mutex_);
      if (opened_at_ == changes) return locks_;
    }
    std::shared_ptr<KernelLocks> opened = KernelLocks::open(root_fd_);
    // Do not remember a failure on a local file system, because it may be temporary, like EMFILE.
    if (opened == nullptr && is_on_local_file_system(root_fd_)) return nullptr;
    const MutexLock lock(mutex_);
    if (opened_at_ != changes) locks_.swap(opened);
    opened_at_ = changes;
    return locks_;
  }

 private:
  void reset_in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS { abandon(&mutex_, &opened_at_, &locks_); }

  const int root_fd_;
  const std::function<uint64_t()> root_changes_;
  const std::function<void()> on_created_;
  Mutex mutex_;
  // The value that root_changes_() had when locks_ was opened. A different value means that the root directory was
  // replaced.
  std::optional<uint64_t> opened_at_ RAGFS_GUARDED_BY(mutex_);
  std::shared_ptr<KernelLocks> locks_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_{[this] { reset_in_child(); }};
};

}  // namespace ragfs
