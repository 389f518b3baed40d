// load_overlay(): merges the file that RAGFS_CONFIG names with OpenViking's cache settings, key by key.
//
// A file without a cache section leaves OpenViking's settings unchanged. Otherwise:
// - The cache is on, unless the file sets `enabled: false`.
// - A key that the file sets takes precedence, except that the two lists of `bypass_prefixes` are joined.
// - `namespace` and `max_file_size_bytes` default to OpenViking's values.
// - `provider` defaults to OpenViking's only if OpenViking caches files. It may use its provider just for locks or
//   queues.
// - If the resulting provider is the same as OpenViking's, `operation_timeout_ms`, `default_ttl_seconds` and the keys
//   under `redis` or `dynamic` also default to OpenViking's values, whether or not OpenViking caches files.
// Thread safety: may be called from any thread.
#pragma once

#include <optional>
#include <string>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// `openviking` holds OpenViking's cache settings; its field `enabled` says whether OpenViking caches files.
// Errors: config.
Result<Config> load_overlay(const std::string& file, const CacheConfig& openviking);

// Calls load_overlay() for RAGFS_CONFIG as the Python module of a server with `ov_conf` does. Returns nothing if the
// variable is unset or names `ov_conf` itself. Errors: config.
Result<std::optional<Config>> load_module_file(const Config& ov_conf);

// Returns the settings of that server: `ov_conf`, changed by RAGFS_CONFIG and RAGFS_CACHE. It keeps the coordination of
// `ov_conf`, which apply_tree_choice() has already merged. Errors: config.
Result<Config> with_module_settings(Config ov_conf);

// Returns false if RAGFS_CACHE turns the module's cache off. Errors: config.
Result<bool> is_module_cache_allowed();

}  // namespace ragfs
