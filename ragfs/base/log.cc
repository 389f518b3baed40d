#include "ragfs/base/log.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/clock.h"

namespace ragfs {
namespace {

constexpr std::string_view kLevelNames[] = {"debug", "info", "warn", "error", "off"};
constexpr int64_t kNsPerSecond = 1'000'000'000;

void append_printable(std::string& out, std::string_view text) {
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < 0x20 || byte == 0x7f) {
      out += fmt::format("\\x{:02x}", byte);
    } else {
      out += c;
    }
  }
}

}  // namespace

LogLevel log_level_of(std::string_view name) {
  const auto* const found = std::ranges::find(kLevelNames, name);
  return found == std::end(kLevelNames) ? LogLevel::info : static_cast<LogLevel>(found - std::begin(kLevelNames));
}

Result<std::shared_ptr<Log>> Log::open(const std::string& file, LogLevel level, std::string_view program) {
  const std::string pattern = file.empty() ? fmt::format("{}: %v", program) : "%Y-%m-%dT%H:%M:%S.%eZ %v";
  auto writer = LogWriter::open({.file = file, .pattern = pattern, .level = level});
  if (!writer) return std::unexpected(std::move(writer.error()));
  return std::unique_ptr<Log>(new Log(*std::move(writer), !file.empty()));
}

void Log::write(LogLevel level, std::string_view line) noexcept {
  if (!writer_->enabled(level)) return;
  try {
    // Not spdlog's %l, which prints "warning" for the level that the configuration calls "warn".
    std::string text = show_level_ ? fmt::format("{} ", kLevelNames[static_cast<size_t>(level)]) : "";
    append_printable(text, line);
    writer_->write(level, text);
  } catch (...) {
    suppressed_.fetch_add(1);
  }
}

void Log::write_rate_limited(LogLevel level, std::string_view line) noexcept {
  if (!writer_->enabled(level)) return;
  const int64_t now = Clock::system().monotonic_ns() / kNsPerSecond + 1;
  int64_t window = window_second_.load();
  if (window != now && window_second_.compare_exchange_strong(window, now)) lines_in_window_.store(0);
  if (lines_in_window_.fetch_add(1) >= kMaxPerSecond) {
    suppressed_.fetch_add(1);
    return;
  }
  if (const uint64_t count = suppressed_.exchange(0); count != 0) {
    write(level, fmt::format("action=log_lines_suppressed count={}", count));
  }
  write(level, line);
}

void warn_on_stderr(std::string_view program, std::string_view line) {
  if (const auto log = Log::open("", LogLevel::warn, program)) (*log)->write(LogLevel::warn, line);
}

}  // namespace ragfs
