// LocalPaths: resolves localfs paths to descriptors, and guarantees that they stay below the root directory.
//
// Every lookup starts at an open descriptor of the root and uses openat2 (Linux 5.6), or else an equivalent in
// user space (path_resolver.h). Nothing is cached.
// 1. The first attempt forbids symlinks. It succeeds for nearly every path and costs one system call.
// 2. If the path contains a symlink, it is resolved again with RESOLVE_BENEATH.
// 3. RESOLVE_BENEATH rejects absolute links. If the target of such a link is below the root, it is opened by its
//    canonical path.
// A link that leaves the root gives permission_denied, a dangling link not_found, and a loop invalid_path.
//
// For a confined caller (Context::root), RESOLVE_BENEATH starts at the caller's root instead, so the kernel enforces
// the boundary in the same call that opens the file. Absolute links, and links in the root's own path, are rejected.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/backends/local/path_resolver.h"
#include "ragfs/base/file_io.h"
#include "ragfs/fs/tracked_call.h"
#include "ragfs/path.h"

namespace ragfs {

// A path as a C string relative to the root: "a/b", or "." for the root. Does not allocate.
class RelativePath {
 public:
  explicit RelativePath(PathView path) noexcept;
  const char* c_str() const noexcept { return text_; }

 private:
  char text_[kMaxPathBytes + 1];
};

struct OpenedPath {
  OwnedFd fd;
  bool via_symlink = false;
};

// A regular file and its status at some time after it was opened.
struct OpenFile {
  OwnedFd fd;
  struct stat status = {};
  bool via_symlink = false;
};

// A name in an open directory.
struct NamedEntry {
  int dir_fd = -1;    // valid while this object and the LocalPaths live
  OwnedFd dir_owned;  // empty when dir_fd is the root's
  std::string name;
  bool via_symlink = false;
  FileSystemKind file_system = FileSystemKind::local;  // of the directory

  bool is_local() const { return file_system == FileSystemKind::local; }
};

// The directory entry that a path resolves to after following symlinks.
struct Target {
  NamedEntry entry;
  bool exists = false;
  struct stat status = {};  // valid only if `exists`; never describes a symlink
};

class LocalPaths {
 public:
  // `root_dir` is a host path. `mount_path` is its location in the mount table, needed to interpret Context::root.
  // Errors: plugin (missing or not a directory; the messages are upstream's), permission_denied.
  static Result<LocalPaths> open(PosixFiles& files, const std::string& root_dir, Path mount_path);

  PosixFiles& files() const { return *files_; }
  LocalRoot& root() const { return *root_; }
  int root_fd() const { return root_->fd(); }
  // The host path that the root had when it was opened. host_path() appends `path` to it.
  const std::string& root_dir() const { return root_dir_; }
  std::string host_path(PathView path) const;

  // These lookups set `call.flags.aliased` when they meet a symlink, even if they then fail.

  // Opens `path`, following symlinks. `flags` are those of open(2), except O_CREAT.
  // Errors: not_found (also if an ancestor is a file), permission_denied, invalid_path (symlink loop), is_a_directory,
  // not_a_directory (with O_DIRECTORY).
  Result<OpenedPath> open(TrackedCall& call, PathView path, int flags) const;
  // Errors: those of open() and of check_regular_file().
  Result<OpenFile> open_file(TrackedCall& call, PathView path, int flags) const;
  // Follows symlinks. Errors: those of open().
  Result<struct stat> stat_path(TrackedCall& call, PathView path) const;
  // Opens the parent directory of `path`. `path` itself need not exist and is not followed if it is a symlink.
  // Calls revalidate_name() for the result.
  // Errors: not_found and not_a_directory for the parent; invalid_operation for the root; invalid_path for the name of
  // a temporary file.
  Result<NamedEntry> open_parent(TrackedCall& call, PathView path) const;
  // open_parent() with the names that the kernel has cached.
  Result<NamedEntry> look_up_parent(TrackedCall& call, PathView path) const;
  // Like open_parent(), for a path that must exist: a missing parent is reported as not_found for `path`.
  Result<NamedEntry> open_parent_of_existing(TrackedCall& call, PathView path) const;
  // Returns the directory entry of `path` and fills `status`. Does not follow a final symlink. Errors: not_found.
  Result<NamedEntry> find_entry(TrackedCall& call, PathView path, struct stat& status) const;
  // Like open_parent(), but follows a final symlink. Returns the entry that a write must replace.
  // Errors: also is_a_directory for the root, not_found for a dangling link, invalid_operation for a link that has the
  // name of a lock file or leads to an internal file.
  Result<Target> find_target(TrackedCall& call, PathView path) const;

