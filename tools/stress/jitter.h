// Jitter: during its lifetime, threads randomly yield or sleep for up to 2 ms at the cache's pause points.
//
// This makes rare interleavings more likely. It has no effect without RAGFS_TEST_HOOKS. To force one specific
// interleaving, arm a pause point instead.
// Thread safety: create and destroy it on one thread. At most one may exist in a process.
#pragma once

#include <cstdint>

namespace ragfs::stress {

class Jitter {
 public:
  explicit Jitter(uint64_t seed);
  ~Jitter();
  Jitter(const Jitter&) = delete;
  Jitter& operator=(const Jitter&) = delete;
};

}  // namespace ragfs::stress
