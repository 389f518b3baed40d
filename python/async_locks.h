// AsyncLocks: lets asyncio code await path locks of a LeaseManager.
//
// A LeaseStore shares the locks with other processes, through lock files or Redis. Without one, a free lock is granted
// immediately. All other requests are queued. One thread per client retries them periodically, and whenever this
// process releases a lock. Waiting therefore occupies no thread of the caller's executor, which the release may need.
// A lock that is granted after its waiter was cancelled is released.
// Thread-safety: acquire() needs the GIL; stop() must be called without it.
#pragma once

#include <unistd.h>

#include <cstdint>
#include <list>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "python/bind.h"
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

  // Returns an asyncio future of the running event loop. Its result is an owned lease dict (lease_dict() in convert.h).
  // `timeout_ms`, `owner_lease` and the future's errors are those of LeaseManager::acquire(). The future also fails,
  // with would_block, if kMaxWaiters requests are queued.
  // Errors: RuntimeError `no running event loop`.
  py::object acquire(const std::shared_ptr<BoundClient>& client, std::vector<LockRequest> requests, int64_t timeout_ms,
                     const std::string& owner_lease);
  // Stops the retry thread and the renewal thread of the leases. Pending futures are not completed.
  void stop();

 private:
  struct Waiter {
    std::vector<LockRequest> requests;
    std::string owner_lease;  // the lease whose owner the new lease joins; "" = a new owner
    int64_t timeout_ms = 0;
    Deadline deadline;
    PyObject* loop = nullptr;    // owned; accessed only with the GIL
    PyObject* future = nullptr;  // owned; accessed only with the GIL
  };

  void start(const std::shared_ptr<BoundClient>& client);
  void run();
  // Retries each waiter once, in arrival order. Returns the earliest deadline of the remaining waiters.
  Deadline try_all();
  // Passes the result to the waiter's event loop and drops the waiter's references.
  void complete(Waiter& waiter, const Result<LeaseRef>& result);

  Mutex mutex_;
  std::list<Waiter> waiters_ RAGFS_GUARDED_BY(mutex_);
  bool stopping_ RAGFS_GUARDED_BY(mutex_) = false;
  // Weak, because the retry thread would join itself if it dropped the last reference.
  std::weak_ptr<BoundClient> client_;
  LeaseManager& leases_;
  std::thread thread_;
  const pid_t owner_pid_ = ::getpid();
};

}  // namespace ragfs::python
