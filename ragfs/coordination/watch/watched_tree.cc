#include "ragfs/coordination/watch/watched_tree.h"

#include <dirent.h>
#include <fmt/format.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <array>
#include <climits>
#include <cstring>
#include <filesystem>
#include <vector>

#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// IN_CLOSE_WRITE is included because it is the only event that a write through mmap() causes.
constexpr uint32_t kWatchedEvents = IN_CREATE | IN_DELETE | IN_MODIFY | IN_CLOSE_WRITE | IN_ATTRIB | IN_MOVED_FROM |
                                    IN_MOVED_TO | IN_MOVE_SELF | IN_EXCL_UNLINK;
constexpr size_t kBufferBytes = 32 * 1024;

// Recognizes the temporary files of ragfs/backends/local/temp_files.h. Their events can be ignored, because no RAGFS
// path can refer to such a name. In the pattern, "x" stands for a hexadecimal digit.
bool is_temp_file_name(std::string_view name) {
  constexpr std::string_view kPattern = ".ragfs-tmp-xxxxxxxx-xxxxxxxx-xxxxxxxxxxxxxxxx";
  if (name.starts_with(kDirectoryLock)) name.remove_prefix(kDirectoryLock.size());
  return std::ranges::equal(name, kPattern, [](char actual, char expected) {
    return expected == 'x' ? std::string_view("0123456789abcdef").contains(actual) : actual == expected;
  });
}

bool is_helper_event(const inotify_event& event, std::string_view name) {
  return is_temp_file_name(name) || ((event.mask & IN_ISDIR) == 0 && is_lock_file_name(name));
}

// Moves the first event of `records` to `event`, and returns its name.
std::string_view take_event(std::string_view& records, inotify_event& event) {
  std::memcpy(&event, records.data(), sizeof event);
  const std::string_view name = event.len == 0 ? "" : records.data() + sizeof event;
  records.remove_prefix(sizeof event + event.len);
  return name;
}

// Remembers in `files` that a further inotify event is expected for `file`, such as its close after a rename. That
// event may never come, so the set is cleared when it is full. Forgetting a file costs at most one cache miss.
template <typename T>
void await_next_event(std::set<T>& files, const T& file) {
  constexpr size_t kMaxFiles = 1024;
  if (files.size() >= kMaxFiles) files.clear();
  files.insert(file);
}

std::string relative_name(const Path& path) { return path.view().is_root() ? "." : path.text().substr(1); }

bool has_type(int directory_fd, const char* name, mode_t type) {
  struct stat status = {};
  return ::fstatat(directory_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0 && (status.st_mode & S_IFMT) == type;
}

std::unexpected<Error> scan_failure(int sys_errno, const Path& path) {
  return std::unexpected(error_from_errno(sys_errno, "the directory " + path.text()));
}

}  // namespace

