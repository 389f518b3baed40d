// MutationPlan: the paths that one mutation locks and the cache entries that it invalidates (docs/design.md 3.1).
//
// The plan only collects them; Mutation takes the locks and records the invalidations. To "affect" an entry is to add
// it to the entries that will be invalidated.
// Thread-safety: belongs to one thread.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "ragfs/cache/coherence/backend_domain.h"
#include "ragfs/cache/coherence/mutation_table.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/file_system.h"

namespace ragfs {

// An entry or subtree that a mutation invalidates.
struct AffectedObject {
  RecordPath record;
  ObjectKind kind;
  CacheKey key;
};

// Paths are relative to the identity's root. Their text, and the constructor's arguments, must outlive the mutation.
class MutationPlan {
 public:
  MutationPlan(const KeySpace& keys, BackendDomain& backend, const FileSystemTraits& traits);

  void lock(PathView path, PathLockKind kind) { locks_.push_back({path, kind}); }
  // These three also affect the parent's listing. With the trait `directory_times`, they affect the grandparent's
  // listing, which shows the parent's times. With `implicit_directories`, they call affect_ancestors().
  void affect_file(PathView path);     // the file entry of `path`, which is or becomes a file
  void affect_path(PathView path);     // the file entry and the listing of `path`, which may be a directory
  void affect_subtree(PathView path);  // like affect_path(), plus all entries below `path`
  // Affects the listings of all ancestors of `path`. Ancestors may be created by the operation, or disappear with their
  // last file in a backend with implicit directories.
  void affect_ancestors(PathView path);
  // Declares that the operation creates missing ancestors of `path`. Adds a shared lock on the parent, which
  // prevents its removal, but affects no entry. Once the locks are held, the caller must call affect_ancestors() if the
  // parent is missing or may still disappear (WritePath::plan_missing_ancestors()).
  void may_create_ancestors(PathView path);
  // Calls affect_ancestors() for each path passed to may_create_ancestors(). Mutation::commit() uses it after a backend
  // call with an unknown outcome. That call may take effect after the lock is released and recreate removed ancestors.
  void affect_creatable_ancestors();

  BackendDomain& backend() const { return backend_; }
  const FileSystemTraits& traits() const { return traits_; }
  const std::vector<PathLockRequest>& locks() const { return locks_; }
  std::span<const AffectedObject> objects() const { return objects_; }
  std::span<const std::string> subtrees() const { return subtrees_; }

 private:
  void add(PathView path, ObjectKind kind);
  void add_listings_above(PathView path);

  const KeySpace& keys_;
  BackendDomain& backend_;
  const FileSystemTraits& traits_;
  std::vector<PathLockRequest> locks_;
  std::vector<AffectedObject> objects_;
  std::vector<PathView> creates_ancestors_of_;
  std::vector<std::string> subtrees_;
};

}  // namespace ragfs
