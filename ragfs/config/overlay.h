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

#include <string>

#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// `openviking` holds OpenViking's cache settings; its field `enabled` says whether OpenViking caches files.
// Errors: config.
Result<Config> load_overlay(const std::string& file, const CacheConfig& openviking);

}  // namespace ragfs
