// AncestorListings: finds the attributes or the absence of a path in the listing of its nearest existing ancestor.
//
// A path cannot appear without a mutation that invalidates that listing, so an answer is as valid as the listing.
// Heuristics decide only when a missing listing is fetched:
// - S3 and databases are listed at the first miss, because a small listing costs about as much as a stat. A local
//   directory is listed when a path misses again. Its first read never uses a listing, and so finds a file that another
//   program has just created.
// - A directory that was fetched is not fetched again until the misses in it have cost as much as its listing.
// - A directory that is too large or cannot be cached is left alone for many misses. Backends stop listing it early.
// Each search starts in KnownDirectories, and adds a directory that it finds in a listing.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/coherence/fill_coordinator.h"
#include "ragfs/cache/known_directories.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/path_hints.h"

namespace ragfs {

// A stat result from the cache: the file's information or not_found. Empty if the backend must be called.
using CachedStat = std::optional<Result<FileInfo>>;

// All methods require that the mount serves the path and that the call does not bypass the cache.
class AncestorListings {
 public:
  AncestorListings(MountState& mount, CacheReader& reader, FillCoordinator& fills, PathHints& hints,
                   KnownDirectories& directories);

  // These two use only listings in this process's memory, and never block.
  CachedStat try_stat(PathView path) const;
  bool try_not_found(const MountPath& target) const;
  // Also uses the provider, but not the backend.
  CachedStat find(const Context& ctx, const MountPath& target);
  // After find() has failed: lists ancestors in the backend, if that is worthwhile.
  CachedStat fetch(const Context& ctx, const MountPath& target);

  // Before the backend reads or lists `target`: true if it does not exist. Fetches only if it was absent before.
  bool is_absent(const Context& ctx, const MountPath& target);
  // After that backend call has returned not_found: prepares is_absent() for the next one.
  void on_not_found(const Context& ctx, const MountPath& target);

  // Answers from one listing. Empty if it cannot; see judge().
  CachedStat stat_from_parent(PathView path, const CacheHit& parent_listing) const;
  bool lists_at_first_miss() const { return lists_at_first_miss_; }

 private:
  // What happened to the last calls for a path.
  enum History : uint32_t { kNothing, kMissed, kAbsent, kAbsentAncestor };
  struct Search {
    CachedStat answer;
    PathView to_fetch;  // the directory whose listing would probably answer
  };

  // `find_listing(dir)` returns a valid listing or nothing.
  template <typename Find>
  Search search(PathView path, const Find& find_listing) const;
  Search search_memory(PathView path) const;
  std::optional<CacheHit> usable(std::optional<CacheHit> listing) const;
  // `entry` is the entry of `child`, which is `path` or an ancestor of it, in the listing of its parent.
  CachedStat judge(PathView path, PathView child, std::optional<FileInfo> entry) const;
  CachedStat fetch_upward(const Context& ctx, PathView path, PathView dir);
  // Errors: not_found, not_a_directory; any other means that the listing is of no use.
  Result<SharedListing> fetch_listing(const Context& ctx, PathView dir, PathView path);
  CachedStat remember(const MountPath& target, CachedStat answer);
  uint64_t history_key(PathView path) const { return MountPath(mount_, path).at.absence_id(); }

  MountState& mount_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  PathHints& hints_;  // a History by absence_id(), and the misses until a directory's next fetch by its complement
  KnownDirectories& directories_;
  const FileSystemTraits& traits_;
  const bool lists_at_first_miss_;
};

}  // namespace ragfs
