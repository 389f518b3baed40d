#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <algorithm>
#include <cstdio>
#include <cstdlib>

#include "ragfs/base/hash.h"

namespace ragfs {

struct Scheduler::ThreadState {
  std::binary_semaphore resume{0};
  int priority = 0;
  uint64_t queued_at = 0;               // sequence number of the last state change, for FIFO order
  const void* awaited_event = nullptr;  // nullptr if the thread is runnable
  int64_t until_ns = kNever;
  bool woken = false;  // the last wait ended by wake(), not by its deadline
  bool exited = false;
};

DeterministicScheduler::DeterministicScheduler(uint64_t seed) : random_state_(seed) {
  running_ = add_thread("");
  current_ = this;
  // Pin all threads to one CPU, which halves the cost of a switch. New threads inherit the affinity.
  (void)::sched_getaffinity(0, sizeof(saved_affinity_), &saved_affinity_);
  cpu_set_t current_cpu;
  CPU_ZERO(&current_cpu);
  CPU_SET(static_cast<size_t>(::sched_getcpu()), &current_cpu);
  (void)::sched_setaffinity(0, sizeof(current_cpu), &current_cpu);
}

DeterministicScheduler::~DeterministicScheduler() {
  (void)::sched_setaffinity(0, sizeof(saved_affinity_), &saved_affinity_);
  current_ = nullptr;
}

uint64_t DeterministicScheduler::random() {
  random_state_ += 0x9e3779b97f4a7c15ULL;
  return mix64(random_state_);
}

void DeterministicScheduler::set_priority(int priority) { running_->priority = priority; }

void DeterministicScheduler::yield() {
  ThreadState* const best = pick_next();
  if (best->priority > running_->priority) switch_to(best);
}

void DeterministicScheduler::requeue(int priority) {
  running_->priority = priority;
  running_->queued_at = ++sequence_;
  switch_to(pick_next());
}

DeterministicScheduler::ThreadState* DeterministicScheduler::pick_next() {
  while (true) {
    ThreadState* best = nullptr;
    ThreadState* earliest_timeout = nullptr;
    for (const auto& state : threads_) {
      if (state->exited) continue;
      if (state->awaited_event != nullptr) {
        if (state->until_ns == kNever) continue;
        if (earliest_timeout == nullptr || state->until_ns < earliest_timeout->until_ns) earliest_timeout = state.get();
        continue;
      }
      const bool better = best == nullptr || state->priority > best->priority ||
                          (state->priority == best->priority && state->queued_at < best->queued_at);
      if (better) best = state.get();
    }
    if (earliest_timeout != nullptr && (best == nullptr || earliest_timeout->until_ns <= now_ns_)) {
      now_ns_ = std::max(now_ns_, earliest_timeout->until_ns);
      earliest_timeout->awaited_event = nullptr;
      earliest_timeout->queued_at = ++sequence_;
      continue;
    }
    if (best != nullptr) return best;
    std::fputs("deadlock: all scheduled threads are blocked without a deadline\n", stderr);
    std::abort();
  }
}

void DeterministicScheduler::switch_to(ThreadState* to) {
  ThreadState* const from = running_;
  if (to == from) return;
  ++switches_;
  running_ = to;
  to->resume.release();
  from->resume.acquire();
}

bool DeterministicScheduler::wait_for(const void* event, int64_t until_ns) {
  ThreadState* const self = running_;
  self->awaited_event = event;
  self->until_ns = until_ns;
  self->woken = false;
  self->queued_at = ++sequence_;
  switch_to(pick_next());
  return self->woken;
}

void DeterministicScheduler::wake(const void* event, size_t max_waiters) {
  for (; max_waiters > 0; --max_waiters) {
    ThreadState* oldest_waiter = nullptr;
    for (const auto& state : threads_) {
      if (state->awaited_event != event || state->exited) continue;
      if (oldest_waiter == nullptr || state->queued_at < oldest_waiter->queued_at) oldest_waiter = state.get();
    }
    if (oldest_waiter == nullptr) return;
    oldest_waiter->awaited_event = nullptr;
    oldest_waiter->woken = true;
    oldest_waiter->queued_at = ++sequence_;
  }
}

DeterministicScheduler::ThreadState* DeterministicScheduler::add_thread(const char* name) {
  threads_.push_back(std::make_unique<ThreadState>());
  ThreadState* const added = threads_.back().get();
  added->priority = new_thread_priority_.value_or(running_ != nullptr ? running_->priority : 0);
  if (priorities_by_name_.contains(name)) added->priority = priorities_by_name_[name];
  added->queued_at = ++sequence_;
  return added;
}

void DeterministicScheduler::enter_thread(ThreadState* state) {
  state->resume.acquire();
  current_ = this;
}

void DeterministicScheduler::exit_thread(ThreadState* state) {
  state->exited = true;
  wake(state, SIZE_MAX);
  current_ = nullptr;
  ThreadState* const to = pick_next();
  ++switches_;
  running_ = to;
  to->resume.release();
}

void DeterministicScheduler::cancel_thread(ThreadState* state) { state->exited = true; }

bool DeterministicScheduler::has_exited(const ThreadState* state) const { return state->exited; }

}  // namespace ragfs

#endif
