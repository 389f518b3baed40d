#include "ragfs/providers/redis/memory_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clients/redis/server_identity.h"

namespace ragfs::redis {
namespace {

constexpr uint64_t kMaxHeadroomBytes = 1 << 30;
constexpr uint64_t kUnlimitedCreditBytes = 4 << 20;
constexpr uint64_t kCreditsPerHeadroom = 64;  // so many processes can use their credits at once
constexpr uint64_t kFileShares = 8;
constexpr int64_t kMeasurementTtlMs = 1'000;
constexpr size_t kMaxScannedKeys = 1024;
constexpr size_t kMaxGuardedServers = 1024;
constexpr size_t kKeyHashDigits = 32;

// It also holds the server's buffers for requests and replies.
uint64_t headroom_bytes(uint64_t max_bytes) { return std::min(max_bytes / 2, kMaxHeadroomBytes); }

uint64_t full_credit_bytes(uint64_t max_bytes) {
  return max_bytes == 0 ? kUnlimitedCreditBytes : headroom_bytes(max_bytes) / kCreditsPerHeadroom;
}

// Includes the key, and the rounding by the server's allocator.
uint64_t bytes_in_server(uint64_t value_bytes) { return value_bytes + value_bytes / 4 + 256; }

uint64_t number_or_zero(std::string_view text) {
  uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

// A cache key is KIND:NAMESPACE:ACCOUNT:HASH, and that of a block ends in -INDEX (docs/internals/formats.md).
bool is_entry_key(std::string_view key) {
  const bool has_kind = key.starts_with("file:") || key.starts_with("dir:");
  const std::string_view last = key.substr(key.rfind(':') + 1);
  return has_kind && std::ranges::count(key, ':') == 3 && last.substr(0, last.find('-')).size() == kKeyHashDigits;
}

uint64_t block_index_of(std::string_view key) {
  const size_t dash = key.find('-', key.rfind(':'));
  return dash != std::string_view::npos && is_entry_key(key) ? number_or_zero(key.substr(dash + 1)) : 0;
}

bool is_queue_or_lock_key(std::string_view key) {
  return key.contains("}:ov:queue:") || key.contains("}:ov:pathlock:");
}

// Queues use sets, and locks use PEXPIRE. The cache and the log use neither. Unlike a sample of the keys, the
// statistics also show a lock that is held only briefly.
bool has_served_queues_or_locks(NodePool& pool, Deadline deadline) {
  const auto replies = pool.run(encode_command({"INFO", "commandstats"}), 1, deadline, /*repeatable=*/true);
  if (!replies) return false;
  constexpr std::string_view kFields[] = {
      "cmdstat_sadd:", "cmdstat_sismember:", "cmdstat_smembers:", "cmdstat_pexpire:"};
  const std::string_view statistics = replies->front().text.view();
  return std::ranges::any_of(kFields, [&](std::string_view field) { return statistics.contains(field); });
}

}  // namespace

Result<MemoryGuard::Reservation> MemoryGuard::reserve(std::string_view key, uint16_t slot, uint64_t bytes,
                                                      Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto pool, router_.owner(slot, deadline));
  if (exceeds_file_share(*pool, block_index_of(key) * bytes)) {
    return fail(ErrorCode::too_large,
                "redis: one file may not displace more entries; raise maxmemory to cache all of it");
  }
  const uint64_t needed_bytes = bytes_in_server(bytes);
  reserved_bytes_ += needed_bytes;
  Reservation reservation(this, [needed_bytes](MemoryGuard* guard) { guard->reserved_bytes_ -= needed_bytes; });
  if (take_credit(*pool, needed_bytes)) return reservation;
  RAGFS_RETURN_IF_ERROR(renew_credit(*pool, deadline));
  return reservation;
}

uint64_t MemoryGuard::limit_bytes(const Memory& memory) const {
  return memory.max_bytes - (leaves_headroom() ? headroom_bytes(memory.max_bytes) : 0);
}

uint64_t MemoryGuard::free_bytes(const Memory& memory) const {
  if (memory.max_bytes == 0 || !leaves_headroom()) return UINT64_MAX;  // the server's own policy applies
  const uint64_t limit = limit_bytes(memory);
  return limit - std::min(limit, memory.used_bytes + reserved_bytes_);
}

MemoryGuard::Server& MemoryGuard::server_of(const NodePool& pool) {
  if (servers_.size() > kMaxGuardedServers) servers_.clear();
  return servers_[pool.name()];
}

// Beyond its share, a file is stored only while the server is far from evicting anything.
bool MemoryGuard::exceeds_file_share(const NodePool& pool, uint64_t file_offset) {
  if (file_offset == 0) return false;
  const MutexLock lock(mutex_);
  const Server& server = server_of(pool);
  if (server.memory.max_bytes == 0 || server.measure_at.expired()) return false;  // this put measures again
  const uint64_t limit = limit_bytes(server.memory);
  return file_offset > limit / kFileShares && server.memory.used_bytes > limit / 2;
}

bool MemoryGuard::take_credit(const NodePool& pool, uint64_t bytes) {
  const MutexLock lock(mutex_);
  Server& server = server_of(pool);
  const bool has_limit = leaves_headroom() || server.memory.max_bytes != 0;
  if (bytes > server.credit_bytes || (has_limit && server.measure_at.expired())) return false;
  server.credit_bytes -= bytes;
  return true;
}

// Succeeds if the server has room for all reservations, including the caller's.
Result<void> MemoryGuard::renew_credit(NodePool& pool, Deadline deadline) {
  Result<Memory> memory = measure(pool, deadline);
  RAGFS_RETURN_IF_ERROR(memory);
  if (memory->max_bytes != 0 && memory->used_bytes > memory->max_bytes / 4) detect_use(pool, deadline);
  // One huge value or batch must not empty the cache.
  if (free_bytes(*memory) == 0 && reserved_bytes_ < limit_bytes(*memory) / 2) {
    memory = make_room(pool, *memory, deadline);
  }

  const MutexLock lock(mutex_);
  Server& server = server_of(pool);
  server.credit_bytes = 0;
  RAGFS_RETURN_IF_ERROR(memory);
  server.memory = *memory;
  server.measure_at = Deadline::in_ms(kMeasurementTtlMs);
  const uint64_t free = free_bytes(*memory);
  server.credit_bytes = std::min(free, full_credit_bytes(memory->max_bytes));
  if (free > 0) return {};
  return fail(ErrorCode::would_block, fmt::format("redis {}: no room for this cache entry yet", pool.name()));
}

Result<MemoryGuard::Memory> MemoryGuard::measure(NodePool& pool, Deadline deadline) const {
  // A proxy may close the connection on INFO, and is recognized only while connecting.
  if (pool.connections() == 0) {
    RAGFS_RETURN_IF_ERROR(pool.run(encode_command({"PING"}), 1, deadline, /*repeatable=*/true));
  }
  if (context_.behind_proxy) return Memory();
  RAGFS_ASSIGN_OR_RETURN(const auto replies,
                         pool.run(encode_command({"INFO", "memory"}), 1, deadline, /*repeatable=*/true));
  const std::string_view info = replies.front().text.view();
  return Memory{number_or_zero(info_field(info, "used_memory")), number_or_zero(info_field(info, "maxmemory"))};
}

// SCAN returns keys in the order of their hashes, so this is random eviction. The sizes of the values are unknown, so
// it starts with few keys.
Result<MemoryGuard::Memory> MemoryGuard::make_room(NodePool& pool, Memory memory, Deadline deadline) {
  const Deadline last_start = Deadline::in_ns(std::min(deadline.remaining_ns() / 4, kNsPerSec));
  bool has_deleted = false;
  for (size_t count = 4; count <= kMaxScannedKeys; count *= 4) {
    RAGFS_ASSIGN_OR_RETURN(const auto keys, next_keys(pool, count, deadline));
    std::string commands;
    size_t victims = 0;
    for (const std::string_view key : keys) {
      if (!key.starts_with(key_base_) || !is_entry_key(key.substr(key_base_.size()))) continue;
      append_command(commands, {"DEL", key});  // one by one, because the keys may be in different cluster slots
      ++victims;
    }
    if (victims > 0) {
      RAGFS_RETURN_IF_ERROR(pool.run(commands, victims, deadline, /*repeatable=*/true));
      has_deleted = true;
      RAGFS_ASSIGN_OR_RETURN(const Memory measured, measure(pool, deadline));
      memory = measured;
    }
    if (free_bytes(memory) >= full_credit_bytes(memory.max_bytes) || last_start.expired()) return memory;
  }
  if (has_deleted) return memory;
  return fail(ErrorCode::full, fmt::format("redis {}: the remaining memory is left to queues and locks, and no cache "
                                           "entry can be deleted; raise maxmemory, or allow SCAN",
                                           pool.name()));
}

ServerUse MemoryGuard::detect_use(NodePool& pool, Deadline deadline) {
  if (leaves_headroom() || context_.behind_proxy) return use_;
  if (has_served_queues_or_locks(pool, deadline)) {
    use_ = ServerUse::with_queues_or_locks;
    return use_;
  }
  // A restart of the server resets its statistics, but may keep its queues.
  const auto keys = next_keys(pool, kMaxScannedKeys / 4, deadline);
  if (keys && std::ranges::any_of(*keys, is_queue_or_lock_key)) use_ = ServerUse::with_queues_or_locks;
  return use_;
}

Result<std::vector<std::string>> MemoryGuard::next_keys(NodePool& pool, size_t count, Deadline deadline) {
  std::string command;
  {
    const MutexLock lock(mutex_);
    command = encode_command({"SCAN", server_of(pool).cursor, "COUNT", std::to_string(count)});
  }
  RAGFS_ASSIGN_OR_RETURN(const auto replies, pool.run(command, 1, deadline, /*repeatable=*/true));
  std::vector<std::string> keys;
  const std::vector<RespValue>& page = replies.front().items;
  if (page.size() != 2) return keys;
  for (const RespValue& key : page[1].items) keys.push_back(key.text.str());
  const MutexLock lock(mutex_);
  server_of(pool).cursor = page[0].text.str();
  return keys;
}

}  // namespace ragfs::redis
