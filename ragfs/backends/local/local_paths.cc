#include "ragfs/backends/local/local_paths.h"

#include <fmt/format.h>
#include <linux/openat2.h>
#include <strings.h>

#include <climits>
#include <cstring>

#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs {
namespace {

constexpr int kMaxResolveAttempts = 64;  // RESOLVE_BENEATH fails with EAGAIN during a concurrent rename
constexpr int kMaxLinkAttempts = 8;      // a symlink may be replaced while it is being followed

// Opening a FIFO must not block, and a terminal must not become the controlling terminal. O_PATH allows neither flag.
int safe_flags(int flags) {
  return (flags & O_PATH) != 0 ? flags | O_CLOEXEC : flags | O_CLOEXEC | O_NOCTTY | O_NONBLOCK;
}

}  // namespace

OwnedFd open_entry(PosixFiles& files, const NamedEntry& entry, int access) {
  const int flags = safe_flags(access | O_NOFOLLOW);
  return {files, retry_interrupted([&] { return files.openat(entry.dir_fd, entry.name.c_str(), flags, 0); })};
}

OwnedFd open_subdirectory(PosixFiles& files, int dir_fd, const char* name) {
  constexpr int kFlags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
  return {files, retry_interrupted([&] { return files.openat(dir_fd, name, kFlags, 0); })};
}

int stat_entry(PosixFiles& files, const NamedEntry& entry, struct stat& status) {
  const int revalidated = revalidate_attributes(files, entry.file_system, entry.dir_fd, entry.name.c_str());
  if (revalidated < 0) return revalidated;
  return retry_interrupted(
      [&] { return files.fstatat(entry.dir_fd, entry.name.c_str(), &status, AT_SYMLINK_NOFOLLOW); });
}

int stat_fd(PosixFiles& files, int fd, struct stat& status) {
  return retry_interrupted([&] { return files.fstat(fd, &status); });
}

bool may_be_same_entry(PosixFiles& files, const NamedEntry& a, const NamedEntry& b) {
  struct stat dir_a = {};
  struct stat dir_b = {};
  if (::strcasecmp(a.name.c_str(), b.name.c_str()) != 0) return false;
  if (files.fstat(a.dir_fd, &dir_a) < 0 || files.fstat(b.dir_fd, &dir_b) < 0) return true;
  return dir_a.st_ino == dir_b.st_ino && dir_a.st_dev == dir_b.st_dev;
}

Result<void> check_regular_file(PathView path, const struct stat& status) {
  if (S_ISREG(status.st_mode)) return {};
  if (S_ISDIR(status.st_mode)) return fail(ErrorCode::is_a_directory, std::string(path.text()), EISDIR);
  return fail(ErrorCode::invalid_operation, fmt::format("{}: not a regular file", path.text()));
}

Result<void> stat_open_file(PosixFiles& files, PathView path, OpenFile& file) {
  const int result = stat_fd(files, file.fd.get(), file.status);
  if (result < 0) return fail_errno(result, path);
  return check_regular_file(path, file.status);
}

RelativePath::RelativePath(PathView path) noexcept {
  const std::string_view text = path.is_root() ? std::string_view(".") : path.text().substr(1);
  std::memcpy(text_, text.data(), text.size());
  text_[text.size()] = '\0';
}

Result<LocalPaths> LocalPaths::open(PosixFiles& files, const std::string& root_dir, Path mount_path) {
  const int fd =
      retry_interrupted([&] { return files.openat(AT_FDCWD, root_dir.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC, 0); });
  if (fd == -ENOENT) return fail(ErrorCode::plugin, fmt::format("base path does not exist: {}", root_dir), ENOENT);
  if (fd == -ENOTDIR) {
    return fail(ErrorCode::plugin, fmt::format("base path is not a directory: {}", root_dir), ENOTDIR);
  }
  if (fd < 0) return std::unexpected(error_from_errno(-fd, root_dir));
  LocalPaths paths(files, OwnedFd(files, fd), root_dir, std::move(mount_path));
  const auto probe = [&] { return OwnedFd(files, paths.resolve(fd, ".", O_PATH | O_CLOEXEC, Symlinks::reject)); };
  // The first probe uses openat2. Any error disables openat2, because a seccomp filter can choose the errno. The second
  // probe then uses the fallback; if it fails too, the directory itself is unusable.
  paths.has_openat2_ = static_cast<bool>(probe());
  if (!paths.has_openat2_) {
    if (const OwnedFd again = probe(); !again) return std::unexpected(error_from_errno(-again.get(), root_dir));
  }
  std::string real;
  if (paths.host_path_of(fd, real) == 0) paths.root_dir_ = std::move(real);
  return paths;
}

