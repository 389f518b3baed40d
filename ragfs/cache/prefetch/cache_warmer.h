// CacheWarmer: loads the hot keys of one mount, or a whole subtree, into the cache. It also reports the hot keys.
//
// The hot keys are the most frequently read entries. HotKeys counts their reads independently of the provider, and the
// counts can be restored from the previous run (hot_keys_file.h). A hot key may therefore have no valid entry, for
// example after an eviction, a mutation or a restart. Unlike Prefetcher::warm(), warm() waits until the entries are
// loaded.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "ragfs/cache/prefetch/warm_report.h"
#include "ragfs/cache/read/read_executor.h"
#include "ragfs/cache/read/read_path.h"
#include "ragfs/cache/read/tree_walker.h"
#include "ragfs/cache/stats/hot_keys.h"

namespace ragfs {

class CacheWarmer {
 public:
  static constexpr size_t kMaxKeys = 4096;  // the maximum number of keys that one warm() loads

  CacheWarmer(MountCacheState& mount, CacheTiers& tiers, CacheReader& reader, FillCoordinator& fills, ReadPath& reads,
              TreeWalker& walker, ReadExecutor& executor)
      : mount_(mount),
        tiers_(tiers),
        reader_(reader),
        fills_(fills),
        reads_(reads),
        walker_(walker),
        executor_(executor) {}

  // Returns the keys of the most frequently read entries at and below `path`, the most frequent first. Paths are
  // relative to the mount.
  std::vector<HotKey> hot_keys(PathView path, size_t max_keys) const;
  // Looks up the most frequently read entries at and below `path` in batches, and fills the missing ones in parallel on
  // the executor. An entry of an earlier run is revalidated first. Adds the counts to `report`, including those of
  // failed reads.
  // Errors: timeout (the report is partial).
  Result<void> warm(const Context& ctx, PathView path, WarmReport& report);
  // Walks the subtree at `path`, loads its listings, and does with each file what `pass` says. Each call does one step
  // of about half a second. Pass "/" as `after` in the first call, and then WarmReport::next until that is empty.
  // Errors: those of stat() and read_dir().
  Result<void> warm_subtree(const Context& ctx, PathView path, PathView after, WarmPass pass, WarmReport& report);

 private:
  struct Batch;
  class FileBatcher;
  void warm_batch(const Context& ctx, std::span<const HotKey> hot_keys, WarmReport& report);
  // Returns the number of entries that are cached, including those that need a version check.
  size_t count_cached(const Context& ctx, std::span<const HotKey> hot_keys);

  MountCacheState& mount_;
  CacheTiers& tiers_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  ReadPath& reads_;
  TreeWalker& walker_;
  ReadExecutor& executor_;
};

}  // namespace ragfs
