// WatchedTree: an inotify instance with a watch on every directory of a tree. It turns events into changed paths.
//
// A directory is watched before it is listed, and before its children. Each subdirectory is therefore either found by
// the listing or reported by an event. Symlinks are not followed. After any error, the object must be discarded.
// Thread safety: not thread-safe.
#pragma once

#include <sys/inotify.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>

#include "ragfs/coordination/watch/directory_watcher.h"

namespace ragfs {

using ChangeSet = std::set<std::pair<Path, WatchHandlers::Change>>;

// Returns the size in bytes of the events that are queued in the inotify instance `fd`. Returns 0 for another kind of
// descriptor.
int queued_event_bytes(int fd);

class WatchedTree {
 public:
  // Creates the inotify instance. Nothing is watched until scan() is called. `root_fd` must outlive the result.
  // Errors: full (an inotify limit is reached), system errors.
  static Result<std::unique_ptr<WatchedTree>> open(int root_fd, const WatchLimits& limits);

  // The inotify descriptor, which is readable while events are queued.
  int fd() const { return inotify_.get(); }
  // False if a directory still has to be watched and listed by scan().
  bool is_complete() const { return unscanned_.empty(); }
  // Watches and lists up to `max_directories` of the directories that are not scanned yet.
  // Errors: full (an inotify limit is reached), not_supported (the file system does not report changes), system errors.
  Result<void> scan(size_t max_directories);
  // Watches the local path `path` and its ancestors, so that moving or removing any of them causes an event.
  // Directories that this process cannot read are skipped.
  void watch_ancestors(const std::string& path);
  // Whether an event for the root or for one of its ancestors may have been read since the last call.
  bool take_ancestor_event() { return std::exchange(has_ancestor_event_, false); }
  // Reads the queued inotify events, and adds their paths to `changes`, without blocking. Returns false if events were
  // lost. `queued_bytes` is a result of queued_event_bytes().
  bool read_events(int queued_bytes, ChangeSet& changes);
  // Reads a few events, and never accesses the disk. Returns true if no event is left, and all were those of lock files
  // and temporary files, which report no change. Other events are kept for read_events().
  bool skip_helper_events();
  bool has_kept_events() const { return !kept_events_.empty(); }

 private:
  using Watches = std::map<std::string, int, std::less<>>;

  WatchedTree(int root_fd, const WatchLimits& limits) : root_fd_(root_fd), budget_(limits) {}
  bool handle_events(std::string_view records, ChangeSet& changes);
  // Updates moved_temp_files_ with an event for which is_helper_event() is true.
  void note_helper_event(const inotify_event& event, std::string_view name);
  Result<void> scan_directory(const Path& path);
  Result<void> add_watch(const Path& path, int fd);
  Result<void> queue_children(const Path& path, int fd);
  void remove_watch(Watches::iterator watch);
  void remove_subtree(const Path& path);
  void handle_event(const Path& directory, const inotify_event& event, std::string_view name, ChangeSet& changes);
  WatchHandlers::Change change_of_file(const Path& path, const inotify_event& event);

  const int root_fd_;
  WatchBudget budget_;
  OwnedFd inotify_;
  ForkGuard fork_guard_;
  bool has_ancestor_event_ = false;
  std::string kept_events_;  // The records that skip_helper_events() has read but not handled.
  // The directories that are still to be scanned. budget_ also limits the length of this queue.
  std::deque<Path> unscanned_{Path()};
  Watches watches_;  // The watch descriptor of each path.
  // The paths of each watch descriptor. One watched directory can have several paths: with bind mounts, or after a move
  // whose event has not been handled yet.
  std::unordered_multimap<int, Path> paths_;
  // RAGFS writes a file by renaming a temporary file into place, and closes the file afterwards. These two sets track
  // such a file through its events, so that the close is not reported as a write by another program.
  std::set<uint32_t> moved_temp_files_;  // The inotify cookies of renames whose IN_MOVED_TO is still to come.
  // The files that were renamed into place, and whose close is still to come.
  std::set<Path> unclosed_files_;
};

}  // namespace ragfs
