// WarmReport: the result of loading the hot keys or a subtree into the cache (`ragfs cache warm`).
// The hot keys are the most frequently read entries (hot_keys.h).
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>

namespace ragfs {

// Says what the warm-up of a subtree does with each file. The listings are loaded in all three cases.
enum class WarmPass : uint8_t {
  count,  // only counts the file
  load,   // reads the file unless it is cached
  check,  // counts the file as missing unless it is cached
};

struct WarmReport {
  uint64_t keys = 0;       // entries that the warm-up has looked up
  uint64_t cached = 0;     // entries that were already cached, or were revalidated
  uint64_t read = 0;       // entries that were read from the backend
  uint64_t bytes = 0;      // total size of the entries read from the backend
  uint64_t not_found = 0;  // paths that no longer exist in the backend
  uint64_t failed = 0;     // paths that could not be read from the backend
  // Entries that were not in the cache at the end of the warm-up, for example because they were evicted again.
  uint64_t missing = 0;
  uint64_t skipped = 0;  // files of a subtree that are too large for the cache or excluded from it
  // A subtree is warmed in several calls. The next call continues after this path. It is empty after the last call.
  std::string next;
};

}  // namespace ragfs
