// RedisStats: the counters of a Redis client.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/reply_error.h"
#include "ragfs/error.h"
#include "ragfs/provider.h"

namespace ragfs::redis {

enum class Command : uint8_t { get, put, erase, get_many, put_many, erase_many, put_atomic, purge, health };
inline constexpr size_t kCommandCount = static_cast<size_t>(Command::health) + 1;
inline constexpr std::array<std::string_view, kCommandCount> kCommandNames = {
    "get", "put", "erase", "get_many", "put_many", "erase_many", "put_atomic", "purge", "health"};

enum class Event : uint8_t {
  connects,          // connections opened
  connect_failures,  // failed connection attempts
  connections_lost,  // closed because of an error or a timeout
  pool_waits,        // calls that had to wait for a connection
  pool_wait_ns,
  retries,             // repeatable requests that were resent after a lost connection
  mismatched_replies,  // replies that did not match their key or command
  redirects_followed,
  topology_refreshes,
  topology_failures,
  identity_changes,  // connections that reported a new server identity
  replica_reads,
};
inline constexpr size_t kEventCount = static_cast<size_t>(Event::replica_reads) + 1;
inline constexpr std::array<std::string_view, kEventCount> kEventNames = {
    "connects_total",           "connect_failures_total",  "connections_lost_total",   "pool_waits_total",
    "pool_wait_ns_total",       "retries_total",           "mismatched_replies_total", "redirects_followed_total",
    "topology_refreshes_total", "topology_failures_total", "identity_changes_total",   "replica_reads_total"};

class RedisStats {
 public:
  void add(Event event, uint64_t by = 1) { events_[static_cast<size_t>(event)].fetch_add(by, kRelaxed); }
  uint64_t read(Event event) const { return events_[static_cast<size_t>(event)].load(kRelaxed); }
  void add(ReplyError error) { replies_[static_cast<size_t>(error)].fetch_add(1, kRelaxed); }
  uint64_t read(ReplyError error) const { return replies_[static_cast<size_t>(error)].load(kRelaxed); }
  // Records a finished call. `error` is nullptr on success.
  void record_call(Command command, int64_t ns, const Error* error);
  // Records the latest eviction and expiry counts of one server process. `run_id` is the ID that Redis gives that
  // process. The metrics are sums over at most kMaxServers processes; a further one replaces an arbitrary other.
  void record_server_counts(const std::string& run_id, uint64_t evicted, uint64_t expired);
  std::vector<ProviderMetric> snapshot() const;

 private:
  static constexpr std::memory_order kRelaxed = std::memory_order_relaxed;
  struct Calls {
    std::atomic<uint64_t> count{0};
    std::atomic<uint64_t> timeouts{0};
    std::atomic<uint64_t> failures{0};  // timeouts included
    std::atomic<uint64_t> ns{0};
  };

  std::array<Calls, kCommandCount> calls_;
  std::array<std::atomic<uint64_t>, kEventCount> events_{};
  std::array<std::atomic<uint64_t>, kReplyErrorCount> replies_{};
  struct Removals {
    uint64_t evicted = 0;
    uint64_t expired = 0;
  };
  static constexpr size_t kMaxServers = 256;
  mutable Mutex mutex_;
  std::map<std::string, Removals> removals_ RAGFS_GUARDED_BY(mutex_);  // by run_id
};

}  // namespace ragfs::redis
