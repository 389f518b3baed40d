#include "python/async_locks.h"

#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/random.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/caching/upstream_cache.h"

namespace ragfs::python {
namespace {

using openviking::ClientResult;
using openviking::to_lock_error;

// Releases in other processes send no notification, and neither do failed attempts in this one.
constexpr int64_t kStorePollMs = 50;

std::string queue_key(const std::vector<LockRequest>& requests, const std::string& owner_lock_set,
                      const LockCaller& caller) {
  std::string key = owner_lock_set + '\0' + caller.owner_id + '\0' + caller.account_id;
  for (const LockRequest& request : requests) key.append({'\0', request.tree ? 'T' : 'E'}).append(request.path);
  return key;
}

// A set of locks, whose paths must outlive it.
class LockSet {
 public:
  void add(const std::vector<LockRequest>& locks) {
    for (const LockRequest& lock : locks) is_tree_[lock.path] |= lock.tree;
  }
  bool overlaps(const LockRequest& lock) const {
    for (std::string_view path = lock.path;; path = parent_of_locked(path)) {
      const auto above = is_tree_.find(path);
      if (above != is_tree_.end() && (above->second || path == lock.path)) return true;
      if (path == "/") break;
    }
    const auto below = is_tree_.lower_bound(lock.path == "/" ? lock.path : lock.path + "/");
    return lock.tree && below != is_tree_.end() && is_descendant(below->first, lock.path);
  }