std::string LocalPaths::host_path(PathView path) const {
  if (path.is_root()) return root_dir_;
  return root_dir_ == "/" ? std::string(path.text()) : root_dir_ + std::string(path.text());
}

int LocalPaths::host_path_of(int fd, std::string& name) const {
  char target[PATH_MAX];
  const std::string link = fmt::format("/proc/self/fd/{}", fd);
  const ssize_t size =
      retry_interrupted([&] { return files_->readlinkat(AT_FDCWD, link.c_str(), target, sizeof(target)); });
  if (size < 0 && size != -ENOENT) return static_cast<int>(size);
  if (size <= 0 || size >= static_cast<ssize_t>(sizeof(target)) || target[0] != '/') return -EXDEV;
  name.assign(target, static_cast<size_t>(size));
  // The kernel appends this suffix if the file was replaced or removed after it was opened (proc(5)).
  constexpr std::string_view kDeleted = " (deleted)";
  if (!name.ends_with(kDeleted)) return 0;
  struct stat opened = {};
  struct stat named = {};
  if (const int result = stat_fd(*files_, fd, opened); result < 0) return result;
  const int found = files_->fstatat(AT_FDCWD, name.c_str(), &named, AT_SYMLINK_NOFOLLOW);
  const bool is_its_name = found == 0 && named.st_dev == opened.st_dev && named.st_ino == opened.st_ino;
  if (!is_its_name) name.resize(name.size() - kDeleted.size());
  return 0;
}

int LocalPaths::relative_path_of(int fd, std::string& relative) const {
  std::string absolute;
  std::string root;  // not cached, because the root may have been moved on the host
  int result = host_path_of(fd, absolute);
  if (result == 0) result = host_path_of(root_fd(), root);
  if (result < 0) return result;
  if (root == "/") {
    relative = absolute.substr(1);
    return 0;
  }
  if (!absolute.starts_with(root) || (absolute.size() > root.size() && absolute[root.size()] != '/')) return -EXDEV;
  relative = absolute.size() > root.size() ? absolute.substr(root.size() + 1) : std::string();
  return 0;
}

PathView LocalPaths::boundary(const Context& ctx) const {
  const PathView root = ctx.root;
  return root.is_within(mount_path_) ? root.relative_to(mount_path_) : PathView();
}

int LocalPaths::resolve(int dir_fd, const char* relative, int flags, Symlinks symlinks) const {
  // RESOLVE_NO_SYMLINKS cannot leave `dir_fd`, because the callers' paths are normalized.
  const uint64_t how = symlinks == Symlinks::reject ? RESOLVE_NO_SYMLINKS : RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS;
  const auto open_with = [&](uint64_t rules) {
    return retry_interrupted([&] { return files_->openat2(dir_fd, relative, flags, 0, rules); });
  };
  if (has_openat2_) {
    const int fd = open_with(how | RESOLVE_NO_XDEV);
    if (fd != -EXDEV) return fd;
  }
  const int fd = has_openat2_ ? open_with(how) : resolve_without_openat2(*files_, dir_fd, relative, flags, symlinks);
  if (fd >= 0) root_->note_mount_of(fd);
  return fd;
}

int LocalPaths::open_following(const Context& ctx, PathView path, int flags) const {
  if (!ctx.is_confined()) {
    const int fd = open_beneath(root_fd(), path, flags);
    return fd == -EXDEV ? open_absolute_link(RelativePath(path).c_str(), flags) : fd;
  }
  // No fallback for absolute links: its errors would reveal which paths exist outside the boundary.
  const PathView boundary_path = boundary(ctx);
  if (!path.is_within(boundary_path)) return -EXDEV;
  const RelativePath relative(boundary_path);
  const OwnedFd dir(*files_, resolve(root_fd(), relative.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC, Symlinks::reject));
  if (!dir) return dir.get() == -ELOOP ? -EXDEV : dir.get();
  return open_beneath(dir.get(), path.relative_to(boundary_path), flags);
}

int LocalPaths::open_beneath(int dir_fd, PathView path, int flags) const {
  const RelativePath relative(path);
  for (int attempt = 0; attempt < kMaxResolveAttempts; ++attempt) {
    const int fd = resolve(dir_fd, relative.c_str(), flags, Symlinks::beneath);
    if (fd != -EAGAIN) return fd;
  }
  return -ELOOP;
}

int LocalPaths::open_absolute_link(const char* relative, int flags) const {
  // The target may be outside the root. O_PATH locates it without opening it for reading or writing.
  const int target_fd = retry_interrupted([&] { return files_->openat(root_fd(), relative, O_PATH | O_CLOEXEC, 0); });
  if (target_fd < 0) return target_fd;
  const OwnedFd target(*files_, target_fd);
  std::string inside;
  if (const int result = relative_path_of(target_fd, inside); result < 0) return result;
  if (inside.empty()) inside = ".";
  return resolve(root_fd(), inside.c_str(), flags, Symlinks::reject);
}

