// Seeds of randomized tests. RAGFS_STRESS_SEED overrides them, and each is printed before the test can fail.
// Thread-safety: free functions without state.
#pragma once

#include <fmt/core.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <random>

namespace ragfs::stress {

// For tests that must find a violation within a budget, which an unlucky seed could exceed.
inline uint64_t fixed_seed(uint64_t preset = 1) {
  const char* const given = std::getenv("RAGFS_STRESS_SEED");
  const uint64_t seed = given != nullptr ? std::strtoull(given, nullptr, 10) : preset;
  fmt::print("RAGFS_STRESS_SEED={}\n", seed);
  (void)std::fflush(stdout);
  return seed;
}

// For tests that must find no violation. Only a full run draws a new seed, so that other runs are repeatable.
inline uint64_t seed_of_run() {
  return std::getenv("RAGFS_TEST_FULL") != nullptr ? fixed_seed(std::random_device{}()) : fixed_seed();
}

}  // namespace ragfs::stress
