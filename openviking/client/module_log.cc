#include "openviking/client/module_log.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <string>
#include <system_error>
#include <utility>

namespace ragfs::openviking {
namespace {

constexpr std::array<std::pair<std::string_view, LogLevel>, 8> kLevels = {{{"TRACE", LogLevel::debug},
                                                                           {"DEBUG", LogLevel::debug},
                                                                           {"INFO", LogLevel::info},
                                                                           {"WARN", LogLevel::warn},
                                                                           {"WARNING", LogLevel::warn},
                                                                           {"ERROR", LogLevel::error},
                                                                           {"CRITICAL", LogLevel::error},
                                                                           {"OFF", LogLevel::off}}};

// The log is never freed, because threads may write to it until the process exits. An atomic is used because fork()
// could leave a mutex locked.
std::atomic<const std::shared_ptr<Log>*>& process_log() {
  static std::atomic<const std::shared_ptr<Log>*> log{nullptr};
  return log;
}

// The error messages in this file mention "Rust tracing" for compatibility with upstream RAGFS.
std::unexpected<ClientError> log_open_error(const Error& error) {
  return fail_with("RuntimeError", "failed to open Rust tracing log file: " + error.text());
}

}  // namespace

ClientResult<void> configure_log(const LogConfig& config) {
  if (process_log().load() != nullptr) return {};
  std::string name = config.level;
  std::ranges::transform(name, name.begin(),
                         [](char c) { return static_cast<char>(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c); });
  const auto* const level = std::ranges::find(kLevels, name, [](const auto& known) { return known.first; });
  if (level == kLevels.end()) return fail_with("RuntimeError", "unsupported Rust tracing level: " + name);
  std::error_code ignored;  // Log::open() reports the error
  std::filesystem::create_directories(std::filesystem::path(config.file).parent_path(), ignored);
  auto opened = Log::open(config.file, level->second);
  if (!opened) return log_open_error(opened.error());
  auto log = std::make_unique<const std::shared_ptr<Log>>(*std::move(opened));
  const std::shared_ptr<Log>* none = nullptr;
  if (process_log().compare_exchange_strong(none, log.get())) (void)log.release();
  return {};
}

std::shared_ptr<Log> configured_log() {
  const std::shared_ptr<Log>* const log = process_log().load();
  return log == nullptr ? nullptr : *log;
}

void warn(std::string_view line) {
  if (const auto log = configured_log()) {
    log->write(LogLevel::warn, line);
  } else {
    warn_on_stderr("ragfs_python", line);
  }
}

ClientResult<void> reopen_log() {
  const auto log = configured_log();
  if (log == nullptr) return {};
  if (auto opened = log->reopen(); !opened) return log_open_error(opened.error());
  return {};
}

}  // namespace ragfs::openviking
