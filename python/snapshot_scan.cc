#include "python/snapshot_scan.h"

#include <fcntl.h>

#include <algorithm>
#include <cstring>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "openviking/client/path_resolver.h"
#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/features.h"
#include "ragfs/base/hash.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::python {
namespace {

// The lender leaves these names out of every snapshot. They include our present temporary files.
bool is_skipped_by_lender(std::string_view name) { return name.starts_with(kDirectoryLock) || is_lock_file_name(name); }

bool is_own_name(std::string_view name) {
  if (TempNames::is_temp(name)) return !is_skipped_by_lender(name);
  if constexpr (feature::kS3.built) return s3::is_own_object(name);
  return false;
}

// Whether the lender can use `text`, a name or a path, as it is.
bool is_passable(std::string_view text) {
  return is_valid_utf8(text) && !ends_with_white_space(text) && !is_own_file(text);
}

struct ScannedFile {
  std::string path;    // relative to the account
  uint64_t stamp = 0;  // differs in a later scan if the content may have changed
  int64_t mtime_ns = 0;
  int64_t ctime_ns = 0;
};

void append_entry(std::string& record, std::string_view path, uint64_t stamp) {
  record.append(reinterpret_cast<const char*>(&stamp), sizeof stamp).append(path).push_back('\0');
}

// Returns the stamps by path. Ignores an incomplete entry.
std::unordered_map<std::string_view, uint64_t> parse_record(std::string_view record, size_t expected_entries) {
  std::unordered_map<std::string_view, uint64_t> stamps(expected_entries);
  uint64_t stamp = 0;
  for (size_t end = 0; (end = record.find('\0', sizeof stamp)) != std::string_view::npos;) {
    std::memcpy(&stamp, record.data(), sizeof stamp);
    stamps[record.substr(sizeof stamp, end - sizeof stamp)] = stamp;
    record.remove_prefix(end + 1);
  }
  return stamps;
}

// An empty root stands for the whole account.
bool is_within(std::string_view path, const std::unordered_set<std::string_view>& roots) {
  while (!roots.contains(path)) {
    if (path.empty()) return false;
    const size_t slash = path.rfind('/');
    path = path.substr(0, slash == std::string_view::npos ? 0 : slash);
  }
  return true;
}

// `files` are all those at and below `paths`. The record keeps the earlier entries of other paths.
DirectoryScan compare(std::vector<ScannedFile> files, const std::vector<std::string>& paths,
                      std::string_view earlier_record) {
  const auto earlier = parse_record(earlier_record, files.size());
  const std::unordered_set<std::string_view> roots(paths.begin(), paths.end());
  DirectoryScan scan;
  scan.record.reserve(earlier_record.size());
  if (!roots.contains("")) {
    for (const auto& [path, stamp] : earlier) {
      if (!is_within(path, roots)) append_entry(scan.record, path, stamp);
    }
  }
  for (ScannedFile& file : files) {
    append_entry(scan.record, file.path, file.stamp);
    scan.latest_ctime_ns = std::max(scan.latest_ctime_ns, file.ctime_ns);
    const auto found = earlier.find(file.path);
    if (found != earlier.end() && found->second == file.stamp) continue;
    scan.changes.push_back({.path = std::move(file.path), .mtime_ns = file.mtime_ns});
  }
  return scan;
}

// Each method that returns a bool returns false if the lender must not read the directory.
class AccountScan {
 public:
  AccountScan(LocalPaths paths, const std::string& account) : paths_(std::move(paths)), root_("/" + account + "/") {}

  bool add_named(const std::string& path) { return (path.empty() || is_passable(path)) && add_followed(path); }

  bool add_directories() {
    while (!directories_.empty()) {
      const std::string directory = std::move(directories_.back());
      directories_.pop_back();
      if (!add_entries(directory)) return false;
    }
    return true;
  }

  // The attributes of a network volume can be outdated, so its stamps are made to differ in every scan.
  std::vector<ScannedFile> take_files() {
    const auto salt = static_cast<uint64_t>(paths_.root().is_local() ? 0 : Clock::system().wall_ns());
    for (ScannedFile& file : files_) file.stamp ^= salt;
    return std::move(files_);
  }

