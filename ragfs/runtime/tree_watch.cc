#include "ragfs/runtime/tree_watch.h"

#include <utility>

namespace ragfs {

TreeWatch::TreeWatch(std::shared_ptr<CachedFileSystem> root, const std::string& directory)
    : root_(std::move(root)), watcher_(directory, handlers()), fork_guard_([this] { watcher_.abandon_in_child(); }) {
  root_->suspect(PathView());  // files may have changed before the first watch was added
}

WatchHandlers TreeWatch::handlers() {
  using enum WatchHandlers::Change;
  return {.on_change =
              [this](PathView path, WatchHandlers::Change change) {
                if (change != directory_attributes) {
                  return root_->on_outside_change(path, change == directory, change == renamed_into_place);
                }
                root_->suspect(path);  // unlike a move, this leaves the nested mounts below it cached
                return true;
              },
          .on_state = [this](std::string reason) { root_->coordinator().set_unwatched(std::move(reason)); }};
}

}  // namespace ragfs
