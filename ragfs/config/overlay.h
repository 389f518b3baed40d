// load_overlay(): merges the file that RAGFS_CONFIG names with OpenViking's cache settings, key by key.
//
// A key that the file sets takes precedence. Every other key keeps OpenViking's value, as far as it applies to the
// resulting provider. A file with a cache section turns the cache on, unless it sets `enabled: false`.
// Thread safety: may be called from any thread.
#pragma once

#include <string>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// `openviking.enabled` says whether OpenViking caches files. Its provider's section is used even if it does not.
// Errors: config.
Result<Config> load_overlay(const std::string& file, const CacheConfig& openviking);

}  // namespace ragfs
