#include "ragfs/store/disk/disk_status.h"

#include <fmt/format.h>

#include <string_view>

#include "ragfs/store/disk/fence_rules.h"

namespace ragfs {
namespace {

std::string_view disk_state_name(DiskState state) {
  switch (state) {
    case DiskState::serving: return "serving";
    case DiskState::recovering: return "recovering";
    case DiskState::suspended: return "suspended";
    case DiskState::fenced: return "fenced";
    case DiskState::closed: return "closed";
  }
  return "closed";
}

}  // namespace

DiskState DiskStatus::state() const {
  if (fence_.fenced()) return DiskState::fenced;
  if (closing_.load()) return DiskState::closed;
  if (suspended_.load()) return DiskState::suspended;
  return recovering_.load() ? DiskState::recovering : DiskState::serving;
}

bool DiskStatus::usable() const {
  if (closing_.load(std::memory_order_relaxed)) return false;
  if (fence_.fenced() && fence_rule(FenceRule::kReadsStop)) return false;
  return !suspended_.load(std::memory_order_relaxed);
}

std::unexpected<Error> DiskStatus::unavailable() const {
  return fail(ErrorCode::unavailable, fmt::format("{} is {}", fence_.directory(), disk_state_name(state())));
}

void DiskStatus::finish_recovery() {
  const MutexLock lock(mutex_);
  recovering_.store(false);
  recovered_.notify_all();
}

bool DiskStatus::wait_recovered(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (recovering_.load()) {
    if (!recovered_.wait_until(mutex_, deadline) && recovering_.load()) return false;
  }
  return true;
}

}  // namespace ragfs
