#include "ragfs/backends/local/file_metadata.h"

#include <fmt/format.h>
#include <linux/fs.h>
#include <linux/limits.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <map>
#include <string>
#include <thread>

#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/timespec.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

constexpr int64_t kMaxClockTickMs = 2'000;  // the coarsest file times in use (FAT)
constexpr int64_t kMaxMtimeLeadSec = 60;

using Xattrs = std::map<std::string, std::string>;

// These describe the old contents. The kernel removes or recomputes them on an in-place write too.
constexpr std::array<std::string_view, 3> kContentXattrs = {"security.capability", "security.evm", "security.ima"};

// The inode flags that can be set on a file (chattr) and that its replacement must have too. They are not copied. If
// they differ, copy_metadata() fails, and a write rewrites the file in place instead (file_replacer.cc).
constexpr uint32_t kUserInodeFlags = FS_XFLAG_IMMUTABLE | FS_XFLAG_APPEND | FS_XFLAG_SYNC | FS_XFLAG_NOATIME |
                                     FS_XFLAG_NODUMP | FS_XFLAG_NODEFRAG | FS_XFLAG_DAX;

// Fills `out` through `get(buffer, size)`, which follows the conventions of getxattr.
template <typename Get>
int read_xattr_buffer(std::string& out, const Get& get) {
  std::array<char, 512> small;
  ssize_t size = retry_interrupted([&] { return get(small.data(), small.size()); });
  if (size >= 0) out.assign(small.data(), static_cast<size_t>(size));
  if (size == -ERANGE) {
    out.resize(XATTR_SIZE_MAX);
    size = retry_interrupted([&] { return get(out.data(), out.size()); });
    out.resize(static_cast<size_t>(std::max<ssize_t>(size, 0)));
  }
  return size < 0 ? static_cast<int>(size) : 0;
}

int read_xattrs(PosixFiles& files, int fd, Xattrs& xattrs) {
  std::string names;
  const int listed = read_xattr_buffer(names, [&](char* to, size_t size) { return files.flistxattr(fd, to, size); });
  if (listed < 0) return listed == -EOPNOTSUPP || listed == -ENOSYS ? 0 : listed;
  for (size_t position = 0; position < names.size();) {
    const std::string name(names.c_str() + position);
    position += name.size() + 1;
    if (std::ranges::find(kContentXattrs, name) != kContentXattrs.end()) continue;
    std::string value;
    const int result =
        read_xattr_buffer(value, [&](char* to, size_t size) { return files.fgetxattr(fd, name.c_str(), to, size); });
    if (result == 0) xattrs.emplace(name, std::move(value));
    if (result < 0 && result != -ENODATA) return result;
  }
  return 0;
}

// An ACL is the attribute system.posix_acl_access.
int copy_xattrs(PosixFiles& files, int from_fd, int to_fd) {
  Xattrs wanted;
  Xattrs inherited;  // from the directory's default ACL or a security module
  int result = read_xattrs(files, from_fd, wanted);
  if (result == 0) result = read_xattrs(files, to_fd, inherited);
  for (const auto& xattr : inherited) {
    if (result < 0 || wanted.contains(xattr.first)) continue;
    result = retry_interrupted([&] { return files.fremovexattr(to_fd, xattr.first.c_str()); });
  }
  for (const auto& xattr : wanted) {
    const auto present = inherited.find(xattr.first);
    if (result < 0 || (present != inherited.end() && present->second == xattr.second)) continue;
    result = retry_interrupted(
        [&] { return files.fsetxattr(to_fd, xattr.first.c_str(), xattr.second.data(), xattr.second.size()); });
  }
  return result;
}

bool have_same_inode_flags(PosixFiles& files, int a_fd, int b_fd) {
  struct fsxattr a = {};
  struct fsxattr b = {};
  if (files.get_inode_flags(a_fd, &a) < 0 || files.get_inode_flags(b_fd, &b) < 0) return true;  // not supported
  return ((a.fsx_xflags ^ b.fsx_xflags) & kUserInodeFlags) == 0 && a.fsx_projid == b.fsx_projid;
}

}  // namespace

