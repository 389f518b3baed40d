// DeferredCloser: closes the descriptors of replaced and removed files on a background thread.
//
// The last close of a file without a name frees its blocks. The kernel then waits for the file's write-back, and on
// some disks for a discard, which can take much longer than the rest of a write. Nothing depends on that step, because
// no path leads to the file any more.
//
// The caller's thread closes the file itself if the queue is full, or if a later call may need the file's space.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>

#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class DeferredCloser {
 public:
  struct UnlinkedFile {
    ForkGuard fork_guard;  // the result of close_on_fork(), so that no child keeps the file's space
    OwnedFd fd;
    uint64_t bytes = 0;
  };
  static constexpr size_t kMaxQueuedFiles = 16;

  // `files` must outlive the object. The destructor closes the queued files.
  DeferredCloser(PosixFiles& files, bool is_enabled) : files_(files), is_enabled_(is_enabled) {}

  void close(UnlinkedFile file);
  // Waits until the queued files are closed, and defers no further ones. Returns false if nothing was ever deferred, or
  // if this is not the first call.
  bool stop();

 private:
  bool has_spare_space(const UnlinkedFile& file) const;
  void close_queued();
  // Closes files until none has arrived for a moment, because waking this thread takes about as long as a quick close.
  void drain();

  PosixFiles& files_;
  std::atomic<bool> is_enabled_;
  std::atomic<bool> has_deferred_{false};
  Mutex mutex_;
  std::deque<UnlinkedFile> queue_ RAGFS_GUARDED_BY(mutex_);
  bool is_draining_ RAGFS_GUARDED_BY(mutex_) = false;
  ThreadPool pool_{{.name = "ragfs-close", .idle_ms = 1'000}, [this] { drain(); }};
};

}  // namespace ragfs
