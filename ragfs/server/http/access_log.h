// AccessLog: one line for each HTTP request, as text or as JSON.
//
// Headers, bodies and query parameters other than the file path are never logged, because they may contain secrets.
// Lines are buffered until flush(); if the buffer is full, they are dropped and counted.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/base/log_writer.h"
#include "ragfs/base/sync.h"
#include "ragfs/error.h"

namespace ragfs::server {

struct AccessEntry {
  std::string remote;
  std::string account;
  size_t caller = 0;  // Caller::number
  std::string method;
  std::string route;  // path of the URL
  std::string path;   // path in the file system
  unsigned status = 0;
  uint64_t bytes_in = 0;
  uint64_t bytes_out = 0;
  int64_t duration_ns = 0;
  bool complete = true;  // the whole response was sent
};

class AccessLog {
 public:
  // An empty `file` disables the log, and "-" means standard error. `format` is LogConfig::format.
  // Errors: those of open(2).
  static Result<std::unique_ptr<AccessLog>> open(const std::string& file, std::string_view format);

  bool enabled() const { return enabled_.load(std::memory_order_relaxed); }
  void add(const AccessEntry& entry);
  void flush();
  uint64_t lost() const;
  // Opens the file again by name, for log rotation. Errors: those of open(2); the old file then stays in use.
  Result<void> reopen();
  // Flushes, and from now on uses the destination and the format of `other`.
  void adopt(const AccessLog& other) { replace(other.output()); }

 private:
  struct Output {
    std::shared_ptr<LogWriter> writer;  // nullptr = disabled
    bool is_json = false;
  };
  Output output() const;
  void replace(Output next);

  std::atomic<bool> enabled_{false};
  mutable Mutex mutex_;
  Output output_ RAGFS_GUARDED_BY(mutex_);
  uint64_t lost_earlier_ RAGFS_GUARDED_BY(mutex_) = 0;  // by previous writers
};

}  // namespace ragfs::server
