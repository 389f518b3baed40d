// The part of the `backup` commands that concerns OpenViking's databases (runtime/databases/database_backup.h).
//
// Thread safety: not synchronized; use a Session from one thread at a time.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cli/session.h"
#include "ragfs/config/ov_workspace.h"
#include "ragfs/json/json.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs::cli {

// Returns "the backup does not hold ...".
std::string describe_outside_backup(const OvWorkspace& workspace);

// Errors: invalid_operation if a process of this host serves the session's tree, or uses OpenViking's workspace.
Result<void> check_no_server_runs(Session& session, const OvWorkspace& workspace);

struct DatabaseFinding {
  std::string file;
  std::string_view difference = {};  // "missing", "different", "damaged" or "surplus"; "" if the copy is up to date
  std::string refusal = {};          // see describe_refusal()
  bool has_equal_contents = false;
};

// Returns a finding for each database that exists or has a copy. Errors: those of DatabaseBackup::compare().
Result<std::vector<DatabaseFinding>> compare_databases(const Context& ctx, Mirror& mirror,
                                                       const OvWorkspace& workspace);
// Returns the first refusal, after it has updated all copies that it may. Errors: those of DatabaseBackup::update().
Result<std::string> update_databases(const Context& ctx, Mirror& mirror, const OvWorkspace& workspace,
                                     Authority authority);

// Storage that may have copies of the databases.
struct DatabaseSource {
  FileSystem& raw;
  const KeyRing* keys = nullptr;
  std::string backup;  // its name
};

struct DatabaseRestoreOptions {
  bool replaces = false;
  bool dry_run = false;
  // As in RestoreOptions. It applies only with `replaces`, because a copy from the trash may revive revoked keys.
  std::optional<std::string> trash_since = {};
};

// Restores the databases of `workspace`, and reports its problems. Prints the restored and kept databases, or appends
// them to `listed` if the output is JSON.
ExitCode restore_databases(Session& session, const Context& ctx, const OvWorkspace& workspace,
                           const DatabaseSource& source, const DatabaseRestoreOptions& options, Json& listed);

// Returns the copies of databases in the trash `folders` that contain the text `account`, or that cannot be read.
// Errors: those of the storage.
Result<std::vector<Path>> find_trashed_databases(const Context& ctx, const DatabaseSource& source,
                                                 const std::vector<Path>& folders, std::string_view account);

}  // namespace ragfs::cli
