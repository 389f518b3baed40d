#include "openviking/client/path_resolver.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "ragfs/fs/names.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::openviking {
namespace {

bool is_blank(char32_t code) {
  return (code >= 0x09 && code <= 0x0d) || code == 0x20 || code == 0x85 || code == 0xa0 || code == 0x1680 ||
         (code >= 0x2000 && code <= 0x200a) || code == 0x2028 || code == 0x2029 || code == 0x202f || code == 0x205f ||
         code == 0x3000;
}

}  // namespace

std::string_view trim_path(std::string_view text) {
  while (!text.empty()) {
    std::string_view rest = text;
    if (!is_blank(take_code_point(rest))) break;
    text = rest;
  }
  size_t end = 0;
  for (std::string_view rest = text; !rest.empty();) {
    const bool blank = is_blank(take_code_point(rest));
    if (!blank) end = text.size() - rest.size();
  }
  return text.substr(0, end);
}

bool has_dot_dot(std::string_view text) {
  for (size_t at = 0; at <= text.size();) {
    const size_t slash = std::min(text.find('/', at), text.size());
    if (text.substr(at, slash - at) == "..") return true;
    at = slash + 1;
  }
  return false;
}

Answer<void> reject_lock_file(PathView within) {
  return raise("AGFSInvalidOperationError",
               fmt::format("invalid operation: lock files are kept by RAGFS itself: {}", within.text()));
}

Answer<void> PathResolver::reject(std::string_view text, Call call) const {
  const Mount* holder = nullptr;
  const std::vector<Mount> mounts = table_.mounts();
  for (const Mount& mount : mounts) {
    const std::string& path = mount.path.text();
    const bool within =
        path == "/" || (text.starts_with(path) && (text.size() == path.size() || text[path.size()] == '/'));
    if (within && (holder == nullptr || path.size() > holder->path.text().size())) holder = &mount;
  }
  if (holder == nullptr) {
    return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
  }
  const size_t cut = holder->path.text() == "/" ? 0 : holder->path.text().size();
  const char* what = call == Call::write      ? "open file"
                     : call == Call::make     ? "create file"
                     : call == Call::make_dir ? "create directory"
                     : call == Call::copy     ? "copy file"
                     : call == Call::rename   ? "rename"
                                              : nullptr;
  if (what == nullptr) return raise("AGFSNotFoundError", fmt::format("not found: {}", text.substr(cut)));
  const bool has_nul = text.find('\0') != std::string_view::npos;
  return raise("AGFSPluginError", fmt::format("plugin error: failed to {}: {}", what,
                                              has_nul ? "file name contained an unexpected NUL byte"
                                                      : "File name too long (os error 36)"));
}

Answer<void> PathResolver::resolve(std::string_view raw, Call call, ResolvedPath& at) const {
  const bool writes = call != Call::read && call != Call::list && call != Call::stat && call != Call::other;
  if (is_plain(raw)) {
    at.path = PathView::from_normal(raw);
  } else {
    std::string text(trim_path(raw));
    if (has_dot_dot(text)) return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    if (!text.starts_with('/')) text.insert(0, "/");
    if (text.size() > 1 && text.ends_with('/')) text.pop_back();
    auto parsed = Path::parse(text);
    if (!parsed) return reject(text, call);
    at.owned = parsed->text();
    at.path = PathView::from_normal(at.owned);
    if (text.starts_with("//")) {
      auto root = table_.mount_of(PathView());
      if (!root) return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
      return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    }
    auto mount = table_.mount_of(at.path);
    if (!mount) return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
    const std::string& prefix = mount->path.text();
    if (prefix != "/" && text.starts_with(prefix) && text.substr(prefix.size()).starts_with("//")) {
      return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text.substr(prefix.size())));
    }
  }
  auto mount = table_.mount_of(at.path);
  if (!mount) return std::unexpected(raised(mount.error(), "", Call::other));
  at.mount = std::move(*mount);
  if (writes && is_lock_file_name(at.path.name())) return reject_lock_file(at.within());
  return {};
}

}  // namespace ragfs::openviking
