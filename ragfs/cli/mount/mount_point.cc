#include "ragfs/cli/mount/mount_point.h"

#include <fmt/format.h>
#include <mntent.h>
#include <spawn.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>

#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/transfer/host_directory.h"
#include "ragfs/runtime/tree/root_config.h"

namespace ragfs::cli {
namespace {

// Returns the path of fusermount3, or "". Like libfuse, it prefers the system's own.
std::string find_fusermount() {
  const char* const path = std::getenv("PATH");
  const std::string directories = fmt::format("/usr/bin:/bin:{}", path == nullptr ? "" : path);
  for (const std::string_view directory : split_text(directories, ':')) {
    std::string program = fmt::format("{}/fusermount3", directory);
    if (::access(program.c_str(), X_OK) == 0) return program;
  }
  return "";
}

// False if the file is unreadable, so that fusermount3 decides.
bool fuse_conf_forbids_allow_other() {
  std::ifstream file("/etc/fuse.conf");
  for (std::string line, word; std::getline(file, line);) {
    if (std::istringstream(line) >> word && word == "user_allow_other") return false;
  }
  return file.is_open();
}

// Returns the source of the topmost mount at `directory`, if that is a mount of RAGFS.
std::optional<std::string> mounted_source(const std::string& directory) {
  FILE* const table = ::setmntent("/proc/self/mounts", "re");
  if (table == nullptr) return std::nullopt;
  std::optional<std::string> source;
  mntent entry{};
  std::array<char, 16384> line{};
  while (::getmntent_r(table, &entry, line.data(), static_cast<int>(line.size())) != nullptr) {
    if (entry.mnt_dir != directory) continue;
    source.reset();
    if (std::string_view(entry.mnt_type) == "fuse.ragfs") source = entry.mnt_fsname;
  }
  ::endmntent(table);
  return source;
}

// Unmounts even if a process still has its working directory in the mount.
bool detach_mount(std::string directory) {
  if (::umount2(directory.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW) == 0) return true;
  std::string program = find_fusermount();
  std::string flags = "-uz";
  const std::array<char*, 4> arguments = {program.data(), flags.data(), directory.data(), nullptr};
  pid_t child = 0;
  int status = 0;
  return ::posix_spawn(&child, program.c_str(), nullptr, nullptr, arguments.data(), environ) == 0 &&
         ::waitpid(child, &status, 0) == child && status == 0;
}

Result<void> remove_dead_mount(const std::string& directory) {
  const std::optional<std::string> source = mounted_source(directory);
  if (!source) return {};
  struct statfs info = {};
  const bool is_dead = ::statfs(directory.c_str(), &info) != 0 && (errno == ENOTCONN || errno == ECONNABORTED);
  if (is_dead && detach_mount(directory)) return {};
  return fail(ErrorCode::mount_point_exists, fmt::format("{} is already mounted at {}; run `umount {}` first", *source,
                                                         directory, quote_for_shell(directory)));
}

// Unlike realpath(3), O_PATH needs no reply from a mount at `directory`, which may be dead.
Result<std::string> resolve_mount_point(const std::string& directory) {
  const OwnedFd fd(PosixFiles::system(), ::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!fd) {
    const int error = errno;
    const char* const advice = error == ENOENT ? "; create it with mkdir" : "";
    return std::unexpected(error_from_errno(error, fmt::format("the mount point {}{}", directory, advice)));
  }
  std::error_code error;
  std::string path = std::filesystem::read_symlink(fmt::format("/proc/self/fd/{}", fd.get()), error);
  if (error) return std::unexpected(error_from_errno(error.value(), "/proc/self/fd"));
  return path;
}

}  // namespace

Result<std::string> prepare_mount_point(const std::string& directory) {
  Result<std::string> path = resolve_mount_point(directory);
  if (!path) return path;
  RAGFS_RETURN_IF_ERROR(remove_dead_mount(*path));
  std::error_code error;
  const bool is_empty = std::filesystem::is_empty(*path, error);
  if (error) return std::unexpected(error_from_errno(error.value(), "the mount point " + *path));
  if (!is_empty) {
    return fail(ErrorCode::directory_not_empty,
                fmt::format("a mount at {} would hide its files; choose an empty directory", *path));
  }
  if (::geteuid() != 0 && ::access(path->c_str(), W_OK) != 0) {
    return fail(ErrorCode::permission_denied,
                fmt::format("you cannot write to the mount point {}; choose a directory of your own", *path));
  }
  return path;
}

Result<void> check_no_recursion(const std::string& mount_point, const Config& config,
                                std::vector<std::string> own_paths) {
  std::vector<std::string> trees;
  const auto add_storage = [&](const MountConfig& storage) {
    if (storage.has_local_dir()) trees.push_back(storage.local_dir);
    if (storage.is_persistent()) own_paths.insert(own_paths.end(), {storage.local_dir, storage.sql.db_path});
  };
  for (const MountConfig& mount : config.mounts) {
    add_storage(mount);
    std::ranges::for_each(mount.backups, add_storage);
  }
  for (const std::string& tree : trees) {
    if (!is_host_path_within(mount_point, tree)) continue;
    return fail(ErrorCode::invalid_argument,
                fmt::format("the mount point {} is inside the storage {}; choose one outside it", mount_point, tree));
  }
  own_paths.insert(own_paths.end(), {config.log.file, config.cache.state_dir});
  std::ranges::copy(config.cache.embedded.disk.directories, std::back_inserter(own_paths));
  for (const std::string& path : own_paths) {
    if (path.empty() || !is_host_path_within(path, mount_point)) continue;
    return fail(
        ErrorCode::invalid_argument,
        fmt::format("RAGFS needs {}, which is inside the mount point; choose another place for one of them", path));
  }
  return {};
}

Result<void> check_fuse_usable(bool allow_other) {
  if (const OwnedFd device(PosixFiles::system(), ::open("/dev/fuse", O_RDWR | O_CLOEXEC)); !device) {
    if (errno == EACCES) {
      return fail(ErrorCode::permission_denied,
                  "cannot open /dev/fuse; as root, give it the usual mode with `chmod 666 /dev/fuse`");
    }
    return fail(ErrorCode::not_supported,
                fmt::format("cannot open /dev/fuse: {}; run `modprobe fuse` as root, or start the container with "
                            "`--device /dev/fuse --cap-add SYS_ADMIN`",
                            std::strerror(errno)));
  }
  if (::geteuid() == 0) return {};
  if (find_fusermount().empty()) {
    return fail(ErrorCode::not_supported, "only root can mount without fusermount3; install the package fuse3");
  }
  if (allow_other && fuse_conf_forbids_allow_other()) {
    return fail(ErrorCode::permission_denied,
                "--allow-other needs root, or the line user_allow_other in /etc/fuse.conf");
  }
  return {};
}

}  // namespace ragfs::cli
