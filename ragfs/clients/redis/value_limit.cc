#include "ragfs/clients/redis/value_limit.h"

#include <fmt/format.h>

#include <array>
#include <charconv>

#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

constexpr int64_t kConfiguredLimitTtlMs = 1'000;
constexpr int64_t kProbedLimitTtlMs = 60'000;  // longer, because a probe costs a connection and a large transfer

// A server setting that limits the size of a value to (the setting's number / divisor - margin_bytes).
struct LimitSetting {
  std::string_view name;
  std::string_view prefix;  // of the number in the setting's value
  size_t divisor;
  size_t margin_bytes;
};
constexpr std::array<LimitSetting, 4> kLimitSettings = {{
    {"proto-max-bulk-len", "", 1, 0},
    {"client-query-buffer-limit", "", 1, ValueLimit::kMarginBytes},
    {"client-output-buffer-limit", "normal ", 1, ValueLimit::kMarginBytes},  // limits the reply to a later GET
    {"maxmemory", "", 2, 0},  // the value and the buffer that receives it would evict all other keys
}};

// Sends a SET with an invalid option, which the server reads completely and then rejects. Errors: unavailable if the
// command was not read completely; would_block if the deadline passed.
Result<void> probe_value_size(NodePool& pool, std::string_view key, size_t bytes, Deadline deadline) {
  // Not `key` itself, which may hold a queue: a server that ignores unknown options would overwrite it.
  std::string command = encode_command({"SET", fmt::format("{}:size-probe", key), "", "SIZEPROBE"});
  fill_empty_argument(command, {std::string(bytes, ' ')});
  Result<RespValue> result = pool.run_isolated(command, deadline);
  // The extra connection and transfer can take too long although the server is healthy.
  if (!result && result.error().code == ErrorCode::timeout) result.error().code = ErrorCode::would_block;
  RAGFS_RETURN_IF_ERROR(result);
  const std::string_view reply = result->text.view();
  // Replies such as OOM, NOPERM and MOVED also prove that the command was read.
  if (classify(reply) != ReplyError::other || reply.starts_with("ERR syntax error")) return {};
  return fail(ErrorCode::unavailable, error_of_reply(reply, pool.name()).message);
}

}  // namespace

Result<std::optional<ValueLimit::Limit>> ValueLimit::configured_limit(NodePool& pool, Deadline deadline) const {
  if (context_.behind_proxy.load()) return std::nullopt;
  std::string commands;
  for (const LimitSetting& setting : kLimitSettings) append_command(commands, {"CONFIG", "GET", setting.name});
  RAGFS_ASSIGN_OR_RETURN(const auto replies, pool.run(commands, kLimitSettings.size(), deadline, /*repeatable=*/true));
  Limit lowest;
  for (size_t i = 0; i < kLimitSettings.size(); ++i) {
    const LimitSetting& setting = kLimitSettings[i];
    if (replies[i].items.size() != 2) return std::nullopt;
    const std::string_view text = replies[i].items[1].text.view();
    size_t value = 0;  // means no limit
    if (text.starts_with(setting.prefix)) {
      std::from_chars(text.data() + setting.prefix.size(), text.data() + text.size(), value);
    }
    const size_t max_bytes = std::max(value / setting.divisor, setting.margin_bytes) - setting.margin_bytes;
    if (value != 0 && max_bytes < lowest.max_bytes) lowest = {max_bytes, fmt::format("{} of {}", setting.name, value)};
  }
  return lowest;
}

Result<void> ValueLimit::learn(NodePool& pool, std::string_view key, size_t bytes, Knowledge& known,
                               Deadline deadline) const {
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (now_ns >= known.expires_ns) {
    RAGFS_ASSIGN_OR_RETURN(const auto configured, configured_limit(pool, deadline));
    if (const std::optional<Limit>& limit = configured) {
      known = {limit->max_bytes, *limit, now_ns + kConfiguredLimitTtlMs * kNsPerMs};
      return {};
    }
    known = {.expires_ns = now_ns + kProbedLimitTtlMs * kNsPerMs};
  }
  const Result<void> probed = probe_value_size(pool, key, bytes, deadline);
  if (probed) known.accepted_bytes = bytes;
  if (probed || probed.error().code != ErrorCode::unavailable) return probed;
  // The probe may have failed because of an outage. The size is the cause only if a probe with an empty value succeeds.
  RAGFS_RETURN_IF_ERROR(probe_value_size(pool, key, 0, deadline));
  const bool is_bulk_limit = probed.error().message.contains("invalid bulk length");
  known.limit = {bytes - 1, is_bulk_limit ? "proto-max-bulk-len" : "proto-max-bulk-len or client-query-buffer-limit"};
  return {};
}

Result<void> ValueLimit::check_large(std::string_view key, uint16_t slot, size_t bytes, Deadline deadline) {
  Knowledge known;
  {
    const MutexLock lock(mutex_);
    known = known_;
  }
  const bool is_decided = bytes <= known.accepted_bytes || bytes > known.limit.max_bytes;
  if (!is_decided || Clock::system().monotonic_ns() >= known.expires_ns) {
    RAGFS_ASSIGN_OR_RETURN(const auto pool, router_.owner(slot, deadline));
    RAGFS_RETURN_IF_ERROR(learn(*pool, key, bytes, known, deadline));
    const MutexLock lock(mutex_);
    known_ = known;
  }
  if (bytes <= known.limit.max_bytes) return {};
  return fail_client_safe(ErrorCode::too_large,
                          fmt::format("redis: a value of {} bytes is too large for the server's {}; raise that setting",
                                      bytes, known.limit.setting));
}

}  // namespace ragfs::redis
