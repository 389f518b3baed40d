#include "ragfs/base/log.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/terminal_text.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

// Not spdlog's %l, which prints "warning" for the level that the configuration calls "warn".
constexpr std::string_view kLevelNames[] = {"debug", "info", "warn", "error", "off"};
constexpr int64_t kNsPerSecond = 1'000'000'000;

int64_t current_second() { return Clock::system().monotonic_ns() / kNsPerSecond + 1; }

std::string json_string(const std::string& text) {
  return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// Returns the members that follow "time". Only the action gets a member of its own: later words may come from a file
// name, which could otherwise forge members.
std::string json_members(std::string_view level, const std::string& message) {
  constexpr std::string_view kAction = "action=";
  std::string members = fmt::format("\"level\":\"{}\",", level);
  if (message.starts_with(kAction)) {
    const std::string first_word = message.substr(0, message.find(' '));
    members += fmt::format("\"action\":{},", json_string(first_word.substr(kAction.size())));
  }
  return members + "\"message\":" + json_string(message);
}

}  // namespace

struct Log::Output {
  std::unique_ptr<LogWriter> writer;
  bool is_json = false;
  std::string prefix;  // of the message in a text line
};

LogLevel log_level_of(std::string_view name) {
  const auto* const found = std::ranges::find(kLevelNames, name);
  return found == std::end(kLevelNames) ? LogLevel::info : static_cast<LogLevel>(found - std::begin(kLevelNames));
}

Log::Log(std::shared_ptr<const Output> output) : output_(std::move(output)) {}

Result<std::shared_ptr<Log>> Log::open(const LogConfig& config, std::string_view program) {
  auto out = std::make_shared<Output>();
  out->is_json = config.format == "json";
  if (config.file.empty() && !program.empty()) out->prefix = fmt::format("{}: ", program);
  const char* const pattern = out->is_json ? "{\"time\":\"%Y-%m-%dT%H:%M:%S.%eZ\",%v}" : "%Y-%m-%dT%H:%M:%S.%eZ %v";
  RAGFS_ASSIGN_OR_RETURN(
      auto writer, LogWriter::open({.file = config.file, .pattern = pattern, .level = log_level_of(config.level)}));
  out->writer = std::move(writer);
  return std::unique_ptr<Log>(new Log(std::move(out)));
}

std::shared_ptr<const Log::Output> Log::output() const {
  const ForkSafeLock lock(mutex_);
  return output_;
}

Result<void> Log::reopen() { return output()->writer->reopen(); }

void Log::adopt(const Log& other) {
  std::shared_ptr<const Output> swapped = other.output();  // the old file is closed after the lock is released
  const ForkSafeLock lock(mutex_);
  output_.swap(swapped);
}

void Log::write(LogLevel level, std::string_view line) noexcept {
  const std::shared_ptr<const Output> out = output();
  if (!out->writer->enabled(level)) return;
  try {
    const std::string_view name = kLevelNames[static_cast<size_t>(level)];
    const std::string message = escape_controls(line);
    out->writer->write(level,
                       out->is_json ? json_members(name, message) : fmt::format("{} {}{}", name, out->prefix, message));
  } catch (...) {
    limits_[static_cast<size_t>(level)].suppressed.fetch_add(1);
  }
}

void Log::write_rate_limited(LogLevel level, std::string_view line) noexcept {
  if (!output()->writer->enabled(level)) return;
  RateLimit& limit = limits_[static_cast<size_t>(level)];
  const int64_t now = current_second();
  int64_t second = limit.second.load();
  if (second != now && limit.second.compare_exchange_strong(second, now)) limit.lines.store(0);
  if (limit.lines.fetch_add(1) >= kMaxPerSecond) {
    limit.suppressed.fetch_add(1);
    return;
  }
  report_suppressed(level);
  write(level, line);
}

void Log::report_suppressed() noexcept {
  const int64_t now = current_second();
  for (size_t i = 0; i < limits_.size(); ++i) {
    if (limits_[i].second.load() != now) report_suppressed(static_cast<LogLevel>(i));
  }
}

void Log::report_suppressed(LogLevel level) noexcept {
  const uint64_t count = limits_[static_cast<size_t>(level)].suppressed.exchange(0);
  if (count != 0) write(level, fmt::format("action=log_lines_suppressed count={}", count));
}

void warn_on_stderr(std::string_view program, std::string_view line) {
  if (const auto log = Log::open(LogConfig(), program)) (*log)->write(LogLevel::warn, line);
}

}  // namespace ragfs
