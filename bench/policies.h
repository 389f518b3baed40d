// Simulates LRU, LFU and Belady's MIN on a list of object accesses. bench_trace compares them with the real cache.
//
// Each policy manages a byte budget for objects of different sizes. MIN evicts the object whose next use is furthest in
// the future, which may be the new object itself (L. A. Belady, "A study of replacement algorithms for a
// virtual-storage computer", 1966). With unequal sizes, MIN only approximates the optimum.
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <vector>

namespace ragfs::bench {

enum class AccessKind : uint8_t { get, put, drop };
struct Access {
  uint32_t object = 0;
  uint32_t bytes = 0;
  AccessKind kind = AccessKind::get;
};

// Each function returns hits divided by gets.
double lru_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes);
double lfu_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes);
double min_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes);

}  // namespace ragfs::bench