  // Only step 1 of the file comment. On failure, get() is a negated errno, which is -ELOOP if `path` has a symlink.
  // The caller must have checked the root.
  OwnedFd open_without_links(PathView path, int flags) const;
  // Whether `status` is that of the root directory.
  bool is_root(const struct stat& status) const;
  // Returns `path` with all symlinks resolved. Errors: those of open().
  Result<Path> real_path(const Context& ctx, PathView path) const;

  // Converts the errno of a failed lookup of `path`. If the root was removed, returns io instead of not_found.
  Error lookup_error(int negated_errno, PathView path) const;

 private:
  LocalPaths(PosixFiles& files, OwnedFd root, std::string root_dir, Path mount_path)
      : files_(&files),
        root_(std::make_unique<LocalRoot>(files, std::move(root), root_dir)),
        root_dir_(std::move(root_dir)),
        mount_path_(std::move(mount_path)) {}
  // The directory of this file system that the caller's links must stay in.
  PathView boundary(const Context& ctx) const;
  void revalidate_missing_ancestor(TrackedCall& call, PathView path) const;
  // The next four return a descriptor or a negated errno; -EXDEV when a link leaves the boundary.
  // openat2, or its equivalent in user space. Reports the mounts that it reaches to the LocalRoot.
  int resolve(int dir_fd, const char* relative, int flags, Symlinks symlinks) const;
  // Steps 2 and 3 of the file comment; for a confined caller, only step 2.
  int open_following(const Context& ctx, PathView path, int flags) const;
  // Step 2. Retries if a concurrent rename makes the lookup fail.
  int open_beneath(int dir_fd, PathView path, int flags) const;
  // Step 3.
  int open_absolute_link(const char* relative, int flags) const;
  // Stores the host path of `fd` in `name`. Returns 0 or a negated errno; -EXDEV if /proc is not mounted.
  int host_path_of(int fd, std::string& name) const;
  // Stores the path of `fd` relative to the root ("" for the root itself) in `relative`. Returns 0 or a negated errno;
  // -EXDEV if the file is outside the root.
  int relative_path_of(int fd, std::string& relative) const;

  PosixFiles* files_;
  std::unique_ptr<LocalRoot> root_;
  std::string root_dir_;
  Path mount_path_;
  bool has_openat2_ = true;
};

// Modes of new entries, before the umask is applied.
inline constexpr mode_t kNewFileMode = 0666;
inline constexpr mode_t kNewDirMode = 0777;

// These four retry after EINTR and never follow a symlink. On failure, the result or its get() is a negated errno.
// open_entry() takes O_RDONLY, O_WRONLY or O_RDWR, and does not block if the entry is a FIFO.
// stat_entry() revalidates the attributes.
OwnedFd open_entry(PosixFiles& files, const NamedEntry& entry, int access);
OwnedFd open_subdirectory(PosixFiles& files, int dir_fd, const char* name);
int stat_entry(PosixFiles& files, const NamedEntry& entry, struct stat& status);
int stat_fd(PosixFiles& files, int fd, struct stat& status);

// Returns whether `a` and `b` may be the same directory entry, allowing for case-insensitive file systems.
bool may_be_same_entry(PosixFiles& files, const NamedEntry& a, const NamedEntry& b);

// Errors: is_a_directory, invalid_operation (a device, a socket).
Result<void> check_regular_file(PathView path, const struct stat& status);
// Refreshes `file.status`. Errors: io, and those of check_regular_file().
Result<void> stat_open_file(PosixFiles& files, PathView path, OpenFile& file);

inline std::unexpected<Error> fail_errno(int negated_errno, PathView path) {
  return std::unexpected(error_from_errno(-negated_errno, path.text()));
}

}  // namespace ragfs
