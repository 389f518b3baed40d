// Reconciler: makes paths of a backup equal to the current state of the primary. It lives for one round of a Mirror.
//
// Any number of them may work on one backup, in any process, without a lock. One may therefore write an old state over
// the newer copy of another. To repair that, each one looks at the primary again after it has changed the backup, and
// reports the path as changed if the state is no longer the one that it copied. The last one to write a path has
// thus either copied the final state, or will copy again.
// Thread safety: belongs to one thread.
#pragma once

#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "ragfs/mirror/change_set.h"
#include "ragfs/mirror/ownership.h"
#include "ragfs/mirror/tree_pair.h"

namespace ragfs {

class Reconciler {
 public:
  struct Options {
    bool read_all = false;                             // as in CompareOptions
    bool force = false;                                // see Mirror::synchronize()
    std::function<void(uint64_t bytes)> on_file = {};  // as in BackupVerifySinks
  };

  // Borrows `trees`. `requeue` receives the paths that need another round, on any thread.
  Reconciler(const TreePair& trees, const Options& options, ChangeSink requeue)
      : trees_(trees), options_(options), requeue_(std::move(requeue)), ownership_(trees, options.force) {}

  // Both methods continue after a path has failed, and return the first error.

  // Leaves the paths that have failed in `changes`.
  Result<void> apply(ChangeSet& changes);
  // Compares the whole trees, and removes the differences.
  Result<void> apply_all();

 private:
  struct Item {
    Path path;
    ChangeScope scope = ChangeScope::path;
    bool has_two_kinds = false;  // an S3 backup has both a file and a directory there
    bool is_directory = false;   // in the primary; set by reconcile()
    Result<void> result = {};
  };
  // What the primary has at a path. Symlinks and special files count as absent.
  struct State {
    std::optional<FileKind> kind = {};
    uint32_t mode = 0;
    uint64_t size = 0;
    int64_t mtime_ns = 0;
    uint64_t version_hash = 0;
    friend bool operator==(const State&, const State&) = default;
  };

  Result<void> apply_below(PathView root);
  // Sets the result of each item. Errors: those of Ownership::claim(), which concern all items.
  Result<void> apply_batch(std::span<Item> items);
  // S3 accepts a key below a file, so such a file must be replaced before `paths` are copied.
  void replace_files_above(std::span<const PathView> paths) const;
  // Like apply_batch(), for any number of items and with the contents of their subtrees.
  Result<void> apply_recursively(std::span<Item> items);
  // Errors: invalid_operation if removing `surplus` would delete files although the primary was emptied.
  Result<void> check_not_emptied(PathView surplus);

  // These run on several threads.
  Result<void> reconcile(Item& item) const;
  Result<State> state_of(PathView path) const;
  Result<void> store(const Item& item, const State& state) const;
  // store() for a directory of the backup that also has unrelated data.
  Result<void> store_shared(const Item& item, const State& state) const;
  Result<void> copy_file(PathView path, bool replaces_file) const;
  Result<void> remove_owned(PathView path, ChangeScope scope) const;

  const TreePair& trees_;
  const Options options_;
  const ChangeSink requeue_;
  Ownership ownership_;
  bool is_primary_intact_ = false;
};

}  // namespace ragfs
