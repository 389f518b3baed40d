#include "ragfs/fuse/mount_monitor.h"

#include <fmt/format.h>

#include <cstring>

#include "ragfs/base/log_value.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/runtime/health/health_report.h"
#include "ragfs/runtime/metrics/metrics_page.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::fuse {

void MountMonitor::on_start() {
  for (const UnsavedFile& file : staging_.unsaved()) {
    log_.write(LogLevel::error, fmt::format("action=unsaved_file {} kept={}", file.note, log_value(file.path)));
  }
}

void MountMonitor::on_upload(PathView path, bool had_failed) {
  ++uploads_;
  if (had_failed) log_.write(LogLevel::info, "action=upload_recovered path=" + log_value(path.text()));
}

void MountMonitor::on_failed_retry(PathView path, const Error& error) {
  ++failed_uploads_;
  log_.write_rate_limited(LogLevel::warn, fmt::format("action=upload_retry_failed path={} error={}",
                                                      log_value(path.text()), log_value(error.text())));
}

void MountMonitor::on_failed_upload(PathView path, const Error& error, const Result<std::string>& kept,
                                    std::string_view remedy, bool will_retry) {
  ++failed_uploads_;
  std::string line = fmt::format("action=upload_failed path={} error={} retrying={}", log_value(path.text()),
                                 log_value(error.text()), will_retry);
  const std::string_view proviso = will_retry ? "leave the kept file alone while this mount runs; afterwards, " : "";
  const std::string hint = fmt::format("{}{}", proviso, remedy);
  if (kept) line += fmt::format(" kept={} hint={}", log_value(*kept), log_value(hint));
  // This line is not rate-limited, because the user needs it to learn where the kept data belongs.
  log_.write(LogLevel::error, line);
  if (!kept) on_lost_write(path, kept.error());
}

void MountMonitor::on_incomplete(PathView path, const Error& error) {
  ++failed_uploads_;
  log_.write(
      LogLevel::error,
      fmt::format("action=upload_refused path={} error={} hint={}", log_value(path.text()),
                  log_value(std::strerror(errno_of(error))),
                  log_value("a write has failed, so the storage keeps the previous content; write the file again")));
}

void MountMonitor::on_unknown_append(PathView path, const Result<std::string>& kept, std::string_view hint) {
  ++failed_uploads_;
  std::string line = "action=append_unknown path=" + log_value(path.text());
  if (kept) line += fmt::format(" kept={} hint={}", log_value(*kept), log_value(hint));
  log_.write(LogLevel::error, line);
  if (!kept) on_lost_write(path, kept.error());
}

void MountMonitor::on_abandoned(PathView path) {
  log_.write(LogLevel::warn, "action=upload_abandoned path=" + log_value(path.text()));
}

void MountMonitor::on_lost_write(PathView path, const Error& error) {
  ++lost_writes_;
  log_.write_rate_limited(LogLevel::error, fmt::format("action=write_lost path={} error={}", log_value(path.text()),
                                                       log_value(error.text())));
}

void MountMonitor::on_failed_request(const Error& error) {
  const int number = errno_of(error);
  const bool is_unclear = number == EIO || number == ENOSPC || number == EBUSY || number == EINVAL ||
                          number == EACCES || number == ENOLCK || IndexGuard::is_refusal(error);
  if (!is_unclear || error.message.empty()) return;
  ++failed_requests_;
  log_.write_rate_limited(LogLevel::warn, "action=request_failed error=" + log_value(error.text()));
}

void MountMonitor::add_metrics(MetricsPage& page) const {
  page.add("ragfs_fuse_request_errors_total", static_cast<double>(failed_requests_));
  page.add("ragfs_fuse_uploads_total", static_cast<double>(uploads_));
  page.add("ragfs_fuse_upload_errors_total", static_cast<double>(failed_uploads_));
  page.add("ragfs_fuse_lost_writes_total", static_cast<double>(lost_writes_));
  page.add("ragfs_fuse_unsaved_files", static_cast<double>(staging_.unsaved().size()));
}

ComponentHealth MountMonitor::health(const std::string& mount_point) const {
  ComponentHealth health{.name = mount_point, .type = "fuse"};
  if (const size_t unsaved = staging_.unsaved().size(); unsaved > 0) {
    health.reason = "uploads have failed";
    health.detail = fmt::format("unsaved files in {}: {}", staging_.directory(), unsaved);
    health.hint =
        "search the log for upload_failed, append_unknown and unsaved_file; "
        "restore the files that are not retried, and remove them";
  } else if (lost_writes_ > 0) {
    health.reason = "writes were lost";
    health.hint = "search the log for write_lost, write those files again, and restart the mount";
  }
  if (!health.reason.empty()) health.state = HealthState::degraded;
  return health;
}

}  // namespace ragfs::fuse
