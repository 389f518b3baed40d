// ContentChecker: the reads of files whose content must be checked with the backend (`content_revalidate_ms`).
//
// A check is one conditional read of the file. It returns the new content if the file has changed, and no content
// otherwise. A fill, a write and any other request for the file itself also count as checks, but a listing does not,
// because it does not show that the file may still be read.
//
// A check lasts for `content_revalidate_ms`. While a lock set of this process covers the file, it lasts for at least
// two seconds, because the holder reads the same file several times. It never outlasts a later change or mark in the
// invalidation log. Each new lock set appends a mark, so only a check from after the grant counts for it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/read/range_loader.h"
#include "ragfs/cache/read/reply_checker.h"

namespace ragfs {

class BlockReader;

class ContentChecker {
 public:
  // The arguments must outlive this object.
  ContentChecker(MountCacheState& mount, FillCoordinator& fills, AncestorListings& ancestors, RangeLoader& ranges,
                 ReplyChecker& replies, BlockReader& blocks)
      : mount_(mount), fills_(fills), ancestors_(ancestors), ranges_(ranges), replies_(replies), blocks_(blocks) {}

  // True if a check that still lasts has found the version of `entry`, or has found no file. Both require a current
  // view of the log, and never block.
  bool is_checked(const CachePath& target, const CacheHit& entry) const;
  bool is_checked_absent(const CachePath& target) const;

  // The result of read(). `is_cached` is true if the data is that of the cached entry.
  struct Checked {
    FileContent content;
    bool is_cached = false;
  };
  // Returns `range` of the file's present content. `entry` is the file's cached entry, of any age.
  // Errors: those of FileSystem::read_range().
  Result<Checked> read(const Context& ctx, const CachePath& target, const ReadRange& range,
                       std::optional<CacheHit> entry);

 private:
  bool lasts(const CachePath& target, const ReadStart& check) const;
  // The three cases of read(): no entry, the entry of a small file, and that of a file that is cached in blocks.
  Result<Checked> read_unknown(const Context& ctx, const CachePath& target, const ReadRange& range);
  Result<Checked> read_small(const Context& ctx, const CachePath& target, const ReadRange& range, CacheHit entry);
  Result<Checked> read_large(const Context& ctx, const CachePath& target, const ReadRange& range, CacheHit entry);
  // Reads `range` unless the file still has the content of `entry`. In that case the result `is_unchanged`.
  Result<FileContent> load_if_changed(const Context& ctx, const CachePath& target, const ReadRange& range,
                                      CacheHit entry);
  // Records that the request that began at `start` has found the version of `entry`.
  void confirm(const Context& ctx, const CachePath& target, const CacheHit& entry, const ReadStart& start);

  MountCacheState& mount_;
  FillCoordinator& fills_;
  AncestorListings& ancestors_;
  RangeLoader& ranges_;
  ReplyChecker& replies_;
  BlockReader& blocks_;
};

}  // namespace ragfs
