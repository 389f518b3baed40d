// DirectoryWatcher: reports the changes in a local directory tree, using inotify.
//
// It calls two handlers. on_change receives the changed paths. on_state says whether every directory is watched.
// While that is so, every change is reported after it has happened, with these exceptions:
// - writes through mmap() or through another hard link, and new mount points;
// - changes of the temporary files and lock files of RAGFS.
//
// Like localfs, a watcher opens its root directory only once. It fails if that directory is no longer at its path.
// After a failure, it passes the reason to on_state and tries again later. It does not try again if it could not open
// the root or start its thread. After lost events, it scans the tree again at once.
// Thread safety: the handlers run in the constructor or on the watcher's own thread, one at a time. The object belongs
// to one thread at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "ragfs/coordination/watch/watch_budget.h"
#include "ragfs/path.h"

namespace ragfs {

struct WatchHandlers {
  // `file`: a file was created, modified, removed or moved away, or its attributes have changed.
  // `renamed_into_place`: a file was moved to the path.
  // `directory`: anything at or below the path may have changed. A new symlink is also reported this way.
  // `directory_attributes`: the same, because of new permissions or times, but the directory has not moved.
  enum class Change : uint8_t { file, renamed_into_place, directory, directory_attributes };
  // `path` is relative to the root. Returns false to receive the event again in 1 ms.
  // The cache does so while the path has an open intent.
  std::function<bool(PathView path, Change change)> on_change;
  // `reason` says why changes may be missed; "" = every directory is watched. Called only if the state differs.
  std::function<void(std::string reason)> on_state;
};

struct WatchOptions {
  WatchLimits limits;
  int64_t retry_ms = 60'000;  // after a failure
};

class DirectoryWatcher {
 public:
  // Watches the first 1,000 directories and calls on_state before it returns. The rest are added in the background.
  DirectoryWatcher(std::string root, WatchHandlers handlers, WatchOptions options = {});
  // No handler runs afterwards.
  ~DirectoryWatcher();
  // For a child of fork(). Afterwards, the object must be neither used nor destroyed.
  void abandon_in_child() noexcept;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs
