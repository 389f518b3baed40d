#include "openviking/open_commands.h"

#include <fmt/format.h>

#include "openviking/provider_commands.h"
#include "openviking/redis_commands.h"
#include "ragfs/base/features.h"
#include "ragfs/config/factories.h"
#include "ragfs/config/loader.h"
#include "ragfs/providers/disabled/disabled_provider.h"

namespace ragfs::openviking {
namespace {

// OpenViking never caches a path again after one failed call, so a call is given time.
constexpr int64_t kTimeout_ms = 1'000;

// A second embedded cache would miss the parent's invalidations, and an engine's SDK has lost its threads.
bool runs_in_process(const CacheConfig& cache) {
  if (cache.provider == "mooncake") return cache.mooncake.isolation == "in_process";
  if (cache.provider == "yuanrong") return cache.yuanrong.isolation == "in_process";
  return cache.provider == "embedded";
}

}  // namespace

Result<std::unique_ptr<Commands>> open_commands(std::string_view parameters_json, bool in_child) {
  const std::string_view section = parameters_json.empty() ? "{}" : parameters_json;
  const auto config =
      parse_config(fmt::format("storage: {{agfs: {{cache: {}}}}}", section), "cache.params", MountsNeeded::no);
  if (!config) return std::unexpected(config.error());
  const CacheConfig& cache = config->cache;
  const int64_t timeout_ms = cache.operation_timeout_ms.value_or(kTimeout_ms);
  if constexpr (feature::kRedis.built) {
    if (cache.provider == "redis") {
      auto client = open_redis_client(cache);
      if (!client) return std::unexpected(std::move(client.error()));
      return std::make_unique<RedisCommands>(std::move(*client), timeout_ms);
    }
  }

  if (in_child && runs_in_process(cache)) {
    auto disabled = std::make_shared<DisabledProvider>("a child of fork() cannot use its parent's in-process cache");
    return std::make_unique<ProviderCommands>(std::move(disabled), timeout_ms);
  }
  auto provider = open_provider(cache);
  if (!provider) return std::unexpected(std::move(provider.error()));
  return std::make_unique<ProviderCommands>(std::move(*provider), timeout_ms);
}

}  // namespace ragfs::openviking
