// ReadExecutor: runs the backend reads of one batch concurrently, and chooses how many run at once.
//
// The caller waits for all its reads. For reads that should continue in the background, use PrefetchExecutor.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <functional>

#include "ragfs/base/parallel_loop.h"

namespace ragfs {

class MountCacheState;

class ReadExecutor {
 public:
  // `width` is the usual number of reads that one batch runs at once, including the read on the caller's thread. It
  // must be at least 1.
  explicit ReadExecutor(size_t width)
      : width_(width), loop_({.name = "ragfs-read", .width = width, .max_width = kMaxWidening * width}) {}

  // Calls ParallelLoop::for_each() for `count` reads from `mount`. For an object store with a high latency, up to
  // kMaxWidening * width reads run at once.
  void for_each_read(const MountCacheState& mount, size_t count, const std::function<void(size_t)>& work);

 private:
  // On a slow backend, a batch runs up to this many times its usual number of concurrent reads. With the usual 16, it
  // then uses at most 48 of an S3 mount's 64 connections, and leaves 16 for other calls.
  static constexpr size_t kMaxWidening = 3;

  const size_t width_;
  ParallelLoop loop_;
};

}  // namespace ragfs
