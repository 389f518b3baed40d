// AccessLog: one JSON line for each HTTP request.
//
// Headers, bodies and query parameters other than the file path are never logged, because they may contain secrets.
// Lines are buffered until flush(); if the buffer is full, they are dropped and counted.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/base/log_writer.h"
#include "ragfs/error.h"

namespace ragfs::server {

struct AccessEntry {
  std::string remote;
  std::string account;
  size_t caller = 0;  // Caller::id: position of the client's token, from 1; 0 = no token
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
  // An empty `file` disables the log, and "-" means standard error. Errors: those of open(2).
  static Result<std::unique_ptr<AccessLog>> open(const std::string& file);

  bool enabled() const { return writer_ != nullptr; }
  void add(const AccessEntry& entry);
  void flush() {
    if (enabled()) writer_->flush();
  }
  uint64_t lost() const { return enabled() ? writer_->lost() : 0; }

 private:
  explicit AccessLog(std::unique_ptr<LogWriter> writer) : writer_(std::move(writer)) {}

  const std::unique_ptr<LogWriter> writer_;
};

}  // namespace ragfs::server
