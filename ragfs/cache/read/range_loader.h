// RangeLoader: reads a range of a file from the backend after a miss. It extends the request so that the result can be
// cached: to all of a small file, or to whole blocks of a large one.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cache/read/ancestor_listings.h"
#include "ragfs/cache/read/reply_checker.h"

namespace ragfs {

class BlockReader;

class RangeLoader {
 public:
  // The arguments must outlive this object.
  RangeLoader(MountCacheState& mount, FillCoordinator& fills, PathHints& hints, AncestorListings& ancestors,
              ReplyChecker& replies, BlockReader& blocks)
      : mount_(mount), fills_(fills), hints_(hints), ancestors_(ancestors), replies_(replies), blocks_(blocks) {}

  // Returns exactly `range`, fills the cache, and invalidates the entries that the reply contradicts.
  // Errors: those of FileSystem::read_range().
  Result<FileContent> load(const Context& ctx, const CachePath& target, const ReadRange& range);

 private:
  Result<FileContent> read_and_fill(const Context& ctx, const CachePath& target, const ReadRange& range);
  // Returns the range that load() requests first: `range`, extended to the whole file or to whole blocks so that it can
  // be cached. Returns nullopt if no result could be cached.
  std::optional<ReadRange> range_to_fill(const Context& ctx, const CachePath& target, const ReadRange& range);
  // `content` was read from `filled_offset`, with a range that was extended so that it could be cached. Cuts `content`
  // to `range`, and reads any part of `range` that it lacks.
  Result<FileContent> fit_to_range(const Context& ctx, const CachePath& target, const ReadRange& range,
                                   uint64_t filled_offset, FileContent content);
  // Reads exactly `range` with one backend request, and caches nothing. One request always returns data of one version,
  // so this also works for a file that keeps changing.
  Result<FileContent> read_exactly(const Context& ctx, const CachePath& target, const ReadRange& range);

  MountCacheState& mount_;
  FillCoordinator& fills_;
  PathHints& hints_;
  AncestorListings& ancestors_;
  ReplyChecker& replies_;
  BlockReader& blocks_;
};

}  // namespace ragfs
