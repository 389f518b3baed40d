#include "ragfs/runtime/setup/mirrors.h"

#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/config/storage_location.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/runtime/mount_manager.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/same_storage.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs {
namespace {

// The configuration cannot tell whether two S3 endpoints are one server. If that matters, this looks for the primary's
// ID through the backup's endpoint.
Result<bool> overlaps_through_alias(const PrimaryStore& primary, const MountConfig& mount, const MountConfig& backup) {
  if (mount.type != "s3fs" || backup.type != "s3fs" || mount.s3.bucket != backup.s3.bucket) return false;
  MountConfig alias = backup;
  alias.s3.prefix = mount.s3.prefix;
  const std::string location = storage_location(alias);
  if (location != storage_location(backup) && !locations_overlap(location, storage_location(backup))) return false;
  const Context ctx;
  RAGFS_ASSIGN_OR_RETURN(const uint64_t id, primary.read_or_create_id(ctx));
  RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> backend, open_backend(alias, CacheConfig()));
  const auto files = std::make_shared<BackendFileSystem>(backend);
  const auto found = PrimaryStore(backend, {files, files}, PathView()).read_id(ctx);
  if (!found && found.error().code != ErrorCode::permission_denied) return std::unexpected(found.error());
  return found && *found == id;
}

Result<std::shared_ptr<Backend>> open_other_storage(Backend& primary, const MountConfig& backup) {
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<Backend> backend, open_backend(backup, CacheConfig()));
  RAGFS_ASSIGN_OR_RETURN(const bool is_same, is_same_storage(primary, *backend));
  if (is_same) return fail(ErrorCode::config, "the backup is the storage of its primary; choose other storage");
  return backend;
}

Result<std::shared_ptr<Backend>> open_backup(const PrimaryStore& primary, const MountConfig& mount, MountConfig backup,
                                             OnOutage on_outage, Log* log) {
  backup.waits_for_outages = on_outage == OnOutage::wait;
  RAGFS_ASSIGN_OR_RETURN(const std::string place, resolve_null_prefix(backup));
  if (log != nullptr && !place.empty())
    log->write(LogLevel::warn, "backup " + mount.path + ":" + backup.name + ": " + place);
  RAGFS_ASSIGN_OR_RETURN(const bool overlaps, overlaps_through_alias(primary, mount, backup));
  if (!overlaps) return open_other_storage(primary.backend(), backup);
  return fail(ErrorCode::invalid_data,
              "the backup overlaps its primary, since both endpoints show the same ragfs-mirror.id; choose a separate "
              "prefix, or delete that file from the backup if it is a copy on another server");
}

std::string host_path_of(const MountConfig& mount) {
  const bool is_sqlite_file = mount.type == "sqlfs" && mount.is_persistent() && !mount.sql.db_path.starts_with("file:");
  std::error_code error;
  return std::filesystem::absolute(is_sqlite_file ? mount.sql.db_path : mount.local_dir, error);
}

std::shared_ptr<Backend> placeholder_for_missing(const std::filesystem::path& database) {
  if (database.empty() || ::access(database.c_str(), F_OK) == 0 || errno != ENOENT) return nullptr;
  if (::access(database.parent_path().c_str(), W_OK) != 0) return nullptr;  // opening it gives the error
  return open_backend({.type = "memfs"}, CacheConfig()).value_or(nullptr);
}

}  // namespace

Result<std::vector<std::shared_ptr<Mirror>>> open_mirrors(const OpenedMount& mount, bool is_long_running,
                                                          const std::shared_ptr<const KeyRing>& keys,
                                                          const std::shared_ptr<Log>& log) {
  constexpr int64_t kCheckTimeoutMs = 1'000;
  const MountConfig& config = mount.config;
  std::vector<std::shared_ptr<Mirror>> mirrors;
  if (config.backups.empty()) return mirrors;
  RAGFS_ASSIGN_OR_RETURN(const StoredTree tree, open_stored_tree(mount.backend, keys, mount.path));
  const auto primary = std::make_shared<PrimaryStore>(mount.backend, tree, mount.path);
  for (const MountConfig& backup : config.backups) {
    const std::string database = backup.type == "sqlfs" ? host_path_of(backup) : "";
    BackupStore::Options options{
        .mount = mount.path,
        .name = backup.name,
        .type = backup.type,
        .detail = detail_of(backup),
        .open_backend = [primary, config, backup, log](
                            OnOutage on_outage) { return open_backup(*primary, config, backup, on_outage, log.get()); },
        .can_wait_for_outages = backup.type == "s3fs",
        .open_placeholder = [database] { return placeholder_for_missing(database); },
        .keys = backup.encrypted ? keys : nullptr,
        .has_empty_directories = backup.s3.directory_marker_mode != "none",
        .is_persistent = backup.is_persistent(),
        .trash_days = config.backup_trash_days,
        .host_path = host_path_of(backup),
        .primary_host_path = host_path_of(config)};
    const std::optional<int64_t> compare_ms = is_long_running ? std::optional(config.backup_compare_ms) : std::nullopt;
    mirrors.push_back(std::make_shared<Mirror>(primary, std::move(options), compare_ms, log));
    if (!is_long_running) continue;  // a short command that only reads never opens its backups
    RAGFS_RETURN_IF_ERROR(mirrors.back()->check_storage(Deadline::in_ms(with_slack(kCheckTimeoutMs))));
  }
  return mirrors;
}

Result<StoredTree> open_stored_tree(const std::shared_ptr<Backend>& backend, const std::shared_ptr<const KeyRing>& keys,
                                    PathView mount) {
  StoredTree tree{.raw = std::make_shared<BackendFileSystem>(backend), .is_encrypted = keys != nullptr};
  RAGFS_ASSIGN_OR_RETURN(tree.plain, with_encryption(tree.raw, tree.raw, keys, mount));
  return tree;
}

}  // namespace ragfs
