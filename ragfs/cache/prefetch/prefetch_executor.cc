#include "ragfs/cache/prefetch/prefetch_executor.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "ragfs/base/check.h"
#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<void> PrefetchConfig::validate() const {
  RAGFS_RETURN_IF_ERROR(require_in_range("prefetch.concurrency", concurrency, 1, 64));
  RAGFS_RETURN_IF_ERROR(require_in_range("prefetch.max_queued", max_queued, 1, 65'536));
  RAGFS_RETURN_IF_ERROR(require_in_range("prefetch.max_objects", max_objects, 4, 256));
  RAGFS_RETURN_IF_ERROR(require_in_range("prefetch.cooldown_ms", cooldown_ms, 1, 10'000));
  RAGFS_RETURN_IF_ERROR(require_in_range("prefetch.busy_reads_per_second", busy_reads_per_second, 0, 1'000'000'000));
  return require_in_range("prefetch.bytes_per_second", bytes_per_second, 4'096, int64_t{1} << 40);
}

PrefetchExecutor::~PrefetchExecutor() {
  MutexLock lock(mutex_);
  stop_ = true;
  stop_requested_.notify_all();
}

size_t PrefetchExecutor::queued_locked() const {
  size_t sum = 0;
  for (const auto& queue : queues_) sum += queue.size();
  return sum;
}

size_t PrefetchExecutor::queued() const {
  MutexLock lock(mutex_);
  return queued_locked();
}

bool PrefetchExecutor::is_sleeping() const {
  MutexLock lock(mutex_);
  return !has_monitor_ && running_ == 0;
}

bool PrefetchExecutor::make_room(PrefetchPriority priority) {
  for (size_t lower = 0; lower < static_cast<size_t>(priority); ++lower) {
    if (queues_[lower].empty()) continue;
    queues_[lower].front().owner->add(CacheCounter::prefetch_dropped);
    queues_[lower].pop_front();
    return true;
  }
  return false;
}

void PrefetchExecutor::submit(CacheCounters& owner, PrefetchPriority priority, std::function<void()> task) {
  MutexLock lock(mutex_);
  const bool accepted =
      !stop_ && !owners_[&owner].stopped && (queued_locked() < config_.max_queued || make_room(priority));
  // Returning here destroys `lock` before the parameter `task`, so the rejected task's destructor runs without the
  // mutex.
  if (!accepted) return owner.add(CacheCounter::prefetch_dropped);
  queues_[static_cast<size_t>(priority)].push_back({&owner, std::move(task)});
  if (is_throttling_enabled()) last_submit_ns_ = rate_clock_.monotonic_ns();
  if (!has_monitor_) (void)pool_.wake();  // after an error, the task stays queued until a thread can be started
}

// --- Throttling ---

uint64_t PrefetchExecutor::total_reads() const {
  uint64_t sum = 0;
  for (const auto& [counters, owner] : owners_) {
    for (const CacheCounter counter :
         {CacheCounter::file_hit, CacheCounter::file_miss, CacheCounter::directory_hit, CacheCounter::directory_miss}) {
      sum += counters->read(counter);
    }
  }
  return sum;
}

bool PrefetchExecutor::may_begin() const {
  if (!is_throttling_enabled()) return true;
  return !busy() && rate_clock_.monotonic_ns() - measured_ns_ <= kFreshNs;
}

bool PrefetchExecutor::may_sleep() const {
  return queued_locked() == 0 &&
         (!is_throttling_enabled() || (!busy() && rate_clock_.monotonic_ns() - last_submit_ns_ > kSleepAfterNs));
}

void PrefetchExecutor::measure_read_rate() {
  const int64_t now_ns = rate_clock_.monotonic_ns();
  const int64_t window_ns = now_ns - window_start_ns_;
  if (window_ns < kWindowNs) return;
  const uint64_t total = total_reads();
  const uint64_t in_window = total - std::min(total, reads_at_window_start_);  // the sum falls when a mount is removed
  window_start_ns_ = now_ns;
  reads_at_window_start_ = total;
  // No thread has measured the read rate for a while, so discard this overlong interval and start a new one.
  if (window_ns > kFreshNs) {
    quiet_ns_ = now_ns;
    return;
  }
  const double rate = static_cast<double>(in_window) * kNsPerSec / static_cast<double>(window_ns);
  const bool busy = rate > static_cast<double>(config_.busy_reads_per_second);
  busy_.store(busy, std::memory_order_relaxed);
  measured_ns_ = now_ns;
  if (!busy) quiet_ns_ = now_ns;
  if (busy && now_ns - quiet_ns_ > kMaxBusyNs) drop_speculative_tasks();
}

void PrefetchExecutor::drop_speculative_tasks() {
  for (size_t priority = static_cast<size_t>(PrefetchPriority::low); priority < kPrefetchPriorities; ++priority) {
    for (const Task& task : queues_[priority]) task.owner->add(CacheCounter::prefetch_dropped);
    queues_[priority].clear();
  }
  task_ended_.notify_all();
}

bool PrefetchExecutor::may_continue(CacheCounters& owner) {
  {
    MutexLock lock(mutex_);
    if (stop_ || owners_[&owner].stopped) return false;
  }
  if (budget_.has_tokens()) return true;
  owner.add(CacheCounter::prefetch_dropped);
  return false;
}

bool PrefetchExecutor::stop(CacheCounters& owner, Deadline deadline) {
  std::vector<Task> dropped;  // destroyed after the lock is released
  MutexLock lock(mutex_);
  owners_[&owner].stopped = true;
  for (auto& queue : queues_) {
    std::deque<Task> kept;
    for (Task& task : queue) {
      if (task.owner == &owner) {
        owner.add(CacheCounter::prefetch_dropped);
        dropped.push_back(std::move(task));
      } else {
        kept.push_back(std::move(task));
      }
    }
    queue = std::move(kept);
  }
  while (owners_[&owner].running > 0) {
    if (!task_ended_.wait_until(mutex_, deadline)) return owners_[&owner].running == 0;
  }
  return true;
}

void PrefetchExecutor::remove_owner(const CacheCounters& owner) {
  MutexLock lock(mutex_);
  owners_.erase(&owner);
}

bool PrefetchExecutor::wait_until_idle(Deadline deadline) {
  MutexLock lock(mutex_);
  while (running_ > 0 || queued_locked() > 0) {
    if (!task_ended_.wait_until(mutex_, deadline)) return running_ == 0 && queued_locked() == 0;
  }
  return true;
}

PrefetchExecutor::Task PrefetchExecutor::next(CacheCounters* done) {
  MutexLock lock(mutex_);
  if (done != nullptr) {
    RAGFS_DCHECK(running_ > 0 && owners_.at(done).running > 0);
    --running_;
    --owners_[done].running;
    task_ended_.notify_all();
  }
  while (!stop_) {
    if (queued_locked() > 0 && may_begin()) return take();
    if (has_monitor_ || may_sleep()) break;
    has_monitor_ = true;
    (void)stop_requested_.wait_until(mutex_, Deadline::in_ns(busy() ? kWindowNs : kTickNs));
    has_monitor_ = false;
    measure_read_rate();
  }
  return {};
}

PrefetchExecutor::Task PrefetchExecutor::take() {
  for (size_t priority = kPrefetchPriorities; priority-- > 0;) {
    if (queues_[priority].empty()) continue;
    Task task = std::move(queues_[priority].front());
    queues_[priority].pop_front();
    ++running_;
    ++owners_[task.owner].running;
    // Wake another thread if there is a further task to run, or if some thread must keep measuring the read rate (act
    // as the monitor) while this thread is busy.
    if (queued_locked() > 0 || (!has_monitor_ && !may_sleep())) (void)pool_.wake();
    return task;
  }
  return {};
}

// Prefetch threads deliberately keep the normal scheduling priority (nice value). A task may start threads for other
// pools. Those would inherit a raised nice value, and could not lower it again without privileges.
void PrefetchExecutor::run() {
  CacheCounters* done = nullptr;
  while (true) {
    const Task task = next(done);
    if (!task.run) return;
    task.run();
    done = task.owner;
  }
}

}  // namespace ragfs
