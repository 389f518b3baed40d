// ModeLog: writes a log line when the coordination mode of a backend changes (host, redis or revalidate). It logs no
// mode until start(), which is called once the backend's first mount has been opened.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/runtime/caching/cache_report.h"

namespace ragfs {

class ModeLog {
 public:
  ModeLog(std::shared_ptr<Log> log, std::string mount) : log_(std::move(log)), mount_(std::move(mount)) {}

  // Starts logging. If `is_quiet`, nothing is logged about the modes `host` and `redis` until the mode `revalidate` has
  // caused a warning.
  void start(bool is_quiet) {
    is_quiet_ = is_quiet;
    is_started_ = true;
  }
  void write(const CoordinationStatus& status);
  void write_floor_rise(FloorCause cause);

 private:
  const std::shared_ptr<Log> log_;
  const std::string mount_;
  std::atomic<bool> is_started_{false};
  std::atomic<bool> is_quiet_{false};
};

}  // namespace ragfs
