// Options: the configuration of a Client. It is merged from the sections that OpenViking passes to the constructor,
// from ov.conf (OpenViking's JSON file), and from the YAML file that the environment variable RAGFS_CONFIG names.
//
// The YAML file holds the settings that OpenViking's schema would reject, such as the provider "embedded", cache sizes
// and a shared cache. Mounts are not configured here; mount() creates them.
// Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "openviking/client/client_error.h"
#include "openviking/client/git_options.h"
#include "ragfs/config.h"
#include "ragfs/encryption/key_ring.h"

namespace ragfs::openviking {

struct Options {
  bool cache_enabled = false;
  Config config;  // its mounts and pathlock sections are not used
  // Upstream's defaults differ from those of config.pathlock, which the module ignores.
  PathLockConfig pathlock{.provider = "filesystem", .lock_timeout_secs = 0.0};
  std::optional<LogConfig> log;  // destination of warnings (module_log.h)
  // OpenViking's provider, `redis` or `dynamic`, before RAGFS_CONFIG is applied. It also stores locks and queues.
  // `enabled` says whether OpenViking caches files in it.
  std::optional<CacheConfig> runtime;
  std::vector<std::string> bypass_prefixes;  // OpenViking's, which also apply below each mount point
  bool cached_traversal = false;
  std::shared_ptr<const KeyRing> keys;     // for all mounts except queues; nullptr = no encryption
  GitOptions git;
  std::vector<std::string> warnings;       // about options that have no effect

  bool has_redis() const { return runtime && runtime->provider == "redis"; }
};

// `config` is null if the caller passed none. `config_path` names ov.conf. An empty path means no file.
// `git_section` is the section `git` of the file git_config_path, or null. It applies if `config` has no such section.
// Errors: ValueError, RuntimeError or TypeError, with upstream's messages.
ClientResult<Options> parse_options(const std::string& config_path, const nlohmann::json& config,
                                    const nlohmann::json& git_section);

}  // namespace ragfs::openviking
