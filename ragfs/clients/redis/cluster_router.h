// ClusterRouter: maintains the slot map of a Redis Cluster.
//
// A background thread reads the map from any reachable node, on a dedicated connection and at most every 100 ms.
// Callers keep using the current map meanwhile.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "ragfs/base/thread_pool.h"
#include "ragfs/clients/redis/key_slot.h"
#include "ragfs/clients/redis/router.h"

namespace ragfs::redis {

// The "host:port" of each slot's owner, or "" for an unassigned slot.
using SlotOwners = std::vector<std::string>;

class ClusterRouter final : public Router {
 public:
  // `context` must outlive the router.
  explicit ClusterRouter(ClientContext& context);
  ~ClusterRouter() override;

  bool clustered() const override { return true; }
  Result<std::shared_ptr<NodePool>> owner(uint16_t slot, Deadline deadline) override;
  std::string owner_name(uint16_t slot) override;
  std::shared_ptr<NodePool> replica() override { return nullptr; }
  Result<std::shared_ptr<NodePool>> redirected(NodePool& from, const Redirect& to, bool moved) override;
  void suspect_topology_change(NodePool& pool) override;
  Result<std::vector<std::shared_ptr<NodePool>>> primaries(Deadline deadline) override;
  void close() override;

 private:
  // Waits until the first slot map has been read.
  Result<void> wait_for_map_locked(Deadline deadline) RAGFS_REQUIRES(mutex_);
  void refresh_if_due_locked() RAGFS_REQUIRES(mutex_);
  std::shared_ptr<NodePool> pool_locked(const std::string& address) RAGFS_REQUIRES(mutex_);
  Deadline query_deadline() const;
  // Runs on the background thread: reads a new map and publishes it.
  void refresh();
  Result<SlotOwners> read_map();
  void publish(SlotOwners owners);
  // Destroys the pools in retired_ that no caller uses. This can block, so it runs on the background thread.
  void destroy_retired_pools();

  ClientContext& context_;
  Mutex mutex_;
  CondVar refreshed_;
  SlotOwners owners_ RAGFS_GUARDED_BY(mutex_);
  // The values that owners_ has had since the last refresh. Scanning all slots under the mutex would delay requests.
  std::set<std::string> primaries_ RAGFS_GUARDED_BY(mutex_);
  std::map<std::string, std::shared_ptr<NodePool>> pools_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::shared_ptr<NodePool>> retired_ RAGFS_GUARDED_BY(mutex_);  // pools of nodes without slots
  bool refreshing_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stale_ RAGFS_GUARDED_BY(mutex_) = true;  // a refresh is needed
  bool closed_ RAGFS_GUARDED_BY(mutex_) = false;
  int64_t refreshed_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t failures_ RAGFS_GUARDED_BY(mutex_) = 0;  // failed refreshes; error_ is the last error
  uint64_t seed_ RAGFS_GUARDED_BY(mutex_) = 0;      // selects the node that read_map() asks first
  Error error_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool refresher_{{.name = "ragfs-cluster", .idle_ms = 0}, [this] { refresh(); }};
};

// Creates the router for the configured mode. `context` must outlive it.
std::unique_ptr<Router> make_router(ClientContext& context);

}  // namespace ragfs::redis
