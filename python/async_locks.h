// AsyncLocks: lets asyncio code await path locks of a LeaseManager.
//
// LeaseManager::acquire() blocks its thread. If waiters called it in an asyncio thread pool, they could occupy every
// thread and leave none to run the release. This class queues the waiters instead, and each gets a future.
//
// One retry thread per client calls LeaseManager::try_acquire() for the queued requests. It does so periodically, when
// a request is queued, and when this process releases a lock. It passes each result to the waiter's event loop.
// A lock that is granted after its waiter was cancelled is released.
//
// The first attempt depends on whether the manager has a LeaseStore (lock files or Redis, to exclude other processes):
// - Without a store, acquire() makes the first attempt itself. It queues the request only if it has to wait.
// - With a store, an attempt does I/O, which would block the event loop. acquire() therefore queues every request.
//
// ragfs/locks/leases/lease_manager.h defines leases and their owners.
// Thread-safety: acquire() needs the GIL; stop() must be called without it.
#pragma once

#include <unistd.h>

#include <cstdint>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "python/bind.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/locks/leases/lease_manager.h"

namespace ragfs::python {

class AsyncLocks {
 public:
  static constexpr size_t kMaxWaiters = 16'384;

  // `leases` must outlive the object.
  explicit AsyncLocks(LeaseManager& leases) : leases_(leases) {}
  ~AsyncLocks();

  // True in a child of fork(). No other method, not even the destructor, may be called then.
  bool is_inherited() const { return owner_pid_ != ::getpid(); }

  // Returns an asyncio future of the running event loop. Its result is the new lease as a dict, including the
  // ownership_ref that is needed to release it (lease_dict() in convert.h).
  // `timeout_ms`, `owner_lease` and the future's errors are those of LeaseManager::acquire(). The future also fails,
  // with would_block, if kMaxWaiters requests are queued, or if it would have to wait after stop().
  // Errors: RuntimeError `no running event loop`.
  py::object acquire(const std::shared_ptr<BoundClient>& client, std::vector<LockRequest> requests, int64_t timeout_ms,
                     const std::string& owner_lease);
  // Stops the retry thread and the renewal thread of the leases. Pending futures are not completed.
  void stop();

 private:
  struct Waiter {
    std::vector<LockRequest> requests;
    std::string owner_lease;  // an existing lease whose owner also owns the new one; "" = a new owner
    int64_t timeout_ms = 0;
    Deadline deadline;
    PyObject* loop = nullptr;    // owned; accessed only with the GIL
    PyObject* future = nullptr;  // owned; accessed only with the GIL
  };

  bool is_stopping();
  // Retries until no waiter is left.
  void run();
  // Retries each waiter once, in arrival order. Returns the earliest deadline of the remaining waiters.
  Deadline try_all();
  // Passes the result to the waiter's event loop and drops the waiter's references.
  void complete(Waiter& waiter, const Result<LeaseRef>& result);

  Mutex mutex_;
  std::list<Waiter> waiters_ RAGFS_GUARDED_BY(mutex_);
  size_t retrying_ RAGFS_GUARDED_BY(mutex_) = 0;  // waiters that try_all() has taken from waiters_
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  // Weak, because the retry thread would join itself if it dropped the last reference. Needs the GIL.
  std::weak_ptr<BoundClient> client_;
  LeaseManager& leases_;
  const pid_t owner_pid_ = ::getpid();
  ThreadPool pool_{{.name = "ragfs-lock-wait"}, [this] { run(); }};
};

}  // namespace ragfs::python
