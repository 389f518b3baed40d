// PeriodicTask: runs a function in the background, again at the time that it returns, and whenever it is woken.
//
// Runs never overlap, and each one sees the writes of the previous one. The task is a ThreadPool of one thread, so it
// has no thread until it is woken, nor after some time without a scheduled run. A child of fork() must wake it again.
// Thread safety: all methods may be called from any thread. The function must not call stop().
#pragma once

#include <functional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class PeriodicTask {
 public:
  // `step` returns the time of its next run, or never() to wait until it is woken. It must not throw. Declare the task
  // after the members that it uses.
  PeriodicTask(const char* name, std::function<Deadline()> step)
      : step_(std::move(step)), pool_({.name = name}, [this] { run(); }) {}
  ~PeriodicTask() { stop(); }

  // Requests a run that begins after this call. Errors: those of ThreadPool::wake().
  Result<void> wake() { return pool_.wake(); }
  // The same, but the run may begin as late as `time`. Any earlier run satisfies the request.
  Result<void> wake_at(Deadline time) { return pool_.wake_at(time); }
  // Interrupts the waits of the current run (interrupt.h), and starts no further run. Final. Does not wait.
  void request_stop() { stop_.request(); }
  // The same, and waits for the current run.
  void stop() {
    request_stop();
    pool_.stop();
  }
  bool stopping() const { return stop_.is_requested(); }
  const Cancellation& cancellation() const { return stop_; }
  bool has_thread() const { return pool_.threads() > 0; }

 private:
  void run() {
    const InterruptScope until_stopped(stop_);
    if (!stop_.is_requested()) (void)wake_at(step_());  // fails only after stop()
  }

  const std::function<Deadline()> step_;
  Cancellation stop_;
  ThreadPool pool_;
};

}  // namespace ragfs
