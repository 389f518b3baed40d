#include "ragfs/store/disk/disk_status.h"

#include <fmt/format.h>

#include <string_view>

#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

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
  return recovering() ? DiskState::recovering : DiskState::serving;
}

bool DiskStatus::usable() const {
  if (closing_.load(std::memory_order_relaxed)) return false;
  if (fence_.fenced() && fence_rule(FenceRule::kReadsStop)) return false;
  return !suspended_.load(std::memory_order_relaxed);
}

std::unexpected<Error> DiskStatus::unavailable() const {
  return fail(ErrorCode::unavailable, fmt::format("{} is {}", fence_.directory(), disk_state_name(state())));
}

}  // namespace ragfs
