// WaitPolicy: decides how long a caller waits for a remote provider.
//
// A call is *late* if it takes longer than a backend read, and also longer than a healthy provider may need on this
// machine. The latter time is 20 ms, or up to 100 ms while the CPUs are overloaded. The longer of the two times is the
// limit. The policy keeps a sum, called the *debt*. A late call adds the time by which it has exceeded the limit, and a
// faster call subtracts the time by which it has stayed below the limit. Occasional late calls therefore have no
// effect, however fast the backend is.
//
// There are two states:
// - normal: callers wait until the timeout. The state becomes `slow` when the debt reaches half of the timeout, or
//   200 ms if that is more.
// - slow: callers wait about as long as a backend read takes, but at least long enough for a typical answer of the
//   provider. The state becomes `normal` when the debt is 0 and no call has been late for five seconds.
//
// The `weight` of a call is the number of consecutive backend reads that would do the same work, and is at least 1. The
// time limits are multiplied by it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class WaitPolicy {
 public:
  // The result of record_call(). A call is `too_late` if the provider counts as slow, and the call took longer than the
  // same work would take both in the backend and in a healthy provider.
  enum class Timing : uint8_t { tolerated, too_late };

  explicit WaitPolicy(int64_t timeout_ms);

  bool is_slow() const { return state_.load(std::memory_order_relaxed) == State::slow; }
  // Returns the time at which a caller should stop waiting for a call that begins now, while the provider counts as
  // slow. `weight` is the number of consecutive backend reads that would do the same work as the call.
  Deadline wait_limit(int64_t weight) const;

  void record_backend_read(int64_t elapsed_ns);
  // Records a finished call to the provider. `elapsed_ns` is its whole duration, even if the caller has stopped waiting
  // earlier. A failed call never counts as evidence that the provider is fast again, however quick it was.
  Timing record_call(int64_t elapsed_ns, int64_t weight, bool has_failed);

 private:
  enum class State : uint8_t { normal, slow };

  const int64_t timeout_ns_;
  const int64_t slow_debt_ns_;
  std::atomic<State> state_{State::normal};  // changed under the mutex

  mutable Mutex mutex_;
  int64_t debt_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  // A slow provider cannot count as normal again before this time, five seconds after its last late call.
  Deadline calm_at_ RAGFS_GUARDED_BY(mutex_);
  // The next three members are moving averages of durations. `backend_ns_` is that of one backend read, and the other
  // two are for a call to the provider that does the same amount of work.
  int64_t backend_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  // The average duration of the provider's successful calls, without those that took too long.
  int64_t answer_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t healthy_ns_ RAGFS_GUARDED_BY(mutex_);  // the time that a healthy provider may need at the current CPU load
};

}  // namespace ragfs
