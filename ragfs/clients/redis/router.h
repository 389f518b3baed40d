// Router: maps a hash slot to the connection pool of its server. SingleRouter serves the standalone and Sentinel modes;
// ClusterRouter (cluster_router.h) serves Redis Cluster.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ragfs/clients/redis/node_pool.h"
#include "ragfs/clients/redis/reply_error.h"

namespace ragfs::redis {

class Router {
 public:
  virtual ~Router() = default;

  virtual bool clustered() const = 0;
  // Returns the pool of the primary that owns `slot`. The slot is ignored outside cluster mode. Errors: unavailable,
  // timeout.
  virtual Result<std::shared_ptr<NodePool>> owner(uint16_t slot, Deadline deadline) = 0;
  // Returns the address of that primary in a cluster, without waiting. Otherwise, or if it is not known, returns "".
  virtual std::string owner_name(uint16_t /*slot*/) { return {}; }
  // Returns the pool for replica reads, or nullptr if reads go to the primaries.
  virtual std::shared_ptr<NodePool> replica() = 0;
  // Handles a MOVED (`moved` is true) or ASK reply from `from`, and returns the target's pool. Errors: unavailable.
  virtual Result<std::shared_ptr<NodePool>> redirected(NodePool& from, const Redirect& to, bool moved) = 0;
  // Reports that the topology may have changed, because `pool` failed or returned an error such as READONLY.
  virtual void suspect_topology_change(NodePool& pool) = 0;
  // Returns the pools of all known primaries. Errors: unavailable, timeout.
  virtual Result<std::vector<std::shared_ptr<NodePool>>> primaries(Deadline deadline) = 0;
  virtual void close() = 0;
};

class SingleRouter final : public Router {
 public:
  // `context` must outlive the router.
  explicit SingleRouter(ClientContext& context);

  bool clustered() const override { return false; }
  Result<std::shared_ptr<NodePool>> owner(uint16_t slot, Deadline deadline) override;
  std::shared_ptr<NodePool> replica() override { return replica_; }
  Result<std::shared_ptr<NodePool>> redirected(NodePool& from, const Redirect& to, bool moved) override;
  void suspect_topology_change(NodePool& pool) override;
  Result<std::vector<std::shared_ptr<NodePool>>> primaries(Deadline deadline) override;
  void close() override;

 private:
  // These two implement NodePool::Locate: they return the candidate addresses for a new connection, in order of
  // preference.
  Result<std::vector<Endpoint>> locate_primary(Deadline deadline);
  Result<std::vector<Endpoint>> locate_replicas(Deadline deadline);
  // Tries the Sentinels in order and returns the first array reply.
  Result<RespValue> query_sentinels(std::string_view command, Deadline deadline);

  ClientContext& context_;
  const std::shared_ptr<NodePool> primary_;
  const std::shared_ptr<NodePool> replica_;
};

}  // namespace ragfs::redis
