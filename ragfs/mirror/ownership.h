// Ownership: the rules by which a mirror gains and gives up paths of its backup (docs/internals/mirror.md).
//
// A mirror may replace or remove only the paths that it owns. Other data in the backup is "unrelated". A path is
// recorded as owned before it is first written, so a crash never leaves a copy that counts as unrelated.
// Thread safety: belongs to the thread of its round.
#pragma once

#include <span>

#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/round.h"

namespace ragfs {

class Ownership {
 public:
  // Borrows `round`. The methods update its ownership record.
  explicit Ownership(Round& round)
      : trees_(round.trees), lease_(round.lease), force_(round.authority == Authority::forcing) {}

  // Records that the mirror owns each of `paths` that exists in the primary, unless the backup already has different
  // data there that the mirror did not write.
  // Errors: invalid_operation if the backup belongs to another primary; those of the primary's and the backup's
  // storage.
  Result<void> claim(std::span<const PathView> paths);
  // Like claim(), for the entries of the root directory.
  Result<void> claim_all();
  // Removes each owned path from the ownership record if it exists in neither the primary nor the backup.
  Result<void> release_unused();

 private:
  void claim_paths(OwnershipRecord& record, std::span<const PathView> paths) const;
  Result<void> claim_entries(OwnershipRecord& record, PathView dir) const;
  // Decides whether the mirror owns `root`, which already exists in the backup. It does if everything that the backup
  // has there equals the primary's data, or if OpenViking's own module has copied that directory. With `force_`, files
  // may differ in content. A directory that holds other data is instead recorded as shared with other programs, and the
  // same decision is made for each of its entries.
  Result<void> claim_existing(OwnershipRecord& record, PathView root) const;
  // Moves the paths that exist in the primary or in the backup from `roots` to the result.
  Result<std::vector<Path>> extract_existing(std::vector<Path>& roots) const;

  const TreePair& trees_;
  BackupLease& lease_;
  const bool force_;
};

}  // namespace ragfs
