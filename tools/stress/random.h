// Random: a small seeded generator whose sequence is the same on every platform and standard library.
//
// It is not cryptographically secure.
// Thread safety: not thread-safe.
#pragma once

#include <cstdint>

#include "ragfs/base/hash.h"

#include "ragfs/base/check.h"

namespace ragfs::stress {

class Random {
 public:
  explicit Random(uint64_t seed) : state_(seed) {}

  uint64_t next() {
    state_ += 0x9e3779b97f4a7c15ULL;
    return mix64(state_);
  }
  // Returns a number in [0, bound). `bound` must be positive.
  uint64_t below(uint64_t bound) {
    RAGFS_DCHECK(bound > 0);
    return next() % bound;
  }

 private:
  uint64_t state_;
};

}  // namespace ragfs::stress
