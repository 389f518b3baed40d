#include "ragfs/locks/manager/lock_names.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <initializer_list>

#include "ragfs/base/encoding.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/fs/names.h"
#include "ragfs/path.h"

namespace ragfs {
namespace {

constexpr std::string_view kSidecarPrefix = ".exact.ovlock.";
constexpr size_t kMaxSafeName = 80;
constexpr size_t kHashBytes = 8;  // 16 hex digits

std::string sha1_prefix(std::string_view text) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned size = 0;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  // Fetch the algorithm once. With EVP_sha1(), each call would look it up, which takes longer than the digest.
  static const EVP_MD* const sha1 = EVP_MD_fetch(nullptr, "SHA1", nullptr);
  EVP_Digest(text.data(), text.size(), digest.data(), &size, sha1, nullptr);
  return to_hex(std::span(digest).first(kHashBytes));
}

bool is_safe(char c) {
  return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == '_' || c == '-';
}

std::string safe_name(std::string_view name) {
  std::string safe;
  bool replaced = false;
  for (const char c : name) {
    if (is_safe(c)) {
      safe += c;
      replaced = false;
    } else if (!replaced) {
      safe += '_';
      replaced = true;
    }
  }
  const size_t first = safe.find_first_not_of("._");
  if (first == std::string::npos) return "path";
  safe.resize(std::min(safe.find_last_not_of("._") + 1, first + kMaxSafeName));
  safe.erase(0, first);
  return safe;
}

// Each lock computes these names for all its ancestors, twice. fmt::format() would take as long as the digest.
std::string concatenate(std::initializer_list<std::string_view> parts) {
  size_t size = 0;
  for (const std::string_view part : parts) size += part.size();
  std::string text;
  text.reserve(size);
  for (const std::string_view part : parts) text += part;
  return text;
}

}  // namespace

std::string directory_lock_path(std::string_view dir) {
  return concatenate({dir, dir == "/" ? "" : "/", kDirectoryLock});
}

std::string sidecar_lock_path(std::string_view path) {
  const size_t slash = path.rfind('/');
  return concatenate(
      {path.substr(0, slash), "/", kSidecarPrefix, safe_name(path.substr(slash + 1)), ".", sha1_prefix(path)});
}

std::string lock_set_file_path(std::string_view path, bool is_dir) {
  if (is_dir) return directory_lock_path(path);
  return (path.rfind('/') == 0 ? "/" : "") + sidecar_lock_path(path);
}

std::string guess_locked_path(std::string_view file) {
  const size_t slash = file.rfind('/');
  if (slash == std::string_view::npos) return {};
  std::string_view name = file.substr(slash + 1);
  if (!name.starts_with(kSidecarPrefix)) return std::string(file.substr(0, slash == 0 ? 1 : slash));
  name.remove_prefix(kSidecarPrefix.size());
  return fmt::format("{}/{}", file.substr(0, slash), name.substr(0, name.rfind('.')));
}

std::map<std::string, LockRequest> locks_by_file(const LockHandoff& handoff) {
  std::map<std::string, LockRequest> locks;
  for (const LockRequest& lock : handoff.covered) {
    if (!PathView::is_normal(lock.path)) continue;
    locks.emplace(directory_lock_path(lock.path), lock);
    locks.emplace(sidecar_lock_path(lock.path), lock);
  }
  if (!handoff.covered.empty()) return locks;
  for (const std::string& lock_path : handoff.lock_paths) {
    const std::string file = normalized_lock_path(lock_path);
    const std::string path = guess_locked_path(file);
    if (!PathView::is_normal(path)) continue;
    if (file == directory_lock_path(path) || file == sidecar_lock_path(path))
      locks.emplace(file, LockRequest{path, true, {}});
  }
  return locks;
}

std::string normalized_lock_path(const std::string& lock_path) {
  return lock_path.starts_with("//") ? lock_path.substr(1) : lock_path;
}

}  // namespace ragfs
