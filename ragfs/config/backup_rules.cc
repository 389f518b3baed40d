#include "ragfs/config/backup_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <filesystem>

#include "ragfs/config/storage_location.h"

namespace ragfs {
namespace {

// Gives the usual spellings of one server the same text.
std::string canonical_server(std::string server) {
  for (char& c : server) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  if (const size_t scheme = server.find("://"); scheme != std::string::npos) server.erase(0, scheme + 3);
  for (const std::string_view suffix : {"/", ":80", ":443"}) {
    if (server.ends_with(suffix)) server.resize(server.size() - suffix.size());
  }
  constexpr std::string_view kLocalhost = "localhost";
  if (server.starts_with(kLocalhost)) server.replace(0, kLocalhost.size(), "127.0.0.1");
  return server.ends_with(".amazonaws.com") ? "" : server;
}

// Like storage_location(), but also for databases and for directories that do not exist yet.
std::string occupied_location(MountConfig storage) {
  const SqlSection& sql = storage.sql;
  if (storage.type == "s3fs") {
    storage.s3.endpoint = canonical_server(storage.s3.endpoint);
    return storage_location(storage);
  }
  if (sql.backend != "sqlite") {
    return fmt::format("{}:{}:{}/{}", sql.backend, canonical_server(sql.host), sql.port, sql.database);
  }
  const std::string& path = storage.type == "sqlfs" ? sql.db_path : storage.local_dir;
  if (path.empty() || !storage.is_persistent()) return "";
  std::error_code error;
  const std::filesystem::path real = std::filesystem::weakly_canonical(std::filesystem::absolute(path, error), error);
  if (error) return path;
  return (real.has_filename() ? real : real.parent_path()).string();
}

}  // namespace

Result<void> check_backup(const MountConfig& mount, const MountConfig& backup, std::span<const MountConfig> mounts) {
  const auto reject = [&](std::string_view problem) {
    return fail(ErrorCode::config, fmt::format("backup '{}' {}", backup.name, problem));
  };
  if (backup.name.find_first_not_of(' ') == std::string::npos || backup.name == "primary" ||
      std::ranges::count(mount.backups, backup.name, &MountConfig::name) > 1) {
    return reject("needs a unique name that is neither empty nor 'primary'");
  }
  for (const std::string& type : {mount.type, backup.type}) {
    if (type == "queuefs" || type == "serverinfofs" || type == "kvfs") {
      return reject(fmt::format("cannot be copied from or to {}; use localfs, s3fs, sqlfs or memfs", type));
    }
  }
  if (backup.type == "sqlfs" && backup.sql.backend == "sqlite" && backup.sql.db_path.empty()) {
    return reject("has no db_path, so its copy would be lost at exit; set an SQLite file");
  }
  const std::string location = occupied_location(backup);
  const auto overlaps = [&](const MountConfig& other) {
    if (&other == &backup || location.empty()) return false;
    const std::string other_location = occupied_location(other);
    return location == other_location || locations_overlap(location, other_location);
  };
  for (const MountConfig& other : mounts) {
    if (!overlaps(other) && std::ranges::none_of(other.backups, overlaps)) continue;
    return reject(fmt::format("overlaps {} of the mount {}; choose a separate directory, prefix or database",
                              overlaps(other) ? "the storage" : "another backup", other.path));
  }
  return {};
}

}  // namespace ragfs
