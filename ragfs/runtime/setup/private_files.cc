#include "ragfs/runtime/setup/private_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/state_dir.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

constexpr std::string_view kSecretKeySuffixes[] = {"password_file", "_key_file", ".token_file", ".tokens_file",
                                                   ".params_file"};

bool is_served_by(const MountConfig& mount, const std::string& host_path) {
  return mount.type == "localfs" && !StateDir(host_path).check_outside({mount.local_dir});
}

}  // namespace

Result<void> check_cache_not_served(const CacheConfig& cache, const MountConfig& mount) {
  // `cache.enabled` is ignored: in the Python module, a later mount starts the cache.
  std::vector<std::string> directories;
  if (cache.provider == "embedded") directories = cache.embedded.disk.directories;
  if (cache.provider == "mooncake") directories.push_back(cache.mooncake.ssd_dir);
  for (const std::string& directory : directories) {
    if (!is_served_by(mount, directory)) continue;
    return fail(ErrorCode::config,
                fmt::format("the cache directory {} is inside the served directory {}, so clients could read and "
                            "change its files; choose a cache directory outside all mounts",
                            directory, mount.local_dir));
  }
  return {};
}

Result<void> check_secrets_not_served(const Config& config) {
  Result<void> result;
  visit_fields(config_section(), &config, "", [&](const std::string& key, const Field& field, const void* owner) {
    const auto matches = [&](std::string_view suffix) { return key.ends_with(suffix); };
    if (!result || std::ranges::none_of(kSecretKeySuffixes, matches)) return;
    const std::string& file = *static_cast<const std::string*>(field.member_of(owner));
    // A client cannot read through a symlink that leaves the mount, but it can replace the link.
    const std::string parent = std::filesystem::path(file).parent_path();
    for (const MountConfig& mount : config.mounts) {
      if (!is_served_by(mount, file) && !is_served_by(mount, parent)) continue;
      result = fail(ErrorCode::config, fmt::format("{}: {} is inside the served directory {}, so clients could read "
                                                   "and change it; move it outside all mounts",
                                                   key, file, mount.local_dir));
    }
  });
  return result;
}

}  // namespace ragfs
