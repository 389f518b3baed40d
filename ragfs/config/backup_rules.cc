#include "ragfs/config/backup_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <filesystem>
#include <map>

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

// Returns "" if the name and the type are valid. `names` are those of all backups of the mount.
std::string problem_of_settings(const MountConfig& mount, const MountConfig& backup,
                                const std::map<std::string_view, size_t>& names) {
  if (backup.name.find_first_not_of(' ') == std::string::npos || backup.name == "primary" ||
      names.at(backup.name) > 1) {
    return "needs a unique name that is neither empty nor 'primary'";
  }
  for (const std::string& type : {mount.type, backup.type}) {
    if (type == "queuefs" || type == "serverinfofs" || type == "kvfs") {
      return fmt::format("cannot be copied from or to {}; use localfs, s3fs, sqlfs or memfs", type);
    }
  }
  if (backup.type == "sqlfs" && backup.sql.backend == "sqlite" && backup.sql.db_path.empty()) {
    return "has no db_path, so its copy would be lost at exit; set an SQLite file";
  }
  return "";
}

// The storage of all mounts and backups.
class OccupiedStorage {
 public:
  explicit OccupiedStorage(std::span<const MountConfig> mounts) {
    for (const MountConfig& mount : mounts) {
      add(mount, mount);
      for (const MountConfig& backup : mount.backups) add(mount, backup);
    }
  }

  // Returns "" if `backup` overlaps nothing.
  std::string problem_of(const MountConfig& backup) const {
    const size_t own = numbers_.at(&backup);
    std::optional<size_t> other = index_.find_equal(users_[own].location, own);
    if (!other) other = index_.find_overlap(users_[own].location);
    if (!other) return "";
    return fmt::format("overlaps {} of the mount {}; choose a separate directory, prefix or database",
                       users_[*other].is_backup ? "another backup" : "the storage", users_[*other].mount->path);
  }

 private:
  struct User {
    const MountConfig* mount;
    bool is_backup;
    std::string location;
  };

  void add(const MountConfig& mount, const MountConfig& storage) {
    numbers_[&storage] = users_.size();
    users_.push_back({&mount, &storage != &mount, occupied_location(storage)});
    index_.add(users_.back().location, users_.size() - 1);
  }

  std::vector<User> users_;
  std::map<const MountConfig*, size_t> numbers_;  // indexes of users_
  LocationIndex index_;
};

}  // namespace

std::vector<InvalidBackup> check_backups(std::span<const MountConfig> mounts) {
  if (std::ranges::all_of(mounts, [](const MountConfig& mount) { return mount.backups.empty(); })) return {};
  const OccupiedStorage occupied(mounts);
  std::vector<InvalidBackup> problems;
  for (size_t i = 0; i < mounts.size(); ++i) {
    const std::vector<MountConfig>& backups = mounts[i].backups;
    std::map<std::string_view, size_t> names;
    for (const MountConfig& backup : backups) ++names[backup.name];
    for (size_t j = 0; j < backups.size(); ++j) {
      std::string problem = problem_of_settings(mounts[i], backups[j], names);
      if (problem.empty()) problem = occupied.problem_of(backups[j]);
      if (!problem.empty()) problems.push_back({i, j, fmt::format("backup '{}' {}", backups[j].name, problem)});
    }
  }
  return problems;
}

}  // namespace ragfs
