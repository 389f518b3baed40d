#include "tools/stress/jitter.h"

#include <atomic>
#include <memory>
#include <string_view>
#include <thread>

#include "ragfs/base/pause_point.h"
#include "tools/stress/random.h"
#include "tools/stress/scratch.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kYieldOneIn = 16;
constexpr uint64_t kStopOneIn = 256;
constexpr uint64_t kMaxStopUs = 2'000;

void disturb(std::atomic<uint64_t>& draws) {
  Random random(draws.fetch_add(1, std::memory_order_relaxed));
  if (random.below(kStopOneIn) == 0) {
    rest(Deadline::in_ns(static_cast<int64_t>(random.below(kMaxStopUs)) * 1'000));
  } else if (random.below(kYieldOneIn) == 0) {
    std::this_thread::yield();
  }
}

}  // namespace

Disturbance::Disturbance(uint64_t seed) {
  auto draws = std::make_shared<std::atomic<uint64_t>>(mix64(seed ^ 0xd));
  PausePoints::set_observer([draws](std::string_view /*point*/) { disturb(*draws); });
}

Disturbance::~Disturbance() { PausePoints::clear(); }

}  // namespace ragfs::stress