Error LocalPaths::lookup_error(int negated_errno, PathView path) const {
  const std::string text(path.text());
  switch (-negated_errno) {
    case ENOENT:
    case ENOTDIR: {
      struct stat root = {};
      const int result = stat_fd(*files_, root_fd(), root);
      if (result < 0) return error_from_errno(-result, text);
      if (root.st_nlink == 0) {
        return {ErrorCode::io, fmt::format("{}: the root directory {} was removed; restore it", text, root_dir_),
                -negated_errno};
      }
      return {ErrorCode::not_found, text, -negated_errno};
    }
    case EXDEV:
      // `true` is Error::client_safe: the message contains no host path.
      return {ErrorCode::permission_denied, fmt::format("{}: a symlink leaves the root directory", text), EXDEV, true};
    case ENXIO:
    case ENODEV: return {ErrorCode::invalid_operation, fmt::format("{}: not a regular file", text), -negated_errno};
    case EISDIR: return {ErrorCode::is_a_directory, text, EISDIR};
    default: return error_from_errno(-negated_errno, text);
  }
}

OwnedFd LocalPaths::open_without_links(PathView path, int flags) const {
  if (TempNames::in_path(path)) return {*files_, -ENOENT};
  return {*files_, resolve(root_fd(), RelativePath(path).c_str(), safe_flags(flags), Symlinks::reject)};
}

Result<OpenedPath> LocalPaths::open(TrackedCall& call, PathView path, int flags) const {
  RAGFS_RETURN_IF_ERROR(root_->check(path));
  if (TempNames::in_path(path)) return fail_at(ErrorCode::not_found, path);
  const RelativePath relative(path);
  const int open_flags = safe_flags(flags);
  int fd = resolve(root_fd(), relative.c_str(), open_flags, Symlinks::reject);
  bool via_symlink = false;
  if (fd == -ELOOP) {
    via_symlink = true;
    call.flags.aliased = true;
    fd = open_following(call.ctx, path, open_flags);
  }
  if (fd >= 0) return OpenedPath{.fd = OwnedFd(*files_, fd), .via_symlink = via_symlink};
  if (fd == -ENOTDIR && (flags & O_DIRECTORY) != 0) {
    // ENOTDIR is ambiguous: the last component is not a directory, or an ancestor is a file and the path does not
    // exist.
    auto probe = open(call, path, O_PATH);
    if (probe) return fail(ErrorCode::not_a_directory, std::string(path.text()), ENOTDIR);
    return probe;
  }
  return std::unexpected(lookup_error(fd, path));
}

Result<OpenFile> LocalPaths::open_file(TrackedCall& call, PathView path, int flags) const {
  RAGFS_ASSIGN_OR_RETURN(auto opened, open(call, path, flags));
  OpenFile file{.fd = std::move(opened.fd), .status = {}, .via_symlink = opened.via_symlink};
  RAGFS_RETURN_IF_ERROR(stat_open_file(*files_, path, file));
  return file;
}

Result<struct stat> LocalPaths::stat_path(TrackedCall& call, PathView path) const {
  struct stat status = {};
  // A name in the root needs no descriptor, because only the name itself can be a link.
  if (path.depth() <= 1 && !TempNames::in_path(path) && root().check(path)) {
    const RelativePath relative(path);
    const int result =
        retry_interrupted([&] { return files_->fstatat(root_fd(), relative.c_str(), &status, AT_SYMLINK_NOFOLLOW); });
    if (result < 0) return std::unexpected(lookup_error(result, path));
    if (!S_ISLNK(status.st_mode)) return status;
  }
  RAGFS_ASSIGN_OR_RETURN(auto opened, open(call, path, O_PATH));
  const int result = stat_fd(*files_, opened.fd.get(), status);
  if (result < 0) return std::unexpected(lookup_error(result, path));
  return status;
}

Result<NamedEntry> LocalPaths::open_parent(TrackedCall& call, PathView path) const {
  Result<NamedEntry> entry = look_up_parent(call, path);
  if (root_->is_local()) return entry;
  // Another host may have created an ancestor that the kernel remembers as missing.
  if (!entry && entry.error().code == ErrorCode::not_found) {
    revalidate_missing_ancestor(call, path);
    entry = look_up_parent(call, path);
  }
  if (entry) revalidate_name(*files_, *entry);
  return entry;
}

