#include "python/async_locks.h"

#include <map>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/random.h"

namespace ragfs::python {
namespace {

// The retry intervals without and with a LeaseStore. A release in this process or a new waiter ends the wait earlier.
constexpr int64_t kIdlePollMs = 1'000;
constexpr int64_t kStorePollMs = 50;

// All AsyncLocks objects with their owners, so that their threads can be stopped before the interpreter is finalized.
struct Registry {
  Mutex mutex;
  std::map<AsyncLocks*, std::weak_ptr<BoundClient>> all RAGFS_GUARDED_BY(mutex);
};
Registry& registry() {
  static Registry all;
  return all;
}

// Completes `future` with an owned lease dict or an exception. Runs on the event loop. If the waiter was cancelled in
// the meantime, releases the lease, because no caller will.
void deliver(const std::weak_ptr<BoundClient>& weak, const py::object& future, const Result<LeaseRef>& result) {
  const bool done = future.attr("done")().cast<bool>();
  if (result && done) {
    if (const auto client = weak.lock()) {
      (void)without_gil([&] { return client->leases().release(result->lease_ref, result->ownership_ref); });
    }
    return;
  }
  if (done) return;
  if (result) {
    future.attr("set_result")(lease_dict(*result, true));
  } else {
    future.attr("set_exception")(exception_object(openviking::to_lock_error(result.error())));
  }
}

}  // namespace

std::shared_ptr<AsyncLocks> make_async_locks(const std::shared_ptr<BoundClient>& client) {
  // A child of fork() leaks the parent's object: its mutex may be locked, and its waiters are not the child's.
  std::shared_ptr<AsyncLocks> locks(std::make_unique<AsyncLocks>(client->leases()).release(), [](AsyncLocks* unused) {
    if (!unused->is_inherited()) std::default_delete<AsyncLocks>()(unused);
  });
  const ForkSafeLock lock(registry().mutex);
  registry().all.emplace(locks.get(), client);
  return locks;
}

void stop_async_locks() {
  // The references keep other threads from destroying the clients meanwhile. They are dropped with the GIL.
  std::vector<std::pair<AsyncLocks*, std::shared_ptr<BoundClient>>> all;
  {
    const ForkSafeLock lock(registry().mutex);
    for (const auto& [locks, client] : registry().all) all.emplace_back(locks, client.lock());
  }
  without_gil([&] {
    for (const auto& [locks, client] : all) {
      if (client != nullptr && !locks->is_inherited()) locks->stop();
    }
  });
}

AsyncLocks::~AsyncLocks() {
  {
    const ForkSafeLock lock(registry().mutex);
    registry().all.erase(this);
  }
  without_gil_or_signals([&] { stop(); });
  std::list<Waiter> pending;
  {
    const MutexLock lock(mutex_);
    pending.swap(waiters_);
  }
  for (Waiter& waiter : pending) {
    const auto loop = py::reinterpret_steal<py::object>(waiter.loop);
    const auto future = py::reinterpret_steal<py::object>(waiter.future);
    try {
      loop.attr("call_soon_threadsafe")(future.attr("cancel"));
    } catch (py::error_already_set&) {
      // The loop is closed, so the future is no longer awaited.
    }
  }
}

void AsyncLocks::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  leases_.stop_renewal();
  leases_.wake();
  pool_.stop();
}

bool AsyncLocks::is_stopping() {
  const MutexLock lock(mutex_);
  return stopping_;
}

