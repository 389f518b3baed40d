// MutationPlan: the paths that one mutation locks and the cache entries that it invalidates (docs/design.md 3.1).
//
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
  // These three also affect the listings that show `path`.
  void affect_file(PathView path);     // `path` is or becomes a file
  void affect_path(PathView path);     // a file or a directory
  void affect_subtree(PathView path);  // and everything below it
  // All ancestors of `path`: they may be created, or vanish in a store with implicit directories.
  void affect_ancestors(PathView path);
  // Declares that the operation creates missing ancestors of `path`. Locks the parent, so the caller can omit
  // affect_ancestors() if the parent exists once the lock is held.
  void may_create_ancestors(PathView path);
  void affect_creatable_ancestors();  // affect_ancestors() for all paths declared that way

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
