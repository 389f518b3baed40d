// Log: messages for the operator, written to standard error or to a file, as text or as JSON.
//
// Every line has the time and the level. Control characters are written as \xNN, so a file name cannot forge a line.
// A message that reports an event starts with "action=NAME". Do not log on the path of a cache hit; HTTP requests go
// to the access log.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/base/log_writer.h"
#include "ragfs/base/sync.h"
#include "ragfs/config.h"
#include "ragfs/error.h"

namespace ragfs {

// Parses "debug", "info", "warn", "error" or "off". Any other name means info.
LogLevel log_level_of(std::string_view name);

class Log {
 public:
  static constexpr uint32_t kMaxPerSecond = 20;

  // Appends to `config.file`, which is created with mode 0600, or else to standard error. Text lines on standard error
  // name `program`, if given, because they mix with the output of an application. Errors: those of open(2).
  static Result<std::shared_ptr<Log>> open(const LogConfig& config, std::string_view program = {});

  // Opens the file again by name, for log rotation. Errors: those of open(2); the old file then stays in use.
  Result<void> reopen();
  // From now on, uses the destination, the level and the format of `other`.
  void adopt(const Log& other);

  void write(LogLevel level, std::string_view line) noexcept;
  // Like write(), but limited to kMaxPerSecond lines of each level. The number of suppressed lines is logged before the
  // next line of that level, or by report_suppressed().
  void write_rate_limited(LogLevel level, std::string_view line) noexcept;
  // Logs the number of lines that were suppressed before the current second.
  void report_suppressed() noexcept;

 private:
  struct Output;
  struct RateLimit {
    std::atomic<int64_t> second{0};  // the monotonic second, plus 1, that `lines` counts
    std::atomic<uint32_t> lines{0};
    std::atomic<uint64_t> suppressed{0};
  };

  explicit Log(std::shared_ptr<const Output> output);
  std::shared_ptr<const Output> output() const;
  void report_suppressed(LogLevel level) noexcept;

  mutable Mutex mutex_;
  std::shared_ptr<const Output> output_ RAGFS_GUARDED_BY(mutex_);
  std::array<RateLimit, static_cast<size_t>(LogLevel::off)> limits_;  // by level
};

// Writes a warning to standard error, for callers that have no Log.
void warn_on_stderr(std::string_view program, std::string_view line);

}  // namespace ragfs
