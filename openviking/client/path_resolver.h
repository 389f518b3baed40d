// PathResolver: normalizes and checks a caller's path as upstream RAGFS does, and finds its mount.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "openviking/client/answer.h"
#include "ragfs/fs/mount_table.h"

namespace ragfs::openviking {

// Must not be copied or moved once resolved, because `path` may point into `owned`.
struct ResolvedPath {
  std::string owned;  // used only if the caller's text had to be changed
  PathView path;
  Mount mount;

  std::string_view plugin() const { return mount.file_system->traits().type; }
  PathView within() const { return path.relative_to(mount.path); }
  // Upstream's localfs reports 0644 and 0755, whatever the real mode is.
  template <typename Info>
  void apply_upstream_mode(Info& info) const {
    if (plugin() == "localfs") info.mode = info.is_dir() ? kDefaultDirMode : kDefaultFileMode;
  }
};

class PathResolver {
 public:
  explicit PathResolver(const MountTable& table) : table_(table) {}

  // `raw` must outlive `at`. `call` selects the exception for an invalid name; mutations cannot name a lock file.
  Answer<void> resolve(std::string_view raw, Call call, ResolvedPath& at) const;

  // Whether resolve() would leave the text unchanged.
  static bool is_plain(std::string_view raw) {
    return PathView::is_normal(raw) && static_cast<unsigned char>(raw.back()) > 0x20 &&
           static_cast<unsigned char>(raw.back()) < 0x80;
  }

 private:
  // Upstream's exception for a path that is too long or contains a NUL.
  Answer<void> reject(std::string_view text, Call call) const;

  const MountTable& table_;
};

// Removes Unicode white space from both ends, like Rust's trim().
std::string_view trim_path(std::string_view text);
bool has_dot_dot(std::string_view text);
// The exception for an attempt to change a lock file.
Answer<void> reject_lock_file(PathView within);

// Converts the result of a call on `at`.
template <typename R>
Answer<typename R::value_type> to_answer(R result, const ResolvedPath& at, Call call) {
  if (!result) return std::unexpected(raised(result.error(), at.plugin(), call));
  if constexpr (std::is_void_v<typename R::value_type>) {
    return {};
  } else {
    return std::move(*result);
  }
}

}  // namespace ragfs::openviking
