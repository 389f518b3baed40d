// Checks that a Redis server cannot evict queues and path locks.
//
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <string>

#include "ragfs/clients/redis/node_pool.h"

namespace ragfs::redis {

// Returns a warning with a remedy, or nullopt if the server has the policy `noeviction` or is unreachable.
std::optional<std::string> eviction_warning(const ClientContext& context, NodePool& pool, Deadline deadline);

}  // namespace ragfs::redis
