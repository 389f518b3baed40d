// Durability: what an acknowledged mutation is guaranteed to survive. See docs/guides/local-storage.md.
// Thread safety: a value type and pure functions.
#pragma once

#include <cstdint>
#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

// Ordered from the weakest guarantee to the strongest. A backend may provide more than is requested.
enum class Durability : uint8_t {
  none,    // a power failure may lose recent mutations and leave recently written files empty
  atomic,  // a power failure may lose recent mutations, but never leaves a partial whole-file write
  sync,    // every acknowledged mutation survives a power failure
};

// Parses "sync", "atomic" or "none". Errors: config.
Result<Durability> parse_durability(std::string_view text);
// Returns the static name that parse_durability() accepts.
std::string_view durability_name(Durability durability);

}  // namespace ragfs
