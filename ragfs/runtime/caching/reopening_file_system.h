// ReopeningFileSystem: forwards each call to the CachedFileSystem of one mount, and replaces that object when
// necessary.
//
// In a local directory, a read first waits for the queued inotify events. If another directory has taken the place of
// the root, the call opens a cache for the new backend identity.
// A child has none of the threads, connections and locks of its parent's cache. It leaks that cache, and its first call
// opens a new one, which joins the invalidation log like any other process.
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

// The parts of a mount that belong to one process.
struct ReopenableParts {
  std::shared_ptr<CachedFileSystem> file_system;
  std::shared_ptr<TreeWatch> watch;  // nullptr unless the mount caches a watched local directory
  uint64_t root_changes = 0;         // LocalRoot::changes() before these parts were opened
  bool is_non_local = false;         // ReopeningFileSystem::is_non_local() at that time
};

class ReopeningFileSystem final : public ForwardingFileSystem<ReopeningFileSystem> {
 public:
  // `root` belongs to `backend`; nullptr unless that is a localfs.
  ReopeningFileSystem(std::shared_ptr<FileSystem> backend, LocalRoot* root, ReopenableParts parts,
                      std::function<ReopenableParts()> reopen);

  // Blocks if the cache must be opened again. Otherwise it makes no system call.
  std::shared_ptr<CachedFileSystem> cache();
  // Whether each read first learns of the changes by other programs.
  bool is_watched();
  // Whether the directory is known to have files on a non-local file system, which turns the cache off.
  bool is_non_local() const;
  // Stops serving hits, watching the directory and prefetching. Mutations are still announced.
  void stop_caching(Deadline deadline);

 private:
  friend ForwardingFileSystem;  // its inner() is the backend, which supplies only traits() and proves_content()
  using Pin = StripedSnapshot<ReopenableParts>::Pin;

  auto forward(Operation operation, const Context&, const auto& call) {
    if (!may_hit(operation) || root_ != nullptr || is_inherited_.load(std::memory_order_acquire)) prepare(operation);
    return call(*parts_.pin()->file_system);
  }
  auto try_forward(Operation, const auto& call) {
    const Pin parts = parts_.pin();
    return is_ready(*parts) ? call(*parts->file_system) : decltype(call(*inner_))();
  }

  // Whether the cache may answer the call. The others always reach the backend.
  static constexpr bool may_hit(Operation operation) {
    return operation == Operation::read || operation == Operation::read_dir || operation == Operation::stat ||
           operation == Operation::exists || operation == Operation::read_dirs_below || operation == Operation::tree ||
           operation == Operation::glob || operation == Operation::grep;
  }
  void prepare(Operation operation);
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
  std::atomic<bool> is_inherited_{false};  // in a child before its first call; the parts are then empty
  const ForkGuard fork_guard_;
};

extern template class ForwardingFileSystem<ReopeningFileSystem>;

}  // namespace ragfs
