// MemConfig: the limits of one memfs mount.
// Thread-safety: a plain value, not synchronized.
#pragma once

#include <cstdint>

#include "ragfs/error.h"

namespace ragfs {

struct MemConfig {
  // Limit on the total size of contents, names and per-entry overhead. Writes beyond it fail with `full`. Buffers of
  // removed files that readers still hold are not counted.
  uint64_t capacity_bytes = 4ULL << 30;
  // Limit on the number of files and directories. Creating more fails with `full`.
  uint64_t max_entries = 4'000'000;

  // Errors: config, naming the field, its value and what is allowed.
  Result<void> validate() const;
};

}  // namespace ragfs
