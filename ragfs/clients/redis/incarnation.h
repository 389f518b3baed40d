// Incarnation: an opaque ID for the set of primaries that hold the cached objects.
//
// The ID changes whenever acknowledged writes may have been lost: when a server reports a different ServerIdentity
// (after a restart or failover), or when a cluster slot gets a new owner other than by a migration, in which the old
// owner transfers the keys. The cache must then discard its entries.
// Thread-safety: all methods may be called from any thread. Listeners are called without a lock held.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "ragfs/base/callback_slot.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/server_identity.h"

namespace ragfs::redis {

class Incarnation {
 public:
  // Records the identity reported on a new connection. `name` is the NodePool's name for the server, such as the
  // primary or one cluster node. Changes the ID, calls the listener and returns true, unless `identity` equals the
  // previous one for `name`. The first call for a name counts as a change. So does every call for a server that hides
  // its identity (`identity.known` is false).
  bool observe(const std::string& name, const ServerIdentity& identity);
  // Changes the ID although no identity has changed, as when a slot gets a new owner. Calls the listener.
  void force_change();
  // Returns the ID, or "" before the first connection.
  std::string text() const;
  uint64_t changes() const { return changes_.load(); }
  // Sets the listener for ID changes. See CallbackSlot::set().
  void watch(std::function<void()> listener) { listener_.set(std::move(listener)); }
  // Reports that a primary is reachable again, with the same identity, after all connections to it were lost.
  // The ID does not change. Calls the listener of watch_reconnect(), which must assume that other processes wrote
  // during the outage.
  void reconnected() { reconnect_listener_.invoke(); }
  // Sets the listener that reconnected() calls. Implements CacheProvider::watch_reconnect().
  void watch_reconnect(std::function<void()> listener) { reconnect_listener_.set(std::move(listener)); }

 private:
  void update_id_locked() RAGFS_REQUIRES(mutex_);

  mutable Mutex mutex_;
  std::map<std::string, std::string> identities_ RAGFS_GUARDED_BY(mutex_);
  std::string text_ RAGFS_GUARDED_BY(mutex_);
  uint64_t salt_ RAGFS_GUARDED_BY(mutex_) = 0;  // replaced by force_change()
  CallbackSlot listener_;
  CallbackSlot reconnect_listener_;
  std::atomic<uint64_t> changes_{0};
};

}  // namespace ragfs::redis
