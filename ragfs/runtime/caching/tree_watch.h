// TreeWatch: tells the cache about the changes that other programs make in a local directory tree.
//
// All cached mounts of the tree in one ProcessCache share one TreeWatch. While it cannot watch every directory, each
// hit is revalidated. A child of fork() must neither use nor destroy its parent's TreeWatch.
// Thread-safety: all methods may be called from any thread. The handlers run on the watcher's thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backend.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/coordination/watch/directory_watcher.h"

namespace ragfs {

class TreeWatch {
 public:
  // `backend` must have a local root.
  TreeWatch(const std::shared_ptr<Backend>& backend, std::shared_ptr<CacheCore> core);

  const std::string& directory() const { return directory_; }
  DirectoryWatcher::Progress catch_up(int64_t timeout_ms) { return watcher_.catch_up(timeout_ms); }
  DirectoryWatcher::Progress try_catch_up() { return watcher_.try_catch_up(); }
  void handle_own_events() { watcher_.handle_own_events(); }
  bool is_watching() const { return watcher_.is_watching(); }

 private:
  WatchHandlers handlers();

  const std::shared_ptr<CachedFileSystem> root_;
  const std::string directory_;
  DirectoryWatcher watcher_;
  const ForkGuard fork_guard_;
};

}  // namespace ragfs
