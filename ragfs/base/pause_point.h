// Pause points: named places in the code where a test can stop a thread, to reproduce a race deterministically.
//
// Product code contains `RAGFS_PAUSE_POINT("fill.before_put");`, and tests/support/hooks/pause_points.h arms the name.
// The macro is empty without RAGFS_TEST_HOOKS, and costs one relaxed load while no point is armed.
// Thread safety: may be used from any thread.
#pragma once

#include <atomic>
#include <string_view>

namespace ragfs {

// Receives the name of each point that a thread reaches. nullptr while no point is armed.
inline std::atomic<void (*)(std::string_view)> pause_point_hook{nullptr};

}  // namespace ragfs

#if defined(RAGFS_TEST_HOOKS)
#define RAGFS_PAUSE_POINT(name)                                                                              \
  do {                                                                                                       \
    if (const auto pause_hook = ::ragfs::pause_point_hook.load(std::memory_order_relaxed)) pause_hook(name); \
  } while (false)
#else
#define RAGFS_PAUSE_POINT(name) \
  do {                          \
  } while (false)
#endif
