// Brings files back from a backup and from its trash, for `ragfs backup restore`.
//
// Thread safety: no shared state.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/mirror/stored_tree.h"

namespace ragfs {

struct RestoreOptions {
  bool overwrite = false;  // also replace files and modes that differ
  bool dry_run = false;
  bool uses_trash = true;
  // A time in UTC, as the digits of YYYYMMDDhhmmss and a fraction of a second, or a prefix of those digits.
  // If set, each path comes from the oldest trash folder since that time that has it, or else from the current copy.
  // If not set, each path comes from the current copy, or else from the newest trash folder that has it.
  std::optional<std::string> trash_since = {};
};

enum class RestoreAction : uint8_t {
  restored,     // the path was missing, and has been created
  overwritten,  // the contents or the mode differed, and have been replaced
  kept,         // the path differs from its copy, and was not overwritten
  unrelated,    // the mirror did not write this path, so a restore of the whole mount leaves it out
  equal,
};

struct RestoredPath {
  Path path;    // relative to the mount
  Path folder;  // the trash folder that has the copy, or the root for a current copy
  FileInfo copy;
  Result<RestoreAction> action = RestoreAction::equal;
};

// A tree lock. The string is the Context::lease_ref for writes under the lock. The lock is released when the last copy
// of this pointer is destroyed.
using TreeLease = std::shared_ptr<const std::string>;

struct RestoreTrees {
  FileSystem& target;  // the tree of all mounts, so that the writes take locks and reach the caches
  PathView mount;
  // The mount's own storage. It can supply copies too, because it still has a trash if it was once a backup.
  StoredTree primary;
  std::optional<StoredTree> backup = {};
  // Locks a subtree of `target` if that is possible at once, and otherwise returns nullptr. Called from several
  // threads.
  std::function<TreeLease(PathView)> try_lock_tree;
};

// Whether every local user could read the primary at the last full comparison. Errors: those of AttributeTable::load().
Result<bool> had_public_primary(const Context& ctx, const StoredTree& backup);

// Restores `root`, which is relative to the mount, with everything below it. Calls `report` on the caller's thread for
// each path that has a copy, and continues if a path fails. Needs about 40 bytes of memory for each path. If a mirror
// moves a copy to the trash during the restore, the copy is read from there, provided that `uses_trash` is set.
// Errors: not_found if `root` has no copy; those of listing the backup.
Result<void> restore_files(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
                           const std::function<void(const RestoredPath&)>& report);

}  // namespace ragfs
