#include "ragfs/runtime/setup/private_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/features.h"
#include "ragfs/cache/prefetch/state_dir.h"
#include "ragfs/clients/s3/aws_profile.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {
namespace {

constexpr std::string_view kSecretKeySuffixes[] = {"password_file", "_key_file", ".token_file", ".tokens_file",
                                                   ".params_file"};

bool is_served_by(const MountConfig& mount, const std::string& host_path) {
  return mount.type == "localfs" && !StateDir(host_path).check_outside({mount.local_dir});
}

struct PrivateFile {
  std::string role;  // for the message
  std::string path;
};

// The files that the client of a mount's storage finds by itself. A missing file counts, because a client of the
// server could create it.
void add_implicit_secrets(const MountConfig& mount, std::vector<PrivateFile>& files) {
  if constexpr (feature::kS3.built) {
    if (mount.type == "s3fs") {
      const auto environment = [](const char* name) { return std::getenv(name); };
      for (const std::string& file : s3::aws_secret_files(mount.s3.profile, environment)) {
        files.push_back(
            {"AWS credentials (located by AWS_SHARED_CREDENTIALS_FILE, AWS_CONFIG_FILE or AWS_*_TOKEN_FILE)", file});
      }
    }
  }
  if (mount.sql.backend == "postgresql") {
    if (const char* file = std::getenv("PGPASSFILE")) {
      files.push_back({"PGPASSFILE", file});
    } else if (const char* home = std::getenv("HOME")) {
      files.push_back({"PostgreSQL passwords (located by PGPASSFILE)", std::string(home) + "/.pgpass"});
    }
  }
  for (const MountConfig& backup : mount.backups) add_implicit_secrets(backup, files);
}

std::vector<PrivateFile> files_with_secrets(const Config& config) {
  std::vector<PrivateFile> files;
  visit_fields(config_section(), &config, "", [&](const std::string& key, const Field& field, const void* owner) {
    const auto matches = [&](std::string_view suffix) { return key.ends_with(suffix); };
    if (std::ranges::none_of(kSecretKeySuffixes, matches)) return;
    files.push_back({key, *static_cast<const std::string*>(field.member_of(owner))});
  });
  for (const MountConfig& mount : config.mounts) add_implicit_secrets(mount, files);
  if (config.is_ov_conf) files.push_back({"OpenViking's configuration", config.source});  // it contains keys
  return files;
}

}  // namespace

Result<void> check_cache_not_served(const CacheConfig& cache, const MountConfig& mount) {
  // `cache.enabled` is ignored: in the Python module, a later mount starts the cache.
  for (const std::string& directory : provider_descriptor(cache.provider).private_directories(cache)) {
    if (!is_served_by(mount, directory)) continue;
    return fail(ErrorCode::config,
                fmt::format("the cache directory {} is inside the served directory {}, so clients could read and "
                            "change its files; choose a cache directory outside all mounts",
                            directory, mount.local_dir));
  }
  return {};
}

Result<void> check_secrets_not_served(const Config& config) {
  std::set<std::string> checked = {""};  // Most keys are unset, and many mounts may share one file.
  for (const auto& [role, file] : files_with_secrets(config)) {
    if (!checked.insert(file).second) continue;
    // A client cannot read through a symlink that leaves the mount, but it can replace the link.
    const std::string parent = std::filesystem::path(file).parent_path();
    for (const MountConfig& mount : config.mounts) {
      if (!is_served_by(mount, file) && !is_served_by(mount, parent)) continue;
      return fail(ErrorCode::config, fmt::format("{}: {} is inside the served directory {}, so clients could read "
                                                 "and change it; move it outside all mounts",
                                                 role, file, mount.local_dir));
    }
  }
  return {};
}

}  // namespace ragfs
