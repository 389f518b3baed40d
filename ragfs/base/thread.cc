#include "ragfs/base/thread.h"

#include <fmt/format.h>
#include <pthread.h>

#include <system_error>

#include "ragfs/base/pause_point.h"

namespace ragfs {
namespace {

std::thread named_thread(const char* name, std::function<void()> work) try {
  return std::thread([name, work = std::move(work)] {
    (void)::pthread_setname_np(::pthread_self(), name);
    work();
  });
} catch (const std::system_error& error) {
  throw std::system_error(
      error.code(),
      fmt::format("cannot start the thread {}; raise the limit on threads (ulimit -u) or on address space (ulimit -v)",
                  name));
}

}  // namespace

Result<void> Thread::start(const char* name, std::function<void()> work) {
  try {
    *this = Thread(name, std::move(work));
    return {};
  } catch (const std::system_error& error) {
    return fail(ErrorCode::io, error.what());
  }
}

Result<void> Thread::start_detached(const char* name, std::function<void()> work) {
  Thread thread;
  Result<void> started = thread.start(name, std::move(work));
  if (started) thread.detach();
  return started;
}

#if defined(RAGFS_TEST_HOOKS)

namespace {

// The first thread-local object of its thread, and therefore the last to be destroyed. The other thread-local
// destructors thus still run under the scheduler's control.
struct ExitNotifier {
  ~ExitNotifier() {
    if (scheduler != nullptr) scheduler->exit_thread(state);
  }
  Scheduler* scheduler = nullptr;
  Scheduler::ThreadState* state = nullptr;
};

thread_local ExitNotifier exit_notifier;

// Unregisters the thread if std::thread throws. Otherwise the scheduler would switch to a thread that does not exist.
struct StartGuard {
  ~StartGuard() {
    if (state != nullptr) scheduler->cancel_thread(state);
  }
  Scheduler* scheduler = nullptr;
  Scheduler::ThreadState* state = nullptr;
};

}  // namespace

Thread::Thread(const char* name, std::function<void()> work) {
  auto* const scheduler = Scheduler::current();
  if (scheduler == nullptr) {
    RAGFS_PAUSE_POINT("thread.start");
    thread_ = named_thread(name, std::move(work));
    return;
  }
  state_ = scheduler->add_thread(name);
  StartGuard start_guard{scheduler, state_};
  thread_ = named_thread(name, [scheduler, state = state_, work = std::move(work)] {
    exit_notifier.scheduler = scheduler;
    exit_notifier.state = state;
    scheduler->enter_thread(state);
    work();
  });
  start_guard.state = nullptr;
}

void Thread::join() {
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr && state_ != nullptr) {
    // The scheduler runs one thread at a time. Blocking in std::thread::join() would never let the other one run.
    while (!scheduler->has_exited(state_)) scheduler->wait_for(state_, Scheduler::kNever);
  }
  thread_.join();
}

#else

Thread::Thread(const char* name, std::function<void()> work) : thread_(named_thread(name, std::move(work))) {}
void Thread::join() { thread_.join(); }

#endif

}  // namespace ragfs
