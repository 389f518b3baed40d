// translate_ov_conf(): converts OpenViking's ov.conf to a Config, with OpenViking's defaults.
//
// Both the ragfs command and the Python module use it, so they accept the same files and use the same cache and locks.
// Each value is checked against the table of fields (field.h). Messages name the key and the line in ov.conf.
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/config/scalars.h"

namespace ragfs {

class JsonDocument;

enum class OvScope : uint8_t {
  module,   // the cache, the locks and the root key; OpenViking passes its mounts and its log to the module separately
  command,  // also the mount "/local" and the log level
};

struct OvSettings {
  Config config;
  // False if files are cached in the embedded provider only because OpenViking does not keep them in its own.
  bool files_use_provider = false;
  // OpenViking's provider (upstream's "CacheRuntime"), if it is `redis` or `dynamic` and holds files, queues or locks.
  // Of several, it is that of ov_main_provider_section(). Its field `enabled` equals `files_use_provider`.
  std::optional<CacheConfig> runtime;
  // `cache.instances`, by name. An error in an instance concerns only the services that use it.
  std::map<std::string, Result<CacheConfig>> instances;
  bool cached_traversal = false;  // grep reads through the cache
};

struct OvConfError {
  std::string key;      // the first invalid key; empty if the keys are valid but Config::validate() has failed
  std::string message;  // one line per problem
};

std::expected<OvSettings, OvConfError> translate_ov_conf(const JsonDocument& conf, OvScope scope);

// Returns warnings about storage settings that OpenViking accepts, but that have no effect or are unsafe.
std::vector<std::string> ov_conf_warnings(const JsonDocument& conf);

// Whether RAGFS can take the locks of this provider. An ov.conf may name others, which only OpenViking's module has.
bool is_own_lock_provider(std::string_view name);

// Returns the keys of `storage.agfs.pathlock`.
std::vector<std::string> ov_pathlock_keys();

}  // namespace ragfs
