// Finds the accounts of OpenViking whose resources a restore would open to all their users.
//
// OpenViking keeps its access control lists (ACLs) in its vector index, which no backup holds. A restored resource that
// the index does not know has lost its ACL. Only the switch that enables ACLs is in a file, the account's settings.
// Thread safety: no shared state.
#pragma once

#include <set>
#include <string>

#include "ragfs/mirror/restore.h"

namespace ragfs::cli {

// Returns the accounts that use ACLs and have their resources at, below or above `root`, which is relative to the
// mount. Errors: those of reading the primary and the backup.
Result<std::set<std::string>> accounts_with_acls(const Context& ctx, const RestoreTrees& trees, PathView root,
                                                 const RestoreOptions& options);

}  // namespace ragfs::cli
