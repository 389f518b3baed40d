#include "openviking/client/path_resolver.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

bool is_white_space(char32_t code) {
  return (code >= 0x09 && code <= 0x0d) || code == 0x20 || code == 0x85 || code == 0xa0 || code == 0x1680 ||
         (code >= 0x2000 && code <= 0x200a) || code == 0x2028 || code == 0x2029 || code == 0x202f || code == 0x205f ||
         code == 0x3000;
}

}  // namespace

std::string_view trim_path(std::string_view text) {
  while (!text.empty()) {
    std::string_view rest = text;
    if (!is_white_space(take_code_point(rest))) break;
    text = rest;
  }
  size_t end = 0;
  for (std::string_view rest = text; !rest.empty();) {
    const bool blank = is_white_space(take_code_point(rest));
    if (!blank) end = text.size() - rest.size();
  }
  return text.substr(0, end);
}

bool has_dot_dot(std::string_view text) {
  for (size_t start = 0; start <= text.size();) {
    const size_t slash = std::min(text.find('/', start), text.size());
    if (text.substr(start, slash - start) == "..") return true;
    start = slash + 1;
  }
  return false;
}

ClientResult<void> reject_lock_file(PathView within) {
  return fail_with("AGFSInvalidOperationError",
                   fmt::format("invalid operation: lock file names are reserved: {}", within.text()));
}

ClientResult<void> PathResolver::reject(std::string_view text, ClientOp op) const {
  // `text` is not a valid Path, so mount_of() cannot be used. Find the longest matching mount point by text.
  const Mount* best = nullptr;
  const std::vector<Mount> mounts = table_.mounts();
  for (const Mount& mount : mounts) {
    const std::string& path = mount.path.text();
    const bool is_within =
        path == "/" || (text.starts_with(path) && (text.size() == path.size() || text[path.size()] == '/'));
    if (is_within && (best == nullptr || path.size() > best->path.text().size())) best = &mount;
  }
  if (best == nullptr) {
    return fail_with("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
  }
  const size_t prefix_size = best->path.text() == "/" ? 0 : best->path.text().size();
  // The messages imitate upstream's. The operations below report the operating system's error; all others report that
  // the path was not found.
  const char* action = op == ClientOp::write    ? "open file"
                       : op == ClientOp::create ? "create file"
                       : op == ClientOp::mkdir  ? "create directory"
                       : op == ClientOp::copy   ? "copy file"
                       : op == ClientOp::rename ? "rename"
                                                : nullptr;
  if (action == nullptr) return fail_with("AGFSNotFoundError", fmt::format("not found: {}", text.substr(prefix_size)));
  const bool has_nul = text.find('\0') != std::string_view::npos;
  return fail_with("AGFSPluginError", fmt::format("plugin error: failed to {}: {}", action,
                                                  has_nul ? "file name contained an unexpected NUL byte"
                                                          : "File name too long (os error 36)"));
}

// Upstream removes the mount's prefix from the text without collapsing "//", and rejects a remainder that starts with
// "//". The same exceptions are raised here (recorded in tests/python/oracle_calls.json). With a mount at /local:
//   /local/d//f   is accepted as /local/d/f
//   /local//d/f   AGFSInvalidPathError for "//d/f"
//   //local/d/f   matches only a mount at "/": AGFSInvalidPathError if there is one, else AGFSMountPointNotFoundError
ClientResult<void> PathResolver::resolve(std::string_view raw, ClientOp op, ResolvedPath& location) const {
  const bool writes = op != ClientOp::read && op != ClientOp::list && op != ClientOp::stat && op != ClientOp::other;
  if (is_plain(raw)) {
    location.path = PathView::from_normal(raw);
  } else {
    std::string text(trim_path(raw));
    if (has_dot_dot(text)) return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    if (!text.starts_with('/')) text.insert(0, "/");
    if (text.size() > 1 && text.ends_with('/')) text.pop_back();
    auto parsed = Path::parse(text);
    if (!parsed) return reject(text, op);
    location.owned = parsed->text();
    location.path = PathView::from_normal(location.owned);
    // Path::parse() collapses repeated slashes. Upstream rejects them at the start and directly after the mount path.
    if (text.starts_with("//")) {
      auto root = table_.mount_of(PathView());
      if (!root) return fail_with("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
      return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    }
    auto mount = table_.mount_of(location.path);
    if (!mount) return fail_with("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
    const std::string& prefix = mount->path.text();
    if (prefix != "/" && text.starts_with(prefix) && text.substr(prefix.size()).starts_with("//")) {
      return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}", text.substr(prefix.size())));
    }
  }
  auto mount = table_.mount_of(location.path);
  if (!mount) return std::unexpected(to_client_error(mount.error(), "", ClientOp::other));
  location.mount = std::move(*mount);
  if (writes && is_lock_file_name(location.path.name())) return reject_lock_file(location.in_mount());
  // Like upstream, this accepts the names of multi-write metadata. ClientWriter::write() protects the guard file.
  const PathView directory = op == ClientOp::mkdir ? location.in_mount() : location.in_mount().parent();
  if (writes && op != ClientOp::remove && is_reserved_path(directory)) {
    return std::unexpected(to_client_error(fail_reserved(location.path).error(), "", ClientOp::other));
  }
  return {};
}

}  // namespace ragfs::openviking
