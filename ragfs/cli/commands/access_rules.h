// Finds the accounts of OpenViking whose resources a restore or an import would open to all their users.
//
// OpenViking keeps its access control lists (ACLs) in its vector index, which no backup holds. A restored resource that
// the index does not know has lost its ACL. Only the switch that enables ACLs is in a file, the account's settings.
// Thread safety: no shared state.
#pragma once

#include <set>
#include <string>

#include "ragfs/config.h"
#include "ragfs/mirror/restore.h"

namespace ragfs::cli {

// Returns the accounts that use ACLs and have their resources at, below or above `root`, which is relative to the
// mount. Errors: those of reading the primary and the backup.
Result<std::set<std::string>> accounts_with_acls(const Context& ctx, const RestoreTrees& trees, PathView root,
                                                 const RestoreOptions& options);

// Returns the accounts that use ACLs in the host's `directory`, which may be an export of one account, of OpenViking's
// storage, or of the tree above it. Ignores the files that it cannot read, because the import reports those.
std::set<std::string> exported_accounts_with_acls(const std::string& directory);

// Returns the accounts that use ACLs and have the root of `mount` at or below their resources. Ignores the settings
// that it may not read. Errors: those of the bucket.
Result<std::set<std::string>> enclosing_accounts_with_acls(const Context& ctx, MountConfig mount,
                                                           const CacheConfig& cache);

// Returns the accounts in `files` that use ACLs and would get resources from an import of the host's `directory` to
// `target`. Reads nothing from `files` unless the import involves a directory named "resources".
// Errors: those of reading the accounts' settings.
Result<std::set<std::string>> receiving_accounts_with_acls(const Context& ctx, FileSystem& files,
                                                           const std::string& directory, PathView target);

// Explains the loss, and how to confirm it.
std::string describe_lost_acls(const std::set<std::string>& accounts);

}  // namespace ragfs::cli
