#include "ragfs/cli/long_running.h"

#include <fmt/format.h>
#include <malloc.h>

#include "ragfs/base/log.h"
#include "ragfs/base/log_value.h"
#include "ragfs/runtime/setup/lock_advice.h"

namespace ragfs::cli {

sigset_t signal_set(std::initializer_list<int> numbers) {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : numbers) sigaddset(&signals, number);
  return signals;
}

// After glibc has freed a large block, it raises both thresholds, up to 32 and 64 MiB. Each worker's arena then keeps
// that much freed memory. Setting the thresholds turns the adjustment off.
void limit_retained_memory() {
#ifdef __GLIBC__
  ::mallopt(M_MMAP_THRESHOLD, 2 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 4 << 20);
#endif
}

// free() shrinks an arena only at its end. Without malloc_trim(), each arena stays near its own peak, and the sum of
// those peaks grows for hours.
int wait_for_signal(const sigset_t& signals) {
  constexpr timespec kTrimInterval{.tv_sec = 10, .tv_nsec = 0};
  while (true) {
    const int number = ::sigtimedwait(&signals, /*info=*/nullptr, &kTrimInterval);
    if (number > 0) return number;
#ifdef __GLIBC__
    ::malloc_trim(0);
#endif
  }
}

rlim_t raise_descriptor_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return RLIM_INFINITY;
  const rlimit raised{limit.rlim_max, limit.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
  return limit.rlim_cur;
}

void log_startup(const Instance& instance, bool read_only) {
  Log& log = *instance.log();
  for (const std::string& warning : instance.warnings()) log.write(LogLevel::warn, warning);
  if (!read_only) {
    for (const std::string& warning : instance.backend_warnings()) log.write(LogLevel::warn, warning);
    for (const MountStatus& mount : instance.mounts()) {
      const auto advice = lock_provider_advice(instance.config(), mount.storage);
      if (advice) log.write(LogLevel::info, fmt::format("{}: {}", mount.path, advice->line()));
    }
  }
  for (const CacheMountReport& mount : instance.cache_report().mounts) {
    if (!mount.coordination) continue;
    log.write(LogLevel::info, fmt::format("action=coordination mount={} mode={}", log_value(mount.path),
                                          mode_name(mount.coordination->mode)));
  }
}

}  // namespace ragfs::cli
