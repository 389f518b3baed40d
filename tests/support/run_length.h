// The length of randomized tests.
// Thread-safety: a free function without state.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstdlib>

namespace ragfs {

// Returns `full` with RAGFS_TEST_FULL, and otherwise `normal`. Under a sanitizer, a full run has a tenth of its length.
inline uint64_t run_length(uint64_t normal, uint64_t full) {
  if (std::getenv("RAGFS_TEST_FULL") == nullptr) return normal;
  return std::getenv("RAGFS_TEST_SANITIZER") == nullptr ? full : std::max(normal, full / 10);
}

}  // namespace ragfs
