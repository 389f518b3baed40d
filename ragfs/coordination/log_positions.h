// The distance between the positions of adjacent entries in each kind of invalidation log.
//
// Thread safety: a pure function.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "ragfs/coordination/log_source.h"
#include "ragfs/coordination/ring.h"

namespace ragfs {

// How far an entry that names `objects` objects advances the head. Empty if `mode` does not identify the log.
constexpr std::optional<uint64_t> positions_per_entry(CoordinationMode mode, size_t objects) {
  if (mode == CoordinationMode::host) return Ring::kEntryHeaderWords + objects;
  if (mode == CoordinationMode::redis) return 1;
  return std::nullopt;
}

}  // namespace ragfs
