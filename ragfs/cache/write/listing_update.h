// ListingUpdate: keeps the cached listings above a path valid while one mutation writes that file or directory in S3.
//
// The mutation invalidates the listings of all ancestors of the path. This object copies the valid listings before the
// mutation's intent, adds the new entries, and stores the results with the stamp of the commit. It skips a listing that
// another mutation has changed in the meantime. A listing keeps its age, so the update does not delay the detection of
// outside changes.
//
// A listing is not updated if it is older than another process's mark in the log, because that process may have to
// revalidate entries from before its mark. If that process later took over this process's cache directory, the new
// stamp would make it serve the listing without a revalidation.
// Only listings in this process's memory are updated, because the lookups must not block. Removals do not update
// listings, because they may also remove ancestors, or make a key visible that the removed one has hidden.
//
// Listings omit lock files, so the mutation of a lock file changes a listing only if it makes a directory appear or
// disappear. The listings that are known to be unchanged get the new stamp. Otherwise taking the path lock for a write
// would invalidate them just before that write.
// Thread-safety: belongs to one thread.
#pragma once

#include <optional>
#include <vector>

#include "ragfs/cache/cache_core.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/read/known_directories.h"

namespace ragfs {

class ListingUpdate {
 public:
  // What the deepest cached listing above the mutation's path says about that path.
  struct Findings {
    std::optional<Stamp> stamp;           // the stamp at which the listing was valid; empty if none was looked up
    std::optional<PathView> old_listing;  // the listing's directory, if the listing needs a revalidation
    // If the listing shows that the path is absent, this is the time at which the listing was read from the backend.
    std::optional<int64_t> absent_at_ns;
    std::optional<FileKind> kind;  // the kind of the path, if the listing contains the path itself
    bool has_parent = false;       // true if the listing shows that the path's parent is a directory
  };

  // Collects the cached listings above `path`. Call this while holding the mutation's locks, before appending its
  // intent. It may poll the log. The arguments must outlive this object. `kind` is `listing` if the mutation creates a
  // directory, and otherwise `file`.
  ListingUpdate(MountCacheState& mount, CacheCore& core, KnownDirectories& directories, PathView path, ObjectKind kind);

  const Findings& findings() const { return found_; }

  // If the mutation has succeeded, call on_written() or on_mkdir() after Mutation::publish() to store the updated
  // listings. `commit` must come from Mutation::undisturbed_commit().
  void on_written(const Context& ctx, const FileMeta& meta, Stamp commit);
  // Adds a new directory to the cached listings above it, and also stores its own empty listing. `began_ns`:
  // CacheClock::now_ns() before the backend call.
  void on_mkdir(const Context& ctx, Stamp commit, int64_t began_ns);
  // After any mutation of a lock file, call this instead of on_written() or on_mkdir(). `exists` is true if the lock
  // file certainly exists after the mutation.
  void on_lock_file(const Context& ctx, Stamp commit, bool exists);

 private:
  struct Listing {
    PathView dir;
    PathView child;                     // the child of `dir` that is the mutated path or contains it
    std::optional<CacheHit> cached;     // empty if the mutation creates `dir`
    std::optional<FileInfo> old_entry;  // the entry of `child` in the listing before the mutation
    int64_t time_ns;
  };

  // Collects the cached listings above the path. Returns false if a listing shows that an ancestor is not a directory,
  // or if the path contains the name of one of RAGFS's internal files, which listings omit.
  bool collect();
  // Collects the cached listing of the parent of `child`, which is the mutated path or one of its ancestors.
  bool collect_parent_of(PathView child);
  std::optional<CacheHit> find_listing(PathView dir) const;
  bool may_update(const EnvelopeInfo& listing) const;
  // False if the view of the log may have missed a change since this object was constructed.
  bool may_store(Stamp commit) const;
  // Stores the cached listing again with the stamp `commit` and unchanged entries.
  void restamp(const Context& ctx, const Listing& listing, Stamp commit);
  // True if only this mutation has changed the listing of `dir` since the constructor. The mutations of lock files
  // in `dir` do not count if this mutation adds an entry to it.
  bool was_alone_in(PathView dir) const;
  // Adds `entry`, the new attributes of the mutated path, to the cached listings above it. Returns false, and stores
  // nothing, if those listings may be outdated.
  bool store_ancestors(const Context& ctx, const FileInfo& entry, Stamp commit);

  MountCacheState& mount_;
  CacheCore& core_;
  KnownDirectories& directories_;
  const PathView path_;
  const LogView& log_;
  Stamp before_;                   // all of `listings_` were valid at this stamp; empty if they must not be stored
  std::vector<Listing> listings_;  // from the root downward
  Findings found_;
};

}  // namespace ragfs
