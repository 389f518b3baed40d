#include "ragfs/cli/doctor/queue_format.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <string>
#include <vector>

#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/provider_settings.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::cli {
namespace {

// KEYS: the set of queue names. ARGV: the prefix of the keys. Returns "NAME (COUNT)" for each queue with old jobs. In
// the old format, `pending` is a list instead of a sorted set, and the members of `processing` are "ID|INSTANCE".
constexpr std::string_view kOldJobsScript = R"(
local found = {}
for _, name in ipairs(redis.call('SMEMBERS', KEYS[1])) do
  local pending = redis.pcall('LLEN', ARGV[1] .. name .. ':pending')
  local jobs = type(pending) == 'number' and pending or 0
  for _, member in ipairs(redis.call('ZRANGE', ARGV[1] .. name .. ':processing', 0, -1)) do
    if string.find(member, '|', 1, true) then jobs = jobs + 1 end
  end
  if jobs > 0 then table.insert(found, name .. ' (' .. jobs .. ')') end
end
return found)";

Result<std::vector<std::string>> queues_with_old_jobs([[maybe_unused]] const CacheConfig& provider) {
  if constexpr (feature::kRedis.built) {
    constexpr int64_t kTimeoutMs = 5'000;
    RAGFS_ASSIGN_OR_RETURN(const auto client, open_shared_redis_client(provider));
    const std::vector<std::string> prefix = {fmt::format("{{{}}}:ov:queue:", provider.name_space)};
    const std::vector<std::string> keys = {prefix.front() + "names"};
    RAGFS_ASSIGN_OR_RETURN(const redis::RespValue found, client->run(redis::RedisScript(kOldJobsScript), keys, prefix,
                                                                     redis::Repeat::yes, Deadline::in_ms(kTimeoutMs)));
    std::vector<std::string> queues;
    queues.reserve(found.items.size());
    for (const redis::RespValue& queue : found.items) queues.push_back(queue.text.str());
    std::ranges::sort(queues);
    return queues;
  }
  return feature::kRedis.missing();
}

}  // namespace

std::optional<Finding> check_queue_format(const Config& config) {
  const std::optional<OvQueues> queues = ov_queues(config);
  if (!queues || !queues->provider || !is_redis_server(*queues->provider)) return std::nullopt;
  const std::string subject = "Redis queues";
  const Result<std::vector<std::string>> old = queues_with_old_jobs(*queues->provider);
  if (!old) return Finding::warning(subject, "their format was not checked: " + old.error().text());
  if (old->empty()) return Finding{.subject = subject, .detail = "no job has the format of OpenViking before 0.5.6"};
  const std::string detail = fmt::format("jobs in the format of OpenViking before 0.5.6: {}", fmt::join(*old, ", "));
  if (!queues->is_named_instance) {
    return Finding{.subject = subject, .detail = detail, .hint = "let them finish before you upgrade OpenViking"};
  }
  return Finding{.subject = subject,
                 .detail = detail,
                 .hint =
                     "later releases cannot use these queues; run the previous OpenViking with its ov.conf until "
                     "they are empty",
                 .code = ExitCode::config};
}

}  // namespace ragfs::cli
