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

// Never let go, since threads write to the last; and no lock, which a fork could leave taken.
std::atomic<const std::shared_ptr<Log>*>& chosen() {
  static std::atomic<const std::shared_ptr<Log>*> log{nullptr};
  return log;
}

std::unexpected<Raised> not_opened(const Error& error) {
  return raise("RuntimeError", "failed to open Rust tracing log file: " + error.text());
}

}  // namespace

Answer<void> choose_log(const LogConfig& wanted) {
  if (chosen().load() != nullptr) return {};
  std::string name = wanted.level;
  std::ranges::transform(name, name.begin(),
                         [](char c) { return static_cast<char>(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c); });
  const auto* const level = std::ranges::find(kLevels, name, [](const auto& known) { return known.first; });
  if (level == kLevels.end()) return raise("RuntimeError", "unsupported Rust tracing level: " + name);
  std::error_code ignored;  // opening the file tells what is wrong
  std::filesystem::create_directories(std::filesystem::path(wanted.file).parent_path(), ignored);
  auto opened = Log::open(wanted.file, level->second);
  if (!opened) return not_opened(opened.error());
  auto log = std::make_unique<const std::shared_ptr<Log>>(*std::move(opened));
  const std::shared_ptr<Log>* none = nullptr;
  if (chosen().compare_exchange_strong(none, log.get())) (void)log.release();
  return {};
}

std::shared_ptr<Log> chosen_log() {
  const std::shared_ptr<Log>* const log = chosen().load();
  return log == nullptr ? nullptr : *log;
}

void warn(std::string_view line) {
  if (const auto log = chosen_log()) {
    log->write(LogLevel::warn, line);
  } else {
    warn_on_stderr("ragfs_python", line);
  }
}

Answer<void> reopen_log() {
  const auto log = chosen_log();
  if (log == nullptr) return {};
  if (auto opened = log->reopen(); !opened) return not_opened(opened.error());
  return {};
}

}  // namespace ragfs::openviking
