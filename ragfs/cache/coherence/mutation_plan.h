// MutationPlan: the paths that one mutation locks and the cache entries that it invalidates.
//
// The plan only collects them; Mutation takes the locks and appends to the log. To "affect" an entry is to add it to
// the entries that will be invalidated. The set of affected entries must not depend on a lookup in the backend. The
// locks do not exclude other processes, so the result of a lookup may be outdated by the time of the backend call.
// Thread-safety: belongs to one thread.
#pragma once

#include <span>
#include <vector>

#include "ragfs/cache/coherence/backend_cache_state.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/file_system.h"

namespace ragfs {

// An entry or subtree that a mutation invalidates.
struct AffectedObject {
  PathView path;
  ObjectKind kind;
  ObjectId id;
};

// Paths are relative to the backend's root. Their text, and the constructor's arguments, must outlive the plan.
class MutationPlan {
 public:
  MutationPlan(BackendCacheState& backend, const FileSystemTraits& traits);

  void lock(PathView path, PathLockKind kind) { locks_.push_back({path, kind}); }
  // The next three methods make the mutation invalidate ("affect") entries of `path`, and the listing of its parent.
  // Depending on the backend, they also invalidate listings further up:
  // - With POSIX directories, that of the grandparent, because it shows the parent's times.
  // - If directories appear and disappear with their files, or the backend does not specify that, those of all
  //   ancestors.
  void affect_file(PathView path);     // invalidates the file entry of `path`, which is or becomes a file
  void affect_path(PathView path);     // invalidates the file entry and the listing of `path`, which may be a directory
  void affect_subtree(PathView path);  // invalidates all entries at and below `path`
  // Makes the mutation invalidate the listings of all ancestors of `path`. Ancestors may be created by the operation,
  // or disappear with their last file in a backend with implicit directories.
  void affect_ancestors(PathView path);
  // Asks for the cached entries in the affected subtree at `path` to be deleted later, by InvalidationWorker. This only
  // frees their space, because the commit invalidates them in any case. The caller may therefore decide on this call
  // from a stat in the backend, although the result of that stat can become outdated.
  void expect_entries_below(PathView path) { directories_.push_back(path); }
  // Declares that the operation removes nothing, so that all directories above its paths remain.
  void declare_no_removal() { effect_on_ancestors_ = ChainMarker::child_may_appear; }

  BackendCacheState& backend() const { return backend_; }
  const FileSystemTraits& traits() const { return traits_; }
  const std::vector<PathLockRequest>& locks() const { return locks_; }
  std::span<const AffectedObject> objects() const { return objects_; }
  // The directories whose cached entries InvalidationWorker should delete later; see expect_entries_below().
  std::span<const PathView> directories() const { return directories_; }

  // Returns the objects that the intent and the commit name in the log. There are at most kMaxLogObjects, and together
  // they cover all affected objects. In an object store, the list ends with a "chain", which describes how each
  // ancestor's listing may change (listing_history.h).
  std::vector<ObjectId> log_objects() const;
  // Returns the number of directory levels, counted from the root, whose listings the mutation invalidates but probably
  // does not change. CacheWriter does not delete these listings, so that recheck_listing() can verify and reuse them.
  size_t kept_listing_levels() const;
  // Returns the affected files and the subtrees at and above them. If a concurrent mutation names one of these objects,
  // the log does not show which mutation reached the backend last, so the written content must not be cached.
  std::vector<ObjectId> covering_objects() const;

 private:
  void add(PathView path, ObjectKind kind);
  void add_listings_above(PathView path);
  // The deepest path that contains all affected files and subtrees.
  PathView common_ancestor() const;
  bool affects(PathView path, ObjectKind kind) const;
  bool is_lock_file(PathView path) const;
  std::vector<ObjectId> unordered_log_objects() const;
  // Returns the IDs of the listings from common_ancestor() up to the root, for the log. ChainMarker values between the
  // IDs say how each listing may change (listing_history.h).
  std::vector<ObjectId> chain() const;

  BackendCacheState& backend_;
  const FileSystemTraits& traits_;
  std::vector<PathLockRequest> locks_;
  std::vector<AffectedObject> objects_;
  std::vector<PathView> directories_;
  ChainMarker effect_on_ancestors_ = ChainMarker::child_may_change;
};

}  // namespace ragfs
