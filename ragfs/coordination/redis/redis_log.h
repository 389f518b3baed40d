// The invalidation log of several hosts: a hash and a stream in Redis, which one script appends to and polls.
//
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

// Opens the tree's log `id`. With `id` empty, returns the server's current log and creates one if needed.
// Errors: not_found (the server does not have `id`), timeout, unavailable, permission_denied.
Result<std::shared_ptr<InvalidationLog>> open_redis_log(std::shared_ptr<redis::RedisClient> client, uint64_t tree_hash,
                                                        std::string_view id, Deadline deadline);

}  // namespace ragfs
