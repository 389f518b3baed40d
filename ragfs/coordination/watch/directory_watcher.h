// DirectoryWatcher: reports the changes in a local directory tree, using inotify.
//
// Thread safety: the handlers run on the watcher's own thread. The object belongs to one thread at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "ragfs/path.h"

namespace ragfs {

struct WatchHandlers {
  enum class Change : uint8_t { file, renamed_into_place, directory };
  // `path` is relative to the root. Returns false to receive the event again in 1 ms, because the path has an open
  // intent.
  std::function<bool(PathView path, Change change)> on_change;
  // `reason` says why changes may be missed; "" = every directory is watched.
  std::function<void(std::string reason)> on_state;
};

class DirectoryWatcher {
 public:
  // Reports failures through on_state.
  DirectoryWatcher(std::string root, WatchHandlers handlers);
  // No handler runs afterwards.
  ~DirectoryWatcher();
  // For a child of fork(). Afterwards, the object must be neither used nor destroyed.
  void abandon_in_child() noexcept;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs
