// Multi-server Redis setups for tests. The constructors return when the servers are ready.
//
// SentinelGroup has a primary, a replica and three Sentinels. ClusterGroup has three primaries and, by default, one
// replica for each.
// Thread-safety: one thread at a time.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "tests/redis/redis_server.h"

namespace ragfs::redis_test {

class SentinelGroup {
 public:
  static constexpr const char* kName = "main";
  explicit SentinelGroup(bool tls = false);

  std::vector<std::string> endpoints() const;  // of the Sentinels
  RedisServer& primary() { return *primary_; }
  RedisServer& replica() { return *replica_; }
  const RedisServer& sentinel(size_t i) const { return *sentinels_[i]; }
  std::string ca_file() const { return primary_->dir() / "ca.crt"; }
  // Makes the Sentinels detect a failure within a second. Until then a slow machine cannot cause a failover.
  void enable_failover() const;
  // Returns the primary's port according to the first Sentinel.
  std::string primary_port() const;
  // Waits until one server is the primary and the other a replica. Either order is accepted, because a stalled machine
  // can cause a second failover.
  bool has_one_primary() const;
  // Describes the state of all servers and Sentinels, for failure messages.
  std::string describe_state() const;

 private:
  std::unique_ptr<RedisServer> primary_;
  std::unique_ptr<RedisServer> replica_;
  std::vector<std::unique_ptr<RedisServer>> sentinels_;
};

class ClusterGroup {
 public:
  static constexpr size_t kPrimaries = 3;
  explicit ClusterGroup(bool tls = false, size_t nodes = 2 * kPrimaries);

  std::vector<std::string> endpoints() const;
  size_t size() const { return nodes_.size(); }
  RedisServer& node(size_t i) { return *nodes_[i]; }
  // Returns the index of the node that owns `slot`, according to node `observer`.
  size_t owner(int slot, size_t observer = 0);
  std::string id_of(size_t i) const;
  std::string ca_file() const { return nodes_[0]->dir() / "ca.crt"; }
  // Marks the slot as migrating, without moving any keys.
  void begin_migration(int slot, size_t from, size_t to);
  // Migrates a slot and its keys, with the same steps as redis-cli.
  void migrate(int slot, size_t from, size_t to);

 private:
  std::vector<std::string> cli_arguments() const;
  const bool tls_;
  std::vector<std::unique_ptr<RedisServer>> nodes_;
};

}  // namespace ragfs::redis_test
