// WaitPolicy: decides how long a caller waits for a remote provider.
//
// A call is late if it takes longer than a backend read, and longer than a healthy provider may need on this machine:
// 20 ms, or up to 100 ms while threads wait for the CPUs. Time above that limit adds to a debt, and time below it
// repays the debt. Occasional late calls therefore change nothing, however fast the backend is.
//
// - normal: callers wait until the timeout. A debt of half a timeout, and at least 200 ms, makes the provider slow.
// - slow: callers wait about as long as a backend read takes, but long enough for a typical answer. The state ends when
//   the debt is repaid and no call has been late for five seconds.
//
// A call's `weight` is the number of consecutive backend reads that would replace it, at least 1.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"

namespace ragfs {

class WaitPolicy {
 public:
  enum class Timing : uint8_t { tolerated, too_late };  // too_late: late, and the provider is slow

  explicit WaitPolicy(int64_t timeout_ms);

  bool is_slow() const { return state_.load(std::memory_order_relaxed) == State::slow; }
  // The end of a wait that begins now, in the state `slow`.
  Deadline wait_limit(int64_t weight) const;

  void record_backend_read(int64_t elapsed_ns);
  // `elapsed_ns` is the whole duration, also of an abandoned call. A call that has failed repays nothing.
  Timing record_call(int64_t elapsed_ns, int64_t weight, bool has_failed);

 private:
  enum class State : uint8_t { normal, slow };

  const int64_t timeout_ns_;
  const int64_t slow_debt_ns_;
  std::atomic<State> state_{State::normal};  // changed under the mutex

  mutable Mutex mutex_;
  int64_t debt_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  Deadline calm_at_ RAGFS_GUARDED_BY(mutex_);  // five seconds after the last late call
  // Moving averages, for the weight 1.
  int64_t backend_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t answer_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the answers that were not late
  int64_t healthy_ns_ RAGFS_GUARDED_BY(mutex_);     // what a healthy provider may need
};

}  // namespace ragfs
