// CallSlots: limits the concurrent calls to a remote provider. Each running call holds one *slot*. It can also run a
// call on a separate thread, so that the caller can *abandon* the call: stop waiting for it while it continues.
//
// An abandoned call keeps its slot until it returns. The limit therefore also bounds the number of abandoned calls,
// their threads and their copies of the arguments. The destructor waits for the abandoned calls.
// Thread-safety: all methods may be called from any thread. No lock is held during a call.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class CallSlots {
 public:
  struct Release {
    void operator()(CallSlots* slots) const;
  };
  using Slot = std::unique_ptr<CallSlots, Release>;

  enum class Outcome : uint8_t {
    returned,
    abandoned,    // the caller has stopped waiting, but the call is still running
    not_started,  // the limit of concurrent calls was reached, or no thread was available
  };

  explicit CallSlots(uint32_t limit);

  // Takes a slot, that is, permission for one concurrent call to the provider, for a call that runs on the caller's
  // thread. Destroying the result frees the slot. Returns nullptr if no slot has become free by `deadline`.
  Slot acquire(Deadline deadline);
  // Runs `call` on another thread, and waits for it until `deadline`. If the call has not returned by then, it is
  // *abandoned*: it continues without its caller, so `call` must own its arguments and results. While it is abandoned,
  // has_abandoned() returns true for `key_hash`. If abandoned calls alone use up the limit of concurrent calls, returns
  // `not_started` at once.
  Outcome run(std::function<void()> call, std::optional<uint64_t> key_hash, Deadline deadline);
  bool has_abandoned(uint64_t key_hash) const;
  // Waits for the calls that are still running although their callers have stopped waiting for them.
  void wait_for_abandoned(Deadline deadline) const;

 private:
  struct Task {
    std::function<void()> call;
    std::optional<uint64_t> key_hash;
    OneShotEvent returned;  // set under the mutex
  };

  bool wait_for_slot_locked(Deadline deadline) RAGFS_REQUIRES(mutex_);
  void release_locked() RAGFS_REQUIRES(mutex_);
  std::shared_ptr<Task> take_task();
  void work();

  const uint32_t limit_;
  mutable Mutex mutex_;
  CondVar slot_free_;
  uint32_t used_ RAGFS_GUARDED_BY(mutex_) = 0;
  // Each task in the next two containers counts toward the limit of concurrent calls.
  std::deque<std::shared_ptr<Task>> queued_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::shared_ptr<Task>> abandoned_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool threads_;
};

}  // namespace ragfs
