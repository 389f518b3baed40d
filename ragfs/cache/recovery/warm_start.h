// Decides whether a run may resume the previous run's epoch (a warm start) or needs a new one (a cold start).
//
// A start is warm only if all of the following hold (docs/design.md, section 3.6):
// - The epoch pointer and the last-writer record name the same run, so no other run has changed a backend since.
// - That run wrote the clean marker for this epoch, so its invalidation records were saved.
// - The provider has the same incarnation as in the marker, so it has lost no invalidation.
// - The wall clock is at most 1 s earlier than at that shutdown. Otherwise expired entries could look fresh.
//
// Thread-safety: a pure function.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"

namespace ragfs {

// The values at startup that the epoch pointer and the clean marker are compared with.
struct StartConditions {
  uint64_t last_writer = 0;      // run ID in the last-writer record; 0 if the record is missing or invalid
  std::string_view incarnation;  // current incarnation of the provider
  int64_t wall_ns = 0;           // current wall-clock time
};

// True if the entries of `pointer.epoch` are still valid. A start without a pointer or marker is always cold.
bool is_warm_start(const EpochPointer& pointer, const CleanMarker& marker, const StartConditions& conditions);

}  // namespace ragfs
