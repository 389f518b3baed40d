// Options: what a client is made with: the sections that OpenViking passes, its ov.conf, and our own file.
//
// What OpenViking's own models would reject (provider "embedded", sizes, a shared cache) comes from the YAML file
// that the environment variable RAGFS_CONFIG names. Not for: mounts, which are made by calls.
// Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "openviking/client/answer.h"
#include "ragfs/config.h"
#include "ragfs/encryption/key_ring.h"

namespace ragfs::openviking {

struct Options {
  bool cache_on = false;
  Config config;  // its cache section is what counts
  // Upstream's defaults differ from those of config.pathlock, which the module ignores.
  PathLockConfig pathlock{.provider = "filesystem", .lock_timeout_secs = 0.0};
  std::optional<LogConfig> log;            // where warnings go (module_log.h)
  std::optional<CacheConfig> redis;        // OpenViking's own: what is kept there besides the cache; none without it
  std::shared_ptr<const KeyRing> keys;     // of all mounts but queues; nullptr = files are stored as they are
  std::optional<std::string> git_backend;  // what health() says
  std::string git_dir;                     // where snapshots are kept; "" = git is off
  std::vector<std::string> warnings;       // about options that have no effect
};

// `config` is null when none was given; "" = no path. Errors: ValueError, RuntimeError, TypeError in the original's
// words.
Answer<Options> parse_options(const std::string& config_path, const nlohmann::json& config,
                              const std::string& git_config_path);

}  // namespace ragfs::openviking
