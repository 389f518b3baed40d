#include "ragfs/runtime/caching/tree_watch.h"

#include <optional>
#include <utility>

#include "ragfs/backends/local/local_identity.h"
#include "ragfs/backends/local/local_root.h"
#include "ragfs/fs/backend_file_system.h"

namespace ragfs {
namespace {

// Returns options that make the watcher accept only the backend's own directory as its root. Comparing the device and
// the inode number is enough: the backend keeps its directory open, so no other directory can get that number.
WatchOptions watch_only(const std::string& identity) {
  return {.is_root = [expected = identity_without_birth_time(identity)](int fd) {
    const Result<std::string> found = local_identity(PosixFiles::system(), fd, "");
    return found && identity_without_birth_time(*found) == expected;
  }};
}

std::optional<Path> enclosing_subtree_with_intent(const BackendCacheState& tree, PathView path) {
  while (!path.is_root()) {
    path = path.parent();
    const CachePath at(tree, path);
    if (at.check_own(ObjectKind::subtree, at.view().now()) == Validity::open_intent) return Path(path);
  }
  return std::nullopt;
}

}  // namespace

TreeWatch::TreeWatch(const std::shared_ptr<Backend>& backend, std::shared_ptr<CacheCore> core)
    : root_(std::make_shared<CachedFileSystem>(std::make_shared<BackendFileSystem>(backend), std::move(core),
                                               MountCacheConfig())),
      directory_(backend->services().local_root->path()),
      watcher_(directory_, handlers(), watch_only(backend->traits().identity)),
      fork_guard_([this] { watcher_.abandon_in_child(); }) {
  // Revalidate all entries once, because files may have changed before the first inotify watch was added.
  root_->require_revalidation(PathView());
}

WatchHandlers TreeWatch::handlers() {
  using enum WatchHandlers::Change;
  return {.on_change =
              [this](PathView path, WatchHandlers::Change change) {
                if (change == directory_attributes) {
                  root_->require_revalidation(path);  // unlike on_outside_change(), never waits for an open intent
                  return true;
                }
                if (!root_->on_outside_change(path, change == directory, change == renamed_into_place)) return false;
                if (change == closed) root_->discard(path);
                return true;
              },
          .on_state =
              [this](std::string reason, StartupPhase startup) {
                root_->coordinator().set_unwatched(std::move(reason), Deadline::never(), startup);
              },
          .busy_directory = [this](PathView path) { return enclosing_subtree_with_intent(root_->identity(), path); },
          .log_position = [this]() -> uint64_t {
            const Coordinator& log = root_->coordinator();
            return log.is_current() ? log.view().now().position : 0;
          }};
}

}  // namespace ragfs
