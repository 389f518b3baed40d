// TreeWalker: tree, glob and grep over the cached listings and files of one mount.
//
// It uses the same walk functions as the backends (ragfs/fs/walk.h), so the results are identical.
// - An object store can list many directories in one request. The missing listings are fetched that way.
// - For an object store or a database server, grep reads the next files in concurrent batches.
// - try_tree() uses only listings in this process's memory, and never blocks.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string_view>
#include <vector>

#include "ragfs/cache/batch_reader.h"
#include "ragfs/cache/read_path.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

class TreeWalker {
 public:
  // `has_memory_tier`: entries can be found in this process's memory, without blocking. grep_without_filling() uses
  // cached files only if it is true. `read_ahead` may be nullptr.
  TreeWalker(MountState& mount, ReadPath& reads, BatchReader& batches, FillCoordinator& fills, PathHints& hints,
             const CachedMountConfig& config, bool has_memory_tier, ReadAhead* read_ahead);

  // As in FileSystem.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options);
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink);
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern, const GlobOptions& options);
  // `cached`: this mount as a FileSystem, for reading files in batches.
  Result<void> grep(const Context& ctx, FileSystem& cached, PathView path, const GrepOptions& options,
                    const GrepSink& sink);
  // As ragfs::walk().
  Result<void> walk(const Context& ctx, PathView root, const WalkRules& rules, const WalkVisitor& visit);

 private:
  // Supplies the directory listings of one walk, and fetches them in batches from an object store.
  class ListingSource;

  // grep() without cached_grep_: may use files that are already in memory, but does not add files to the cache.
  Result<void> grep_without_filling(const Context& ctx, PathView path, const GrepOptions& options,
                                    const GrepSink& sink);
  // Fills the cache with the whole file if it is small enough; otherwise reads only the range.
  Result<Bytes> read_for_grep(const Context& ctx, PathView path, uint64_t offset, uint64_t size);

  MountState& mount_;
  ReadPath& reads_;
  BatchReader& batches_;
  FillCoordinator& fills_;
  PathHints& hints_;         // nonzero for the root of an earlier walk; see expect_descent()
  const bool cached_walks_;  // tree and glob use cached listings; otherwise the backend runs them
  const bool cached_grep_;   // grep reads files through the cache and fills it
  const bool has_memory_tier_;
  ReadAhead* const read_ahead_;
};

}  // namespace ragfs
