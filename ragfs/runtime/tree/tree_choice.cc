#include "ragfs/runtime/tree/tree_choice.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/config/overlay.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs {
namespace {

constexpr const char* kDefaultConfigFile = "ragfs.yaml";

Result<void> override_exclusive(Config& config, bool exclusive) {
  if (std::ranges::none_of(config.mounts, &MountConfig::supports_exclusive)) {
    return fail(ErrorCode::invalid_argument, "--exclusive: no mount is in S3 or in a database; remove the option");
  }
  if (exclusive && config.cache.shared) {
    return fail(ErrorCode::invalid_argument, "--exclusive has no effect with cache.shared; remove one of them");
  }
  for (MountConfig& mount : config.mounts) {
    if (mount.supports_exclusive()) mount.exclusive = exclusive;
  }
  return {};
}

Result<void> override_content_revalidate(Config& config, int64_t ms) {
  const auto refuse = [](std::string_view reason) {
    return fail(ErrorCode::invalid_argument, fmt::format("--content-revalidate-ms: {}; remove the option", reason));
  };
  if (std::ranges::none_of(config.mounts, &MountConfig::supports_exclusive)) {
    return refuse("no mount is in S3 or in a database");
  }
  for (MountConfig& mount : config.mounts) {
    if (mount.is_exclusive() && ms < mount.revalidate_ms) return refuse("it has no effect on an exclusive mount");
    if (mount.supports_exclusive()) mount.content_revalidate_ms = ms;
  }
  return {};
}

bool needs_lock_files(const MountConfig& mount) {
  if (mount.local_dir.empty()) return false;
  const auto backend = LocalBackend::open({.root_dir = mount.local_dir});
  if (!backend) return false;  // the start reports it
  const BackendServices& services = (*backend)->services();
  return !services.local_root->is_local() && services.check_lock_files().has_value();
}

// The backend orders hosts with file locks, which stay on one host on some volumes, such as sshfs. Lock files do not.
void choose_default_locks(Config& config) {
  if (config.places.contains("storage.agfs.pathlock.provider")) return;
  if (std::ranges::any_of(config.mounts, needs_lock_files)) config.pathlock.provider = "filesystem";
}

// Takes the settings on which all users of a tree must agree from the module's file, because an ov.conf cannot hold
// them. Its other cache settings describe the module's own memory and disks.
Result<void> adopt_coordination_from_module(Config& config) {
  if (!config.is_ov_conf) return {};
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Config> overlay, load_module_file(config));
  if (!overlay) return {};
  config.cache.shared = overlay->cache.shared;
  const RedisSection* server = overlay->cache.coordination_redis();
  if (server == nullptr) server = config.cache.coordination_redis();
  CoordinationSection coordination = overlay->cache.coordination;
  if (server != nullptr) coordination.redis = *server;
  config.cache.coordination = std::move(coordination);
  return {};
}

Result<void> override_durability(Config& config, const std::string& durability) {
  if (durability != "none" && std::ranges::none_of(config.mounts, &MountConfig::is_persistent)) {
    return fail(ErrorCode::invalid_argument,
                fmt::format("--durability {}: every mount keeps its data in memory; remove the option", durability));
  }
  for (MountConfig& mount : config.mounts) {
    if (mount.is_persistent()) mount.durability = durability;
  }
  return {};
}

Result<void> create_cache_directory(const std::string& directory) {
  std::error_code error;
  if (std::filesystem::create_directories(directory, error)) {
    std::filesystem::permissions(directory, std::filesystem::perms::owner_all, error);
  }
  if (error) return fail(ErrorCode::invalid_argument, fmt::format("--cache-dir {}: {}", directory, error.message()));
  return {};
}

}  // namespace

Result<void> check_tree_choice(const TreeChoice& choice) {
  if (!choice.root.empty() && !choice.config_file.empty()) {
    return fail(ErrorCode::invalid_argument, "use --root or --config, not both");
  }
  if (!url_scheme(choice.config_file).empty()) {
    return fail(ErrorCode::invalid_argument, "--config needs a file; give a URL with --root");
  }
  if (choice.root.empty() && choice.cache.given()) {
    return fail(ErrorCode::invalid_argument,
                "--cache, --cache-size and --cache-dir need --root; in a configuration file, set storage.agfs.cache");
  }
  if (choice.s3.given() && url_scheme(choice.root) != "s3") {
    return fail(ErrorCode::invalid_argument,
                "endpoint_url, key, secret, token, profile and anon need an s3:// URL in --root; in a configuration "
                "file, set them in the mount's section s3");
  }
  if (choice.shared.value_or(false) && choice.content_revalidate_ms.value_or(0) > 0) {
    return fail(ErrorCode::invalid_argument, "--content-revalidate-ms has no effect with shared; remove one of them");
  }
  return {};
}

std::string config_file_of(const TreeChoice& choice) {
  if (!choice.config_file.empty()) return choice.config_file;
  const char* from_environment = std::getenv("RAGFS_CONFIG");
  if (from_environment != nullptr && *from_environment != '\0') return from_environment;
  return ::access(kDefaultConfigFile, F_OK) == 0 ? kDefaultConfigFile : "";
}

Result<Config> load_tree_config(const TreeChoice& choice, MountsNeeded mounts) {
  if (!choice.root.empty()) return root_config(choice.root, choice.cache, choice.s3);
  const std::string file = config_file_of(choice);
  if (file.empty()) {
    return fail(ErrorCode::invalid_argument,
                "no configuration found; use --root DIR or --config FILE, set RAGFS_CONFIG, or create ./ragfs.yaml");
  }
  return load_config(file, mounts);
}

Result<void> apply_tree_choice(const TreeChoice& choice, Config& config) {
  choose_default_locks(config);
  RAGFS_RETURN_IF_ERROR(adopt_coordination_from_module(config));
  if (choice.shared) config.cache.shared = *choice.shared;
  if (choice.exclusive) RAGFS_RETURN_IF_ERROR(override_exclusive(config, *choice.exclusive));
  if (choice.content_revalidate_ms) {
    RAGFS_RETURN_IF_ERROR(override_content_revalidate(config, *choice.content_revalidate_ms));
  }
  if (!choice.durability.empty()) RAGFS_RETURN_IF_ERROR(override_durability(config, choice.durability));
  return {};
}

Result<std::unique_ptr<Instance>> open_tree(const TreeChoice& choice, const Config& config, MirrorStart mirror_start) {
  const std::vector<std::string>& disks = config.cache.embedded.disk.directories;
  // The list is empty if the caller has left out the disk, as `doctor` does with one that a server uses.
  if (!choice.cache.directory.empty() && !disks.empty()) {
    RAGFS_RETURN_IF_ERROR(create_cache_directory(disks.front()));
  }
  return Instance::open(config, mirror_start);
}

}  // namespace ragfs
