// The invalidation log for several hosts. It consists of a hash and a stream in Redis, and one Lua script does all
// appends and polls.
//
// The keys are PREFIX:log:{TREE} and PREFIX:log:{TREE}:entries. Both have the same hash tag, so Redis Cluster stores
// them on one server, and the same code works for standalone servers, Sentinel and Cluster.
// A log's ID ends with the server's replication ID. The log therefore counts as lost after a restart, the promotion of
// a replica or a slot migration, even if the new server has a copy of the keys, because that copy may lack the latest
// entries. The log is also lost if its hash is deleted.
// Thread safety: the function and the log that it returns may be used from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

namespace redis {
class RedisClient;
}

inline constexpr int64_t kRedisLogTimeoutMs = 1'000;

// Opens the tree's log with the ID `id`. If `id` is empty, opens the server's current log for the tree, and creates a
// log if there is none. `key_prefix` is RedisConfig::key_prefix. `timeout_ms` limits each request to the log, so that a
// caller with a distant deadline still notices a server that does not answer.
// Errors: not_found (the server does not have `id`), not_supported (scripts cannot read the replication ID with INFO;
// the message names the remedies), timeout, unavailable (also if the server rejects the script for another reason).
Result<std::shared_ptr<InvalidationLog>> open_redis_log(std::shared_ptr<redis::RedisClient> client,
                                                        std::string_view key_prefix, uint64_t tree_hash,
                                                        std::string_view id, Deadline deadline,
                                                        int64_t timeout_ms = kRedisLogTimeoutMs);

}  // namespace ragfs
