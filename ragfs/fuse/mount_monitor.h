// MountMonitor: logs and counts the uploads and the failures of a FUSE mount, and derives its health.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/base/log.h"
#include "ragfs/fuse/staging.h"
#include "ragfs/path.h"

namespace ragfs {
class MetricsPage;
struct ComponentHealth;
}  // namespace ragfs

namespace ragfs::fuse {

class MountMonitor {
 public:
  // The arguments must outlive the object.
  MountMonitor(Log& log, const StagingArea& staging) : log_(log), staging_(staging) {}

  // Logs the unsaved files that earlier processes have left.
  void on_start();
  void on_upload(PathView path, bool had_failed);
  // `kept` is the result of StagedFile::keep(). `remedy` tells the user what to do with that file.
  void on_failed_upload(PathView path, const Error& error, const Result<std::string>& kept, std::string_view remedy,
                        bool will_retry);
  void on_failed_retry(PathView path, const Error& error);
  // The changes were given up, because a write had failed with `error`.
  void on_incomplete(PathView path, const Error& error);
  // `kept` has the data of that append.
  void on_unknown_append(PathView path, const Result<std::string>& kept, std::string_view hint);
  // The user has removed the kept file.
  void on_abandoned(PathView path);
  // Data that the application had already handed over could not be staged or kept.
  void on_lost_write(PathView path, const Error& error);
  // Logs the errors that their errno does not explain.
  void on_failed_request(const Error& error);

  void add_metrics(MetricsPage& page) const;
  ComponentHealth health(const std::string& mount_point) const;

 private:
  Log& log_;
  const StagingArea& staging_;
  std::atomic<uint64_t> uploads_{0};
  std::atomic<uint64_t> failed_uploads_{0};
  std::atomic<uint64_t> lost_writes_{0};
  std::atomic<uint64_t> failed_requests_{0};
};

}  // namespace ragfs::fuse
