#include "tools/stress/jitter.h"

#include <atomic>
#include <memory>
#include <string_view>
#include <thread>

#include "ragfs/base/sleep.h"
#include "tests/support/hooks/pause_points.h"
#include "tools/stress/random.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kYieldOneIn = 16;
constexpr uint64_t kSleepOneIn = 256;
constexpr uint64_t kMaxSleepUs = 2'000;

void maybe_pause(std::atomic<uint64_t>& state) {
  Random random(state.fetch_add(1, std::memory_order_relaxed));
  if (random.below(kSleepOneIn) == 0) {
    sleep_until(Deadline::in_ns(static_cast<int64_t>(random.below(kMaxSleepUs)) * 1'000));
  } else if (random.below(kYieldOneIn) == 0) {
    std::this_thread::yield();
  }
}

}  // namespace

Jitter::Jitter(uint64_t seed) {
  auto state = std::make_shared<std::atomic<uint64_t>>(mix64(seed ^ 0xd));
  PausePoints::set_observer([state](std::string_view /*point*/) { maybe_pause(*state); });
}

Jitter::~Jitter() { PausePoints::clear(); }

}  // namespace ragfs::stress