 private:
  std::map<std::string_view, bool> is_tree_;
};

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
// the meantime, releases the lock set, because no caller will.
void deliver(const std::weak_ptr<BoundClient>& weak, const py::object& future, const ClientResult<LockSetRef>& result) {
  const bool done = future.attr("done")().cast<bool>();
  if (result && done) {
    if (const auto client = weak.lock()) {
      (void)without_gil([&] { return client->lock_manager().release(result->lease_ref, result->ownership_ref); });
    }
    return;
  }
  if (done) return;
  if (result) {
    call_python(future.attr("set_result"), lease_dict(*result, true));
  } else {
    call_python(future.attr("set_exception"), exception_object(result.error()));
  }
}

}  // namespace

std::shared_ptr<AsyncLocks> make_async_locks(const std::shared_ptr<BoundClient>& client) {
  // A child of fork() leaks the parent's object: its mutex may be locked, and its waiters are not the child's.
  std::shared_ptr<AsyncLocks> locks(std::make_unique<AsyncLocks>(client->client->locks()).release(),
                                    [](AsyncLocks* unused) {
                                      if (!unused->is_inherited()) std::default_delete<AsyncLocks>()(unused);
                                    });
  const ForkSafeLock lock(registry().mutex);
  registry().all.emplace(locks.get(), client);
  return locks;
}

void prepare_clients_for_exit() {
  // The references keep other threads from destroying the clients meanwhile. They are dropped with the GIL.
  std::vector<std::pair<AsyncLocks*, std::shared_ptr<BoundClient>>> all;
  {
    const ForkSafeLock lock(registry().mutex);
    for (const auto& [locks, client] : registry().all) all.emplace_back(locks, client.lock());
  }
  without_gil([&] {
    for (const auto& [locks, client] : all) {
      if (client == nullptr) continue;
      if (!locks->is_inherited()) locks->stop();
      const Instance& instance = client->client->instance();
      if (UpstreamCache* const upstream = instance.upstream_cache()) upstream->finish();
      Mirror::close(instance.mirrors());
      instance.wait_for_late_requests();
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
    for (Queue& queue : arrivals_) pending.splice(pending.end(), queue.waiters);
    for (auto& [key, queue] : queues_) pending.splice(pending.end(), queue.waiters);
  }
  for (Waiter& waiter : pending) {
    const auto loop = py::reinterpret_steal<py::object>(waiter.loop);
    const auto future = py::reinterpret_steal<py::object>(waiter.future);
    try {
      call_python(loop.attr("call_soon_threadsafe"), future.attr("cancel"));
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
  manager_.stop_renewal();
  manager_.wake();
  scheduler_.stop();
  attempts_.stop();
}

bool AsyncLocks::is_stopping() {
  const MutexLock lock(mutex_);
  return stopping_;
}

py::object AsyncLocks::acquire(const std::shared_ptr<BoundClient>& client, std::vector<LockRequest> requests,
                               int64_t timeout_ms, const std::string& owner_lock_set, const LockCaller& caller) {
  const py::object loop = import_module("asyncio").attr("get_running_loop")();
  const py::object future = call_python(loop.attr("create_future"));
  // An attempt does I/O, so it runs on the event loop only after the helper threads have been stopped.
  if (is_stopping()) {
    auto granted = without_gil_or_signals([&] { return locks_.try_acquire(requests, owner_lock_set, caller); });
    if (!granted) {
      deliver(client, future, std::unexpected(granted.error()));
      return future;
    }
    if (const auto* const lock_set = std::get_if<LockSetRef>(&*granted)) {
      deliver(client, future, *lock_set);
      return future;
    }
    if (timeout_ms == 0) {
      deliver(client, future, std::unexpected(locks_.report_timeout(std::get<LockConflict>(*granted), 0, caller)));
      return future;
    }
  }
  const bool may_be_free = !manager_.has_local_conflict(requests, owner_lock_set, caller);
  Queue arrival{.requests = std::move(requests), .owner_lock_set = owner_lock_set, .caller = caller};
  arrival.waiters.push_back(
      {timeout_ms, Clock::system().monotonic_ns(), LockTimeout(timeout_ms), loop.ptr(), future.ptr()});
  const char* refusal = nullptr;
  {
    const MutexLock lock(mutex_);
    if (stopping_) {
      refusal = "cannot wait for a path lock while the interpreter exits";
    } else if (waiter_count_ >= kMaxWaiters) {
      refusal = "too many requests are waiting for path locks";
    } else if (!enqueue(std::move(arrival), may_be_free)) {
      refusal = "cannot start the thread that waits for path locks; raise the limit on threads";
    } else {
      if (client_.expired()) client_ = client;  // only once, because complete() reads it without the mutex
      loop.inc_ref();
      future.inc_ref();
      ++waiter_count_;
    }
  }
  if (refusal != nullptr) deliver(client, future, std::unexpected(to_lock_error({ErrorCode::would_block, refusal})));
  manager_.wake();
  return future;
}

bool AsyncLocks::enqueue(Queue arrival, bool may_be_free) {
  const bool is_alone = !is_scheduling_ && queues_.empty();
  // report() relies on the scheduler's thread, which the first request starts.
  if (is_alone && may_be_free && scheduler_.threads() > 0 && attempts_.wake()) {
    const std::string key = queue_key(arrival.requests, arrival.owner_lock_set, arrival.caller);
    arrival.is_attempting = true;
    ready_.push_back({.queue = queues_.emplace(key, std::move(arrival)).first});
    return true;
  }
  if (!is_scheduling_ && !scheduler_.wake()) return false;
  is_scheduling_ = true;
  arrivals_.push_back(std::move(arrival));
  return true;
}

void AsyncLocks::complete(Waiter& waiter, const ClientResult<LockSetRef>& result) {
  --waiter_count_;
  waiter.waiting.reset();
  const py::gil_scoped_acquire gil;
  // The garbage collector must not destroy the client on this thread, which would then join itself.
  if (completions_++ == 0) gc_was_enabled_ = PyGC_Disable() != 0;
  const auto loop = py::reinterpret_steal<py::object>(waiter.loop);
  const auto future = py::reinterpret_steal<py::object>(waiter.future);
  try {
    loop.attr("call_soon_threadsafe")(
        py::cpp_function([weak = client_, future, result] { deliver(weak, future, result); }));
  } catch (py::error_already_set&) {
    // The loop is closed, so the future is no longer awaited.
    if (result) (void)manager_.release(result->lease_ref, result->ownership_ref);
  }
  if (--completions_ == 0 && gc_was_enabled_) PyGC_Enable();
}

void AsyncLocks::run_attempts() {
  // Lets stop() interrupt an attempt that is waiting for a server.
  const InterruptScope until_stopped([this] { return is_stopping(); });
  while (true) {
    Attempt attempt;
    {
      const MutexLock lock(mutex_);
      if (stopping_ || ready_.empty()) return;
      attempt.queue = ready_.front().queue;
      ready_.pop_front();
    }
    const Queue& queue = attempt.queue->second;
    attempt.start_ns = Clock::system().monotonic_ns();
    attempt.result = locks_.try_acquire(queue.requests, queue.owner_lock_set, queue.caller);
    report(attempt);
  }
}

void AsyncLocks::report(const Attempt& attempt) {
  std::list<Waiter> served;
  {
    const MutexLock lock(mutex_);
    if (!is_scheduling_ && !stopping_ && attempt.granted() != nullptr) {
      served.swap(attempt.queue->second.waiters);
      queues_.erase(attempt.queue);
    } else {
      finished_.push_back(attempt);
      if (!is_scheduling_) is_scheduling_ = scheduler_.wake().has_value();  // fails only after stop()
    }
  }
  if (!served.empty()) return complete(served.front(), *attempt.granted());
  manager_.wake();
}

void AsyncLocks::finish(const Attempt& attempt) {
  Queue& queue = attempt.queue->second;
  const auto& result = attempt.result;
  queue.is_attempting = false;
  queue.poll_ns = 0;
  if (attempt.granted() != nullptr) {
    complete(queue.waiters.front(), *attempt.granted());
    queue.waiters.pop_front();
  } else {
    // The conflict or error applies to all waiters that arrived before the attempt.
    queue.waiters.remove_if([&](Waiter& waiter) {
      if (result) waiter.timeout.on_conflict(std::get<LockConflict>(*result));
      if (waiter.arrival_ns > attempt.start_ns || (result && !waiter.timeout.deadline().expired())) return false;
      const openviking::ClientError error =
          result ? locks_.report_timeout(std::get<LockConflict>(*result), waiter.timeout_ms, queue.caller)
                 : result.error();
      complete(waiter, std::unexpected(error));
      return true;
    });
    // The jitter keeps competing processes from retrying at the same moment.
    const int64_t delay_ms = kStorePollMs + static_cast<int64_t>(random_u64() % kStorePollMs);
    if (manager_.has_store()) queue.poll_ns = Deadline::in_ms(delay_ms).at_monotonic_ns();
  }
  if (queue.waiters.empty()) queues_.erase(attempt.queue);
}

int64_t AsyncLocks::due_ns(Queue& queue) {
  Deadline deadline;
  const bool has_local_conflict = manager_.has_local_conflict(queue.requests, queue.owner_lock_set, queue.caller);
  for (Waiter& waiter : queue.waiters) {
    deadline = Deadline::earlier(deadline, waiter.timeout.deadline());
    const bool must_wait = queue.poll_ns != 0 || (has_local_conflict && waiter.timeout_ms > 0);
    if (must_wait && !waiter.waiting) waiter.waiting = std::make_unique<LockManager::Waiting>(manager_, queue.caller);
  }
  if (has_local_conflict) {
    queue.poll_ns = 0;  // the release makes the queue due at once
    return deadline.at_monotonic_ns();
  }
  return std::min(deadline.at_monotonic_ns(), queue.poll_ns != 0 ? queue.poll_ns : queue.waiters.front().arrival_ns);
}

Deadline AsyncLocks::start_attempts() {
  std::multimap<int64_t, Queues::iterator> idle;  // by due time
  LockSet earlier;  // of the attempts that are running or became due earlier; overlapping ones keep that order
  size_t polls = 0;
  for (auto at = queues_.begin(); at != queues_.end(); ++at) {
    if (at->second.is_attempting) {
      earlier.add(at->second.requests);
      if (at->second.poll_ns != 0) ++polls;
    } else {
      idle.emplace(due_ns(at->second), at);
    }
  }
  for (const auto& [time_ns, at] : idle) {
    if (!Deadline::at_ns(time_ns).expired()) return Deadline::at_ns(time_ns);
    Queue& queue = at->second;
    if (queue.poll_ns != 0 && polls >= kMaxAttempts / 2) continue;
    const bool must_wait = std::ranges::any_of(queue.requests, [&](const auto& one) { return earlier.overlaps(one); });
    earlier.add(queue.requests);
    if (must_wait) continue;
    queue.is_attempting = true;
    if (queue.poll_ns != 0) ++polls;
    {
      const MutexLock lock(mutex_);
      ready_.push_back({.queue = at});
    }
    if (!attempts_.wake()) run_attempts();
  }
  return Deadline::never();  // the end of an attempt wakes the scheduler
}

void AsyncLocks::schedule() {
  while (true) {
    // Read first, so that a release or wake() from now on makes wait_for_change() return immediately.
    const uint64_t seen = manager_.changes();
    std::list<Queue> arrivals;
    std::list<Attempt> finished;
    {
      const MutexLock lock(mutex_);
      if (stopping_) return;
      is_scheduling_ = !queues_.empty() || !arrivals_.empty();
      if (!is_scheduling_) return;
      arrivals.swap(arrivals_);
      finished.swap(finished_);
    }
    for (Queue& arrival : arrivals) {
      std::list<Waiter> waiter = std::exchange(arrival.waiters, {});
      const std::string key = queue_key(arrival.requests, arrival.owner_lock_set, arrival.caller);
      Queue& queue = queues_.try_emplace(key, std::move(arrival)).first->second;
      queue.waiters.splice(queue.waiters.end(), waiter);
    }
    for (const Attempt& attempt : finished) finish(attempt);
    if (queues_.empty()) continue;
    const Deadline next = start_attempts();
    manager_.wait_for_change(seen,
                             manager_.has_store() ? Deadline::earlier(next, Deadline::in_ms(kStorePollMs)) : next);
  }
}

}  // namespace ragfs::python
