// ContentChecker: checks the content of files, and the absence of paths, with the backend (`content_revalidate_ms`).
//
// A check is one conditional read of the file. It returns the new content if the file has changed, and no content
// otherwise. A fill, a write and any other request for the file itself also count as checks, but a listing does not,
// because it does not show that the file may still be read.
//
// A stat needs a check only if the cache shows its path as missing. That check also looks for a directory, so it counts
// for a read, but a read's check does not always count for a stat. A listing that the stat itself has sent does count.
//
// A check lasts for `content_revalidate_ms`, and within a request for as long as ClientRequest allows. For the request
// or job whose lock set covers the file, it lasts for at least two seconds, because the holder reads the same file
// several times. It never outlasts a later change or mark in the invalidation log. Each new lock set appends a mark, so
// only a check from after the grant counts for it.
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
  // Like is_checked_absent(), but that check must have found no directory either.
  bool is_checked_missing(const CachePath& target) const;

  // The result of read(). `is_cached` is true if the data is that of the cached entry.
  struct Checked {
    FileContent content;
    bool is_cached = false;
  };
  // Returns `range` of the file's present content. `entry` is the file's cached entry, of any age.
  // Errors: those of FileSystem::read_range().
  Result<Checked> read(const Context& ctx, const CachePath& target, const ReadRange& range,
                       std::optional<CacheHit> entry);

  // Asks the backend for a path that the cache shows as missing. That takes one round trip if the cache is right.
  // Otherwise the listings that lack the path are invalidated. Errors: those of FileSystem::stat().
  Result<FileInfo> stat(const Context& ctx, const CachePath& target);
  // Records that a request that began at `start` has found neither a file nor a directory at the path.
  static void add_missing(const CachePath& target, const ReadStart& start);

 private:
  // An entry may come from another process, whose clock cannot show that a check was sent after a request began.
  enum class Sender : uint8_t { this_process, any_process };
  bool lasts(const CachePath& target, const ReadStart& check, Sender sender = Sender::this_process) const;
  // The three cases of read(): no entry, the entry of a small file, and that of a file that is cached in blocks.
  Result<Checked> read_unknown(const Context& ctx, const CachePath& target, const ReadRange& range);
  Result<Checked> read_small(const Context& ctx, const CachePath& target, const ReadRange& range, CacheHit entry);
  Result<Checked> read_large(const Context& ctx, const CachePath& target, const ReadRange& range, CacheHit entry);
  // Reads `range` unless the file still has the content of `entry`. In that case the result `is_unchanged`.
  Result<FileContent> load_if_changed(const Context& ctx, const CachePath& target, const ReadRange& range,
                                      CacheHit entry);
  Result<FileInfo> stat_backend(const Context& ctx, const CachePath& target);
  Result<FileInfo> stat_by_listing(const Context& ctx, PathView path);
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
