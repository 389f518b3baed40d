// DirectoryWatcher: reports the changes in a local directory tree, using inotify.
//
// Its handler on_change receives the changed paths. on_state says whether every directory is watched.
// While that is so, every change is reported after it has happened, with these exceptions:
// - writes through mmap(), until the file is unmapped and closed;
// - writes through another hard link, and new mount points;
// - changes of the temporary files and lock files of RAGFS.
//
// Changes that follow each other are reported together every 30 ms, or when catch_up() asks for them.
// Like localfs, a watcher keeps its root directory open. It fails if that directory is no longer at its path.
// After a failure, it passes the reason to on_state and tries again later, unless it could not start its thread.
// After lost events, it scans the tree again at once.
// Thread safety: the handlers run in the constructor or on the watcher's own thread, one at a time. The methods may be
// called from any other thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/context.h"
#include "ragfs/coordination/startup_phase.h"
#include "ragfs/coordination/watch/watch_budget.h"
#include "ragfs/path.h"

namespace ragfs {

struct WatchHandlers {
  // `file`: a file was created, modified, removed or moved away, or its attributes have changed.
  // `renamed_into_place`: a file was moved to the path.
  // `closed`: a file that was open for writing was closed. mmap() may have changed it, even without changing its times.
  // `directory`: anything at or below the path may have changed. A new symlink is also reported this way.
  // `directory_attributes`: the same, because of new permissions or times, but the directory has not moved.
  enum class Change : uint8_t { file, renamed_into_place, closed, directory, directory_attributes };
  // `path` is relative to the root. Returns false to receive the event again within 30 ms.
  // The cache does so while the path has an open intent.
  std::function<bool(PathView path, Change change)> on_change;
  // `reason` says why changes may be missed; "" = every directory is watched. Called only if the state differs.
  std::function<void(std::string reason, StartupPhase startup)> on_state;
  // Optional. Returns a directory above `path` below which on_change defers everything, as during a recursive removal.
  // If many changes are deferred, those below it are replaced by one `directory_attributes`.
  std::function<std::optional<Path>(PathView path)> busy_directory = {};
  // Optional; called from any thread. While it returns the same value, other than 0, deferred changes stay deferred.
  std::function<uint64_t()> log_position = {};
};

struct WatchOptions {
  WatchLimits limits;
  int64_t retry_ms = 60'000;  // after a failure
  // Optional. Whether the directory that the root's path leads to is the one to watch.
  std::function<bool(int directory_fd)> is_root = {};
};

class DirectoryWatcher {
 public:
  // Watches the first 1,000 directories and calls on_state before it returns. The rest are added in the background.
  DirectoryWatcher(std::string root, WatchHandlers handlers, WatchOptions options = {});
  // No handler runs afterwards.
  ~DirectoryWatcher();

  // `unwatched`: on_state has received a reason. `behind`: changes may still be unreported.
  enum class Progress : uint8_t { current, unwatched, behind };
  // Waits at most `timeout_ms` until on_change has seen all events that the kernel has queued. If there is none, it
  // makes one system call and takes no lock.
  Progress catch_up(int64_t timeout_ms);
  // For an event loop. Waits at most 1 ms. After a timeout, as on a slow disk, it does not wait again until the watcher
  // has answered a request within that time.
  Progress try_catch_up();
  // Whether every directory is watched. Does not wait.
  bool is_watching() const;
  // For a child of fork(). Afterwards, the object must be neither used nor destroyed.
  void abandon_in_child() noexcept;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs
