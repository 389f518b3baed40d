// ReopeningFileSystem: forwards each call to the CachedFileSystem of one mount, and replaces that CachedFileSystem when
// it can no longer be used.
//
// Lifetime: CacheManager::wrap() creates one for each mount, and it lives until the mount has been removed and its last
// call has returned. The objects that it replaces during that time are in ReopenableParts.
//
// It replaces them in these cases:
// - A child of fork() has none of the threads, connections and locks of its parent's cache. The child leaks that cache,
//   and its first call opens a new cache, which joins the invalidation log like any other process.
// - Another directory has taken the place of a local root directory. The next call opens a cache for the new backend
//   identity.
// - A local directory turns out to have files on a non-local file system. The mount is reopened with its cache off.
//
// In a local directory, each read also first waits until the queued inotify events have been processed.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

class LocalRoot;
class TreeWatch;

// ReopenableParts: the objects of one mount that a ReopeningFileSystem replaces together. They belong to one process
// and one root directory. They live from the opening or reopening of the mount until the next reopening or the end of
// the mount, and after that until the calls that still use them have returned.
struct ReopenableParts {
  std::shared_ptr<CachedFileSystem> file_system;
  std::shared_ptr<TreeWatch> watch;  // nullptr unless the mount caches a watched local directory
  uint64_t root_changes = 0;         // LocalRoot::changes() before these parts were opened
  bool is_non_local = false;         // ReopeningFileSystem::is_non_local() when these parts were opened
};

class ReopeningFileSystem final : public ForwardingFileSystem<ReopeningFileSystem> {
 public:
  // `root` is the root directory of `backend`, which owns it. It is nullptr unless the backend is a local directory.
  // `reopen` is called to create new parts.
  ReopeningFileSystem(std::shared_ptr<FileSystem> backend, LocalRoot* root, ReopenableParts parts,
                      std::function<ReopenableParts()> reopen);

  // Returns the current CachedFileSystem. Blocks if the cache must be opened again, and otherwise makes no system call.
  std::shared_ptr<CachedFileSystem> cache();
  // True if inotify watches the directory, so that each read first learns of the changes by other programs.
  bool is_watched();
  // Whether the directory is known to have files on a non-local file system, which turns the cache off.
  bool is_non_local() const;
  // Stops serving hits, watching the directory and prefetching. Mutations are still appended to the invalidation log.
  void stop_caching(Deadline deadline);

 private:
  // The base class's inner() is the backend, which is used only for traits() and proves_content().
  friend ForwardingFileSystem;
  using Pin = StripedSnapshot<ReopenableParts>::Pin;

  auto forward(Operation operation, const Context&, const auto& call) {
    if (!may_hit(operation) || root_ != nullptr || is_inherited_.load(std::memory_order_acquire)) prepare(operation);
    const Pin parts = parts_.pin();
    auto result = call(*parts->file_system);
    if (is_often_followed_by_read(operation)) handle_own_events(*parts);
    return result;
  }
  auto try_forward(Operation, const auto& call) {
    const Pin parts = parts_.pin();
    return is_ready(*parts) ? call(*parts->file_system) : decltype(call(*inner_))();
  }

  // True if the cache may answer this operation. All other operations always reach the backend.
  static constexpr bool may_hit(Operation operation) {
    return operation == Operation::read || operation == Operation::read_dir || operation == Operation::stat ||
           operation == Operation::exists || operation == Operation::read_dirs_below || operation == Operation::tree ||
           operation == Operation::glob || operation == Operation::grep;
  }
  // A caller handles the inotify events of these mutations itself, so that its next read does not wait for the watcher.
  static constexpr bool is_often_followed_by_read(Operation operation) {
    return operation == Operation::write || operation == Operation::remove || operation == Operation::copy ||
           operation == Operation::rename;
  }
  void prepare(Operation operation);
  static void handle_own_events(const ReopenableParts& parts);
  // Whether a non-blocking call may use `parts`.
  bool is_ready(const ReopenableParts& parts) const {
    return parts.file_system != nullptr && (root_ == nullptr || try_catch_up(parts));
  }
  bool try_catch_up(const ReopenableParts& parts) const;
  bool is_outdated(const ReopenableParts& parts) const;
  void reopen_if_outdated();

  LocalRoot* const root_;
  const std::function<ReopenableParts()> reopen_;
  Mutex mutex_;  // held while replacing the parts, so that concurrent calls open one cache
  StripedSnapshot<ReopenableParts> parts_;
  std::atomic<bool> is_inherited_{false};  // true in a child of fork() until its first call; parts_ is then empty
  const ForkGuard fork_guard_;
};

extern template class ForwardingFileSystem<ReopeningFileSystem>;

}  // namespace ragfs
