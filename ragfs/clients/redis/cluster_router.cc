#include "ragfs/clients/redis/cluster_router.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

constexpr int64_t kRefreshEveryNs = 100 * kNsPerMs;

// An address that cannot be parsed yields port 0, so the error appears when a connection is attempted.
Endpoint endpoint_at(const std::string& address, bool tls) {
  auto endpoint = Endpoint::parse((tls ? "rediss://" : "redis://") + address);
  return endpoint ? *endpoint : Endpoint{.host = address, .port = 0, .tls = tls};
}

std::string node_address(const std::string& host, int64_t port) {
  return Endpoint{.host = host, .port = static_cast<uint16_t>(port)}.text();
}

// Parses a CLUSTER SLOTS reply. Each range is [first slot, last slot, [host, port, ...] of the primary, replicas...]. A
// node without a host is on `queried_host`. Returns an empty map if the reply is malformed or assigns no slots.
SlotOwners parse_slots(const RespValue& reply, const std::string& queried_host) {
  if (reply.items.empty()) return {};
  SlotOwners owners(kSlots);
  for (const RespValue& range : reply.items) {
    if (!range.is_array() || range.items.size() < 3 || range.items[2].items.size() < 2) return {};
    const int64_t first = range.items[0].integer;
    const int64_t last = range.items[1].integer;
    if (first < 0 || last >= kSlots || first > last) return {};
    const RespValue& node = range.items[2];
    const std::string host = node.items[0].text.empty() ? queried_host : node.items[0].text.str();
    const std::string address = node_address(host, node.items[1].integer);
    std::fill(owners.begin() + first, owners.begin() + last + 1, address);
  }
  return owners;
}

}  // namespace

ClusterRouter::ClusterRouter(ClientContext& context) : context_(context) {}

ClusterRouter::~ClusterRouter() { close(); }

std::shared_ptr<NodePool> ClusterRouter::pool_locked(const std::string& address) {
  std::shared_ptr<NodePool>& pool = pools_[address];
  if (pool == nullptr) {
    const Endpoint endpoint = endpoint_at(address, context_.config.endpoints.front().tls);
    pool = std::make_shared<NodePool>(context_, address, ServerRole::primary,
                                      [endpoint](Deadline) { return std::vector<Endpoint>{endpoint}; });
  }
  return pool;
}

Result<void> ClusterRouter::wait_for_map_locked(Deadline deadline) {
  const uint64_t failures_before = failures_;
  for (;;) {
    if (closed_) return closed_error();
    refresh_if_due_locked();
    if (!owners_.empty()) return {};
    if (failures_ != failures_before) return std::unexpected(error_);
    if (!wait_interruptibly(refreshed_, mutex_, deadline) && owners_.empty() && failures_ == failures_before) {
      return fail(ErrorCode::timeout, fmt::format("redis cluster: timed out waiting for the slot map{}{}",
                                                  error_.message.empty() ? "" : "; previous error: ", error_.message));
    }
  }
}

Result<std::shared_ptr<NodePool>> ClusterRouter::owner(uint16_t slot, Deadline deadline) {
  MutexLock lock(mutex_);
  RAGFS_RETURN_IF_ERROR(wait_for_map_locked(deadline));
  const std::string& address = owners_[slot];
  if (!address.empty()) return pool_locked(address);
  stale_ = true;
  refresh_if_due_locked();
  return fail(ErrorCode::unavailable, fmt::format("redis cluster: no node owns slot {}", slot));
}

std::string ClusterRouter::owner_name(uint16_t slot) {
  MutexLock lock(mutex_);
  return owners_.empty() ? "" : owners_[slot];
}

Result<std::shared_ptr<NodePool>> ClusterRouter::redirected(NodePool& from, const Redirect& to, bool moved) {
  const std::string host = to.host.empty() ? endpoint_at(from.name(), false).host : to.host;
  const std::string target = node_address(host, to.port);
  if (!moved) {  // ASK redirects one command during a migration; the slot keeps its owner
    MutexLock lock(mutex_);
    return pool_locked(target);
  }
  MutexLock lock(mutex_);
  if (closed_) return closed_error();
  if (to.slot < kSlots && !owners_.empty() && owners_[to.slot] == from.name()) {
    owners_[to.slot] = target;
    primaries_.insert(target);
  }
  stale_ = true;
  refresh_if_due_locked();
  return pool_locked(target);
}

void ClusterRouter::suspect_topology_change(NodePool&) {
  MutexLock lock(mutex_);
  stale_ = true;
  refresh_if_due_locked();
}