void LocalPaths::revalidate_missing_ancestor(TrackedCall& call, PathView path) const {
  for (PathView ancestor = path.parent(); !ancestor.is_root(); ancestor = ancestor.parent()) {
    if (const auto entry = look_up_parent(call, ancestor)) return revalidate_name(*files_, *entry);
  }
}

Result<NamedEntry> LocalPaths::look_up_parent(TrackedCall& call, PathView path) const {
  if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root has no parent");
  if (TempNames::in_path(path)) {
    return fail(ErrorCode::invalid_path, fmt::format("{}: this name is reserved for temporary files", path.text()));
  }
  RAGFS_RETURN_IF_ERROR(root_->check(path));
  NamedEntry entry;
  entry.name = path.name();
  const PathView parent = path.parent();
  if (parent.is_root()) {
    entry.dir_fd = root_fd();
    entry.file_system = root_->file_system_of(root_fd());
    return entry;
  }
  const RelativePath relative(parent);
  constexpr int kFlags = O_PATH | O_DIRECTORY | O_CLOEXEC;
  int fd = resolve(root_fd(), relative.c_str(), kFlags, Symlinks::reject);
  if (fd == -ELOOP) {
    entry.via_symlink = true;
    call.flags.aliased = true;
    fd = open_following(call.ctx, parent, kFlags);
  }
  if (fd == -ENOTDIR) return fail(ErrorCode::not_a_directory, std::string(parent.text()), ENOTDIR);
  if (fd < 0) {
    Error error = lookup_error(fd, parent);
    // Upstream's message names the host path of a missing parent.
    if (error.code == ErrorCode::not_found) error.message = host_path(parent);
    return std::unexpected(std::move(error));
  }
  entry.dir_owned = OwnedFd(*files_, fd);
  entry.dir_fd = fd;
  entry.file_system = root_->file_system_of(fd);
  if (struct stat dir = {};
      entry.via_symlink && entry.name == kStorageGuardName && (stat_fd(*files_, fd, dir) < 0 || is_root(dir))) {
    return fail_reserved(path);
  }
  return entry;
}

Result<NamedEntry> LocalPaths::open_parent_of_existing(TrackedCall& call, PathView path) const {
  auto entry = open_parent(call, path);
  if (entry || !is_absence(entry.error().code)) return entry;
  return fail(ErrorCode::not_found, std::string(path.text()), ENOENT);
}

Result<NamedEntry> LocalPaths::find_entry(TrackedCall& call, PathView path, struct stat& status) const {
  auto entry = open_parent_of_existing(call, path);
  if (!entry) return entry;
  const int found = stat_entry(*files_, *entry, status);
  if (found < 0) return std::unexpected(lookup_error(found, path));
  return entry;
}

bool LocalPaths::is_root(const struct stat& status) const {
  struct stat root = {};
  return stat_fd(*files_, root_fd(), root) == 0 && root.st_ino == status.st_ino && root.st_dev == status.st_dev;
}

Result<Path> LocalPaths::real_path(const Context& ctx, PathView path) const {
  TrackedCall call{ctx};
  RAGFS_ASSIGN_OR_RETURN(auto opened, open(call, path, O_PATH));
  std::string inside;
  const int result = relative_path_of(opened.fd.get(), inside);
  if (result < 0) return std::unexpected(lookup_error(result, path));
  auto real = Path::parse(inside);
  // The target may have been moved or removed since it was opened.
  if (real && !real->view().is_within(boundary(ctx))) return std::unexpected(lookup_error(-EXDEV, path));
  return real;
}

Result<Target> LocalPaths::find_target(TrackedCall& call, PathView path) const {
  Path real;
  PathView current = path;
  for (int attempt = 0; attempt < kMaxLinkAttempts; ++attempt) {
    if (current.is_root()) return fail_at(ErrorCode::is_a_directory, path);
    RAGFS_ASSIGN_OR_RETURN(auto entry, open_parent(call, current));
    Target target;
    const int result = stat_entry(*files_, entry, target.status);
    target.entry = std::move(entry);
    target.entry.via_symlink = target.entry.via_symlink || attempt > 0;
    if (result == -ENOENT) return target;
    if (result < 0) return std::unexpected(lookup_error(result, path));
    if (!S_ISLNK(target.status.st_mode)) {
      target.exists = true;
      return target;
    }
    call.flags.aliased = true;
    if (is_lock_file_name(path.name()) || is_guard_path(path)) return fail_reserved(path);
    RAGFS_ASSIGN_OR_RETURN(auto resolved, real_path(call.ctx, current));
    if (is_reserved_path(resolved)) return fail_reserved(path);
    real = std::move(resolved);
    current = real;
  }
  return std::unexpected(lookup_error(-ELOOP, path));
}

}  // namespace ragfs
