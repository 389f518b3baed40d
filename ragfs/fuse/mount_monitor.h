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

  // Logs the files in the staging directory whose data earlier processes did not upload.
  void on_start();
  void on_upload(PathView path, bool had_failed);
  // Logs a failed upload. `kept` is the result of StagedFile::keep(): the path of the file in the staging directory
  // that keeps the data. `remedy` tells the user what to do with that file.
  void on_failed_upload(PathView path, const Error& error, const Result<std::string>& kept, std::string_view remedy,
                        bool will_retry);
  void on_failed_retry(PathView path, const Error& error);
  // Logs that the changes of a file were discarded, because a failed write had left it incomplete. `error` is the error
  // of that write.
  void on_incomplete(PathView path, const Error& error);
  // Logs an append whose outcome is unknown. `kept` is the path of the file in the staging directory that has its data.
  void on_unknown_append(PathView path, const Result<std::string>& kept, std::string_view hint);
  // Logs that the retries of an upload have ended, because the user has removed its data from the staging directory.
  void on_abandoned(PathView path);
  // Logs a loss of data: the application had already handed the data over, but the mount could not write it to the
  // staging directory, or could not keep it there.
  void on_lost_write(PathView path, const Error& error);
  // Logs and counts a failed request if its errno alone, such as EIO, would not tell the user the cause.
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