mode_t mode_after_write(mode_t mode) {
  // As in Linux, set-group-ID is kept without group execute permission, because it then grants no privilege.
  const mode_t dropped = (mode & S_IXGRP) != 0 ? S_ISUID | S_ISGID : S_ISUID;
  return mode & kPermissionBits & ~dropped;
}

int copy_metadata(PosixFiles& files, const Target& target, int temp_fd) {
  const OwnedFd old = open_entry(files, target.entry, O_RDONLY);  // on failure, get() is a negated errno
  if (!old && old.get() != -ENOENT) return old.get();             // a concurrent removal does not fail the write
  if (old && !have_same_inode_flags(files, old.get(), temp_fd)) return -EOPNOTSUPP;
  struct stat temp = {};
  int result = stat_fd(files, temp_fd, temp);
  // The mode is set last. Before fchown(), its group bits would give access to the wrong group. Before copy_xattrs(),
  // they would become the mask of an ACL inherited from the directory, and so enable that ACL's entries.
  if (result == 0 && (temp.st_uid != target.status.st_uid || temp.st_gid != target.status.st_gid)) {
    result = retry_interrupted([&] { return files.fchown(temp_fd, target.status.st_uid, target.status.st_gid); });
  }
  if (result == 0 && old) result = copy_xattrs(files, old.get(), temp_fd);
  const mode_t mode = mode_after_write(target.status.st_mode);
  if (result == 0 && (temp.st_mode & kPermissionBits) != mode) {
    result = retry_interrupted([&] { return files.fchmod(temp_fd, mode); });
  }
  return result;
}

// The kernel's clock for file times advances only every few milliseconds, so two different contents could get the same
// version. An explicit mtime has nanosecond resolution.
int set_mtime(PosixFiles& files, int fd) {
  const struct timespec now = timespec_of_ns(Clock::system().wall_ns());
  const struct timespec times[2] = {now, now};  // libfuse 2 ignores a call that omits the access time
  int result = retry_interrupted([&] { return files.futimens(fd, times); });
  if (result != -EPERM) return result;
  // Only the owner may choose a time. Other writers must wait for the kernel's clock to tick.
  struct stat before = {};
  struct stat after = {};
  result = stat_fd(files, fd, before);
  for (const Deadline deadline = Deadline::in_ms(kMaxClockTickMs); result == 0 && !deadline.expired();) {
    result = retry_interrupted([&] { return files.futimens(fd, nullptr); });
    if (result == 0) result = stat_fd(files, fd, after);
    if (result < 0 || !same_state(before, after)) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return result;
}

int update_mtime(PosixFiles& files, int fd) {
  const int result = set_mtime(files, fd);
  return is_unsupported(result) ? 0 : result;
}

int advance_mtime(PosixFiles& files, FileSystemKind kind, int fd, const struct stat& before) {
  int result = update_mtime(files, fd);
  if (result < 0 || kind == FileSystemKind::local || before.st_mtim.tv_nsec != 0) return result;
  struct stat now = {};
  result = stat_fd(files, fd, now);
  if (result < 0 || now.st_mtim.tv_nsec != 0) return result;
  const int64_t lead_s = before.st_mtim.tv_sec - now.st_mtim.tv_sec;
  if (lead_s < 0 || lead_s >= kMaxMtimeLeadSec) return 0;
  // The pair of time and size rises, so that no earlier version returns before the lead reaches its limit.
  const int64_t step_s = now.st_size > before.st_size ? 0 : kMaxClockTickMs / 1'000;
  const struct timespec times[2] = {now.st_atim, {.tv_sec = before.st_mtim.tv_sec + step_s, .tv_nsec = 0}};
  result = retry_interrupted([&] { return files.futimens(fd, times); });
  return is_unsupported(result) ? 0 : result;
}

Result<void> check_directory_mode(const Context& ctx, PathView path, uint32_t mode, bool is_root) {
  uint32_t needed = 0;
  if (is_root) needed |= S_IRUSR | S_IXUSR;
  if (ctx.is_confined()) needed |= S_IRWXU;
  if ((mode & needed) == needed) return {};
  return fail_client_safe(
      ErrorCode::permission_denied,
      fmt::format("{}: RAGFS must keep its access to this directory; include {:o} (octal) in the mode", path.text(),
                  needed));
}

}  // namespace ragfs
