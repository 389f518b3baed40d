// Log: messages for the operator, written to standard error or to a file.
//
// Control characters are written as \xNN, so a file name cannot forge a line. Do not log on the path of a cache hit;
// HTTP requests go to the access log.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/log_writer.h"
#include "ragfs/error.h"

namespace ragfs {

// Parses "debug", "info", "warn", "error" or "off". Any other name means info.
LogLevel log_level_of(std::string_view name);

class Log {
 public:
  static constexpr uint32_t kMaxPerSecond = 20;

  // Appends "TIME LEVEL message" lines to `file`, which is created with mode 0600. If `file` is empty, writes
  // "PROGRAM: message" lines to standard error. Errors: those of open(2).
  static Result<std::shared_ptr<Log>> open(const std::string& file, LogLevel level, std::string_view program = "ragfs");

  // Opens the file again by name, for log rotation. Errors: those of open(2); the old file then stays in use.
  Result<void> reopen() { return writer_->reopen(); }

  void write(LogLevel level, std::string_view line) noexcept;
  // Like write(), but limited to kMaxPerSecond lines. The number of suppressed lines is logged before the next line.
  void write_rate_limited(LogLevel level, std::string_view line) noexcept;

 private:
  Log(std::unique_ptr<LogWriter> writer, bool show_level) : writer_(std::move(writer)), show_level_(show_level) {}

  const std::unique_ptr<LogWriter> writer_;
  const bool show_level_;
  std::atomic<int64_t> window_second_{0};  // the monotonic second, plus 1, that lines_in_window_ counts
  std::atomic<uint32_t> lines_in_window_{0};
  std::atomic<uint64_t> suppressed_{0};
};

// Writes "PROGRAM: line" to standard error, for callers that have no Log.
void warn_on_stderr(std::string_view program, std::string_view line);

}  // namespace ragfs
