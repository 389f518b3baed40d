// The invalidation log of several hosts: a hash and a stream in Redis, which one script appends to and polls.
//
// The keys are PREFIX:log:{TREE} and PREFIX:log:{TREE}:entries. They have one hash tag, so standalone servers, Sentinel
// and Cluster need no separate code. A log's ID ends with the server's replication ID. A restart, a promotion, a slot
// migration or the loss of the hash therefore loses the log, even if a replica has a copy of the keys.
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

// Opens the tree's log `id`. With `id` empty, returns the server's current log and creates one if needed.
// `key_prefix` is RedisConfig::key_prefix. `timeout_ms` limits each request of the log, so that a caller with a distant
// deadline notices a silent server.
// Errors: not_found (the server does not have `id`), not_supported (scripts cannot read the replication ID with INFO;
// the message names the remedies), timeout, unavailable (also if the server rejects the script for another reason).
Result<std::shared_ptr<InvalidationLog>> open_redis_log(std::shared_ptr<redis::RedisClient> client,
                                                        std::string_view key_prefix, uint64_t tree_hash,
                                                        std::string_view id, Deadline deadline,
                                                        int64_t timeout_ms = kRedisLogTimeoutMs);

}  // namespace ragfs
