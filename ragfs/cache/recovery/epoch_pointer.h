// EpochPointer: the provider entry `epoch:{namespace}`. It holds the current epoch and the run that last claimed it.
//
// Format: docs/formats.md, "Recovery records". EpochClaims reads and writes it.
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/cache_key.h"

namespace ragfs {

struct EpochPointer {
  uint64_t run_id = 0;  // 0 means "no run" and is invalid in a stored pointer
  uint64_t epoch = 0;
  int64_t written_at_ns = 0;  // wall clock of the writer
  std::string writer;         // for the operator: "pid 4711 on host"
  friend bool operator==(const EpochPointer&, const EpochPointer&) = default;
};

CacheKey epoch_pointer_key(std::string_view encoded_namespace);
std::string encode_epoch_pointer(const EpochPointer& pointer);
// Returns nullopt if `text` is not an intact pointer.
std::optional<EpochPointer> decode_epoch_pointer(std::string_view text);

}  // namespace ragfs
