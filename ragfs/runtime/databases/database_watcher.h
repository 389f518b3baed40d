// Keeps the copies of OpenViking's databases in one backup up to date, while the server runs.
//
// Each pass compares the sizes and times of the databases' files, which opens none of them. Only a difference leads to
// a snapshot, and only a snapshot with new contents leads to a request to the backup.
// Thread safety: the passes run on a task of the mirror, one at a time.
#pragma once

#include <vector>

#include "ragfs/config/ov_workspace.h"
#include "ragfs/runtime/databases/sql_runner.h"

namespace ragfs {

class Mirror;

// Does nothing if there are no `databases`, or if the backup is in memory.
void watch_databases(Mirror& mirror, const std::vector<OvDatabase>& databases, const SqlRunner& runner);

}  // namespace ragfs
