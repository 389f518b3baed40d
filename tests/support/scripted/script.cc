#include "tests/support/scripted/script.h"

namespace ragfs::scripted {

namespace {
// Keeps a test from hanging if it never opens the gate.
constexpr int64_t kMaxWaitMs = 60'000;
}  // namespace

Gate::Gate() : state_(std::make_shared<State>()) {}

std::function<void(std::string_view)> Gate::hook() const {
  return [state = state_](std::string_view) {
    const Deadline deadline = Deadline::in_ms(kMaxWaitMs);
    const MutexLock lock(state->mutex);
    ++state->arrivals;
    state->changed.notify_all();
    while (!state->open && state->changed.wait_until(state->mutex, deadline)) {
    }
  };
}

bool Gate::wait_for_arrivals(uint64_t count, Deadline deadline) const {
  const MutexLock lock(state_->mutex);
  while (state_->arrivals < count) {
    if (!state_->changed.wait_until(state_->mutex, deadline)) return state_->arrivals >= count;
  }
  return true;
}

void Gate::open() const {
  const MutexLock lock(state_->mutex);
  state_->open = true;
  state_->changed.notify_all();
}

}  // namespace ragfs::scripted
