// DeterministicScheduler: runs threads one at a time in a controlled order, so that a race can be reproduced.
//
// Simulations use it (tools/stress/simulation.h). It controls the thread that created it and every ragfs::Thread that a
// controlled thread starts. The runnable thread with the highest priority runs; equal priorities run in FIFO order. A
// switch happens only when a thread blocks (Mutex, SharedMutex, CondVar, OneShotEvent, join), exits, or calls yield()
// or requeue(), which simulations do at pause points.
//
// Time is virtual. It advances by a small step on each read, and jumps to the next deadline when all threads are
// blocked. Random numbers derive from the seed. The same seed and the same scheduling calls give the same execution.
//
// The design follows CHESS (Musuvathi et al., OSDI 2008). The priorities follow PCT (Burckhardt et al., ASPLOS 2010): a
// bug that needs d ordering constraints can be triggered by lowering priorities at d - 1 points.
// Without RAGFS_TEST_HOOKS the class does not exist.
// Thread safety: only the running thread may call methods. Uncontrolled threads must not hold a Mutex that a controlled
// thread needs.
#pragma once

#include <sched.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <semaphore>
#include <string>
#include <vector>

#include "ragfs/base/scheduler.h"

namespace ragfs {

#if defined(RAGFS_TEST_HOOKS)

class DeterministicScheduler final : public Scheduler {
 public:
  // The calling thread becomes the first controlled thread, with priority 0, and continues to run.
  explicit DeterministicScheduler(uint64_t seed);
  // Must run on the creating thread, after all other controlled threads have been joined.
  ~DeterministicScheduler() override;
  DeterministicScheduler(const DeterministicScheduler&) = delete;
  DeterministicScheduler& operator=(const DeterministicScheduler&) = delete;

  // Scheduling decisions, made by the simulation.

  // Sets the priority of the running thread without switching.
  void set_priority(int priority);
  // Sets the priority of threads that are started from now on. With nullopt, they inherit their creator's priority.
  void set_new_thread_priority(std::optional<int> priority) { new_thread_priority_ = priority; }
  // Overrides that priority for the threads with this name.
  void set_new_thread_priority(const char* name, int priority) { priorities_by_name_[name] = priority; }
  // Switches to a runnable thread of higher priority, if there is one.
  void yield();
  // Sets the running thread's priority, queues it behind other threads of that priority, and reschedules.
  void requeue(int priority);
  void advance_ns(int64_t delta_ns) { now_ns_ += delta_ns; }
  void step_wall_ns(int64_t delta_ns) { wall_offset_ns_ += delta_ns; }
  uint64_t switches() const { return switches_; }

  int64_t monotonic_ns() override { return now_ns_ += kStepNs; }
  int64_t wall_ns() override { return monotonic_ns() + wall_offset_ns_; }
  uint64_t random() override;
  bool wait_for(const void* event, int64_t until_ns) override;
  void wake(const void* event, size_t max_waiters) override;
  ThreadState* add_thread(const char* name) override;
  void enter_thread(ThreadState* state) override;
  void exit_thread(ThreadState* state) override;
  void cancel_thread(ThreadState* state) override;
  bool has_exited(const ThreadState* state) const override;

 private:
  static constexpr int64_t kStepNs = 100;

  // Returns the thread to run next. If all threads are blocked, advances time to the earliest deadline. Aborts the
  // process if there is no deadline, because that is a deadlock.
  ThreadState* pick_next();
  void switch_to(ThreadState* to);

  int64_t now_ns_ = 1'000'000'000'000;
  int64_t wall_offset_ns_ = 1'700'000'000'000'000'000;
  uint64_t random_state_;
  uint64_t sequence_ = 0;  // gives threads of equal priority their FIFO order
  uint64_t switches_ = 0;
  std::optional<int> new_thread_priority_;
  std::map<std::string, int> priorities_by_name_;
  std::vector<std::unique_ptr<ThreadState>> threads_;
  ThreadState* running_ = nullptr;
  cpu_set_t saved_affinity_{};  // all threads are pinned to one CPU for speed; the destructor restores this mask
};

#endif

}  // namespace ragfs
