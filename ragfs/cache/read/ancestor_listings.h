// AncestorListings: finds the attributes or the absence of a path in the listing of its nearest existing ancestor.
//
// For example, the listing of /a answers stat("/a/b"). If it has no entry "b", it also proves that /a/b/c/d is absent.
// A path cannot appear without a mutation that invalidates that listing, so an answer is as valid as the listing.
//
// If no cached listing answers, the class may fetch one: it lists the directory in the backend and caches the result.
// That costs more than a stat, but also answers later calls for the other names. Heuristics decide when to fetch:
// - S3 and databases are listed at the first miss, because a small listing costs about as much as a stat. A local
//   directory is listed when a path misses again. Its first read never uses a listing, and so finds a file that another
//   program has just created.
// - A directory that was fetched is not fetched again until the misses in it have cost as much as its listing.
// - The first fetch stops at 1,000 entries. In a remote backend, further misses raise that limit tenfold each time.
//   Those longer fetches run in the background, one at a time, and no call waits for them.
// - A directory that is too large or cannot be cached is not fetched during the next 10,000 misses in it.
// Each search first asks KnownDirectories. If a listing shows that the path is a directory, it is added there.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/background_call.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/read/known_directories.h"
#include "ragfs/cache/stats/path_hints.h"

namespace ragfs {

// A stat result from the cache: the file's information or not_found. Empty if the backend must be called.
using CachedStat = std::optional<Result<FileInfo>>;

// What the listings say about a path that is about to be read.
enum class Absence : uint8_t {
  unproven,  // it exists, or that is unknown
  cached,
  fetched,  // it is absent, and the call has waited for a listing
};

// All methods require that the mount serves the path and that the call does not bypass the cache.
class AncestorListings {
 public:
  AncestorListings(MountCacheState& mount, CacheReader& reader, FillCoordinator& fills, PathHints& hints,
                   KnownDirectories& directories);

  // These two use only listings in this process's memory, and never block.
  CachedStat try_stat(PathView path) const;
  bool try_not_found(const CachePath& target) const;
  // Also uses the provider, but not the backend.
  CachedStat find(const Context& ctx, const CachePath& target);
  // After find() has failed: lists ancestors in the backend, if that is worthwhile.
  CachedStat fetch(const Context& ctx, const CachePath& target);

  // Call before the backend reads or lists `target`. Fetches a listing only if an earlier call found the path absent.
  Absence find_absence(const Context& ctx, const CachePath& target);
  // Call if that backend call has returned not_found, so that find_absence() can answer the next one.
  void on_not_found(const Context& ctx, const CachePath& target);

  // Answers from one listing. Empty if it cannot; see judge().
  CachedStat stat_from_parent(PathView path, const CacheHit& parent_listing) const;
  bool lists_at_first_miss() const { return lists_at_first_miss_; }
  // Interrupts the background fetch, and waits for it. Final.
  void stop() { background_.stop(); }

 private:
  // The outcome of the last calls for a path. The code compares these values by their order.
  // - kMissed: a stat of this local path has missed once, so the next miss fetches a listing.
  // - kAbsent: the path did not exist.
  // - kAbsentAncestor: it did not exist when a path below it was searched, so the next fetch starts above it.
  enum History : uint32_t { kNothing, kMissed, kAbsent, kAbsentAncestor };
  struct Search {
    CachedStat answer;
    PathView to_fetch;  // the directory whose listing would probably answer; the path itself if none would
  };

  // Answers from the nearest ancestor with a cached listing. `find_listing(dir)` returns a valid listing or nothing.
  template <typename Find>
  Search search(PathView path, const Find& find_listing) const;
  Search search_memory(PathView path) const;
  // Derives the stat result of `path` from one listing. `child` is `path` or an ancestor of it, and `entry` is the
  // entry of `child` in that listing. Empty for a symlink, if `path` is below an existing directory, or if the
  // backend's listings cannot prove the absence.
  CachedStat judge(PathView path, PathView child, std::optional<FileInfo> entry) const;
  // Fetches the listing of `dir`, or of its nearest existing ancestor, and answers from it.
  CachedStat fetch_upward(const Context& ctx, PathView path, PathView dir);
  // Errors: not_found, not_a_directory; any other means that the listing is of no use.
  Result<SharedListing> fetch_listing(const Context& ctx, PathView dir, PathView path);
  // Returns the invalidated listing of `dir` if it is still correct, and can answer for `path`.
  std::optional<SharedListing> recheck(const Context& ctx, const CachePath& dir, PathView path, size_t max_stats,
                                       size_t max_entries = SIZE_MAX);
  // recheck() for a directory that the call may not fetch. After a failure, it does nothing until the next fetch.
  std::optional<SharedListing> recheck_between_fetches(const Context& ctx, const CachePath& dir, PathView path);
  void fetch_in_background(PathView dir, uint32_t limit);
  // Fetches at most `limit` entries, and decides when the directory is fetched again.
  Result<SharedListing> fetch_bounded(const Context& ctx, const CachePath& dir, PathView path, uint32_t limit);
  // Updates the History of `target` and returns `answer`.
  CachedStat remember(const CachePath& target, CachedStat answer);
  uint64_t history_key(PathView path) const { return mount_.cache_path(path).absence_id(); }

  MountCacheState& mount_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  // The key absence_id(), a hash of the path, holds its History. The key ~absence_id() of a directory holds the number
  // of misses that must pass before the directory is fetched again, and mix64() of that key holds its limit.
  PathHints& hints_;
  KnownDirectories& directories_;
  const FileSystemTraits& traits_;
  const bool lists_at_first_miss_;
  BackgroundCall background_{"ragfs-listing"};
};

}  // namespace ragfs
