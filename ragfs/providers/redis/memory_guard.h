// MemoryGuard: keeps cache entries from displacing more valuable data in a Redis server that has a `maxmemory`.
//
// - A full server evicts queues and locks, or rejects their writes. If it has any, the cache leaves headroom, and
//   deletes its own entries to make room for new ones.
// - On every server, one large file may displace only a fraction of the other entries.
//
// A measurement of the server's memory allows puts of a small part of the headroom, so most puts need no request.
// A proxy or a server that denies INFO cannot be measured, and is not guarded.
// Thread-safety: all methods may be called from any thread. No lock is held during I/O.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/clients/redis/router.h"

namespace ragfs::redis {

// What a server holds besides the invalidation log.
enum class ServerUse : uint8_t { cache_only, with_queues_or_locks };

class MemoryGuard {
 public:
  // Counts a value as in transit until it is destroyed, which must precede the destruction of the guard.
  using Reservation = std::shared_ptr<void>;

  // `key_base` precedes each cache key. The guard may find queues or locks of other processes despite `use`.
  MemoryGuard(ClientContext& context, Router& router, std::string key_base, ServerUse use)
      : context_(context), router_(router), key_base_(std::move(key_base)), use_(use) {}

  // Call before sending a value of `bytes` for the cache key `key`.
  // Errors: too_large (the file has its share); would_block (no room yet); full; those of NodePool::run().
  Result<Reservation> reserve(std::string_view key, uint16_t slot, uint64_t bytes, Deadline deadline);
  // Looks for queues and locks in the statistics and some more keys of `pool`, and returns what is known.
  ServerUse detect_use(NodePool& pool, Deadline deadline);

 private:
  struct Memory {
    uint64_t used_bytes = 0;
    uint64_t max_bytes = 0;  // 0 = unlimited or unknown
  };
  struct Server {
    Memory memory;
    uint64_t credit_bytes = 0;  // may be sent before the next measurement
    Deadline measure_at = Deadline::at_ns(0);
    std::string cursor = "0";  // of SCAN
  };

  bool leaves_headroom() const { return use_ == ServerUse::with_queues_or_locks; }
  uint64_t limit_bytes(const Memory& memory) const;
  uint64_t free_bytes(const Memory& memory) const;
  Server& server_of(const NodePool& pool) RAGFS_REQUIRES(mutex_);
  bool exceeds_file_share(const NodePool& pool, uint64_t file_offset);
  bool take_credit(const NodePool& pool, uint64_t bytes);
  Result<void> renew_credit(NodePool& pool, Deadline deadline);
  Result<Memory> measure(NodePool& pool, Deadline deadline) const;
  // Deletes entries until a credit is free or the time is short. Errors: also full, if it has found no entry.
  Result<Memory> make_room(NodePool& pool, Memory memory, Deadline deadline);
  // Returns about `count` keys, continuing where the previous call ended. Returns none if SCAN is denied.
  Result<std::vector<std::string>> next_keys(NodePool& pool, size_t count, Deadline deadline);

  ClientContext& context_;
  Router& router_;
  const std::string key_base_;
  std::atomic<ServerUse> use_;
  std::atomic<uint64_t> reserved_bytes_{0};
  Mutex mutex_;
  std::map<std::string, Server> servers_ RAGFS_GUARDED_BY(mutex_);  // by NodePool::name()
};

}  // namespace ragfs::redis
