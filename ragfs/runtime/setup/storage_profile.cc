#include "ragfs/runtime/setup/storage_profile.h"

#include <fmt/format.h>

#include <filesystem>
#include <system_error>

namespace ragfs {
namespace {

// The part of the profile that depends on where the data is kept.
StorageProfile profile_of_location(const MountConfig& mount) {
  if (mount.type == "queuefs" && mount.queue.in_redis) {
    return {.probing = Probing::regular, .general_hint = kRedisFailureHint};
  }
  if (!mount.is_persistent()) return {};
  if (mount.custom_backend != nullptr) {
    return {.probing = Probing::regular, .general_hint = "check the storage of the program's custom backend"};
  }
  if (mount.type == "localfs") {
    return {.probing = Probing::always,
            .syncs_per_batch = true,
            .general_hint = "check that local_dir exists and that its disk works",
            .denial_hint = "check the owner and mode of local_dir"};
  }
  if (mount.type == "s3fs") {
    return {.probing = Probing::sparse,
            .may_deny_root = true,
            .may_span_hosts = true,
            .general_hint = "check that the S3 store is running and that s3.endpoint is reachable from this machine",
            .denial_hint = "check the S3 credentials, and their permissions on the bucket",
            .config_hint = "check s3.bucket, s3.region, s3.endpoint, s3.use_path_style and s3.ca_file"};
  }
  if (mount.type == "sqlfs" && mount.sql.backend != "sqlite") {
    return {.probing = Probing::regular,
            .may_span_hosts = true,
            .general_hint =
                "check that the database server is running at sql.host and sql.port, and that sql.database exists",
            .denial_hint = "check sql.user, its password, and its privileges on the database"};
  }
  // The SQLite file of sqlfs or queuefs.
  return {.probing = Probing::regular,
          .general_hint = "check that the directory of db_path exists and is writable, and that its disk works"};
}

}  // namespace

std::string StorageProfile::hint(ErrorCode code) const {
  if (code == ErrorCode::permission_denied && !denial_hint.empty()) return std::string(denial_hint);
  if (code == ErrorCode::config && !config_hint.empty()) return std::string(config_hint);
  return std::string(general_hint);
}

StorageProfile storage_profile(const MountConfig& mount) {
  StorageProfile profile = profile_of_location(mount);
  if (mount.type == "sqlfs") {
    profile.probe_checks_writes = true;
    profile.serializes_writes = mount.sql.backend == "sqlite";
  }
  return profile;
}

std::string detail_of(const MountConfig& mount) {
  if (mount.type == "s3fs") {
    const std::string place = mount.s3.prefix_is_null ? " with a null prefix" : "/" + mount.s3.prefix;
    return fmt::format("{}{}{}{}", mount.s3.bucket, mount.s3.prefix.empty() ? "" : place,
                       mount.s3.endpoint.empty() ? "" : " at ", mount.s3.endpoint);
  }
  if (mount.type == "sqlfs" && mount.sql.backend != "sqlite") {
    const SqlSection& sql = mount.sql;
    const bool is_default_port = sql.port == 0 || sql.port == (sql.backend == "postgresql" ? 5432 : 3306);
    return fmt::format("{} {} at {}{}", sql.backend, sql.database, sql.host,
                       is_default_port ? "" : fmt::format(" port {}", sql.port));
  }
  if (mount.type == "sqlfs") return mount.sql.db_path;
  if (mount.type == "queuefs") return mount.queue.in_redis ? "Redis" : mount.queue.db_path;
  return mount.local_dir;
}

bool may_be_shared(const MountConfig& mount) {
  if (mount.type != "sqlfs") return mount.type == "localfs" || mount.type == "s3fs";
  std::error_code error;  // opening a missing SQLite database would create it
  return mount.sql.backend != "sqlite" || std::filesystem::exists(mount.sql.db_path, error);
}

bool uses_host_resources(const MountConfig& mount) { return mount.is_persistent() || mount.queue.in_redis; }

bool has_persistent_files(const MountConfig& mount) { return mount.is_persistent() && mount.type != "queuefs"; }

bool holds_user_data(std::string_view mount_type) { return mount_type != "serverinfofs"; }

}  // namespace ragfs
