#include <ctime>
#include <memory>

#include "ragfs/base/scheduler.h"
#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {
namespace {

class BootClock final : public Clock {
 public:
  int64_t monotonic_ns() const override {
#if defined(RAGFS_TEST_HOOKS)
    if (auto* const scheduler = Scheduler::current()) return scheduler->monotonic_ns();
#endif
    timespec now{};
    ::clock_gettime(CLOCK_BOOTTIME, &now);
    return now.tv_sec * kNsPerSec + now.tv_nsec;
  }
  int64_t wall_ns() const override { return Clock::system().wall_ns(); }
};

}  // namespace

const Clock& boot_clock() {
  // The clock is never destroyed, because other threads may still use it during exit().
  static const auto& clock = *std::make_unique<BootClock>().release();
  return clock;
}

}  // namespace ragfs
