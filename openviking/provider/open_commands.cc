#include "openviking/provider/open_commands.h"

#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>

#include "openviking/provider/provider_commands.h"
#include "openviking/provider/redis_commands.h"
#include "ragfs/base/features.h"
#include "ragfs/base/random.h"
#include "ragfs/cache/state_dir.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/unused_keys.h"
#include "ragfs/providers/disabled/disabled_provider.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::openviking {
namespace {

// The default is long, because OpenViking never caches a path again after one failed call.
constexpr int64_t kTimeoutMs = 1'000;

// The library is only a key-value store: OpenViking names the keys and decides what is cached.
Result<void> reject_unused_parameters(const Config& config) {
  constexpr std::string_view kPrefix = "storage.agfs.cache.";
  const CacheConfig& cache = config.cache;
  for (const std::string& path : changed_keys(config)) {
    const std::string key = path.starts_with(kPrefix) ? path.substr(kPrefix.size()) : path;
    // These settings belong to RAGFS's Redis provider. RedisCommands sends OpenViking's keys and commands unchanged.
    const bool is_coherence_setting = key == "redis.key_prefix" || key == "redis.hash_tag" ||
                                      key == "redis.default_ttl_seconds" || key == "redis.read_from_replica" ||
                                      key.starts_with("redis.wait_");
    if (key == "provider" || key == "operation_timeout_ms") continue;
    if (key.starts_with(cache.provider + ".") && !is_coherence_setting) continue;
    return fail(
        ErrorCode::config,
        fmt::format("cache.params: {} has no effect in this library; remove it (docs/guides/provider-library.md)",
                    key));
  }
  return {};
}

// Such a provider is unusable after fork(): a second embedded cache would miss the parent's invalidations, and an
// engine's SDK has lost its threads.
bool runs_in_process(const CacheConfig& cache) {
  if (cache.provider == "mooncake") return cache.mooncake.isolation == "in_process";
  if (cache.provider == "yuanrong") return cache.yuanrong.isolation == "in_process";
  return cache.provider == "embedded";
}

// A provider with local disks records their mount points in the default state directory, to detect a disk that is no
// longer mounted (mount_check.h).
CacheConfig with_state_dir(CacheConfig cache) {
  if (cache.embedded.disk.directories.empty() && cache.mooncake.ssd_dir.empty()) return cache;
  const StateDir directory(StateDir::default_path(cache.name_space));
  if (directory.make()) cache.state_dir = directory.path();
  return cache;
}

// Returns the previous run's key salt if the disks have seen every delete since then, and otherwise a new one, which
// hides their contents. The incarnation alone is not enough: a disk keeps it while it is absent for a whole run.
// The salt is stored as the target of a symbolic link, which cannot be partly written.
std::string disk_key_salt(const std::string& incarnation, const StateDir& state_dir) {
  std::string new_salt = fmt::format("{}-{:016x}", incarnation, random_u64());
  const Result<OwnedFd> directory = state_dir.open();
  if (!directory) return new_salt;
  const std::string link = state_dir.path() + "/key_salt";
  std::error_code error;
  std::string previous = std::filesystem::read_symlink(link, error).string();
  if (previous.starts_with(incarnation)) return previous;
  std::filesystem::remove(link, error);
  std::filesystem::create_symlink(new_salt, link, error);  // after a failure, the next start is cold
  (void)::fsync(directory->get());
  return new_salt;
}

}  // namespace

Result<std::unique_ptr<Commands>> open_commands(std::string_view parameters_json, bool in_child) {
  const std::string_view section = parameters_json.empty() ? "{}" : parameters_json;
  const auto config =
      parse_config(fmt::format("storage: {{agfs: {{cache: {}}}}}", section), "cache.params", MountsNeeded::no);
  if (!config) return std::unexpected(config.error());
  if (auto used = reject_unused_parameters(*config); !used) return std::unexpected(used.error());
  const CacheConfig& cache = config->cache;
  const int64_t timeout_ms = cache.redis.command_timeout_ms.value_or(cache.operation_timeout_ms.value_or(kTimeoutMs));
  // Redis is not opened as a CacheProvider, so that keys and values equal those of OpenViking's built-in provider.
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
  const CacheConfig settings = with_state_dir(cache);
  auto provider = open_provider(settings);
  if (!provider) return std::unexpected(std::move(provider.error()));
  // Engines get no salt, because all processes that share one must use the same keys.
  const bool has_disks = cache.provider == "embedded" && !cache.embedded.disk.directories.empty();
  std::string salt;
  if (has_disks) {
    salt = disk_key_salt(static_cast<EmbeddedProvider&>(**provider).incarnation(), StateDir(settings.state_dir));
  }
  return std::make_unique<ProviderCommands>(std::move(*provider), timeout_ms, std::move(salt));
}

}  // namespace ragfs::openviking
