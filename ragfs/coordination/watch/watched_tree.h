// WatchedTree: an inotify instance with a watch on every directory of a tree. It turns events into changed paths.
//
// A directory is watched before it is listed, and before its children. Each subdirectory is therefore either found by
// the listing or reported by an event. Symlinks are not followed. After any error, the object must be discarded.
// Thread safety: not thread-safe.
#pragma once

#include <sys/inotify.h>

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <unordered_map>
#include <utility>

#include "ragfs/coordination/watch/directory_watcher.h"

namespace ragfs {

using ChangeSet = std::set<std::pair<Path, WatchHandlers::Change>>;

// Returns the size of the events that wait in an inotify instance; 0 for another kind of descriptor.
int queued_event_bytes(int fd);

class WatchedTree {
 public:
  // Watches nothing before scan(). `root_fd` must outlive the result. Errors: full (a limit), system errors.
  static Result<std::unique_ptr<WatchedTree>> open(int root_fd, const WatchLimits& limits);

  // Readable while events are waiting.
  int fd() const { return inotify_.get(); }
  // False if a directory is still to be scanned.
  bool is_complete() const { return unscanned_.empty(); }
  // Watches and lists up to `max_directories`. Errors: full (a limit), not_supported (the file system), system errors.
  Result<void> scan(size_t max_directories);
  // Makes a move or removal of the host path `path` or of its ancestors cause an event, as far as they are readable.
  void watch_ancestors(const std::string& path);
  // Whether such an event may have been read since the last call.
  bool take_ancestor_event() { return std::exchange(has_ancestor_event_, false); }
  // Adds the waiting events to `changes`, without blocking. Returns false if events were lost.
  // `queued_bytes` is a result of queued_event_bytes().
  bool read_events(int queued_bytes, ChangeSet& changes);

 private:
  WatchedTree(int root_fd, const WatchLimits& limits) : root_fd_(root_fd), budget_(limits) {}
  bool handle_events(std::string_view records, ChangeSet& changes);
  Result<void> scan_directory(const Path& path);
  Result<void> add_watch(const Path& path, int fd);
  Result<void> queue_children(const Path& path, int fd);
  void remove_watch(std::map<std::string, int>::iterator watch);
  void remove_subtree(const Path& path);
  void handle_event(const Path& directory, const inotify_event& event, std::string_view name, ChangeSet& changes);
  WatchHandlers::Change change_of_file(const Path& path, const inotify_event& event);

  const int root_fd_;
  WatchBudget budget_;
  OwnedFd inotify_;
  ForkGuard fork_guard_;
  bool has_ancestor_event_ = false;
  std::deque<Path> unscanned_{Path()};  // the budget also limits its length
  std::map<std::string, int> watches_;  // by path
  // A watch has several paths with bind mounts, and while the event of a move is waiting.
  std::unordered_multimap<int, Path> paths_;
  // RAGFS renames a temporary file into place, and then closes it. These follow such files from event to event.
  std::set<uint32_t> moved_temp_files_;  // by the cookie of the rename
  std::set<Path> unclosed_files_;
};

}  // namespace ragfs
