// PathResolver: normalizes and checks a caller's path as upstream RAGFS does, and finds its mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "openviking/client/client_error.h"
#include "ragfs/fs/mount_table.h"

namespace ragfs::openviking {

// Must not be copied or moved once resolved, because `path` may point into `owned`.
struct ResolvedPath {
  std::string owned;  // used only if the caller's text had to be changed
  PathView path;
  Mount mount;

  std::string_view plugin() const { return mount.file_system->traits().type; }  // such as "localfs"
  PathView in_mount() const { return path.relative_to(mount.path); }
  // Upstream's localfs reports 0644 and 0755, whatever the real mode is.
  template <typename Info>
  void apply_upstream_mode(Info& info) const {
    if (plugin() == "localfs") info.mode = info.is_dir() ? kDefaultDirMode : kDefaultFileMode;
  }
};

class PathResolver {
 public:
  explicit PathResolver(const MountTable& table) : table_(table) {}

  // Trims white space from `raw`, makes it absolute, normalizes it, and stores the path and its mount in `location`.
  // `raw` must outlive `location`.
  // Errors: AGFSInvalidPathError for a ".." component, or for "//" at the start or directly after the mount point;
  // AGFSMountPointNotFoundError; those of reject(); that of reject_lock_file() if `op` is a mutation.
  ClientResult<void> resolve(std::string_view raw, ClientOp op, ResolvedPath& location) const;

  // True if resolve() would leave the text unchanged: it is normalized, and its last byte cannot be white space.
  // ASCII white space is at most 0x20. A byte of 0x80 or more may end a multi-byte white space character.
  static bool is_plain(std::string_view raw) {
    return PathView::is_normal(raw) && static_cast<unsigned char>(raw.back()) > 0x20 &&
           static_cast<unsigned char>(raw.back()) < 0x80;
  }

 private:
  // Sets the path of `location` from text that is not plain.
  ClientResult<void> normalize(std::string_view raw, ClientOp op, ResolvedPath& location) const;
  ClientResult<void> check_repeated_slashes(std::string_view text, PathView normalized) const;
  // Always fails, with upstream's exception for a path that is too long or contains a NUL. That is
  // AGFSPluginError if `op` can create the path, else AGFSNotFoundError; outside all mounts,
  // AGFSMountPointNotFoundError.
  ClientResult<void> reject(std::string_view text, ClientOp op) const;

  const MountTable& table_;
};

// Removes Unicode white space from both ends, like Rust's trim().
std::string_view trim_path(std::string_view text);
// True if a whole component of `text` is "..".
bool has_dot_dot(std::string_view text);
// Always fails, with the AGFSInvalidOperationError for a mutation of a path that has the name of a lock file.
// `within` is that path, relative to its mount.
ClientResult<void> reject_lock_file(PathView within);

// Converts a Result or FlaggedResult of the mount of `location`. An error becomes upstream's exception for `op`.
template <typename R>
ClientResult<typename R::value_type> to_client_result(R result, const ResolvedPath& location, ClientOp op) {
  if (!result) return std::unexpected(to_client_error(result.error(), location.plugin(), op));
  if constexpr (std::is_void_v<typename R::value_type>) {
    return {};
  } else {
    return std::move(*result);
  }
}

}  // namespace ragfs::openviking
