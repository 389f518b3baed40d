// BatchReader: reads, stats and listings of many paths in one cached mount.
//
// Each path follows the rules of ReadPath. Cached entries are fetched with one get_many, and the other paths are read
// from the backend concurrently. A batch does not trigger prefetching.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "ragfs/cache/read/read_executor.h"
#include "ragfs/cache/read/read_path.h"

namespace ragfs {

class BatchReader {
 public:
  BatchReader(MountCacheState& mount, CacheReader& reader, ReadPath& reads, ReadExecutor& executor)
      : mount_(mount), reader_(reader), reads_(reads), executor_(executor) {}

  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths,
                                       ReadPurpose purpose = ReadPurpose::content);
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths);
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx, std::span<const PathView> paths);

  // Revalidates, in parallel, the cached files among `paths` that need it. It reads only versions, not content. It does
  // nothing if the backend is local or fewer than two files need it, because that would save no round trip.
  void revalidate(const Context& ctx, std::span<const PathView> paths);

  // One element per path, nullopt if its listing is not cached. Does not call the backend.
  std::vector<std::optional<std::vector<FileInfo>>> cached_listings(const Context& ctx,
                                                                    std::span<const PathView> paths);

 private:
  class Lookups;  // collects the cache lookups of one batch and runs them together
  class StatLookups;

  MountCacheState& mount_;
  CacheReader& reader_;
  ReadPath& reads_;
  ReadExecutor& executor_;
};

}  // namespace ragfs
