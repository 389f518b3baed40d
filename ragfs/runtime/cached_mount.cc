#include "ragfs/runtime/cached_mount.h"

#include <utility>

namespace ragfs {

CachedMount::CachedMount(std::shared_ptr<FileSystem> backend, MountCache parts, std::function<MountCache()> reopen)
    : current_(parts.file_system.get()),
      backend_(std::move(backend)),
      reopen_(std::move(reopen)),
      parts_(std::move(parts)),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
        current_.store(nullptr);
        abandon(&mutex_, &parts_);
      }) {}

CachedFileSystem& CachedMount::open_in_child() {
  const MutexLock lock(mutex_);
  if (parts_.file_system == nullptr) parts_ = reopen_();
  current_.store(parts_.file_system.get(), std::memory_order_release);
  return *parts_.file_system;
}

void CachedMount::stop_caching(Deadline deadline) {
  MountCache parts;  // the watch is destroyed after the lock is released
  {
    const MutexLock lock(mutex_);
    parts = {parts_.file_system, std::move(parts_.watch)};
  }
  if (parts.file_system == nullptr) return;
  parts.file_system->set_enabled(false);
  (void)parts.file_system->stop_prefetch(deadline);
}

}  // namespace ragfs
