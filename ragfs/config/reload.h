// Compares a running configuration with a newly loaded one, and takes over the settings that can change at run time.
//
// Thread safety: pure functions.
#pragma once

#include <string>
#include <vector>

#include "ragfs/config.h"

namespace ragfs {

// The lists hold key paths, never values.
struct ConfigChanges {
  Config next;                            // the running configuration with the changes in `reloaded`
  std::vector<std::string> reloaded;      // changed keys that are reloadable (Field::reloadable)
  std::vector<std::string> need_restart;  // all other changed keys
};

// Turning tokens or TLS on or off needs a restart. A lost line in the file therefore cannot open a running server.
ConfigChanges merge_reloadable(const Config& running, const Config& loaded);

}  // namespace ragfs
