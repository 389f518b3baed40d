// Ownership: the rules by which a mirror gains and gives up paths of its backup (docs/internals/mirror.md).
//
// A path is recorded as owned before it is first written, so a crash never leaves a copy that counts as unrelated.
// Thread safety: belongs to the thread of its round.
#pragma once

#include <span>

#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/round.h"

namespace ragfs {

class Ownership {
 public:
  // Borrows `round`, whose record the methods update.
  explicit Ownership(Round& round)
      : trees_(round.trees), lease_(round.lease), force_(round.authority == Authority::forcing) {}

  // Reads the record, and adds those of `paths` that the primary has, unless unrelated data is in their place.
  // Errors: invalid_operation if the backup belongs to another primary; those of both stores.
  Result<void> claim(std::span<const PathView> paths);
  // Like claim(), for the entries of the root directory.
  Result<void> claim_all();
  // Gives up the owned paths that neither side has any more.
  Result<void> release_unused();

 private:
  void claim_paths(OwnershipRecord& record, std::span<const PathView> paths) const;
  Result<void> claim_entries(OwnershipRecord& record, PathView dir) const;
  // Claims `root`, which the backup already has, if the primary has all of it. A directory is otherwise shared.
  Result<void> claim_existing(OwnershipRecord& record, PathView root) const;
  // Removes the paths that either side has from `roots`, and returns them.
  Result<std::vector<Path>> extract_existing(std::vector<Path>& roots) const;

  const TreePair& trees_;
  BackupLease& lease_;
  const bool force_;
};

}  // namespace ragfs