py::object AsyncLocks::acquire(const std::shared_ptr<BoundClient>& client, std::vector<LockRequest> requests,
                               int64_t timeout_ms, const std::string& owner_lease) {
  const py::object loop = py::module_::import("asyncio").attr("get_running_loop")();
  const py::object future = loop.attr("create_future")();
  // With a LeaseStore, an attempt does I/O and would block the event loop, so the retry thread makes the first one too.
  if (!leases_.has_store() || is_stopping()) {
    const auto attempt = [&] { return leases_.try_acquire(requests, owner_lease); };
    auto granted = leases_.has_store() ? without_gil_or_signals(attempt) : attempt();
    if (!granted) {
      deliver(client, future, std::unexpected(granted.error()));
      return future;
    }
    if (*granted) {
      deliver(client, future, **granted);
      return future;
    }
    if (timeout_ms == 0) {
      deliver(client, future, std::unexpected(leases_.report_timeout(requests, 0)));
      return future;
    }
  }
  const char* refusal = nullptr;
  {
    const MutexLock lock(mutex_);
    if (stopping_) {
      refusal = "cannot wait for a path lock while the interpreter exits";
    } else if (waiters_.size() + retrying_ >= kMaxWaiters) {
      refusal = "too many requests are waiting for path locks";
    } else if (!pool_.wake()) {
      refusal = "cannot start the thread that waits for path locks; raise the limit on threads";
    } else {
      if (client_.expired()) client_ = client;  // only once, because complete() reads it without the mutex
      waiters_.push_back({std::move(requests), owner_lease, timeout_ms, Deadline::in_ms(timeout_ms),
                          loop.inc_ref().ptr(), future.inc_ref().ptr()});
    }
  }
  if (refusal != nullptr) deliver(client, future, fail(ErrorCode::would_block, refusal));
  leases_.wake();
  return future;
}

void AsyncLocks::complete(Waiter& waiter, const Result<LeaseRef>& result) {
  const py::gil_scoped_acquire gil;
  // The garbage collector must not destroy the client on this thread, which would then join itself.
  const bool gc_was_enabled = PyGC_Disable() != 0;
  const auto loop = py::reinterpret_steal<py::object>(waiter.loop);
  const auto future = py::reinterpret_steal<py::object>(waiter.future);
  try {
    loop.attr("call_soon_threadsafe")(
        py::cpp_function([weak = client_, future, result] { deliver(weak, future, result); }));
  } catch (py::error_already_set&) {
    // The loop is closed, so the future is no longer awaited.
    if (result) (void)leases_.release(result->lease_ref, result->ownership_ref);
  }
  if (gc_was_enabled) PyGC_Enable();
}

Deadline AsyncLocks::try_all() {
  std::list<Waiter> completed;
  std::vector<Result<LeaseRef>> results;
  Deadline earliest;
  std::list<Waiter> waiters;
  {
    const MutexLock lock(mutex_);
    waiters.swap(waiters_);
    retrying_ = waiters.size();
  }
  for (auto at = waiters.begin(); at != waiters.end();) {
    const auto waiter = at++;
    Result<std::optional<LeaseRef>> granted = leases_.try_acquire(waiter->requests, waiter->owner_lease);
    if (granted && !*granted && !waiter->deadline.expired()) {
      earliest = Deadline::earlier(earliest, waiter->deadline);
      continue;
    }
    if (!granted) {
      results.emplace_back(std::unexpected(std::move(granted.error())));
    } else if (*granted) {
      results.emplace_back(std::move(**granted));
    } else {
      results.emplace_back(std::unexpected(leases_.report_timeout(waiter->requests, waiter->timeout_ms)));
    }
    completed.splice(completed.end(), waiters, waiter);
  }
  {
    // Keep these ahead of the waiters that arrived in the meantime.
    const MutexLock lock(mutex_);
    waiters_.splice(waiters_.begin(), waiters);
    retrying_ = 0;
  }
  size_t next = 0;
  for (Waiter& waiter : completed) complete(waiter, results[next++]);
  return earliest;
}

void AsyncLocks::run() {
  // Releases in other processes send no notification.
  const int64_t poll_ms = leases_.has_store() ? kStorePollMs : kIdlePollMs;
  // Lets stop() interrupt an attempt that is waiting for the server of the LeaseStore.
  const InterruptScope until_stopped([this] { return is_stopping(); });
  while (!is_stopping()) {
    // Read before the attempts, so that a release or wake() during them makes wait_for_change() return immediately.
    const uint64_t seen = leases_.changes();
    const Deadline next = try_all();
    if (next.is_never() || is_stopping()) return;
    // The jitter keeps competing processes from retrying at the same moment.
    const auto jitter_ms = static_cast<int64_t>(random_u64() % kStorePollMs);
    leases_.wait_for_change(seen, Deadline::earlier(next, Deadline::in_ms(poll_ms + jitter_ms)));
  }
}

}  // namespace ragfs::python
