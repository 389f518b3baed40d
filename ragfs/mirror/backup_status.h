// The reports of a Mirror: the state of one backup, and the result of verifying it.
//
// Thread safety: value types.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/path.h"

namespace ragfs {

// The state of one backup. The counters and the pending changes cover only this process, not other writers.
struct BackupStatus {
  std::string mount;
  std::string name;
  std::string type;
  std::string detail;      // the location of the backup: its directory, bucket or database
  uint64_t pending = 0;    // changed files and subtrees that are not copied yet; 0 if the backup is up to date
  double lag_seconds = 0;  // age of the oldest pending change
  // When the last successful full comparison of primary and backup began, since 1970-01-01 UTC; 0 = none yet.
  int64_t compared_at_secs = 0;
  uint64_t copied_files = 0;
  uint64_t removed_files = 0;
  uint64_t errors = 0;
  std::string error = {};   // why changes are not being copied; empty once a retry has succeeded
  bool is_refused = false;  // true if the backup does not accept this primary; `error` then says why
  uint64_t held_files = 0;  // files that the primary has lost, and whose copies are kept until an operator decides
  // Why one of OpenViking's databases may not replace its copy until an operator decides; empty if all of them may.
  std::string database_refusal = {};
};

// Returns the name and value of each metric of a backup. The metrics have the labels `mount` and `backend`.
std::vector<std::pair<std::string, double>> metrics_of(const BackupStatus& status);

// Returns the message that tells an operator why the copies of lost files are kept (a "hold"), and how to end that.
std::string describe_hold(uint64_t held_files);

enum class BackupProblem : uint8_t {
  missing,    // only the primary has the file or directory
  different,  // the contents differ, or one side has a file and the other a directory
  surplus,    // only the backup has the path, and the ownership record allows the mirror to remove it
  mode,       // a restore would give the path other permissions than it has in the primary
};

// The callbacks run on the caller's thread, and may be empty.
struct BackupVerifySinks {
  std::function<void(PathView, BackupProblem)> on_problem;            // the path is relative to the mount
  std::function<void(uint64_t bytes)> on_file;                        // after each compared file
  std::function<void(PathView, std::string_view reason)> on_skipped;  // for a path that the mirror never copies
};

}  // namespace ragfs
