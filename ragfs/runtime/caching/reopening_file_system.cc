#include "ragfs/runtime/caching/reopening_file_system.h"

#include <utility>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/slack.h"
#include "ragfs/runtime/caching/tree_watch.h"

namespace ragfs {
namespace {

using WatchProgress = DirectoryWatcher::Progress;

constexpr int64_t kCatchUpMs = 1'000;

WatchProgress catch_up(const ReopenableParts& parts) {
  return parts.watch == nullptr ? WatchProgress::unwatched : parts.watch->catch_up(with_slack(kCatchUpMs));
}

// True if the watcher proves that the root directory has not been replaced. A watcher stops when its path leads to
// another directory, so a running watcher is such a proof, but only for its own path. A second mount may share the
// watcher and reach the directory by another path.
bool proves_same_root(const ReopenableParts& parts, WatchProgress progress, const LocalRoot& root) {
  return progress == WatchProgress::current && parts.watch->directory() == root.path();
}

}  // namespace

ReopeningFileSystem::ReopeningFileSystem(std::shared_ptr<FileSystem> backend, LocalRoot* root, ReopenableParts parts,
                                         std::function<ReopenableParts()> reopen)
    : ForwardingFileSystem(std::move(backend)),
      root_(root),
      reopen_(std::move(reopen)),
      parts_(std::make_shared<const ReopenableParts>(std::move(parts))),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
        is_inherited_ = true;
        abandon(&mutex_);
        std::construct_at(&parts_, std::make_shared<const ReopenableParts>());
      }) {}

bool ReopeningFileSystem::is_outdated(const ReopenableParts& parts) const {
  if (parts.file_system == nullptr) return true;
  if (root_ == nullptr) return false;
  return root_->changes() != parts.root_changes || (is_non_local() && !parts.is_non_local);
}

bool ReopeningFileSystem::is_non_local() const { return root_ != nullptr && !root_->is_local(); }

void ReopeningFileSystem::reopen_if_outdated() {
  if (!is_outdated(*parts_.pin())) return;
  const MutexLock lock(mutex_);
  ReopenableParts old = *parts_.pin();
  if (!is_outdated(old)) return;
  if (old.file_system != nullptr) {
    old.file_system->set_enabled(false);  // Its cache keys belong to the previous directory.
    // Release the watch before reopening. It has stopped, and if the same directory is opened again, the new parts must
    // not get this stopped watch from the ProcessCache.
    old.watch = nullptr;
    parts_.replace(std::make_shared<const ReopenableParts>(old));
  }
  parts_.replace(std::make_shared<const ReopenableParts>(reopen_()));
  is_inherited_.store(false, std::memory_order_release);
}

void ReopeningFileSystem::prepare(Operation operation) {
  if (root_ != nullptr) {
    const Pin parts = parts_.pin();
    // If this process has just created or moved a directory, handle its inotify event before the write. That event
    // invalidates the directory's whole subtree. If it came after the write, it would invalidate the written file's
    // entry too, and the next read would miss.
    if (operation == Operation::write && root_->take_new_directory()) (void)catch_up(*parts);
    const WatchProgress progress = may_hit(operation) ? catch_up(*parts) : WatchProgress::unwatched;
    if (progress == WatchProgress::behind) parts->file_system->require_revalidation(PathView());
    if (!proves_same_root(*parts, progress, *root_)) root_->follow();
  }
  reopen_if_outdated();
}

void ReopeningFileSystem::handle_own_events(const ReopenableParts& parts) {
  if (parts.watch != nullptr) parts.watch->handle_own_events();
}

bool ReopeningFileSystem::try_catch_up(const ReopenableParts& parts) const {
  if (!parts.file_system->enabled()) return false;
  if (parts.watch != nullptr) {
    // If the watcher cannot prove that the root is unchanged, refuse the non-blocking call. Looking up the root instead
    // could block the caller's event loop on a stalled disk.
    return proves_same_root(parts, parts.watch->try_catch_up(), *root_) && !is_outdated(parts);
  }
  // Without a watcher, only a short-lived process has a current view of the log and so can serve hits. Other processes
  // return here, before the lookup of the root.
  if (!parts.file_system->coordinator().is_current()) return false;
  root_->follow();
  return !is_outdated(parts);
}

std::shared_ptr<CachedFileSystem> ReopeningFileSystem::cache() {
  reopen_if_outdated();
  return parts_.pin()->file_system;
}

bool ReopeningFileSystem::is_watched() {
  const Pin parts = parts_.pin();
  return parts->watch != nullptr && parts->watch->is_watching();
}

void ReopeningFileSystem::stop_caching(Deadline deadline) {
  ReopenableParts parts;  // the watch is destroyed after the lock is released
  {
    const MutexLock lock(mutex_);
    parts = *parts_.pin();
    if (parts.file_system == nullptr) return;
    parts.file_system->set_enabled(false);
    if (parts.watch != nullptr) {
      parts_.replace(std::make_shared<const ReopenableParts>(
          ReopenableParts{parts.file_system, nullptr, parts.root_changes, parts.is_non_local}));
    }
  }
  (void)parts.file_system->stop_prefetch(deadline);
}

template class ForwardingFileSystem<ReopeningFileSystem>;

}  // namespace ragfs
