// TreeWalker: tree, glob and grep over the cached listings and files of one mount.
//
// It only supplies the listings and files (a WalkSource) to the traversal in ragfs/fs/walk.h, so the results are the
// same as without a cache.
// - An object store can list many directories in one request. Listings that are not cached are fetched that way.
// - For an object store or a database server, grep reads the next files in concurrent batches.
// - try_tree() uses only listings in this process's memory, and never blocks.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <string_view>
#include <vector>

#include "ragfs/cache/read/batch_reader.h"
#include "ragfs/cache/read/read_path.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

class TreeWalker {
 public:
  // `cached` is the mount's CachedFileSystem. `has_memory_tier` is true if entries can be found in this process's
  // memory, without blocking. `prefetcher` may be nullptr.
  TreeWalker(FileSystem& cached, MountCacheState& mount, ReadPath& reads, BatchReader& batches, FillCoordinator& fills,
             PathHints& hints, const MountCacheConfig& config, bool has_memory_tier, Prefetcher* prefetcher);

  // The following methods behave like the FileSystem methods of the same names.
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options);
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink);
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern, const GlobOptions& options);
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink);
  // Traverses the tree at `root` like ragfs::walk(), with the listings from the cache.
  Result<void> walk(const Context& ctx, PathView root, const WalkRules& rules, const WalkVisitor& visit);

 private:
  class CachedSource;
  class NameSource;
  class SearchSource;

  // Returns the file if it is in this process's memory, and counts the hit.
  std::optional<Bytes> try_read_for_grep(const Context& ctx, PathView path);
  // Fills the cache with the whole file if it is small enough; otherwise reads only the range.
  Result<Bytes> read_for_grep(const Context& ctx, PathView path, uint64_t offset, uint64_t size);

  FileSystem& cached_;
  MountCacheState& mount_;
  ReadPath& reads_;
  BatchReader& batches_;
  FillCoordinator& fills_;
  PathHints& hints_;        // records the roots that have been walked, and the directories that NameSource has listed
  const bool cached_grep_;  // grep reads files through the cache and fills it
  const bool cached_encrypted_grep_;
  const bool grep_keeps_small_files_;
  const bool expects_memory_hits_;
  Prefetcher* const prefetcher_;
  std::atomic<size_t> running_greps_{0};
};

}  // namespace ragfs
