#include "ragfs/clients/redis/eviction_policy.h"

#include <fmt/format.h>

#include "ragfs/clients/redis/resp_command.h"
#include "ragfs/clients/redis/server_identity.h"

namespace ragfs::redis {

std::optional<std::string> eviction_warning(const ClientContext& context, NodePool& pool, Deadline deadline) {
  std::string policy;
  if (!context.behind_proxy) {
    const auto replies = pool.run(encode_command({"INFO", "memory"}), 1, deadline, /*repeatable=*/true);
    if (!replies) return std::nullopt;
    policy = info_field(replies->front().text.view(), "maxmemory_policy");
  }
  if (policy == "noeviction") return std::nullopt;
  if (policy.empty()) {
    return fmt::format(
        "redis {}: without INFO and ROLE, RAGFS cannot measure the memory, so a cache can leave no room there for "
        "queues and path locks; use maxmemory-policy noeviction, and keep the cache elsewhere",
        pool.name());
  }
  // The volatile-* policies are not safe either, because locks and heartbeats have TTLs.
  return fmt::format("redis {} has maxmemory-policy {}: a full server can evict queues and path locks; use noeviction",
                     pool.name(), policy);
}

}  // namespace ragfs::redis
