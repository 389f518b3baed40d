// Decides whether a run may resume the previous run's epoch (a warm start) or needs a new one (a cold start).
//
// See docs/design.md, section 3.6.
// Thread-safety: a pure function.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"

namespace ragfs {

// The state outside the provider's records when a run starts.
struct StartConditions {
  uint64_t last_writer = 0;      // run ID in the last-writer record; 0 if the record is missing or invalid
  std::string_view incarnation;  // current incarnation of the provider
  int64_t wall_ns = 0;           // current wall-clock time
};

// True if the entries of `pointer.epoch` are still valid. A start without a pointer or marker is always cold.
bool is_warm_start(const EpochPointer& pointer, const CleanMarker& marker, const StartConditions& conditions);

}  // namespace ragfs
