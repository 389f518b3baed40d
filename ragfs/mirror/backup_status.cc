#include "ragfs/mirror/backup_status.h"

#include <fmt/format.h>

namespace ragfs {

std::string describe_hold(uint64_t held_files) {
  return fmt::format(
      "the primary has lost {} of its files, so their copies and the trash are kept; bring them back with "
      "`ragfs backup restore / --trash-since TIME_BEFORE_THE_LOSS`, or give them up with "
      "`ragfs backup verify --repair --force`",
      held_files);
}

std::vector<std::pair<std::string, double>> metrics_of(const BackupStatus& status) {
  const bool is_failing = !status.error.empty() || status.held_files > 0 || !status.database_refusal.empty();
  return {{"ragfs_multiwrite_pending_events", static_cast<double>(status.pending)},
          {"ragfs_multiwrite_backend_lag_events", static_cast<double>(status.pending)},
          {"ragfs_multiwrite_lag_seconds", status.lag_seconds},
          {"ragfs_multiwrite_failing", is_failing ? 1.0 : 0.0},
          {"ragfs_multiwrite_held_files", static_cast<double>(status.held_files)},
          {"ragfs_multiwrite_errors_total", static_cast<double>(status.errors)},
          {"ragfs_multiwrite_copied_files_total", static_cast<double>(status.copied_files)},
          {"ragfs_multiwrite_removed_files_total", static_cast<double>(status.removed_files)},
          {"ragfs_multiwrite_last_comparison_timestamp_seconds", static_cast<double>(status.compared_at_secs)}};
}

}  // namespace ragfs
