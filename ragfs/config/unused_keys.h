// Finds unused keys: configuration keys that are set but have no effect because of another key. The parser reports
// unknown keys, and Config::validate() reports invalid values.
// Thread safety: pure functions.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

struct UnusedKey {
  std::string path;       // "storage.agfs.cache.redis"
  std::string message;    // names the file, the line and the key, and says what to do
  bool disabled = false;  // its feature was turned off explicitly, so this is only a warning
};

// Returns one entry per unused key, or per section if the whole section is unused.
std::vector<UnusedKey> find_unused_keys(const Config& config);

// Errors: config, with one line for each unused key that is not `disabled`.
Result<void> reject_unused_keys(const Config& config);

// Most keys without an effect are reported as unused only if their value differs from the default. Returns the paths of
// the exceptions, whose presence alone suggests that a feature is in use, such as the section of another provider.
// config_as_yaml() omits them, so that its output can be loaded again.
std::set<std::string> inapplicable_keys(const Config& config);

}  // namespace ragfs
