// Durability: what an acknowledged mutation is guaranteed to survive (docs/durability.md).
// Thread-safety: a value and pure functions.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

// Ordered from the weakest guarantee to the strongest. A backend may provide more than it is asked for.
enum class Durability : uint8_t {
  none,    // a power cut may lose recent mutations and leave recently written files empty
  atomic,  // a power cut may lose recent mutations, but a whole-file write takes effect completely or not at all
  sync,    // every acknowledged mutation survives a power cut
};

// Parses "sync", "atomic" or "none". Errors: config.
Result<Durability> parse_durability(std::string_view text);
std::string_view durability_name(Durability durability);

}  // namespace ragfs
