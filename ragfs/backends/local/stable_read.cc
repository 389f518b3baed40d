#include "ragfs/backends/local/stable_read.h"

#include <cstdlib>

#include "ragfs/backends/local/local_status.h"

namespace ragfs {
namespace {

constexpr int64_t kMinAgeNs = 2'000'000'000;      // a file that changed more recently may still be changing
constexpr int64_t kMaxClockStepNs = 500'000'000;  // largest tolerated clock step; must be well below kMinAgeNs

}  // namespace

bool StableRead::unchanged(const struct stat& after) const {
  if (to_ns(after.st_ctim) >= start_wall_ns_ - kMinAgeNs) return false;
  const int64_t wall_ns = clock_.wall_ns() - start_wall_ns_;
  const int64_t monotonic_ns = clock_.monotonic_ns() - start_monotonic_ns_;
  return std::abs(wall_ns - monotonic_ns) < kMaxClockStepNs;
}

}  // namespace ragfs
