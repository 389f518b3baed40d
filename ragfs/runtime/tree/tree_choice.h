// TreeChoice: the options that select a tree and say how to open it. The command and the fsspec file system share
// these functions, so that both take the same locks and write with the same durability.
// Thread safety: the functions read the environment, and have no other state.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "ragfs/config.h"
#include "ragfs/config/loader.h"
#include "ragfs/error.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/root_config.h"

namespace ragfs {

struct TreeChoice {
  std::string config_file;
  std::string root;    // a directory or URL to mount at "/". It may contain a password; print describe_root().
  CacheOptions cache;  // only with `root`
  std::optional<bool> exclusive;                 // overrides that of every mount that supports it
  std::optional<int64_t> content_revalidate_ms;  // likewise
  std::string durability;                        // overrides that of every persistent mount; "" = as configured
  std::optional<bool> shared = {};               // overrides cache.shared
  S3Access s3 = {};                              // only with an s3:// `root`
};

// Errors: invalid_argument if --root, --config, the --cache options and `s3` conflict.
Result<void> check_tree_choice(const TreeChoice& choice);

// Returns the first of --config, $RAGFS_CONFIG and ./ragfs.yaml, or "" if there is none.
std::string config_file_of(const TreeChoice& choice);

// Loads the configuration of --root, or else that of config_file_of(). Pass the result to apply_tree_choice().
// Errors: config; invalid_argument if there is no configuration, or an option is unusable.
Result<Config> load_tree_config(const TreeChoice& choice, MountsNeeded mounts);

// Applies the default path locks, the coordination of OpenViking's module, and the options that override settings.
// Errors: config; invalid_argument if an option applies to no mount.
Result<void> apply_tree_choice(const TreeChoice& choice, Config& config);

// Creates --cache-dir, and opens the instance. Errors: invalid_argument; those of Instance::open().
Result<std::unique_ptr<Instance>> open_tree(const TreeChoice& choice, const Config& config, MirrorStart mirror_start);

}  // namespace ragfs
