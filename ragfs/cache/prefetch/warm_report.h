// WarmReport: the result of loading the hot keys or a subtree into the cache (`ragfs cache warm`).
// The hot keys are the most frequently read entries (hot_keys.h).
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>

namespace ragfs {

// What a walk of a subtree does with each file. Every pass loads the listings.
enum class WarmPass : uint8_t {
  count,  // only counts the file
  load,   // reads the file unless it is cached
  check,  // counts the file as missing unless it is cached
};

struct WarmReport {
  uint64_t keys = 0;       // hot keys or files that were looked up
  uint64_t cached = 0;     // already cached, or revalidated
  uint64_t read = 0;       // read from the backend
  uint64_t bytes = 0;      // total size of the entries read from the backend
  uint64_t not_found = 0;  // no longer exist
  uint64_t failed = 0;     // could not be read
  uint64_t missing = 0;    // not in the cache at the end of the warm-up, for example because they were evicted again
  uint64_t skipped = 0;    // files of a subtree that are too large for the cache or excluded from it
  std::string next;        // the path after which the next step of a subtree continues; empty after the last step
};

}  // namespace ragfs