Result<std::vector<std::shared_ptr<NodePool>>> ClusterRouter::primaries(Deadline deadline) {
  MutexLock lock(mutex_);
  RAGFS_RETURN_IF_ERROR(wait_for_map_locked(deadline));
  std::vector<std::shared_ptr<NodePool>> out;
  for (const std::string& address : primaries_) {
    if (!address.empty()) out.push_back(pool_locked(address));
  }
  return out;
}

void ClusterRouter::refresh_if_due_locked() {
  if (!stale_ || refreshing_ || closed_) return;
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (refreshed_ns_ != 0 && now_ns - refreshed_ns_ < kRefreshEveryNs && !owners_.empty()) return;
  if (const Result<void> started = refresher_.wake()) {
    refreshing_ = true;
    stale_ = false;
  } else {
    ++failures_;
    error_ = {ErrorCode::unavailable, "redis cluster: " + started.error().message};
  }
}

Deadline ClusterRouter::query_deadline() const {
  return Deadline::in_ms(std::max<int64_t>(context_.config.connect_timeout_ms / 2, 1));
}

void ClusterRouter::refresh() {
  Result<SlotOwners> owners = read_map();
  context_.stats.add(owners ? Event::topology_refreshes : Event::topology_failures);
  if (owners) return publish(*std::move(owners));
  MutexLock lock(mutex_);
  refreshing_ = false;
  stale_ = true;
  refreshed_ns_ = Clock::system().monotonic_ns();
  ++failures_;
  error_ = owners.error();
  refreshed_.notify_all();
}

Result<SlotOwners> ClusterRouter::read_map() {
  std::vector<Endpoint> seeds;
  {
    MutexLock lock(mutex_);
    const bool tls = context_.config.endpoints.front().tls;
    for (const auto& [address, pool] : pools_) seeds.push_back(endpoint_at(address, tls));
    for (const Endpoint& endpoint : context_.config.endpoints) {
      if (std::ranges::find(seeds, endpoint) == seeds.end()) seeds.push_back(endpoint);
    }
    // Start with a different node each time, so that a dead node does not delay every refresh.
    std::ranges::rotate(seeds, seeds.begin() + static_cast<ptrdiff_t>(seed_++ % seeds.size()));
  }
  Error last_error{ErrorCode::unavailable, "no node of the redis cluster is known"};
  for (const Endpoint& seed : seeds) {
    {
      MutexLock lock(mutex_);
      if (closed_) return closed_error();
    }
    const auto reply = query_server(context_, seed, context_.config.credentials, encode_command({"CLUSTER", "SLOTS"}),
                                    query_deadline());
    if (!reply) {
      last_error = reply.error();
      continue;
    }
    SlotOwners owners = parse_slots(*reply, seed.host);
    if (!owners.empty()) return owners;
    last_error = {ErrorCode::unavailable, fmt::format("redis {}: the cluster has no assigned slots", seed.text())};
  }
  return std::unexpected(std::move(last_error));
}

void ClusterRouter::publish(SlotOwners owners) {
  std::set<std::string> addresses(owners.begin(), owners.end());
  {
    MutexLock lock(mutex_);
    owners_.swap(owners);  // the old map is freed outside the lock
    primaries_ = std::move(addresses);
    for (auto at = pools_.begin(); at != pools_.end();) {
      if (primaries_.contains(at->first)) {
        ++at;
        continue;
      }
      retired_.push_back(std::move(at->second));
      at = pools_.erase(at);
    }
    refreshed_ns_ = Clock::system().monotonic_ns();
    refreshed_.notify_all();
  }
  destroy_retired_pools();
  MutexLock lock(mutex_);
  refreshing_ = false;
}

// Destroying a pool waits for its connection attempt, which can be slow if the node is gone. Retired pools are
// therefore destroyed on the refresh thread, and only when no caller holds a reference.
void ClusterRouter::destroy_retired_pools() {
  std::vector<std::shared_ptr<NodePool>> unused;  // destroyed after the lock is released
  MutexLock lock(mutex_);
  for (std::shared_ptr<NodePool>& pool : retired_) {
    if (pool.use_count() == 1) unused.push_back(std::move(pool));
  }
  std::erase(retired_, nullptr);
}

void ClusterRouter::close() {
  std::map<std::string, std::shared_ptr<NodePool>> pools;
  {
    MutexLock lock(mutex_);
    closed_ = true;
    refreshed_.notify_all();
    pools = pools_;
  }
  for (const auto& [address, pool] : pools) pool->close();
  refresher_.stop();
}

std::unique_ptr<Router> make_router(ClientContext& context) {
  if (context.config.mode == Mode::cluster) return std::make_unique<ClusterRouter>(context);
  return std::make_unique<SingleRouter>(context);
}

}  // namespace ragfs::redis
