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

// Describes only the work of this process.
struct BackupStatus {
  std::string mount;
  std::string name;
  std::string type;
  std::string detail;            // the directory, bucket or database
  uint64_t pending = 0;          // changed files and subtrees that are not copied yet; 0 if the backup is up to date
  double lag_seconds = 0;        // age of the oldest pending change
  int64_t compared_at_secs = 0;  // start of the last complete comparison, since 1970-01-01 UTC; 0 = none yet
  uint64_t copied_files = 0;
  uint64_t removed_files = 0;
  uint64_t errors = 0;
  std::string error = {};   // why changes are not being copied; empty once the failed work has succeeded
  bool is_refused = false;  // `error` says why the backup does not accept this primary
  uint64_t held_files = 0;  // lost by the primary; their copies wait for an operator
};

// Returns the name and value of each series of a backup. Their labels are `mount` and `backend`.
std::vector<std::pair<std::string, double>> metrics_of(const BackupStatus& status);

// Explains a hold, and how to end it.
std::string describe_hold(uint64_t held_files);

enum class BackupProblem : uint8_t {
  missing,    // only the primary has the file or directory
  different,  // other contents, or another kind
  surplus,    // only the backup has it, and the mirror owns it
  mode,       // a restore would give it other permissions
};

// The callbacks run on the caller's thread, and may be empty.
struct BackupVerifySinks {
  std::function<void(PathView, BackupProblem)> on_problem;            // the path is relative to the mount
  std::function<void(uint64_t bytes)> on_file;                        // after each compared file
  std::function<void(PathView, std::string_view reason)> on_skipped;  // never copied, by design
};

}  // namespace ragfs