 private:
  // Also adds all files below a link to a directory, because the lender enters it from OpenViking 0.5.9 on.
  bool add_link(const std::string& path, ino_t link) {
    if (!open_links_.insert(link).second) return false;  // a loop
    std::vector<std::string> outer = std::exchange(directories_, {});
    const bool is_readable = add_followed(path) && add_directories();
    directories_ = std::move(outer);
    open_links_.erase(link);
    return is_readable;
  }

  bool add_followed(const std::string& path) {
    const Result<Path> in_mount = Path::parse(root_ + path);
    if (!in_mount) return false;
    TrackedCall call{.ctx = context_};
    const Result<struct stat> status = paths_.stat_path(call, *in_mount);
    if (!status) return status.error().code == ErrorCode::not_found;
    if (call.flags.aliased) {
      const Result<Path> target = paths_.real_path(context_, *in_mount);
      if (!target || is_reserved_path(*target)) return false;
    }
    return add(path, *status);
  }

  bool add_entries(const std::string& directory) {
    const Result<Path> in_mount = Path::parse(root_ + directory);
    if (!in_mount) return false;
    TrackedCall call{.ctx = context_};
    const Result<OpenedPath> opened = paths_.open(call, *in_mount, O_RDONLY | O_DIRECTORY);
    if (!opened) return opened.error().code == ErrorCode::not_found;
    const std::string prefix = directory.empty() ? "" : directory + "/";
    DirReader reader(paths_.files(), opened->fd.get());
    while (const char* name = reader.next()) {
      if (!is_skipped_by_lender(name) && !add_entry(opened->fd.get(), name, prefix + name)) return false;
    }
    return reader.error() == 0;
  }

  bool add_entry(int dir_fd, const char* name, std::string path) {
    if (!is_passable(name)) return false;
    struct stat status = {};
    const int result = paths_.files().fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW);
    if (result < 0) return result == -ENOENT;
    return S_ISLNK(status.st_mode) ? add_link(path, status.st_ino) : add(std::move(path), status);
  }

  bool add(std::string path, const struct stat& status) {
    if (S_ISDIR(status.st_mode)) {
      directories_.push_back(std::move(path));
      return true;
    }
    files_.push_back({.path = std::move(path),
                      .stamp = hash64(version_of(status)),
                      .mtime_ns = to_ns(status.st_mtim),
                      .ctime_ns = to_ns(status.st_ctim)});
    return S_ISREG(status.st_mode);
  }

  const Context context_{};
  const LocalPaths paths_;
  const std::string root_;
  std::vector<std::string> directories_;  // whose entries are still to be added
  std::unordered_set<ino_t> open_links_;  // through which the scan has reached those directories
  std::vector<ScannedFile> files_;
};

}  // namespace

bool is_own_file(std::string_view path) {
  for (size_t slash = path.find('/'); slash != std::string_view::npos; slash = path.find('/')) {
    if (is_own_name(path.substr(0, slash))) return true;
    path.remove_prefix(slash + 1);
  }
  return is_own_name(path);
}

bool ends_with_white_space(std::string_view path) {
  const std::string_view trimmed = openviking::trim_path(path);
  return trimmed.empty() ? !path.empty() : !path.ends_with(trimmed);
}

std::optional<DirectoryScan> scan_for_lender(const std::string& local_dir, const std::string& account,
                                             const std::vector<std::string>& paths, std::string_view earlier_record) {
  // A relative path may name another directory by now, because the working directory can change after the mount.
  if (!local_dir.starts_with('/')) return std::nullopt;
  Result<LocalPaths> opened = LocalPaths::open(PosixFiles::system(), local_dir, Path());
  if (!opened) return std::nullopt;
  AccountScan scan(*std::move(opened), account);
  for (const std::string& path : paths) {
    if (!scan.add_named(path) || !scan.add_directories()) return std::nullopt;
  }
  return compare(scan.take_files(), paths, earlier_record);
}

}  // namespace ragfs::python
