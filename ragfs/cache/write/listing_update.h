// ListingUpdate: keeps the cached listings above a path valid while one mutation writes that file or directory in S3.
//
// The mutation invalidates the listings of all ancestors. This object copies the valid ones before the intent, adds the
// new entries, and stores the results with the stamp of the commit. It skips a listing that another mutation has
// changed in the meantime. A listing keeps its age, so outside changes are noticed as early as without it.
//
// A listing from before another node's mark is not updated. That node may take over this one's cache directory, and
// would then trust the new stamp. Only this process's memory is used, because the lookups must not block.
// Removals are not covered: they may also remove ancestors or uncover hidden keys.
//
// A lock file is not listed, so it changes a listing only if a directory appears or disappears with it. The listings
// that are known to be unaffected are kept. Otherwise a write's own lock would discard them just before the write.
// Thread-safety: belongs to one thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

class ListingUpdate {
 public:
  // What the deepest cached listing above the path shows.
  struct Findings {
    std::optional<Stamp> stamp;           // at which it was valid; empty if no listing was looked up
    std::optional<PathView> old_listing;  // its directory, if it is old
    std::optional<int64_t> absent_at_ns;  // its time, if it lacks the path or one of its ancestors
    std::optional<FileKind> kind;         // if it has the path itself
    bool has_parent = false;              // the parent is a directory
  };

  // Call with the mutation's locks, before its intent. May poll the log. The arguments must outlive this object.
  // `kind` is `listing` if the mutation creates a directory, and otherwise `file`.
  ListingUpdate(MountCacheState& mount, CacheCore& core, PathView path, ObjectKind kind);

  const Findings& findings() const { return found_; }

  // These two follow Mutation::publish() after a success. `commit` must come from Mutation::undisturbed_commit().
  void on_written(const Context& ctx, const FileMeta& meta, Stamp commit);
  // Also stores the empty listing of the new directory. `began_ns`: CacheClock::now_ns() before the backend call.
  void on_mkdir(const Context& ctx, Stamp commit, int64_t began_ns);
  // Replaces these two after any mutation of a lock file. `exists`: the mutation has certainly left the file in place.
  void on_lock_file(const Context& ctx, Stamp commit, bool exists);

 private:
  struct Listing {
    PathView dir;
    PathView child;                     // the entry of `dir` that is the path or contains it
    std::optional<CacheHit> cached;     // empty if the mutation creates `dir`
    std::optional<FileInfo> old_entry;  // of `child`
    int64_t time_ns;
  };

  // False if a listing shows that an ancestor is not a directory, or if a name is not listed like others.
  bool collect();
  // One level of collect(). `child` is the path or one of its ancestors.
  bool collect_parent_of(PathView child);
  bool may_update(const EnvelopeInfo& listing) const;
  // False if the view may have missed a change since the constructor.
  bool may_store(Stamp commit) const;
  // Stores the cached listing unchanged.
  void restamp(const Context& ctx, const Listing& listing, Stamp commit);
  // True if only this mutation has changed the listing of `dir` since the constructor.
  bool was_alone_in(PathView dir) const;
  // Returns false, and stores nothing, if the listings may be outdated. `entry` describes the path.
  bool store_ancestors(const Context& ctx, const FileInfo& entry, Stamp commit);

  MountCacheState& mount_;
  CacheCore& core_;
  const PathView path_;
  const LogView& log_;
  Stamp before_;                   // all of `listings_` were valid at this stamp; empty if they are of no use
  std::vector<Listing> listings_;  // from the root downward
  Findings found_;
};

}  // namespace ragfs
