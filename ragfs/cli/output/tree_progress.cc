#include "ragfs/cli/output/tree_progress.h"

#include "ragfs/base/interrupt.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/walk.h"

namespace ragfs::cli {

void TreeProgress::count(std::shared_ptr<FileSystem> files, PathView root) {
  if (!progress_.enabled()) return;
  counter_ = Thread();  // waits for an earlier count
  // Without the thread, or after an error, the progress only lacks its total.
  (void)counter_.start("ragfs-count", [this, files = std::move(files), root = Path(root)] {
    const InterruptScope until_stopped(stop_);
    const Context ctx{.cancellation = &stop_};
    WalkSource listings(*files, ctx, {.names_only = true});
    uint64_t count = 0;
    const auto visit = [&](const WalkItem& item) -> Result<bool> {
      if (item.info->kind == FileKind::file && !is_reserved_path(item.path)) ++count;
      return true;
    };
    if (walk(listings, root, {.reach = WalkReach::all_listings}, visit)) total_ += count;
  });
}

}  // namespace ragfs::cli
