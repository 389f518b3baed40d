// Options: the configuration of a Client. It is merged from the sections that OpenViking passes to the constructor,
// from ov.conf (OpenViking's JSON file), and from the YAML file that the environment variable RAGFS_CONFIG names.
//
// The YAML file holds the settings that OpenViking's schema would reject, such as cache sizes, cache disks and
// `coordination`. Mounts are not configured here; mount() creates them.
// Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "openviking/client/client_error.h"
#include "ragfs/config.h"
#include "ragfs/config/ov_workspace.h"
#include "ragfs/encryption/key_ring.h"

namespace ragfs::openviking {

struct Options {
  bool cache_enabled = false;  // whether the mounts cache files
  Config config;               // its mounts and pathlock sections are not used
  // Upstream's defaults differ from those of config.pathlock, which the module ignores.
  PathLockConfig pathlock{.provider = "filesystem", .lock_timeout_secs = 0.0};
  std::optional<LogConfig> log;  // destination of warnings (module_log.h)
  // OvSettings::runtime. RAGFS_CONFIG changes only `config.cache`, the provider for files. If `runtime->enabled`,
  // upstream RAGFS may cache files there, and each mutation invalidates those entries (upstream_cache.h).
  std::optional<CacheConfig> runtime;
  std::map<std::string, Result<CacheConfig>> cache_instances;  // OvSettings::instances; a queue mount chooses one
  // Subtrees that OpenViking excludes from caching. Each applies as an absolute path and relative to every mount point.
  std::vector<std::string> bypass_prefixes;
  // OpenViking's `traversal_mode: cached_traversal`: grep reads through the cache (MountConfig::cached_grep).
  bool cached_traversal = false;
  bool is_openviking = false;  // the caller is OpenViking, and not a script
  // The caller is OpenViking, and nothing keeps a second server from running beside it (upgrade_period.h).
  bool may_have_replicas = false;
  bool has_openviking_cache = false;  // ov.conf has `cachefs.backend: cache`
  // The version of OpenViking, such as {0, 6, 0}. Empty for another program.
  std::vector<int> openviking_release;
  // The release whose rules the path locks follow. It can differ from openviking_release if that one is untested.
  std::vector<int> lock_rules;
  // OpenViking's bundled module manages the locks of `pathlock`. The client's own are then private to this process.
  bool borrows_locks = false;
  std::shared_ptr<const KeyRing> keys;  // for all mounts except queues; nullptr = no encryption
  // The section `git` as JSON, or "". The package's _snapshot_settings.py checks it.
  std::string git_section;
  // The place of the snapshots, if they are in S3.
  std::string snapshot_bucket;
  std::string snapshot_prefix;
  // The SQLite databases of ov.conf, which the backups of /local hold too, and the interpreter that reads them.
  std::vector<OvDatabase> databases;
  std::string python;
  std::vector<std::string> warnings;  // about options that have no effect

  bool has_redis() const { return runtime && runtime->provider == "redis"; }
};

// Builds Options from the arguments of the Python constructor:
// - `config_path` names ov.conf; "" means no file.
// - `config` is the dictionary of sections, or JSON null if the caller passed none.
// - `git_section` is the section `git` of the file that the argument git_config_path names, or JSON null. It applies
//   only if `config` has no such section.
// - `borrows_locks` is that of Options. It allows every name of a lock provider.
// Errors: ValueError, RuntimeError or TypeError, with upstream's messages.
ClientResult<Options> parse_options(const std::string& config_path, const nlohmann::json& config,
                                    const nlohmann::json& git_section, bool borrows_locks = false);

}  // namespace ragfs::openviking
