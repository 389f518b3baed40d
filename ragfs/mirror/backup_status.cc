#include "ragfs/mirror/backup_status.h"

namespace ragfs {

std::vector<std::pair<std::string, double>> metrics_of(const BackupStatus& status) {
  return {{"ragfs_multiwrite_pending_events", static_cast<double>(status.pending)},
          {"ragfs_multiwrite_backend_lag_events", static_cast<double>(status.pending)},
          {"ragfs_multiwrite_lag_seconds", status.lag_seconds},
          {"ragfs_multiwrite_failing", status.error.empty() ? 0.0 : 1.0},
          {"ragfs_multiwrite_errors_total", static_cast<double>(status.errors)},
          {"ragfs_multiwrite_copied_files_total", static_cast<double>(status.copied_files)},
          {"ragfs_multiwrite_removed_files_total", static_cast<double>(status.removed_files)},
          {"ragfs_multiwrite_last_comparison_timestamp_seconds", static_cast<double>(status.compared_at_secs)}};
}

}  // namespace ragfs
