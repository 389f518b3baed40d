// VerifyReport: the result of comparing the cache with its backends (`ragfs cache verify`).
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace ragfs {

struct VerifyReport {
  static constexpr size_t kMaxPaths = 100;

  uint64_t scanned_paths = 0;                 // backend paths visited
  uint64_t objects = 0;                       // cached entries found
  uint64_t unreadable = 0;                    // entries whose backend path could not be read
  uint64_t mismatches = 0;                    // entries that differ from the backend
  std::vector<std::string> mismatched_paths;  // the paths of the first kMaxPaths mismatches
  // A subtree may be verified in several calls. The next call continues after this path. It is empty after the last
  // call.
  std::string next;
};

}  // namespace ragfs
