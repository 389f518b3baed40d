#include "ragfs/store/disk/mount_check.h"

#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>
#include <optional>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

// `path` must be canonical. Returns nullopt if it cannot be examined.
std::optional<bool> is_mount_point(const std::filesystem::path& path) {
  if (path == path.root_path()) return true;
  struct statx found = {};
  if (::statx(AT_FDCWD, path.c_str(), 0, 0, &found) == 0 && (found.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0) {
    return (found.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  }
  // Linux before 5.8 does not report mount points in statx(), so compare the device with that of the parent. This
  // comparison misses a bind mount within one file system. That is harmless, because the same disk is used with and
  // without such a mount.
  struct stat own = {};
  struct stat parent = {};
  if (::stat(path.c_str(), &own) != 0) return errno == ENOENT ? std::optional(false) : std::nullopt;
  if (::stat(path.parent_path().c_str(), &parent) != 0) return std::nullopt;
  return own.st_dev != parent.st_dev;
}

}  // namespace

Result<void> MountCheck::check(const std::string& directory) {
  std::error_code error;
  std::filesystem::path mount_point =
      std::filesystem::weakly_canonical(std::filesystem::absolute(directory, error), error);
  if (error) return {};
  std::vector<std::string> not_mounted;  // the directory and its ancestors, up to the present mount point
  for (;; mount_point = mount_point.parent_path()) {
    const std::optional<bool> mounted = is_mount_point(mount_point);
    if (!mounted) return {};
    if (*mounted) break;
    not_mounted.push_back(mount_point);
  }
  for (const std::string& path : not_mounted) {
    const bool saved = !state_dir_.empty() && ::access(record_path(path).c_str(), F_OK) == 0;
    const MutexLock lock(mutex_);
    if (!saved && !unsaved_.contains(path)) continue;
    return fail(ErrorCode::unavailable,
                fmt::format("the disk of {} is no longer mounted at {}. Mount it, or {} to use the file system at {}",
                            directory, path, saved ? "delete " + record_path(path) : "restart", mount_point.string()));
  }
  if (mount_point != mount_point.root_path()) record(mount_point);
  return {};
}

std::string MountCheck::record_path(const std::string& mount_point) const {
  return fmt::format("{}/disk-mount-{:016x}", state_dir_, hash64(mount_point));
}

// Remembers `mount_point` by creating a file in the state directory. That directory is synced, so that the file
// survives a power failure. That matters because the first start without the disk often follows a power failure.
void MountCheck::record(const std::string& mount_point) {
  if (!state_dir_.empty()) {
    const std::string path = record_path(mount_point);
    if (::access(path.c_str(), F_OK) == 0) return;
    PosixFiles& files = PosixFiles::system();
    const OwnedFd file(files, files.openat(AT_FDCWD, path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    if (file) {
      // The file's content is only for operators; RAGFS never reads it.
      (void)write_fully(files, file.get(), mount_point + "\n");
      const OwnedFd parent(files, files.openat(AT_FDCWD, state_dir_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0));
      if (parent) (void)files.fsync(parent.get());
      return;
    }
  }
  const MutexLock lock(mutex_);
  unsaved_.insert(mount_point);
}

}  // namespace ragfs
