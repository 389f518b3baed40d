// LogWriter: formats lines with spdlog and appends them to a file or to standard error.
//
// Callers use Log or the server's AccessLog, which decide what a line contains. An unbuffered writer takes no lock and
// issues one write() per line, so it is safe across fork() and lines of several processes do not interleave.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/error.h"

namespace spdlog {
class logger;
}

namespace ragfs {

enum class LogLevel : uint8_t { debug, info, warn, error, off };

class LogWriter {
 public:
  struct Options {
    std::string file;            // appended to; empty means standard error
    uint32_t mode = 0600;        // permissions of a new file
    std::string pattern = "%v";  // an spdlog pattern; times are in UTC
    LogLevel level = LogLevel::info;
    // If not 0, lines stay in a buffer of this size until flush(). A line that does not fit is dropped. Not fork-safe.
    size_t buffer_bytes = 0;
  };

  // Errors: those of open(2).
  static Result<std::unique_ptr<LogWriter>> open(Options options);
  // Flushes.
  ~LogWriter();
  LogWriter(const LogWriter&) = delete;
  LogWriter& operator=(const LogWriter&) = delete;

  bool enabled(LogLevel level) const;
  // Failures are only counted, because logging must not stop the caller.
  void write(LogLevel level, std::string_view line) noexcept;
  void flush() noexcept;
  // Opens the file again by name, for log rotation. Errors: those of open(2); the old file then stays in use.
  Result<void> reopen();
  // Number of dropped lines and failed writes.
  uint64_t lost() const;

 private:
  class Sink;
  LogWriter(int fd, Options options);

  const std::shared_ptr<Sink> sink_;
  const std::unique_ptr<spdlog::logger> logger_;
};

}  // namespace ragfs
