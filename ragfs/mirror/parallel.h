// The batches and the threads with which the mirror overlaps its requests.
//
// Thread safety: no shared state.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/context.h"

namespace ragfs {

inline constexpr size_t kMirrorBatchPaths = 256;
inline constexpr size_t kMirrorThreads = 8;

// Calls `step` with each index below `count`, and returns when all calls have.
inline void run_in_parallel(const Context& ctx, size_t count, const std::function<void(size_t)>& step) {
  std::atomic<size_t> next{0};
  const auto work = [&] {
    const InterruptScope until_cancelled([&] { return ctx.should_stop(); });
    for (size_t i = next++; i < count; i = next++) step(i);
  };
  ThreadPool pool({.name = "ragfs-mirror-io", .max_threads = kMirrorThreads - 1}, work);
  for (size_t i = 1; i < std::min(kMirrorThreads, count); ++i) (void)pool.wake();  // work() needs no other thread
  work();
  pool.stop();
}

}  // namespace ragfs
