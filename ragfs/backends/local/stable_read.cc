#include "ragfs/backends/local/stable_read.h"

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "ragfs/backends/local/local_status.h"

namespace ragfs {
namespace {

constexpr int64_t kSettledNs = 2'000'000'000;
constexpr int64_t kMaxStepNs = 500'000'000;  // what the clock may be set back by unnoticed: far below kSettledNs

constexpr std::array<uint32_t, 5> kStampedHere = {
    EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC, F2FS_SUPER_MAGIC, TMPFS_MAGIC,
};

}  // namespace

bool SettledRead::unchanged(const struct stat& after) const {
  if (to_ns(after.st_ctim) >= began_ns_ - kSettledNs) return false;
  const int64_t wall_ns = clock_.wall_ns() - began_ns_;
  const int64_t monotonic_ns = clock_.monotonic_ns() - began_monotonic_ns_;
  return std::abs(wall_ns - monotonic_ns) < kMaxStepNs;
}

bool changes_are_stamped_here(PosixFiles& files, int fd) {
  struct statfs of = {};
  if (files.fstatfs(fd, &of) < 0) return false;
  return std::ranges::find(kStampedHere, static_cast<uint32_t>(of.f_type)) != kStampedHere.end();
}

}  // namespace ragfs
