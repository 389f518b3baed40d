// AncestorListings: finds the attributes or the absence of a path in the listing of its nearest existing ancestor.
//
// For example, the listing of /a answers stat("/a/b"). If it has no entry "b", it also proves that /a/b/c/d is absent.
// A path cannot appear without a mutation that invalidates that listing, so an answer is as valid as the listing.
//
// If no cached listing answers, the class may fetch one: it lists the directory in the backend and caches the result.
// That costs more than a stat, but also answers later calls for the other names. Heuristics decide when to fetch:
// - In S3 and in databases, the directory is fetched at the first miss, because a small listing costs about as much as
//   a stat. A local directory is fetched only when the same path misses again. The first read of a local path therefore
//   never uses a listing, and finds a file that another program has just created.
// - If the directory is missing, its parent is fetched, and so on. In S3, a call may stop after two missing
//   directories, and the next call continues above them.
// - After a fetch, the directory is not fetched again until the misses in it have cost as much as that fetch.
// - The first fetch stops at 1,000 entries. If a directory in a remote backend has more, each later fetch has ten times
//   the previous limit. These longer fetches run in the background, one at a time, and no call waits for them.
// - A directory that is too large or cannot be cached is not fetched during the next 10,000 misses in it.
//
// Each search asks KnownDirectories before it uses listings. If a listing shows that the path is a directory, the path
// is added to KnownDirectories.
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

// The result of AncestorListings::fetch().
struct FetchedStat {
  CachedStat answer;
  bool is_current = false;  // a listing that began during the call has given the answer
};

// What the listings say about a path that is about to be read.
enum class Absence : uint8_t {
  unproven,  // the path exists, or the listings do not show whether it exists
  // The path is absent according to a listing that was already cached.
  cached,
  fetched,  // the path is absent according to a listing that this call had to fetch
};

// All methods require that the mount's cache may serve the path, and that the call does not bypass the cache.
class AncestorListings {
 public:
  AncestorListings(MountCacheState& mount, CacheReader& reader, FillCoordinator& fills, PathHints& hints,
                   KnownDirectories& directories);

  // try_stat() and try_not_found() use only listings in this process's memory, and never block.
  CachedStat try_stat(PathView path) const;
  bool try_not_found(const CachePath& target) const;
  // Answers a stat of `target` from the cached listings of its ancestors. Unlike try_stat(), it also looks for listings
  // in the provider, and may block. It does not list the backend.
  CachedStat find(const Context& ctx, const CachePath& target);
  // Call this after find() has returned no answer. Lists ancestors of `target` in the backend, if that is likely to be
  // worth its cost (see the top of this file), and answers from the result.
  FetchedStat fetch(const Context& ctx, const CachePath& target);

  // Call this before reading or listing `target` in the backend, to learn whether listings prove that it is absent. It
  // lists an ancestor in the backend only if an earlier call found the path absent.
  Absence find_absence(const Context& ctx, const CachePath& target);
  // Call this if the backend's read or listing of `target` has returned not_found, so that find_absence() can answer
  // the next call for that path.
  void on_not_found(const Context& ctx, const CachePath& target);

  // Answers a stat of `path` from its parent's listing. The result is empty if that listing cannot answer; see judge().
  CachedStat stat_from_parent(PathView path, const CacheHit& parent_listing) const;
  bool lists_at_first_miss() const { return lists_at_first_miss_; }
  // Interrupts the listing of a large directory that runs in the background, and waits for its end. No such listing
  // starts afterwards.
  void stop() { background_.stop(); }

 private:
  // What the last calls have found out about a path. The code compares these values by their order.
  // - kMissed: a stat of the path has missed once. In a local directory, only a second miss lists an ancestor.
  // - kAbsent: the path did not exist.
  // - kAbsentAncestor: the path, say /a/b, was found missing during the search for a path below it, such as /a/b/c. The
  //   next such search therefore lists /a at once, without first trying /a/b.
  enum History : uint32_t { kNothing, kMissed, kAbsent, kAbsentAncestor };
  struct Search {
    CachedStat answer;
    // The directory to list in the backend, because its listing would probably answer the stat. If no listing would,
    // this is the searched path itself.
    PathView to_fetch;
  };

  // Answers a stat of `path` from the nearest ancestor with a cached listing. `find_listing(dir)` returns a valid
  // listing or nothing.
  template <typename Find>
  Search search(PathView path, const Find& find_listing) const;
  Search search_memory(PathView path) const;
  // Derives the stat result of `path` from one listing. `child` is `path` or an ancestor of it, and `entry` is the
  // entry of `child` in that listing. The result is empty in three cases: `child` is a symlink; `child` is a directory
  // above `path`, so a deeper listing is needed; or the backend's listings cannot prove that `path` is absent.
  CachedStat judge(PathView path, PathView child, std::optional<FileInfo> entry) const;
  // Lists `dir`, or its nearest existing ancestor, in the backend, and answers a stat of `path` from that listing.
  FetchedStat fetch_upward(const Context& ctx, PathView path, PathView dir);
  // Lists `dir` in the backend, unless that is unlikely to be worth its cost (see the top of this file). The errors
  // not_found and not_a_directory mean that `dir` is no directory. Any other error means only that no usable listing is
  // available.
  FetchedListing fetch_listing(const Context& ctx, PathView dir, PathView path);
  // Returns the invalidated listing of `dir` if recheck_listing() shows that it is still correct, and if it is recent
  // enough to answer for `path`.
  std::optional<SharedListing> recheck(const Context& ctx, const CachePath& dir, PathView path, size_t max_stats,
                                       size_t max_entries = SIZE_MAX);
  // Called if the caller must not list `dir` now: either too few misses have occurred since it was last listed, or it
  // is so large that it is listed only in the background. Returns the invalidated listing of `dir` if recheck() shows
  // that it is still correct. After one failure, it returns nullopt at once until `dir` has been listed again.
  std::optional<SharedListing> recheck_between_fetches(const Context& ctx, const CachePath& dir, PathView path);
  void fetch_in_background(PathView dir, uint32_t limit);
  // Lists at most `limit` entries of `dir` in the backend. Also records how many misses must occur in the directory
  // before it is listed again.
  FetchedListing fetch_bounded(const Context& ctx, const CachePath& dir, PathView path, uint32_t limit);
  // Records in `hints_` whether `answer` shows `target` as absent, which guides later calls. Returns `answer`.
  CachedStat remember(const CachePath& target, CachedStat answer);
  uint64_t history_key(PathView path) const { return mount_.cache_path(path).absence_id(); }

  MountCacheState& mount_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  // This class uses the following keys in the table, where `id` is CachePath::absence_id(), a hash of the path:
  // - `id` holds the History of the path.
  // - `~id` holds the number of misses that must occur in the directory before it is listed again.
  // - `mix64(~id)` holds the maximum number of entries for the directory's next listing.
  // - `mix64(id + 1)` is nonzero if recheck_between_fetches() has failed since the directory was last listed.
  PathHints& hints_;
  KnownDirectories& directories_;
  const FileSystemTraits& traits_;
  const bool lists_at_first_miss_;
  BackgroundCall background_{"ragfs-listing"};
};

}  // namespace ragfs
