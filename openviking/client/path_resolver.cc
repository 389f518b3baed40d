#include "openviking/client/path_resolver.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "ragfs/base/result_macros.h"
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

std::unexpected<ClientError> fail_invalid_path(std::string_view text) {
  return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
}

std::unexpected<ClientError> fail_outside_mounts(std::string_view text) {
  return fail_with("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
}

// Returns the length of the longest mount point that contains `text`, which is 0 for "/". Unlike mount_of(), this
// accepts text that is not a valid Path.
std::optional<size_t> mount_prefix_size(const MountTable& table, std::string_view text) {
  std::optional<size_t> longest;
  for (const Mount& mount : table.mounts()) {
    std::string_view prefix = mount.path.text();
    if (prefix == "/") prefix = "";
    if (!text.starts_with(prefix)) continue;
    const bool ends_at_component = text.size() == prefix.size() || text[prefix.size()] == '/';
    if (ends_at_component) longest = std::max(longest.value_or(0), prefix.size());
  }
  return longest;
}

// Returns the words after "failed to" in upstream's message, if `op` can create a path. Only these operations report
// the operating system's error for an invalid name.
std::optional<std::string_view> creating_action(ClientOp op) {
  switch (op) {
    case ClientOp::write: return "open file";
    case ClientOp::create: return "create file";
    case ClientOp::mkdir: return "create directory";
    case ClientOp::copy: return "copy file";
    case ClientOp::rename: return "rename";
    default: return std::nullopt;
  }
}

// `op` is a mutation.
ClientResult<void> check_reserved_names(const ResolvedPath& location, ClientOp op) {
  if (is_lock_file_name(location.path.name())) return reject_lock_file(location.in_mount());
  if (op == ClientOp::remove) return {};
  // Like upstream, this accepts the names of multi-write metadata. ClientWriter::write() protects the guard file.
  const PathView directory = op == ClientOp::mkdir ? location.in_mount() : location.in_mount().parent();
  if (!is_reserved_path(directory)) return {};
  return std::unexpected(to_client_error(fail_reserved(location.path).error(), "", ClientOp::other));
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
  const std::optional<size_t> prefix_size = mount_prefix_size(table_, text);
  if (!prefix_size) return fail_outside_mounts(text);
  const std::optional<std::string_view> action = creating_action(op);
  if (!action) return fail_with("AGFSNotFoundError", fmt::format("not found: {}", text.substr(*prefix_size)));
  const bool has_nul = text.find('\0') != std::string_view::npos;
  return fail_with("AGFSPluginError", fmt::format("plugin error: failed to {}: {}", *action,
                                                  has_nul ? "file name contained an unexpected NUL byte"
                                                          : "File name too long (os error 36)"));
}

// Upstream removes the mount's prefix from the text without collapsing "//", and rejects a remainder that starts with
// "//". The same exceptions are raised here (recorded in tests/python/oracle_calls.json). With a mount at /local:
//   /local/d//f   is accepted as /local/d/f
//   /local//d/f   AGFSInvalidPathError for "//d/f"
//   //local/d/f   matches only a mount at "/": AGFSInvalidPathError if there is one, else AGFSMountPointNotFoundError
ClientResult<void> PathResolver::check_repeated_slashes(std::string_view text, PathView normalized) const {
  if (text.starts_with("//")) {
    if (!table_.mount_of(PathView())) return fail_outside_mounts(text);
    return fail_invalid_path(text);
  }
  const auto mount = table_.mount_of(normalized);
  if (!mount) return fail_outside_mounts(text);
  const std::string& prefix = mount->path.text();
  if (prefix == "/" || !text.starts_with(prefix)) return {};
  const std::string_view remainder = text.substr(prefix.size());
  if (remainder.starts_with("//")) return fail_invalid_path(remainder);
  return {};
}

ClientResult<void> PathResolver::normalize(std::string_view raw, ClientOp op, ResolvedPath& location) const {
  std::string text(trim_path(raw));
  if (has_dot_dot(text)) return fail_invalid_path(text);
  if (!text.starts_with('/')) text.insert(0, "/");
  if (text.size() > 1 && text.ends_with('/')) text.pop_back();
  const auto parsed = Path::parse(text);
  if (!parsed) return reject(text, op);
  location.owned = parsed->text();
  location.path = PathView::from_normal(location.owned);
  return check_repeated_slashes(text, location.path);
}

ClientResult<void> PathResolver::resolve(std::string_view raw, ClientOp op, ResolvedPath& location) const {
  if (is_plain(raw)) {
    location.path = PathView::from_normal(raw);
  } else {
    RAGFS_RETURN_IF_ERROR(normalize(raw, op, location));
  }
  auto mount = table_.mount_of(location.path);
  if (!mount) return std::unexpected(to_client_error(mount.error(), "", ClientOp::other));
  location.mount = std::move(*mount);

  const bool writes = op != ClientOp::read && op != ClientOp::list && op != ClientOp::stat && op != ClientOp::other;
  if (!writes) return {};
  return check_reserved_names(location, op);
}

}  // namespace ragfs::openviking
