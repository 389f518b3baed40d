// CleanMarker: the provider entry `clean:{namespace}:{run_id}`, written by a clean shutdown. It holds the state that
// the next run needs to resume the epoch.
//
// The marker does not cover mutations that follow it. A run that modifies a backend after writing the marker must
// therefore first change the last-writer record, which prevents a warm start from that marker (warm_start.h).
//
// If the state exceeds 1 MiB, no marker is written and the next start is cold.
// Format: docs/formats.md, "Recovery records".
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/cache/coherence/domain_state.h"
#include "ragfs/cache_key.h"

namespace ragfs {

inline constexpr size_t kMaxMarkerBytes = 1 << 20;
// Increment this when a field changes, or when PathTrail computes record IDs differently.
inline constexpr uint8_t kCleanMarkerVersion = 2;

struct CleanMarker {
  uint64_t run_id = 0;
  std::string incarnation;  // of the provider when the run claimed its epoch
  DomainState state;
  friend bool operator==(const CleanMarker&, const CleanMarker&) = default;
};

// The key contains the run ID, so that a delayed write cannot be mistaken for the marker of a later run.
CacheKey clean_marker_key(std::string_view encoded_namespace, uint64_t run_id);
// Returns nullopt if the result would exceed kMaxMarkerBytes.
std::optional<std::string> encode_clean_marker(const CleanMarker& marker);
// Returns nullopt if `text` is not an intact marker.
std::optional<CleanMarker> decode_clean_marker(std::string_view text);

}  // namespace ragfs
