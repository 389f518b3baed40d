#include "tests/support/hooks/pause_points.h"

#include <map>
#include <utility>

#include "ragfs/base/sync.h"

namespace ragfs {

struct PausePoints::Armed::State {
  Mutex mutex;
  CondVar changed;
  int pauses_left RAGFS_GUARDED_BY(mutex) = 0;
  int arrived RAGFS_GUARDED_BY(mutex) = 0;
  bool released RAGFS_GUARDED_BY(mutex) = false;
};

namespace {

constexpr int64_t kMaxPauseMs = 60'000;

struct Registry {
  Mutex mutex;
  std::map<std::string, std::function<void()>, std::less<>> handlers RAGFS_GUARDED_BY(mutex);
  std::function<void(std::string_view)> observer RAGFS_GUARDED_BY(mutex);
};

// Process-wide, because the code that contains a pause point has no reference to the test.
Registry& registry() {
  static Registry instance;
  return instance;
}

}  // namespace

PausePoints::Armed::Armed(std::shared_ptr<State> state) : state_(std::move(state)) {}

PausePoints::Armed::~Armed() { release(); }

bool PausePoints::Armed::wait_for_arrival(Deadline deadline) {
  MutexLock lock(state_->mutex);
  while (state_->arrived == 0) {
    if (!state_->changed.wait_until(state_->mutex, deadline)) return state_->arrived > 0;
  }
  return true;
}

void PausePoints::Armed::release() {
  MutexLock lock(state_->mutex);
  state_->released = true;
  state_->changed.notify_all();
}

std::unique_ptr<PausePoints::Armed> PausePoints::arm(std::string_view name, int max_threads) {
  auto state = std::make_shared<Armed::State>();
  {
    MutexLock lock(state->mutex);
    state->pauses_left = max_threads;
  }
  set_handler(name, [state] {
    MutexLock lock(state->mutex);
    if (state->released || state->pauses_left == 0) return;
    --state->pauses_left;
    ++state->arrived;
    state->changed.notify_all();
    const Deadline deadline = Deadline::in_ms(kMaxPauseMs);
    while (!state->released && state->changed.wait_until(state->mutex, deadline)) {
    }
  });
  return std::unique_ptr<Armed>(new Armed(std::move(state)));
}

void PausePoints::set_handler(std::string_view name, std::function<void()> handler) {
  MutexLock lock(registry().mutex);
  registry().handlers.insert_or_assign(std::string(name), std::move(handler));
  pause_point_hook.store(&reach);
}

void PausePoints::set_observer(std::function<void(std::string_view)> observer) {
  MutexLock lock(registry().mutex);
  registry().observer = std::move(observer);
  pause_point_hook.store(&reach);
}

void PausePoints::clear() {
  MutexLock lock(registry().mutex);
  registry().handlers.clear();
  registry().observer = {};
  pause_point_hook.store(nullptr);
}

void PausePoints::reach(std::string_view name) {
  std::function<void(std::string_view)> observer;
  std::function<void()> handler;
  {
    MutexLock lock(registry().mutex);
    observer = registry().observer;
    const auto found = registry().handlers.find(name);
    if (found != registry().handlers.end()) handler = found->second;
  }
  if (observer) observer(name);
  if (handler) handler();
}

}  // namespace ragfs
