// DirectoryWatcher: reports the changes in a local directory tree, using inotify.
//
// The handler on_change receives the changed paths, and the handler on_state learns whether every directory is watched.
// While every directory is watched, every change is reported after it has happened, with these exceptions:
// - writes through mmap(), until the file is unmapped and closed;
// - writes through another hard link, and new mount points;
// - changes of the temporary files and lock files of RAGFS.
//
// Changes in quick succession are reported together, every 30 ms or when catch_up() asks for them.
// Like localfs, a watcher keeps its root directory open. The watcher fails if that directory is no longer at its path.
// After a failure, the watcher passes the reason to on_state and tries again later, unless it could not start its
// thread. If the kernel has dropped events, the watcher scans the tree again at once.
// Thread safety: the handlers run one at a time: in the constructor, in handle_own_events(), or on the watcher's own
// thread. The methods may be called from any other thread.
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
  // `directory_attributes`: like `directory`, but the cause is new permissions or times, and the directory has not
  // moved.
  enum class Change : uint8_t { file, renamed_into_place, closed, directory, directory_attributes };
  // Receives a change; `path` is relative to the root. The handler can return false to defer the change, and then
  // receives it again within 30 ms. The cache defers a change while a RAGFS mutation of the path has an open intent.
  std::function<bool(PathView path, Change change)> on_change;
  // Called whenever the watcher's state changes. `reason` says why changes may be missed. It is empty if every
  // directory is watched.
  std::function<void(std::string reason, StartupPhase startup)> on_state;
  // Optional. Returns a directory above `path` for which on_change currently defers all changes below it, as during a
  // recursive removal. If many changes are deferred, the watcher replaces all changes below that directory by one
  // `directory_attributes` change.
  std::function<std::optional<Path>(PathView path)> busy_directory = {};
  // Optional, and called from any thread. Returns this process's position in the invalidation log, or 0 if it is
  // unknown. on_change defers a change until the intent of a mutation has ended, which moves that position. While the
  // position is unchanged and not 0, on_change would thus only defer the same changes again, so catch_up() does not
  // wait for the watcher to pass them to on_change once more.
  std::function<uint64_t()> log_position = {};
};

struct WatchOptions {
  WatchLimits limits;
  int64_t retry_ms = 60'000;  // The pause between a failure and the next attempt.
  // Optional. Receives the directory that the watcher has opened at the root's path, and returns whether that is the
  // directory to watch. If it is not, the watcher fails.
  std::function<bool(int directory_fd)> is_root = {};
};

class DirectoryWatcher {
 public:
  // Watches the first 1,000 directories and calls on_state before it returns. The rest are added in the background.
  DirectoryWatcher(std::string root, WatchHandlers handlers, WatchOptions options = {});
  // Stops the watcher. No handler runs after the destructor has returned.
  ~DirectoryWatcher();

  // The result of catch_up(). `current`: on_change has seen all changes so far. `unwatched`: not every directory is
  // watched, and on_state has received the reason. `behind`: the wait has timed out, so some changes may still be
  // unreported.
  enum class Progress : uint8_t { current, unwatched, behind };
  // Waits at most `timeout_ms` until on_change has seen all events that the kernel has queued. If no event is queued,
  // the call makes one system call and takes no lock.
  Progress catch_up(int64_t timeout_ms);
  // Like catch_up(), but waits at most 1 ms, so that an event loop can call it. After a timeout, as on a slow disk,
  // later calls do not wait at all, until the watcher has again answered a catch_up() within 1 ms.
  Progress try_catch_up();
  // Call this after a mutation. Handles the queued events on this thread, so that the next catch_up() need not wait
  // for the watcher's thread. Does nothing if there are many events, or if another thread is handling some.
  void handle_own_events();
  // Whether every directory is watched. Does not wait.
  bool is_watching() const;
  // Call this in a child of fork(). Afterwards, the object must be neither used nor destroyed.
  void abandon_in_child() noexcept;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs
