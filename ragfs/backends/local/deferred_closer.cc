#include "ragfs/backends/local/deferred_closer.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/sleep.h"

namespace ragfs {

// The queued files may take at most about half of the free space, and the disk must not be nearly full. A program that
// removes a file to make room would otherwise still find the disk full.
bool DeferredCloser::has_spare_space(const UnlinkedFile& file) const {
  constexpr uint64_t kMinFreeBytes = uint64_t{1} << 30;
  constexpr uint64_t kMinFreeInodes = 100'000;
  struct statvfs space = {};
  if (files_.fstatvfs(file.fd.get(), &space) < 0) return false;
  const bool has_inodes = space.f_files == 0 || space.f_favail >= kMinFreeInodes;  // Btrfs reports no limit as 0
  return has_inodes && space.f_bavail * space.f_frsize >= std::max(kMinFreeBytes, 2 * kMaxQueuedFiles * file.bytes);
}

void DeferredCloser::close(UnlinkedFile file) {
  if (!is_enabled_ || !has_spare_space(file)) return;
  bool is_draining = false;
  {
    const ForkSafeLock lock(mutex_);
    is_draining = is_draining_;
    if (queue_.size() == kMaxQueuedFiles) return;
    queue_.push_back(std::move(file));
  }
  has_deferred_ = true;
  if (is_draining && pool_.threads() > 0) return;  // a child of fork() inherits the flag, but not the thread
  if (!pool_.wake()) close_queued();
}

bool DeferredCloser::stop() {
  if (!is_enabled_.exchange(false)) return false;
  pool_.stop();
  return has_deferred_;
}

void DeferredCloser::drain() {
  constexpr int64_t kPauseMs = 1;
  const auto has_files = [this] {
    const ForkSafeLock lock(mutex_);
    is_draining_ = !queue_.empty();
    return is_draining_;
  };
  while (has_files()) {
    close_queued();
    sleep_until(Deadline::in_ms(kPauseMs));
  }
}

void DeferredCloser::close_queued() {
  while (true) {
    UnlinkedFile file;  // closed after the mutex is released
    const ForkSafeLock lock(mutex_);
    if (queue_.empty()) return;
    file = std::move(queue_.front());
    queue_.pop_front();
  }
}

}  // namespace ragfs
