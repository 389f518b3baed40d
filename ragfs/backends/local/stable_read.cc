#include "ragfs/backends/local/stable_read.h"

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "ragfs/backends/local/local_status.h"

namespace ragfs {
namespace {

constexpr int64_t kMinAgeNs = 2'000'000'000;      // a file that changed more recently may still be changing
constexpr int64_t kMaxClockStepNs = 500'000'000;  // largest tolerated clock step; must be well below kMinAgeNs

constexpr std::array<uint32_t, 5> kLocalFileSystemTypes = {
    EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC, F2FS_SUPER_MAGIC, TMPFS_MAGIC,
};

}  // namespace

bool StableRead::unchanged(const struct stat& after) const {
  if (to_ns(after.st_ctim) >= start_wall_ns_ - kMinAgeNs) return false;
  const int64_t wall_ns = clock_.wall_ns() - start_wall_ns_;
  const int64_t monotonic_ns = clock_.monotonic_ns() - start_monotonic_ns_;
  return std::abs(wall_ns - monotonic_ns) < kMaxClockStepNs;
}

bool uses_local_clock(PosixFiles& files, int fd) {
  struct statfs info = {};
  if (files.fstatfs(fd, &info) < 0) return false;
  return std::ranges::find(kLocalFileSystemTypes, static_cast<uint32_t>(info.f_type)) != kLocalFileSystemTypes.end();
}

}  // namespace ragfs
