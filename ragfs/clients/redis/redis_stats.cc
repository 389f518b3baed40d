#include "ragfs/clients/redis/redis_stats.h"

#include <algorithm>

namespace ragfs::redis {

void RedisStats::record_call(Command command, int64_t ns, const Error* error) {
  Calls& calls = calls_[static_cast<size_t>(command)];
  const uint64_t elapsed_ns = static_cast<uint64_t>(std::max<int64_t>(ns, 1));
  calls.count.fetch_add(1, kRelaxed);
  calls.ns.fetch_add(elapsed_ns, kRelaxed);
  if (error == nullptr) return;
  calls.failures.fetch_add(1, kRelaxed);
  if (error->code == ErrorCode::timeout) calls.timeouts.fetch_add(1, kRelaxed);
}

void RedisStats::record_server_counts(const std::string& run_id, uint64_t evicted, uint64_t expired) {
  if (run_id.empty()) return;
  MutexLock lock(mutex_);
  if (removals_.size() >= kMaxServers && !removals_.contains(run_id)) removals_.erase(removals_.begin());
  removals_[run_id] = {evicted, expired};
}

std::vector<ProviderMetric> RedisStats::snapshot() const {
  std::vector<ProviderMetric> out;
  const auto value = [](const std::atomic<uint64_t>& counter) { return static_cast<double>(counter.load(kRelaxed)); };
  for (size_t i = 0; i < kCommandCount; ++i) {
    const Calls& calls = calls_[i];
    const std::vector<std::pair<std::string, std::string>> labels = {{"op", std::string(kCommandNames[i])}};
    out.push_back({"calls_total", value(calls.count), labels});
    out.push_back({"call_failures_total", value(calls.failures), labels});
    out.push_back({"call_timeouts_total", value(calls.timeouts), labels});
    out.push_back({"call_ns_total", value(calls.ns), labels});
  }
  for (size_t i = 0; i < kEventCount; ++i) out.push_back({std::string(kEventNames[i]), value(events_[i])});
  for (size_t i = 0; i < kReplyErrorCount; ++i) {
    const std::string kind(reply_error_name(static_cast<ReplyError>(i)));
    out.push_back({"error_replies_total", value(replies_[i]), {{"kind", kind}}});
  }
  Removals all;
  {
    MutexLock lock(mutex_);
    for (const auto& [run_id, server] : removals_) {
      all.evicted += server.evicted;
      all.expired += server.expired;
    }
  }
  out.push_back({"server_evicted_keys", static_cast<double>(all.evicted)});
  out.push_back({"server_expired_keys", static_cast<double>(all.expired)});
  return out;
}

}  // namespace ragfs::redis
