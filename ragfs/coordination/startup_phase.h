// StartupPhase: the causes of the mode `revalidate` that belong to a normal start, and therefore need no warning.
// Thread safety: a value type.
#pragma once

#include <cstdint>

namespace ragfs {

enum class StartupPhase : uint8_t {
  none,
  adding_watches,        // Not all directories of a local tree are watched yet.
  awaiting_first_write,  // The backend has no epoch record yet. The first write creates it.
};

}  // namespace ragfs
