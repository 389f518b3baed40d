#include "ragfs/mirror/privacy.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <filesystem>
#include <optional>

#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// Returns "" if the path is missing.
std::string real_host_path(const std::string& path) {
  std::error_code error;
  return std::filesystem::canonical(path, error);
}

// Returns what a user may do with `root`, assuming that the user is not its owner and belongs only to `group`. The
// result has S_IROTH if the user may read `root`, and S_IXOTH if the user may search it. Ancestors that `root` has in
// common with `peer` are ignored, because they protect both paths equally.
mode_t access_of(std::optional<gid_t> group, const std::string& root, const std::string& peer) {
  const auto bits_at = [&](const std::filesystem::path& path) -> mode_t {
    struct stat status{};
    if (::stat(path.c_str(), &status) != 0) return 0;
    const mode_t bits = status.st_gid == group ? status.st_mode >> 3 : status.st_mode;
    if (S_ISDIR(status.st_mode)) return bits & (S_IROTH | S_IXOTH);
    return (bits & S_IROTH) != 0 ? S_IROTH | S_IXOTH : 0;
  };
  const std::filesystem::path real = real_host_path(root);
  const std::string real_peer = real_host_path(peer);
  for (auto dir = real.parent_path(); dir.has_relative_path(); dir = dir.parent_path()) {
    if (real_peer.starts_with(dir.string() + '/')) break;
    if ((bits_at(dir) & S_IXOTH) == 0) return 0;
  }
  return bits_at(real);
}

bool admits_more(std::optional<gid_t> group, const std::string& copy, const std::string& original) {
  return (access_of(group, copy, original) & ~access_of(group, original, copy)) != 0;
}

// Whether the group may keep its permissions on `copy`. That requires a mode that an operator has evidently chosen,
// such as 0750 or 2775. A mode such as 0755 is just the result of the default umask.
bool may_keep_group(const struct stat& status, const std::string& copy, const std::string& original) {
  const bool excludes_others = (status.st_mode & S_IRWXO) == 0;
  if (original.empty()) return excludes_others;
  return (excludes_others || (status.st_mode & S_IWGRP) != 0) && !admits_more(status.st_gid, copy, original);
}

// Whether the permission bits of the backup's root, `copy`, must be left unchanged, because other users depend on them.
// There are two such cases:
// - `copy` is a sticky directory, such as /tmp.
// - The mirror normally runs as a user who is neither root nor the owner of `copy`. If root ran a command that
//   restricted the bits, that user would be locked out. We identify that user as the owner of the ownership record.
bool is_needed_by_others(const struct stat& status, const std::string& copy) {
  if ((status.st_mode & S_ISVTX) != 0) return true;
  struct stat record{};
  if (::stat((copy + std::string(kMirrorRecordPath)).c_str(), &record) != 0) return false;
  return record.st_uid != 0 && record.st_uid != status.st_uid;
}

}  // namespace

bool is_public(const std::string& root) { return access_of(std::nullopt, root, "") == (S_IROTH | S_IXOTH); }

bool make_private(const std::string& copy, const std::string& original) {
  struct stat status{};
  if (::stat(copy.c_str(), &status) != 0 || (status.st_mode & (S_IRWXG | S_IRWXO)) == 0) return false;
  const mode_t before = status.st_mode & ALLPERMS;
  const mode_t revoked = may_keep_group(status, copy, original) ? S_IRWXO : S_IRWXG | S_IRWXO;
  const mode_t mode = before & ~revoked;
  if (mode == before || is_needed_by_others(status, copy)) return false;
  (void)::chmod(copy.c_str(), mode);
  // Also restrict SQLite's existing -wal and -shm files. SQLite gives later ones the mode of the database file.
  if (S_ISREG(status.st_mode)) {
    for (const char* suffix : {"-wal", "-shm"}) (void)::chmod((real_host_path(copy) + suffix).c_str(), mode);
  }
  return ::stat(copy.c_str(), &status) == 0 && (status.st_mode & ALLPERMS) != before;  // some disks ignore chmod()
}

Result<void> check_privacy(const std::string& copy, const std::string& original) {
  struct stat status{};
  if (::stat(copy.c_str(), &status) != 0) return {};
  const bool admits_group = !original.empty() && admits_more(status.st_gid, copy, original);
  if (!admits_group && !admits_more(std::nullopt, copy, original)) return {};
  return fail(ErrorCode::invalid_operation,
              fmt::format("{} has mode {:04o}, which admits users who cannot read the original files; give it to the "
                          "user of RAGFS and run `chmod go=` on it, or move or mount it below a private directory",
                          copy, status.st_mode & ALLPERMS));
}

}  // namespace ragfs