Result<std::unique_ptr<WatchedTree>> WatchedTree::open(int root_fd, const WatchLimits& limits) {
  std::unique_ptr<WatchedTree> tree(new WatchedTree(root_fd, limits));
  RAGFS_RETURN_IF_ERROR(tree->budget_.reserve_instance());
  const DeferFork defer_fork;
  tree->inotify_ = OwnedFd(PosixFiles::system(), ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  if (!tree->inotify_) {
    if (errno != EMFILE) return std::unexpected(error_from_errno(errno, "inotify"));
    return fail(ErrorCode::full, "no inotify instance is left. Raise fs.inotify.max_user_instances or ulimit -n.");
  }
  if (int bytes = 0; ::ioctl(tree->fd(), FIONREAD, &bytes) != 0) {
    return std::unexpected(error_from_errno(errno, "FIONREAD of inotify"));
  }
  tree->fork_guard_ = close_on_fork(tree->fd());
  return tree;
}

int queued_event_bytes(int fd) {
  int bytes = 0;
  return ::ioctl(fd, FIONREAD, &bytes) == 0 ? bytes : 0;
}

void WatchedTree::watch_ancestors(const std::string& path) {
  std::error_code error;
  for (std::filesystem::path at : {std::filesystem::path(path), std::filesystem::canonical(path, error)}) {
    for (; at.has_relative_path(); at = at.parent_path()) {
      // For a symlink, watch IN_ATTRIB to detect its removal. The link count changes at once, while IN_DELETE_SELF is
      // sent only after the last user has released the symlink.
      const uint32_t removal = has_type(AT_FDCWD, at.c_str(), S_IFLNK) ? IN_ATTRIB : IN_DELETE_SELF;
      ::inotify_add_watch(inotify_.get(), at.c_str(), IN_MOVE_SELF | removal | IN_DONT_FOLLOW | IN_MASK_ADD);
    }
  }
}

Result<void> WatchedTree::scan(size_t max_directories) {
  for (size_t count = 0; count < max_directories && !unscanned_.empty(); ++count) {
    const Path path = std::move(unscanned_.front());
    unscanned_.pop_front();
    // Skip a directory whose parent is no longer watched, because the parent was removed in the meantime. If the parent
    // is created again, the parent's scan finds this directory again.
    if (!path.view().is_root() && !watches_.contains(std::string(path.view().parent().text()))) continue;
    RAGFS_RETURN_IF_ERROR(scan_directory(path));
  }
  return {};
}

Result<void> WatchedTree::scan_directory(const Path& path) {
  const std::string name = relative_name(path);
  const OwnedFd fd(PosixFiles::system(),
                   ::openat(root_fd_, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!fd) {
    const int error = errno;
    // Two errors are harmless. If the directory is gone, the parent's watch reports that. If this process may not enter
    // the directory, it cannot read or cache any file in it, so the directory needs no watch.
    const bool harmless = error == ENOENT || error == ENOTDIR || error == ELOOP ||
                          (error == EACCES && ::faccessat(root_fd_, name.c_str(), X_OK, AT_EACCESS) != 0);
    if (harmless && !path.view().is_root()) return {};
    return scan_failure(error, path);
  }
  if (!is_on_local_file_system(fd.get())) {
    return fail(ErrorCode::not_supported,
                fmt::format("the directory {} is on a file system that does not report changes, such as NFS or FUSE",
                            path.text()));
  }
  RAGFS_RETURN_IF_ERROR(add_watch(path, fd.get()));
  return queue_children(path, fd.get());
}

Result<void> WatchedTree::add_watch(const Path& path, int fd) {
  RAGFS_RETURN_IF_ERROR(budget_.reserve_watches(watches_.size() + 1));
  // inotify accepts only a path, and no descriptor. Use the descriptor's path in /proc, so that the watch is on the
  // same directory that is listed next, even if that directory is being moved.
  const std::string link = fmt::format("/proc/self/fd/{}", fd);
  const int watch = ::inotify_add_watch(inotify_.get(), link.c_str(), kWatchedEvents);
  if (watch < 0) {
    if (errno == ENOSPC) return fail(ErrorCode::full, "no inotify watch is left. Raise fs.inotify.max_user_watches.");
    return std::unexpected(error_from_errno(errno, link));
  }
  if (const auto known = watches_.find(path.text()); known != watches_.end()) {
    if (known->second == watch) return {};
    remove_watch(known);
  }
  watches_.emplace(path.text(), watch);
  paths_.emplace(watch, path);
  return {};
}

Result<void> WatchedTree::queue_children(const Path& path, int fd) {
  alignas(dirent64) std::array<char, kBufferBytes> buffer;
  while (true) {
    const ssize_t size = PosixFiles::system().getdents64(fd, buffer.data(), buffer.size());
    if (size == 0 || size == -ENOENT) return {};
    if (size < 0) return scan_failure(static_cast<int>(-size), path);
    for (const char* record = buffer.data(); record < buffer.data() + size;) {
      uint16_t length = 0;
      std::memcpy(&length, record + offsetof(dirent64, d_reclen), sizeof length);
      const char type = record[offsetof(dirent64, d_type)];
      const char* const name = record + offsetof(dirent64, d_name);
      record += length;
      if (type != DT_DIR && (type != DT_UNKNOWN || !has_type(fd, name, S_IFDIR))) continue;
      // join() rejects "." and "..", and paths that are too long to be read.
      if (Result<Path> child = Path::join(path, name)) unscanned_.push_back(std::move(*child));
    }
    RAGFS_RETURN_IF_ERROR(budget_.reserve_watches(unscanned_.size()));
  }
}

void WatchedTree::remove_watch(Watches::iterator watch) {
  const auto [first, last] = paths_.equal_range(watch->second);
  paths_.erase(std::find_if(first, last, [&](const auto& entry) { return entry.second.text() == watch->first; }));
  if (!paths_.contains(watch->second)) ::inotify_rm_watch(inotify_.get(), watch->second);
  watches_.erase(watch);
}

void WatchedTree::remove_subtree(const Path& path) {
  if (const auto own = watches_.find(path.text()); own != watches_.end()) remove_watch(own);
  const std::string prefix = path.text() + "/";
  for (auto next = watches_.lower_bound(prefix); next != watches_.end() && next->first.starts_with(prefix);) {
    remove_watch(next++);
  }
}

WatchHandlers::Change WatchedTree::change_of_file(const Path& path, const inotify_event& event) {
  using Change = WatchHandlers::Change;
  const bool awaited_close = unclosed_files_.erase(path) > 0;
  if ((event.mask & IN_MOVED_TO) != 0) {
    if (moved_temp_files_.erase(event.cookie) > 0) await_next_event(unclosed_files_, path);
    return Change::renamed_into_place;
  }
  if ((event.mask & IN_CLOSE_WRITE) == 0) return Change::file;
  // RAGFS writes a temporary file, renames it into place, and then closes it. Report that close as `renamed_into_place`
  // once more, because `closed` would suggest a write through mmap(). Do not drop the event: the kernel merges
  // consecutive equal events, so it may also stand for a close by another program.
  return awaited_close ? Change::renamed_into_place : Change::closed;
}

void WatchedTree::handle_event(const Path& directory, const inotify_event& event, std::string_view name,
                               ChangeSet& changes) {
  using Change = WatchHandlers::Change;
  const uint32_t mask = event.mask;
  if (name.empty()) {
    // The event concerns the watched directory itself. Handle it only for the root, because for any other directory,
    // the parent's watch reports the same change.
    if (directory.view().is_root()) has_ancestor_event_ = true;  // The root may have moved.
    if (directory.view().is_root() && (mask & IN_ATTRIB) != 0) {
      unscanned_.push_back(directory);
      changes.emplace(directory, Change::directory_attributes);
    }
    return;
  }
  const bool is_directory = (mask & IN_ISDIR) != 0;
  if (is_helper_event(event, name)) return note_helper_event(event, name);
  const Result<Path> path = Path::join(directory, name);
  if (!path) return;
  if (is_directory) {
    // Scan the path again after every event except a deletion. Even after a directory was moved away, its name may
    // refer to another directory, as with RENAME_EXCHANGE. After IN_ATTRIB, new permissions may make more directories
    // readable.
    if ((mask & IN_ATTRIB) == 0) remove_subtree(*path);
    if ((mask & IN_DELETE) == 0) unscanned_.push_back(*path);
  }
  // Report a new symlink like a directory, because paths below the symlink may now exist.
  const bool is_new_link = !is_directory && (mask & (IN_CREATE | IN_MOVED_TO)) != 0 &&
                           has_type(root_fd_, relative_name(*path).c_str(), S_IFLNK);
  const Change directory_change = (mask & IN_ATTRIB) != 0 ? Change::directory_attributes : Change::directory;
  changes.emplace(*path, is_directory || is_new_link ? directory_change : change_of_file(*path, event));
}

void WatchedTree::note_helper_event(const inotify_event& event, std::string_view name) {
  if ((event.mask & IN_MOVED_FROM) != 0 && is_temp_file_name(name)) await_next_event(moved_temp_files_, event.cookie);
  if ((event.mask & IN_MOVED_TO) != 0) moved_temp_files_.erase(event.cookie);
}

bool WatchedTree::skip_helper_events() {
  constexpr size_t kMaxEventBytes = sizeof(inotify_event) + NAME_MAX + 1;
  std::array<char, 4096> buffer;
  if (has_kept_events()) return false;
  kept_events_.reserve(buffer.size());  // before the read, so that a failed allocation loses no event
  const ssize_t size = ::read(fd(), buffer.data(), buffer.size());
  if (size < 0) return errno == EAGAIN;
  kept_events_.assign(buffer.data(), static_cast<size_t>(size));
  for (std::string_view records = kept_events_; !records.empty();) {
    inotify_event event;
    const std::string_view name = take_event(records, event);
    if (!is_helper_event(event, name)) return false;
    note_helper_event(event, name);  // read_events() may repeat this, with the same result
  }
  kept_events_.clear();
  return static_cast<size_t>(size) + kMaxEventBytes <= buffer.size();  // otherwise the next event may not have fit
}

bool WatchedTree::read_events(int queued_bytes, ChangeSet& changes) {
  if (has_kept_events() && !handle_events(std::exchange(kept_events_, {}), changes)) return false;
  std::array<char, kBufferBytes> buffer;
  for (ssize_t left = queued_bytes; left > 0;) {
    const ssize_t size = ::read(fd(), buffer.data(), buffer.size());
    if (size <= 0 || !handle_events({buffer.data(), static_cast<size_t>(size)}, changes)) return false;
    left -= size;
  }
  return true;
}

bool WatchedTree::handle_events(std::string_view records, ChangeSet& changes) {
  // The paths of an event's watch are copied into this vector, because handling the event can remove them from paths_.
  std::vector<Path> directories;
  while (!records.empty()) {
    inotify_event event;
    const std::string_view name = take_event(records, event);
    if ((event.mask & (IN_Q_OVERFLOW | IN_UNMOUNT)) != 0) return false;
    directories.clear();
    for (auto [next, last] = paths_.equal_range(event.wd); next != last; ++next) directories.push_back(next->second);
    if (directories.empty() && (event.mask & IN_IGNORED) == 0) has_ancestor_event_ = true;
    for (const Path& directory : directories) handle_event(directory, event, name, changes);
  }
  return budget_.reserve_watches(unscanned_.size()).has_value();
}

}  // namespace ragfs
