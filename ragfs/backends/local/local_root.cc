#include "ragfs/backends/local/local_root.h"

#include <fmt/format.h>
#include <linux/openat2.h>
#include <unistd.h>

#include <array>
#include <filesystem>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

constexpr int kMaxFollowAttempts = 4;
constexpr const char* kRootRemoved = "was removed or moved; restore it";

uint64_t inode_hash_of(const struct stat& status) {
  const std::array<uint64_t, 2> fields = {status.st_dev, status.st_ino};
  return hash64({reinterpret_cast<const char*>(fields.data()), sizeof fields}) | 1;
}

// Resolves everything up to the last "..", so that the result does not depend on directories that it only passes.
std::string absolute_root(const std::string& path) {
  std::error_code error;
  std::filesystem::path result;
  for (const std::filesystem::path& name : std::filesystem::absolute(path, error)) {
    if (!name.empty() && name != ".") result /= name;
    if (name == ".." && !error) result = std::filesystem::canonical(result, error);
  }
  return error ? path : result.string();
}

bool has_symlinks(const std::string& path) {
  std::error_code error;
  return std::filesystem::canonical(path, error) != path;
}

}  // namespace

LocalRoot::LocalRoot(PosixFiles& files, OwnedFd fd, const std::string& path)
    : files_(files), fd_(std::move(fd)), path_(absolute_root(path)), had_symlinks_(has_symlinks(path_)) {
  if (struct stat status = {}; files_.fstat(fd_.get(), &status) == 0) inode_hash_ = inode_hash_of(status);
}

const char* LocalRoot::reason_to_refuse(int fd, const struct stat& status) const {
  struct stat old = {};
  const bool has_old = files_.fstat(fd_.get(), &old) == 0;
  if (has_old && inode_hash_of(old) == inode_hash_of(status)) return nullptr;
  // A client of an enclosing mount could otherwise point this mount anywhere on the host, by moving a link.
  if (!had_symlinks_ && has_symlinks(path_)) return "was replaced by a symlink; mount it again to follow the link";
  // Files that are written to an empty mount point would disappear when its disk returns.
  struct stat parent = {};
  const bool is_unmounted = (!has_old || old.st_dev != status.st_dev) && files_.fstatat(fd, "..", &parent, 0) == 0 &&
                            parent.st_dev == status.st_dev;
  return is_unmounted ? "is now on another file system; restore its disk, or mount it again" : nullptr;
}

void LocalRoot::switch_to(uint64_t inode_hash, int fd, const char* problem) {
  const FileSystemKind kind = problem == nullptr ? file_system_kind(files_, fd) : kind_.load();
  const ForkSafeLock lock(mutex_);
  if (problem != nullptr) inode_hash = 0;
  if (inode_hash_ == inode_hash && problem_ == problem) return;
  if (problem == nullptr && ::dup3(fd, fd_.get(), O_CLOEXEC) < 0) return;
  kind_ = kind;
  problem_ = problem;
  ++changes_;
  inode_hash_ = inode_hash;  // last, because follow() returns at once if it matches
}

void LocalRoot::follow() {
  // Looks again after a switch, which may have overwritten the newer result of another thread.
  for (int attempt = 0; attempt < kMaxFollowAttempts; ++attempt) {
    struct stat status = {};
    if (files_.fstatat(AT_FDCWD, path_.c_str(), &status, 0) == 0 && inode_hash_of(status) == inode_hash_) return;
    const OwnedFd found(files_, files_.openat(AT_FDCWD, path_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC, 0));
    if (found.get() == -ENOENT || found.get() == -ENOTDIR || found.get() == -ELOOP) {
      switch_to(0, -1, kRootRemoved);
    } else if (found && files_.fstat(found.get(), &status) == 0) {
      switch_to(inode_hash_of(status), found.get(), reason_to_refuse(found.get(), status));
    } else {
      return;
    }
  }
}

void LocalRoot::note_mount_of(int fd) {
  if (!has_other_kinds_ && file_system_kind(files_, fd) != kind_) has_other_kinds_ = true;
}

OwnedFd LocalRoot::open_for_lookups(int dir_fd, PathView path, bool may_block) const {
  constexpr uint64_t kRules = RESOLVE_CACHED | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV;
  const RelativePath relative(path);
  return {files_, may_block ? files_.openat(dir_fd, relative.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC, 0)
                            : files_.openat2(dir_fd, relative.c_str(), O_PATH | O_CLOEXEC, 0, kRules)};
}

std::optional<uint64_t> LocalRoot::version_hash(int dir_fd, PathView file, bool may_block) const {
  struct stat status = {};
  if (may_block) {
    if (files_.fstatat(dir_fd, RelativePath(file).c_str(), &status, AT_SYMLINK_NOFOLLOW) < 0) return std::nullopt;
  } else {
    const OwnedFd opened = open_for_lookups(dir_fd, file, /*may_block=*/false);
    if (!opened || files_.fstat(opened.get(), &status) < 0) return std::nullopt;
  }
  // If the link was made within one tick of the file's previous change, the version may be the same.
  if (!S_ISREG(status.st_mode) || status.st_nlink != 1) return std::nullopt;
  return hash64(version_of(status));
}

Result<void> LocalRoot::check(PathView file) const {
  const char* const problem = problem_.load();
  if (problem == nullptr) return {};
  return fail(ErrorCode::io, fmt::format("{}: the root directory {} {}", file.text(), path_, problem), ENOENT);
}

}  // namespace ragfs
