#include "ragfs/clock.h"

#include <ctime>
#include <memory>

#include "ragfs/base/scheduler.h"

namespace ragfs {
namespace {

int64_t read_clock_ns(clockid_t id) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    return id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE ? scheduler->wall_ns() : scheduler->monotonic_ns();
  }
#endif
  timespec now{};
  ::clock_gettime(id, &now);
  return now.tv_sec * 1'000'000'000LL + now.tv_nsec;
}

class SystemClock final : public Clock {
 public:
  int64_t monotonic_ns() const override { return read_clock_ns(CLOCK_MONOTONIC); }
  int64_t wall_ns() const override { return read_clock_ns(CLOCK_REALTIME); }
};

class CoarseClock final : public Clock {
 public:
  int64_t monotonic_ns() const override { return read_clock_ns(CLOCK_MONOTONIC_COARSE); }
  int64_t wall_ns() const override { return read_clock_ns(CLOCK_REALTIME_COARSE); }
};

}  // namespace

const Clock& Clock::system() {
  static const auto& clock = *std::make_unique<SystemClock>().release();  // threads may use it during exit()
  return clock;
}

const Clock& Clock::system_coarse() {
  static const auto& clock = *std::make_unique<CoarseClock>().release();  // threads may use it during exit()
  return clock;
}

}  // namespace ragfs
