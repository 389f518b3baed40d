#include "ragfs/backends/local/local_identity.h"

#include <fmt/format.h>
#include <sys/sysmacros.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

#include "ragfs/base/file_io.h"

namespace ragfs {
namespace {

constexpr int kPathOnly = O_PATH | O_DIRECTORY | O_CLOEXEC;

// A line of /proc/self/mountinfo.
struct KernelMount {
  uint64_t id = 0;
  std::string device;
  std::string root;  // the directory of the file system that is mounted
  std::string mount_point;
};

// Decodes the octal escapes of mountinfo, such as \040.
std::string unescape_mount_path(std::string_view text) {
  std::string path;
  for (size_t i = 0; i < text.size(); ++i) {
    const bool escape = text[i] == '\\' && i + 3 < text.size();
    path += escape ? static_cast<char>((text[i + 1] & 7) << 6 | (text[i + 2] & 7) << 3 | (text[i + 3] & 7)) : text[i];
    if (escape) i += 3;
  }
  return path;
}

std::vector<KernelMount> kernel_mounts() {
  std::vector<KernelMount> mounts;
  std::ifstream table("/proc/self/mountinfo");
  for (std::string line; std::getline(table, line);) {
    KernelMount mount;
    uint64_t parent = 0;
    if (!(std::istringstream(line) >> mount.id >> parent >> mount.device >> mount.root >> mount.mount_point)) continue;
    mount.root = unescape_mount_path(mount.root);
    mount.mount_point = unescape_mount_path(mount.mount_point);
    mounts.push_back(std::move(mount));
  }
  return mounts;
}

// Returns `path` with the prefix `from` replaced by `to`, or "" if it has no such prefix.
std::string rebase(const std::string& path, const std::string& from, const std::string& to) {
  const std::filesystem::path relative = std::filesystem::path(path).lexically_relative(from);
  if (relative.empty() || *relative.begin() == "..") return "";
  return relative == "." ? to : (to / relative).string();
}

// Returns the paths at which other mounts of the same file system may show `directory`, which is canonical.
std::vector<std::string> bind_mount_aliases(const std::string& directory, PosixFiles& files) {
  struct statx status = {};
  if (files.statx(AT_FDCWD, directory.c_str(), 0, STATX_MNT_ID, &status) < 0) return {};
  const std::vector<KernelMount> mounts = kernel_mounts();
  std::vector<std::string> aliases;
  for (const KernelMount& own : mounts) {
    if (own.id != status.stx_mnt_id) continue;
    const std::string in_file_system = rebase(directory, own.mount_point, own.root);
    for (const KernelMount& other : mounts) {
      if (other.id == own.id || other.device != own.device) continue;
      std::string alias = rebase(in_file_system, other.root, other.mount_point);
      if (!alias.empty()) aliases.push_back(std::move(alias));
    }
  }
  return aliases;
}

// Returns `directory` and its ancestors, nearest first.
std::vector<EnclosingDirectory> walk_to_root(std::string directory, PosixFiles& files) {
  constexpr size_t kMaxLevels = 4096;
  std::vector<EnclosingDirectory> chain;
  OwnedFd current(files, files.openat(AT_FDCWD, directory.c_str(), kPathOnly, 0));
  while (current && chain.size() < kMaxLevels) {
    Result<std::string> identity = local_identity(files, current.get(), directory);
    if (!identity || (!chain.empty() && *identity == chain.back().identity)) break;  // "/" is its own parent
    chain.push_back({*std::move(identity), directory});
    current = OwnedFd(files, files.openat(current.get(), "..", kPathOnly, 0));
    directory += "/..";
  }
  return chain;
}

}  // namespace

// Device and inode numbers can be reused by a recreated directory or by another disk. The birth time distinguishes
// them.
Result<std::string> local_identity(PosixFiles& files, int directory_fd, const std::string& display_path) {
  struct statx status = {};
  const int result = files.statx(directory_fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &status);
  if (result < 0) return std::unexpected(error_from_errno(-result, display_path));
  int64_t birth_ns = 0;
  if ((status.stx_mask & STATX_BTIME) != 0) {
    birth_ns = status.stx_btime.tv_sec * 1'000'000'000LL + status.stx_btime.tv_nsec;
  }
  return fmt::format("local:{}:{}:{}", makedev(status.stx_dev_major, status.stx_dev_minor), status.stx_ino, birth_ns);
}

std::string identity_without_birth_time(const std::string& identity) {
  return identity.substr(0, identity.rfind(':')) + ":0";
}

std::vector<EnclosingDirectory> enclosing_directories(const std::string& directory, PosixFiles& files) {
  const std::vector<EnclosingDirectory> chain = walk_to_root(directory, files);
  if (chain.empty()) return {};
  std::set<std::string> seen = {chain.front().identity};
  std::vector<EnclosingDirectory> enclosing;
  for (const EnclosingDirectory& outer : chain) {
    if (seen.insert(outer.identity).second) enclosing.push_back(outer);
  }
  for (const std::string& alias : bind_mount_aliases(directory, files)) {
    const std::vector<EnclosingDirectory> other = walk_to_root(alias, files);
    if (other.empty() || other.front().identity != chain.front().identity) continue;  // hidden by another mount
    for (const EnclosingDirectory& outer : other) {
      if (seen.insert(outer.identity).second) enclosing.push_back({outer.identity, ""});
    }
  }
  return enclosing;
}

}  // namespace ragfs
