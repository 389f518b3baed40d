#include "ragfs/base/log_writer.h"

#include <fcntl.h>
#include <spdlog/logger.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/sink.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"

namespace ragfs {
namespace {

int open_log_file(const LogWriter::Options& options) {
  return ::open(options.file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, options.mode);
}

spdlog::level::level_enum spdlog_level(LogLevel level) {
  switch (level) {
    case LogLevel::debug: return spdlog::level::debug;
    case LogLevel::info: return spdlog::level::info;
    case LogLevel::warn: return spdlog::level::warn;
    case LogLevel::error: return spdlog::level::err;
    case LogLevel::off: break;
  }
  return spdlog::level::off;
}

}  // namespace

// spdlog's file sinks do not fit. They hold a mutex during I/O, which fork() could leave locked in the child. They also
// buffer through stdio and create files that other users can read.
class LogWriter::Sink final : public spdlog::sinks::sink {
 public:
  Sink(int fd, Options options) : fd_(fd), options_(std::move(options)) { set_pattern(options_.pattern); }
  ~Sink() override {
    flush();
    if (!options_.file.empty()) ::close(fd_);
  }

  void log(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    {
      const DeferFork defer_fork;  // gmtime_r() takes a global lock
      // A formatter caches the time, so each call uses a copy instead of a lock.
      formatter_->clone()->format(message, line);
    }
    if (options_.buffer_bytes == 0) return write_out({line.data(), line.size()});
    const MutexLock lock(mutex_);
    if (buffer_.size() + line.size() > options_.buffer_bytes) return count_lost();
    buffer_.append(line.data(), line.size());
  }

  void flush() override {
    if (options_.buffer_bytes == 0) return;
    std::string lines;
    {
      const MutexLock lock(mutex_);
      lines.swap(buffer_);
    }
    write_out(lines);
  }

  // These two are not synchronized. Only the constructor calls them.
  void set_pattern(const std::string& pattern) override {
    set_formatter(std::make_unique<spdlog::pattern_formatter>(pattern, spdlog::pattern_time_type::utc));
  }
  void set_formatter(std::unique_ptr<spdlog::formatter> formatter) override { formatter_ = std::move(formatter); }

  Result<void> reopen() {
    if (options_.file.empty()) return {};
    const int fd = open_log_file(options_);
    if (fd < 0) return std::unexpected(error_from_errno(errno, options_.file));
    // dup3() replaces the descriptor atomically, so concurrent writers never find it closed.
    const int replaced = ::dup3(fd, fd_, O_CLOEXEC);
    const int error = errno;
    ::close(fd);
    if (replaced < 0) return std::unexpected(error_from_errno(error, options_.file));
    return {};
  }

  LogLevel configured_level() const { return options_.level; }
  void count_lost() { lost_.fetch_add(1, std::memory_order_relaxed); }
  uint64_t lost() const { return lost_.load(std::memory_order_relaxed); }

 private:
  void write_out(std::string_view text) {
    while (!text.empty()) {
      const ssize_t written = ::write(fd_, text.data(), text.size());
      if (written < 0 && errno == EINTR) continue;
      if (written <= 0) return count_lost();
      text.remove_prefix(static_cast<size_t>(written));
    }
  }

  const int fd_;
  const Options options_;
  std::unique_ptr<spdlog::formatter> formatter_;
  std::atomic<uint64_t> lost_{0};
  Mutex mutex_;
  std::string buffer_ RAGFS_GUARDED_BY(mutex_);
};

Result<std::unique_ptr<LogWriter>> LogWriter::open(Options options) {
  const int fd = options.file.empty() ? STDERR_FILENO : open_log_file(options);
  if (fd < 0) return std::unexpected(error_from_errno(errno, options.file));
  return std::unique_ptr<LogWriter>(new LogWriter(fd, std::move(options)));
}

LogWriter::LogWriter(int fd, Options options)
    : sink_(std::make_shared<Sink>(fd, std::move(options))), logger_(std::make_unique<spdlog::logger>("", sink_)) {
  logger_->set_level(spdlog_level(sink_->configured_level()));
  // The default handler takes a global lock.
  logger_->set_error_handler([sink = sink_.get()](const std::string&) { sink->count_lost(); });
}

LogWriter::~LogWriter() = default;

bool LogWriter::enabled(LogLevel level) const {
  return level != LogLevel::off && logger_->should_log(spdlog_level(level));
}

void LogWriter::write(LogLevel level, std::string_view line) noexcept {
  if (enabled(level)) logger_->log(spdlog_level(level), spdlog::string_view_t(line.data(), line.size()));
}

void LogWriter::flush() noexcept { logger_->flush(); }

Result<void> LogWriter::reopen() { return sink_->reopen(); }

uint64_t LogWriter::lost() const { return sink_->lost(); }

}  // namespace ragfs
