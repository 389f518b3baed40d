#include "openviking/client/module_log.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <string>
#include <system_error>
#include <utility>

#include "ragfs/base/fork_guard.h"

namespace ragfs::openviking {
namespace {

constexpr std::string_view kProgram = "ragfs_python";
constexpr std::array<std::pair<std::string_view, std::string_view>, 8> kLevels = {{{"TRACE", "debug"},
                                                                                   {"DEBUG", "debug"},
                                                                                   {"INFO", "info"},
                                                                                   {"WARN", "warn"},
                                                                                   {"WARNING", "warn"},
                                                                                   {"ERROR", "error"},
                                                                                   {"CRITICAL", "error"},
                                                                                   {"OFF", "off"}}};

struct ProcessLog {
  std::shared_ptr<Log> log = Log::open(LogConfig(), kProgram).value();  // opening standard error cannot fail
  std::atomic<bool> is_configured{false};
};

// The log is never freed, because threads may write to it until the process exits.
ProcessLog& process_log() {
  const DeferFork defer_fork;  // the initialization of a static variable takes a lock
  static ProcessLog* const state = std::make_unique<ProcessLog>().release();
  return *state;
}

// The error messages in this file mention "Rust tracing" for compatibility with upstream RAGFS.
std::unexpected<ClientError> log_open_error(const Error& error) {
  return fail_with("RuntimeError", "failed to open Rust tracing log file: " + error.text());
}

}  // namespace

ClientResult<void> configure_log(const LogConfig& config) {
  if (process_log().is_configured) return {};
  std::string name = config.level;
  std::ranges::transform(name, name.begin(),
                         [](char c) { return static_cast<char>(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c); });
  const auto* const level = std::ranges::find(kLevels, name, [](const auto& known) { return known.first; });
  if (level == kLevels.end()) return fail_with("RuntimeError", "unsupported Rust tracing level: " + name);
  std::error_code ignored;  // Log::open() reports the error
  std::filesystem::create_directories(std::filesystem::path(config.file).parent_path(), ignored);
  LogConfig translated = config;
  translated.level = level->second;
  const auto opened = Log::open(translated, kProgram);
  if (!opened) return log_open_error(opened.error());
  if (!process_log().is_configured.exchange(true)) module_log()->adopt(**opened);
  return {};
}

const std::shared_ptr<Log>& module_log() { return process_log().log; }

void warn(std::string_view line) { module_log()->write(LogLevel::warn, line); }

ClientResult<void> reopen_log() {
  if (auto opened = module_log()->reopen(); !opened) return log_open_error(opened.error());
  return {};
}

}  // namespace ragfs::openviking
