// The batches and the threads with which the mirror overlaps its requests.
//
// Thread safety: no shared state.
#pragma once

#include <functional>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/parallel_loop.h"
#include "ragfs/context.h"

namespace ragfs {

inline constexpr size_t kMirrorBatchPaths = 256;
inline constexpr size_t kMirrorThreads = 8;

// A parallel_for() whose waits end when ctx.should_stop() holds.
inline void run_in_parallel(const Context& ctx, size_t count, const std::function<void(size_t)>& step) {
  const InterruptScope until_stopped([&] { return ctx.should_stop(); });
  parallel_for("ragfs-mirror-io", count, kMirrorThreads, step);
}

}  // namespace ragfs
