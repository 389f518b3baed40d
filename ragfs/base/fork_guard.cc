#include "ragfs/base/fork_guard.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>

namespace ragfs {
namespace {

constexpr int64_t kFirstForkWaitMs = 500;
constexpr int64_t kForkWaitFactor = 4;
constexpr int64_t kExitWaitMs = 1'000;

// Makes fork() wait for the threads inside a DeferFork. A thread increments `deferring`, then reads `pending`. fork()
// sets `pending`, then reads `deferring`. Both are sequentially consistent, so at least one sees the other.
struct ForkBarrier {
  std::atomic<int> deferring{0};     // number of threads inside a DeferFork
  std::atomic<bool> pending{false};  // a fork() is waiting or running
  Mutex fork_mutex;                  // one fork() at a time
  Mutex mutex;                       // held during fork()
  CondVar changed;
  uint64_t round RAGFS_GUARDED_BY(mutex) = 0;  // each increment admits the threads that wait to enter
};

struct ForkState {
  ForkBarrier barrier;
  Mutex guards_mutex;  // taken inside a DeferFork, so the handlers do not need it
  std::list<ForkGuard::Callbacks> guards;
};

constinit thread_local int defer_depth = 0;  // nested DeferForks of this thread; only the outermost one counts

void prepare_fork() RAGFS_NO_THREAD_SAFETY_ANALYSIS;
void resume_parent() RAGFS_NO_THREAD_SAFETY_ANALYSIS;
void start_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS;

// Process-wide, like fork() itself. Never destroyed: threads may use it while the program exits.
ForkState& fork_state() {
  static ForkState* const state = std::make_unique<ForkState>().release();
  return *state;
}

// Registered at load time, because registering on first use could race with a fork().
[[maybe_unused]] const int fork_handlers = (fork_state(), ::pthread_atfork(prepare_fork, resume_parent, start_child));

void prepare_fork() {
  ForkBarrier& barrier = fork_state().barrier;
  barrier.fork_mutex.lock();
  barrier.mutex.lock();
  barrier.pending = true;
  const int own_scopes = defer_depth++ > 0 ? 1 : 0;  // the callbacks may nest a DeferFork
  for (int64_t wait_ms = kFirstForkWaitMs; barrier.deferring > own_scopes; wait_ms *= kForkWaitFactor) {
    const Deadline deadline = Deadline::in_ms(wait_ms);
    while (barrier.deferring > own_scopes && barrier.changed.wait_until(barrier.mutex, deadline)) {
    }
    // A thread inside a DeferFork may be waiting for a thread that is blocked on entry. Admitting the blocked threads
    // avoids a deadlock. They can delay fork() again, so the wait grows until it is longer than their scopes.
    ++barrier.round;
    barrier.changed.notify_all();
  }
  for (const ForkGuard::Callbacks& guard : fork_state().guards) {
    if (guard.before_fork) guard.before_fork();
  }
}

void resume_parent() {
  ForkBarrier& barrier = fork_state().barrier;
  --defer_depth;
  barrier.pending = false;
  ++barrier.round;
  barrier.changed.notify_all();
  barrier.mutex.unlock();
  barrier.fork_mutex.unlock();
}

void start_child() {
  ForkBarrier& barrier = fork_state().barrier;
  // Unlocked first, so that ThreadSanitizer does not consider the new mutexes locked.
  barrier.mutex.unlock();
  barrier.fork_mutex.unlock();
  abandon(&barrier);
  for (const ForkGuard::Callbacks& guard : fork_state().guards) {
    if (guard.in_child) guard.in_child();
  }
  if (--defer_depth > 0) barrier.deferring = 1;  // fork() was called inside a DeferFork; abandon() reset the count
}

}  // namespace

DeferFork::DeferFork() noexcept {
  if (defer_depth++ > 0) return;
  ForkBarrier& barrier = fork_state().barrier;
  ++barrier.deferring;
  if (!barrier.pending) return;
  const MutexLock lock(barrier.mutex);
  --barrier.deferring;
  barrier.changed.notify_all();
  const uint64_t round = barrier.round;
  while (barrier.pending && barrier.round == round) barrier.changed.wait_until(barrier.mutex, Deadline::never());
  ++barrier.deferring;
}

bool DeferFork::is_active() noexcept { return defer_depth > 0; }

DeferFork::~DeferFork() {
  if (--defer_depth > 0) return;
  ForkBarrier& barrier = fork_state().barrier;
  --barrier.deferring;
  if (!barrier.pending) return;
  const MutexLock lock(barrier.mutex);
  barrier.changed.notify_all();
}

void block_other_threads_at_exit() {
  ForkBarrier& barrier = fork_state().barrier;
  const MutexLock lock(barrier.mutex);
  barrier.pending = true;
  const int own_scopes = defer_depth++ > 0 ? 1 : 0;  // this thread may still enter scopes
  const Deadline deadline = Deadline::in_ms(kExitWaitMs);
  while (barrier.deferring > own_scopes && barrier.changed.wait_until(barrier.mutex, deadline)) {
  }
}

ForkGuard::ForkGuard(std::function<void()> in_child, std::function<void()> before_fork) {
  ForkState& state = fork_state();
  const ForkSafeLock lock(state.guards_mutex);
  registration_ = state.guards.insert(state.guards.end(), {std::move(in_child), std::move(before_fork)});
}

ForkGuard::~ForkGuard() {
  if (!registration_) return;
  const ForkSafeLock lock(fork_state().guards_mutex);
  fork_state().guards.erase(*registration_);
}

ForkGuard close_on_fork(int fd) {
  struct stat opened = {};
  if (::fstat(fd, &opened) != 0) return {};
  return ForkGuard([fd, device = opened.st_dev, inode = opened.st_ino] {
    // A client library may have closed its socket, and the number may be in use again.
    struct stat current = {};
    if (::fstat(fd, &current) != 0 || current.st_dev != device || current.st_ino != inode) return;
    const int null = ::open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (null < 0 || ::dup3(null, fd, O_CLOEXEC) < 0) ::close(fd);
    if (null >= 0) ::close(null);
  });
}

}  // namespace ragfs
