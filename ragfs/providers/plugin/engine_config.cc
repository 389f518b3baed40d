#include "ragfs/providers/plugin/engine_config.h"

#include <fmt/format.h>

#include <bit>

#include "ragfs/base/result_macros.h"

namespace ragfs::engine {
namespace {

// Cache keys have at most 128 characters, and openYuanrong accepts 255.
constexpr size_t kMaxPrefixBytes = 64;

Result<void> in_range(std::string_view field, int64_t value, int64_t min_value, int64_t max_value) {
  if (value >= min_value && value <= max_value) return {};
  return fail(ErrorCode::config,
              fmt::format("{}: {} is invalid; expected {} to {}", field, value, min_value, max_value));
}

}  // namespace

std::vector<std::string> EngineConfig::current_options() const {
  std::vector<std::string> all = options;
  for (const auto& secret : secrets) {
    if (!secret.second.empty()) all.push_back(secret.first + "=" + secret.second.value());
  }
  return all;
}

Result<void> EngineConfig::validate() const {
  if (in_process ? plugin.empty() : command.empty()) {
    return fail(ErrorCode::config, fmt::format("{}: is missing", in_process ? "plugin" : "command"));
  }
  // OffloadDisk restarts the host process to attach a disk, so it cannot work without a host.
  if (in_process && !disk.directory.empty()) return fail(ErrorCode::config, "a disk needs isolation: process");
  constexpr std::string_view kAllowed = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-:";
  if (key_prefix.size() > kMaxPrefixBytes || key_prefix.find_first_not_of(kAllowed) != std::string::npos) {
    return fail(ErrorCode::config, fmt::format("key_prefix: \"{}\" is invalid; expected at most {} of [A-Za-z0-9:_-]",
                                               key_prefix, kMaxPrefixBytes));
  }
  constexpr int64_t kMiB = 1 << 20;
  if (!std::has_single_bit(arena_bytes)) {
    return fail(ErrorCode::config, fmt::format("arena_bytes: {} is invalid; expected a power of two", arena_bytes));
  }
  RAGFS_RETURN_IF_ERROR(in_range("arena_bytes", static_cast<int64_t>(arena_bytes), kMiB, 4096 * kMiB));
  // A request may use a quarter of the arena, and a value may occupy a block of twice its size (host_channel.cc).
  const auto value_limit = static_cast<int64_t>(arena_bytes / 8);
  RAGFS_RETURN_IF_ERROR(in_range("max_value_bytes", static_cast<int64_t>(max_value_bytes), 4096, value_limit));
  RAGFS_RETURN_IF_ERROR(in_range("connect_timeout_ms", connect_timeout_ms, 1, 600'000));
  RAGFS_RETURN_IF_ERROR(in_range("first_pause_ms", first_pause_ms, 1, 60'000));
  RAGFS_RETURN_IF_ERROR(in_range("max_pause_ms", max_pause_ms, first_pause_ms, 600'000));
  RAGFS_RETURN_IF_ERROR(in_range("start_wait_ms", start_wait_ms, 0, 660'000));
  return in_range("hang_ms", hang_ms, 1'000, 3'600'000);
}

}  // namespace ragfs::engine
