// Seeds of randomized tests.
// Thread-safety: free functions without state.
#pragma once

#include <fmt/core.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <random>

namespace ragfs {

// For tests that an unlucky seed could fail, such as a search that must find a planted bug within a budget.
inline constexpr uint64_t kFixedSeed = 1;

// For tests that must pass with every seed. Returns RAGFS_STRESS_SEED if it is set, a random seed in a full run, and
// otherwise kFixedSeed. Prints the seed at once, so that it survives a crash. Call it once per test.
inline uint64_t seed_of_run() {
  uint64_t seed = kFixedSeed;
  if (const char* given = std::getenv("RAGFS_STRESS_SEED"); given != nullptr && *given != '\0') {
    seed = std::strtoull(given, nullptr, 10);
  } else if (std::getenv("RAGFS_TEST_FULL") != nullptr) {
    seed = std::random_device{}();
  }
  fmt::print("RAGFS_STRESS_SEED={}\n", seed);
  (void)std::fflush(stdout);
  return seed;
}

}  // namespace ragfs
