// Checks that restoring from a backup would reproduce the primary's tree.
//
// Thread safety: no shared state.
#pragma once

#include "ragfs/mirror/backup_status.h"
#include "ragfs/mirror/tree_pair.h"

namespace ragfs {

// Reads both trees completely, and reports their differences. Changes nothing.
// Errors: those of the storage. After an unreadable path, the others are still compared.
Result<void> verify_backup(const TreePair& trees, const BackupVerifySinks& sinks);

}  // namespace ragfs
