#include "ragfs/cli/transfer/copy_privacy.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

namespace ragfs::cli {
namespace {

constexpr mode_t kDatabaseMode = 0644;  // SQLite's own

bool is_missing_database(const MountConfig& mount) {
  const std::string& file = mount.sql.db_path;
  const bool is_plain_path = !file.empty() && !file.starts_with("file:");
  return is_plain_path && mount.is_persistent() && ::access(file.c_str(), F_OK) != 0;
}

}  // namespace

mode_t mask_of_host_tree(const std::string& host_path) {
  mode_t mask = mask_of_host_path(host_path);
  std::error_code error;
  if (!std::filesystem::is_directory(host_path, error)) return mask;
  std::filesystem::recursive_directory_iterator at(host_path, error);
  const std::filesystem::recursive_directory_iterator end;
  for (; !error && mask != kOwnerOnlyMask && at != end; at.increment(error)) {
    std::error_code removed;
    if (!at->is_symlink(removed)) mask |= mask_of_host_path(at->path());
  }
  return error ? kOwnerOnlyMask : mask;  // the entries that were not reached may be private
}

const MountConfig* mount_config_of(const Config& config, PathView path) {
  const MountConfig* innermost = nullptr;
  size_t depth = 0;
  for (const MountConfig& mount : config.mounts) {
    const Result<Path> root = Path::parse(mount.path);
    if (!root || !path.is_within(*root) || root->view().depth() < depth) continue;
    innermost = &mount;
    depth = root->view().depth();
  }
  return innermost;
}

void create_private_databases(const Session& session, const std::string& target,
                              const std::function<mode_t(const Config&)>& source_mask) {
  if (session.in_shell()) return;  // its instance is already open
  const Result<Config> config = session.load();
  const Result<Path> to = Path::parse(target);
  if (!config || !to) return;
  for (const MountConfig& mount : config->mounts) {
    const Result<Path> root = Path::parse(mount.path);
    const bool is_filled = &mount == mount_config_of(*config, *to) || (root && root->view().is_within(*to));
    if (!is_filled || !is_missing_database(mount)) continue;
    const mode_t mask = source_mask(*config);
    if (mask == 0) return;
    // An empty file is a valid database, and SQLite gives its mode to the -wal and -shm files. There is no O_EXCL,
    // because it would reject a symlink to the missing file.
    const int fd = ::open(mount.sql.db_path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, kDatabaseMode & ~mask);
    if (fd >= 0) ::close(fd);
  }
}

}  // namespace ragfs::cli
