// Runs independent steps on lock files, such as the creation of each file of a batch.
//
// Each call starts its own helper threads instead of using a shared pool. A step may therefore wait for a server, or
// run further steps, without delaying any other lock. Starting a thread costs much less than a request to an object
// store.
// Thread-safety: may be called from any thread.
#pragma once

#include <cstddef>
#include <functional>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

inline constexpr size_t kMaxLockThreads = 16;

// Calls `step(i)` for each i below `count`, on up to `max_threads` threads including this one. Steps start in order,
// and all have ended on return. An interrupt of this thread (InterruptScope) also applies to the helpers.
void run_lock_steps(size_t count, size_t max_threads, const std::function<void(size_t)>& step);

// Like run_lock_steps(), but starts no further step once a step has returned a conflict or an error. Returns the
// conflict or error of the step with the lowest index, if there is one.
LockOutcome run_until_conflict(size_t count, size_t max_threads, const std::function<LockOutcome(size_t)>& step);

}  // namespace ragfs
