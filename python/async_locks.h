// AsyncLocks: lets asyncio code await path locks of a LockManager.
//
// LockManager::acquire() blocks its thread. If waiters called it in an asyncio thread pool, they could occupy every
// thread and leave none to run the release. This class queues the waiters instead, and each gets a future.
//
// Waiters that request the same locks share a queue, and only the first one makes attempts. A lock of another process
// is thus polled once, however many tasks wait for it. One scheduler thread owns the queues, decides which are due, and
// passes each result to the waiter's event loop. Helper threads make the attempts, in parallel unless their locks
// overlap. Polls use at most half of the helpers, so they do not delay requests for free locks.
// A request that is alone goes straight to a helper, which also passes on the lock set. The scheduler starts only if
// that attempt fails or another request arrives. A lock that is granted after its waiter was cancelled is released.
//
// ragfs/locks/manager/lock_manager.h defines lock sets and their owners.
// Thread-safety: acquire() needs the GIL; stop() must be called without it.
#pragma once

#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "python/bind.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/locks/manager/lock_manager.h"

namespace ragfs::python {

class AsyncLocks {
 public:
  static constexpr size_t kMaxWaiters = 16'384;
  static constexpr size_t kMaxAttempts = 32;  // in parallel

  // `locks` must outlive the object.
  explicit AsyncLocks(openviking::ClientLocks& locks) : locks_(locks), manager_(locks.manager()) {}
  ~AsyncLocks();

  // True in a child of fork(). No other method, not even the destructor, may be called then.
  bool is_inherited() const { return owner_pid_ != ::getpid(); }

  // Returns an asyncio future of the running event loop. Its result is the new lock set as a dict, including the
  // ownership_ref that is needed to release it (lease_dict() in convert.h).
  // The other arguments and the future's errors are those of ClientLocks::acquire(). The future also fails,
  // with would_block, if kMaxWaiters requests are queued, or if it would have to wait after stop().
  // Errors: RuntimeError `no running event loop`.
  py::object acquire(const std::shared_ptr<BoundClient>& client, std::vector<LockRequest> requests, int64_t timeout_ms,
                     const std::string& owner_lock_set, const LockCaller& caller);
  // Stops this object's threads and the renewal thread of the lock sets. Pending futures are not completed.
  void stop();

 private:
  struct Waiter {
    int64_t timeout_ms = 0;
    int64_t arrival_ns = 0;  // monotonic
    LockTimeout timeout;
    PyObject* loop = nullptr;                                 // owned; accessed only with the GIL
    PyObject* future = nullptr;                               // owned; accessed only with the GIL
    std::unique_ptr<LockManager::Waiting> waiting = nullptr;  // set while it waits for another owner
  };
  struct Queue {
    std::vector<LockRequest> requests;
    std::string owner_lock_set;  // an existing lock set whose owner also owns the new one; "" = a new owner
    LockCaller caller;
    std::list<Waiter> waiters;   // in arrival order; never empty
    int64_t poll_ns = 0;         // after a conflict with another process, the time of the next attempt; otherwise 0
    bool is_attempting = false;  // a helper reads `requests`, `owner_lock_set`, `caller` and `poll_ns`
  };
  using Queues = std::map<std::string, Queue>;  // by requests, owner and caller
  struct Attempt {
    Queues::iterator queue;
    int64_t start_ns = 0;  // monotonic
    openviking::ClientResult<LockManager::Attempted> result;

    const LockSetRef* granted() const { return result ? std::get_if<LockSetRef>(&*result) : nullptr; }
  };

  bool is_stopping();
  // Hands `arrival` to a helper or to the scheduler. Returns false if no thread can be started.
  bool enqueue(Queue arrival, bool may_be_free) RAGFS_REQUIRES(mutex_);
  // Makes the attempts in ready_.
  void run_attempts();
  // Completes the waiter if it is alone and has its lock set. Otherwise passes the attempt to the scheduler.
  void report(const Attempt& attempt);
  // Passes the result to the waiter's event loop and drops the waiter's references.
  void complete(Waiter& waiter, const openviking::ClientResult<LockSetRef>& result);

  // The remaining methods run on the scheduler thread. schedule() returns when no waiter is left.
  void schedule();
  // The monotonic time of the queue's next attempt.
  int64_t due_ns(Queue& queue);
  // Starts an attempt for the queues that are due. Returns the time at which the next one is due.
  Deadline start_attempts();
  void finish(const Attempt& attempt);

  Mutex mutex_;
  bool is_scheduling_ RAGFS_GUARDED_BY(mutex_) = false;  // schedule() is running or about to run
  Queues queues_;  // belongs to schedule() while is_scheduling_; otherwise it needs mutex_ and has at most one waiter
  // kMaxWaiters bounds these three and queues_.
  std::list<Queue> arrivals_ RAGFS_GUARDED_BY(mutex_);  // each with one waiter
  std::list<Attempt> ready_ RAGFS_GUARDED_BY(mutex_);
  std::list<Attempt> finished_ RAGFS_GUARDED_BY(mutex_);
  std::atomic<size_t> waiter_count_{0};
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  // Weak, because the scheduler thread would join itself if it dropped the last reference. Needs the GIL.
  std::weak_ptr<BoundClient> client_;
  // The calls of complete() that are running, and the state before the first of them. Both need the GIL.
  size_t completions_ = 0;
  bool gc_was_enabled_ = false;
  openviking::ClientLocks& locks_;
  LockManager& manager_;
  const pid_t owner_pid_ = ::getpid();
  ThreadPool attempts_{{.name = "ragfs-lock-try", .max_threads = kMaxAttempts}, [this] { run_attempts(); }};
  ThreadPool scheduler_{{.name = "ragfs-lock-wait", .kept_threads = 1}, [this] { schedule(); }};
};

}  // namespace ragfs::python
