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
  // Without it, each path comes from the backup, or else from the newest trash. With it, each path comes from the first
  // trash since that time, or else from the backup. The digits of YYYYMMDDhhmmss and a fraction, in UTC, or a prefix.
  std::optional<std::string> trash_since = {};
};

enum class RestoreAction : uint8_t {
  restored,     // it was missing
  overwritten,  // its contents or its mode
  kept,         // it differs, and was not overwritten
  unrelated,    // the mirror did not write it, so a restore of the whole mount leaves it out
  equal,
};

struct RestoredPath {
  Path path;    // relative to the mount
  Path folder;  // of the trash; the root for a current copy
  FileInfo copy;
  Result<RestoreAction> action = RestoreAction::equal;
};

// The Context::lease_ref of a lock set, which ends with the last copy of this pointer.
using TreeLease = std::shared_ptr<const std::string>;

struct RestoreTrees {
  FileSystem& target;  // the tree of all mounts, so that the writes take locks and reach the caches
  PathView mount;
  StoredTree primary;  // has trash of its own if it was a backup once
  std::optional<StoredTree> backup = {};
  // Locks a subtree of `target` if that is possible at once, and otherwise returns nullptr. Called from several
  // threads.
  std::function<TreeLease(PathView)> try_lock_tree;
};

// Whether the last comparison found the primary open to every user. Errors: those of AttributeTable::load().
Result<bool> had_public_primary(const Context& ctx, const StoredTree& backup);

// Restores `root`, which is relative to the mount, with everything below it. Reports each path that has a copy to
// `report`, on the caller's thread, and continues after one has failed. Needs some 40 bytes of memory for each path.
// A copy that a mirror moves to the trash meanwhile is taken from there, if the options allow the trash.
// Errors: not_found if `root` has no copy; those of listing the backup.
Result<void> restore_files(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
                           const std::function<void(const RestoredPath&)>& report);

}  // namespace ragfs
