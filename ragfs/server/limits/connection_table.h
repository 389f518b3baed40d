// ConnectionTable: shares the connection limit and the memory for message bodies fairly between clients.
//
// When a limit is reached, rejecting the new connection would let any client lock out all others. The table evicts a
// connection that is waiting for its peer instead, preferably one of the owner with the most connections or body bytes.
// A connection's owner is kAnonymous until it sends an authorized request to a route that is not Access::open. From
// then on it is the Caller::id: the number of the bearer token (from 1), or 0 if the server has no tokens.
// A request that is being executed is never interrupted.
// Thread-safety: all methods may be called from any thread. Only adding, removing and evicting take a lock.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <unordered_set>

#include "ragfs/base/sync.h"
#include "ragfs/config.h"

namespace ragfs::server {

class ConnectionTable {
 public:
  static constexpr size_t kAnonymous = SIZE_MAX;
  static constexpr int64_t kBusy = INT64_MAX;
  // Bodies up to this size are always accepted: they are no larger than a connection's own buffers.
  static constexpr uint64_t kFreeBodyBytes = 16 << 10;

  // The state of one connection. The connection writes the atomic fields, and the table reads them.
  struct Entry {
    std::atomic<size_t> owner{kAnonymous};     // Caller::id
    std::atomic<int64_t> waiting_since_ns{0};  // start of the wait, or last transfer progress; kBusy during execution
    std::atomic<uint64_t> body_bytes{0};       // changed by set_body_bytes() only
    std::atomic<bool> evicted{false};          // set by the table
    std::function<void()> close;               // asks the connection to close; any thread, must not block
  };
  using EntryPtr = std::shared_ptr<Entry>;

  // `body_bytes` is the gauge of all bodies in memory. It must outlive the table.
  ConnectionTable(const ServerConfig& config, std::atomic<uint64_t>& body_bytes);

  // Registers a connection, evicting another one at the limit. Returns false if there is no room.
  bool try_add(const EntryPtr& entry);
  void remove(const EntryPtr& entry);

  // Records that the connection holds `bytes` of a body that will have at least `expected_bytes`. If memory is short,
  // evicts other connections that are transferring a body. A connection is a candidate if any of these is true:
  // - Its transfer is slow (slow_after_ns_).
  // - Its owner holds more bytes than the owner of `entry`.
  // - It has the same owner and holds more than twice `expected_bytes`, so that large bodies cannot block small ones.
  // Returns false if the connection must discard its body.
  bool set_body_bytes(Entry& entry, uint64_t bytes, uint64_t expected_bytes = 0);

  size_t count() const;
  // Returns false if connections remain at the deadline.
  bool wait_until_empty(Deadline deadline);

 private:
  EntryPtr pick_connection_to_evict() const RAGFS_REQUIRES(mutex_);
  // Sets `fits` if no eviction is needed. Returns nullptr if there is no candidate.
  EntryPtr pick_body_to_evict(const Entry& requester, uint64_t expected_bytes, bool& fits) const RAGFS_REQUIRES(mutex_);

  const size_t max_connections_;
  const uint64_t max_bytes_;        // for all bodies together
  const uint64_t max_token_bytes_;  // for the bodies of one token: 3/4 of max_bytes_, but at least one full request
  const int64_t slow_after_ns_;     // a transfer without progress for this long may be evicted
  std::atomic<uint64_t>& body_bytes_;
  mutable Mutex mutex_;
  CondVar emptied_;
  std::unordered_set<EntryPtr> entries_ RAGFS_GUARDED_BY(mutex_);
  size_t evicted_ RAGFS_GUARDED_BY(mutex_) = 0;  // entries that are evicted but not yet removed
};

}  // namespace ragfs::server
