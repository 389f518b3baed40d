#include "ragfs/cache/scan/access_checker.h"

#include <algorithm>
#include <exception>

namespace ragfs {
namespace {

constexpr int64_t kMinAccessPeriodMs = 100;
constexpr int64_t kAccessTimeoutMs = 10'000;

}  // namespace

AccessChecker::AccessChecker(MountState& mount, CacheTiers& tiers, int64_t revalidate_ms)
    : mount_(mount), tiers_(tiers), period_ms_(std::max(revalidate_ms / 2, kMinAccessPeriodMs)) {}

void AccessChecker::add(PathView path) {
  const MutexLock lock(mutex_);
  queue_.add(path);
  (void)task_.wake_at(Deadline::in_ms(period_ms_));  // or the next call tries again
}

std::optional<Path> AccessChecker::take_oldest() {
  const MutexLock lock(mutex_);
  return queue_.take();
}

// The backend reports no version for a file that it may only list.
bool AccessChecker::is_denied(PathView path) const {
  const Context ctx{.deadline = Deadline::in_ms(kAccessTimeoutMs), .cancelled = &task_.stopping()};
  const Result<std::string> version = mount_.backend().version(ctx, path);
  return version ? version->empty() : version.error().code == ErrorCode::permission_denied;
}

Deadline AccessChecker::run_round() try {
  size_t max_checks = kChecksPerRound;
  for (size_t checks = 0; checks < max_checks && !task_.stopping(); ++checks) {
    const std::optional<Path> path = take_oldest();
    if (!path) return Deadline::never();
    if (!is_denied(*path)) continue;
    tiers_.erase_file(mount_.cache_path(*path), Deadline::in_ms(kAccessTimeoutMs));
    max_checks = kMaxQueuedFiles;  // a change of policy rarely concerns only one file
  }
  return Deadline::in_ms(period_ms_);
} catch (const std::exception&) {
  return Deadline::in_ms(period_ms_);  // out of memory; the file is added again at its next use
}

}  // namespace ragfs
