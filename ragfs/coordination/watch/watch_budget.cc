#include "ragfs/coordination/watch/watch_budget.h"

#include <fmt/format.h>
#include <unistd.h>

#include <fstream>

#include "ragfs/coordination/ring_file.h"

namespace ragfs {
namespace {

constexpr size_t kWatchesPerBlock = 256;
// The RAGFS processes of one user divide the inotify limits among themselves by locking bytes of a shared file. Locking
// a byte at or after this offset reserves one inotify instance. Locking a byte before it reserves kWatchesPerBlock
// watches.
constexpr off_t kFirstInstanceByte = off_t{1} << 32;

size_t read_limit(const WatchLimits& limits, std::string_view name, size_t kernel_default) {
  size_t value = 0;
  return std::ifstream(fmt::format("{}/{}", limits.sysctl_directory, name)) >> value ? value : kernel_default;
}

std::unexpected<Error> exhausted(std::string_view resource) {
  return fail(
      ErrorCode::full,
      fmt::format("RAGFS uses at most half of this user's inotify {0}. Raise fs.inotify.max_user_{0}.", resource));
}

}  // namespace

WatchBudget::WatchBudget(const WatchLimits& limits)
    : max_instances_(read_limit(limits, "max_user_instances", 128) / 2),
      max_blocks_(read_limit(limits, "max_user_watches", 8192) / 2 / kWatchesPerBlock) {
  const DeferFork defer_fork;
  Result<OwnedFd> fd = open_user_file(fmt::format("{}/ragfs-{}-watches", limits.budget_directory, ::geteuid()));
  if (!fd) return;
  fd_ = std::move(*fd);
  fork_guard_ = close_on_fork(fd_.get());
}

bool WatchBudget::lock_byte(off_t first, size_t count) {
  for (off_t byte = first; byte < first + static_cast<off_t>(count); ++byte) {
    if (held_.contains(byte) || (fd_ && set_byte_lock(fd_.get(), F_WRLCK, byte) != 0)) continue;
    held_.insert(byte);
    return true;
  }
  return false;
}

Result<void> WatchBudget::reserve_instance() {
  if (!lock_byte(kFirstInstanceByte, max_instances_)) return exhausted("instances");
  return {};
}

Result<void> WatchBudget::reserve_watches(size_t count) {
  for (; blocks_ * kWatchesPerBlock < count; ++blocks_) {
    if (!lock_byte(0, max_blocks_)) return exhausted("watches");
  }
  return {};
}

}  // namespace ragfs
