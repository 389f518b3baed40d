#include "ragfs/runtime/setup/lock_advice.h"

#include <cerrno>

#include "ragfs/config/ov_conf.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {

std::optional<LockAdvice> lock_provider_advice(const Config& config, const StorageProfile& storage) {
  if (config.pathlock.provider != "filesystem" || !storage.may_span_hosts) return std::nullopt;
  const std::string choice =
      provider_descriptor(config.cache.provider).uses_redis_server
          ? "set pathlock.provider to cache, which keeps the locks in Redis (it needs noeviction and persistence)"
          : "set pathlock.provider to memory if only one process writes (so not with several workers; from OpenViking "
            "0.5.3 on, sqlite suits all processes of one host), or else configure Redis as the cache and set "
            "pathlock.provider to cache (Redis then needs noeviction and persistence)";
  return LockAdvice{.cost = "lock files add 2 to 6 round trips to each write on remote storage",
                    .action = "to save them, " + choice +
                              "; stop all processes first, because they must agree; with OpenViking, locks can use "
                              "only the Redis of ov.conf"};
}

Result<void> check_locks_are_visible(const PathLockConfig& pathlock) {
  if (is_own_lock_provider(pathlock.provider)) return {};
  return fail(ErrorCode::read_only,
              "OpenViking keeps its path locks in " + pathlock.provider +
                  ", where this program cannot see them. Make the change through OpenViking, or stop all servers. "
                  "Then add --servers-stopped to `backup restore`, or give another command a copy of ov.conf with "
                  "storage.agfs.pathlock.provider \"filesystem\"",
              ENOLCK);
}

}  // namespace ragfs
