#include "ragfs/runtime/setup/provider_descriptor.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <optional>

#include "ragfs/base/features.h"
#include "ragfs/base/memory_limit.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/slack.h"
#include "ragfs/providers/disabled/disabled_provider.h"
#include "ragfs/providers/dynamic/dynamic_provider.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/providers/plugin/engine_provider.h"
#include "ragfs/providers/redis/redis_provider.h"
#include "ragfs/runtime/setup/engine_configs.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs {
namespace {

std::optional<SecondTierConfig> disk_config(const DiskSection& disk) {
  constexpr uint64_t kMinBuckets = 8;
  if (disk.directories.empty()) return std::nullopt;
  SecondTierConfig config;
  config.read_timeout_ms = with_slack(config.read_timeout_ms);
  for (const std::string& directory : disk.directories) {
    DiskTierConfig tier;
    tier.directory = directory;
    tier.capacity_bytes = disk.capacity_bytes;
    // Eviction removes whole buckets, so a small directory needs smaller ones.
    tier.bucket_bytes = std::min(tier.bucket_bytes, disk.capacity_bytes / kMinBuckets);
    tier.min_free_bytes = disk.min_free_bytes;
    tier.hang_timeout_ms = disk.hang_timeout_ms;
    tier.direct_io = disk.direct_io;
    config.disks.push_back(std::move(tier));
  }
  return config;
}

Result<std::shared_ptr<CacheProvider>> open_embedded(const CacheConfig& cache, const ProviderContext& context) {
  EmbeddedConfig config;
  config.dram_bytes = cache.embedded.effective_dram_bytes(memory_limit_bytes());
  // An object also holds a key and an envelope.
  const uint64_t largest_bytes = std::max(cache.max_file_size_bytes, cache.max_listing_bytes) + 4 * kMaxPathBytes;
  config.max_object_bytes = std::clamp(largest_bytes, config.max_object_bytes, MemoryTierConfig::kMaxObjectBytes);
  config.account_share_percent = static_cast<uint32_t>(cache.embedded.account_share_percent);
  config.disk = disk_config(cache.embedded.disk);
  if (config.disk) config.disk->state_dir = cache.state_dir;
  config.log = [log = context.log](std::string_view line) {
    if (log != nullptr) {
      log->write(LogLevel::warn, line);
    } else {
      warn_on_stderr("ragfs", line);
    }
  };
  return EmbeddedProvider::create(config);
}

ProviderMemory embedded_memory(const CacheConfig& cache) {
  return {cache.embedded.effective_dram_bytes(memory_limit_bytes()), "embedded.dram_bytes"};
}

constexpr ProviderDescriptor kEmbeddedDescriptor{
    .settings = provider_settings("embedded"),
    .open = open_embedded,
    .private_directories = [](const CacheConfig& cache) { return cache.embedded.disk.directories; },
    .memory = embedded_memory,
    .failure_hint = "check embedded.dram_bytes and the memory limit of this process",
    .is_in_process = true,
};

Result<std::shared_ptr<CacheProvider>> open_redis(const CacheConfig& cache,
                                                  [[maybe_unused]] const ProviderContext& context) {
  RAGFS_ASSIGN_OR_RETURN(auto config, redis_config(cache));
  if constexpr (feature::kRedis.built) {
    using enum redis::ServerUse;
    return redis::RedisProvider::create(std::move(config),
                                        context.shares_redis_with_state ? with_queues_or_locks : cache_only);
  }
  return feature::kRedis.missing();
}

Result<void> check_redis_built(const CacheConfig& /*cache*/) {
  if (!feature::kRedis.built) return feature::kRedis.missing();
  return {};
}

constexpr ProviderDescriptor kRedisDescriptor{
    .settings = provider_settings("redis"),
    .open = open_redis,
    .check_available = check_redis_built,
    .failure_hint = kRedisFailureHint,
    .full_hint = "raise maxmemory; without queues and locks, set an allkeys-* maxmemory-policy",
    .uses_redis_server = true,
    .reopens_after_fork = true,
    .serves_upstream = true,
};

Result<std::shared_ptr<CacheProvider>> open_engine(Result<engine::EngineConfig> config, const CacheConfig& cache,
                                                   const std::shared_ptr<Log>& log) {
  RAGFS_RETURN_IF_ERROR(config);
  if (log != nullptr) config->log = [log](std::string_view line) { log->write(LogLevel::warn, line); };
  config->start_wait_ms = with_slack(config->start_wait_ms);
  if (cache.waits_for_engine || cache.failure_mode == "strict") config->start_wait_ms += config->connect_timeout_ms;
  return engine::EngineProvider::create(*std::move(config));
}

Result<std::shared_ptr<CacheProvider>> open_mooncake(const CacheConfig& cache, const ProviderContext& context) {
  return open_engine(mooncake_engine(cache.mooncake, cache.state_dir), cache, context.log);
}

ProviderMemory mooncake_memory(const CacheConfig& cache) {
  const MooncakeSection& section = cache.mooncake;
  uint64_t bytes = cache.near_cache_bytes + section.global_segment_size + section.local_buffer_size;
  if (!section.ssd_dir.empty()) bytes += section.local_buffer_size;  // for reads of the SSD
  return {bytes, "mooncake.global_segment_size, mooncake.local_buffer_size or near_cache_bytes"};
}

constexpr ProviderDescriptor kMooncakeDescriptor{
    .settings = provider_settings("mooncake"),
    .open = open_mooncake,
    .check_available = check_mooncake_files,
    .private_directories = [](const CacheConfig& cache) { return std::vector{cache.mooncake.ssd_dir}; },
    .memory = mooncake_memory,
    .failure_hint =
        "check that Mooncake's master, storage nodes and metadata server are reachable and have the client's "
        "version; after a crash, a storage node first waits up to a minute for the master to forget the old process",
    .disk_in_use_hint = "change ssd_dir, or stop the other process and restart this one",
    .is_engine = true,
};

Result<std::shared_ptr<CacheProvider>> open_yuanrong(const CacheConfig& cache, const ProviderContext& context) {
  const YuanrongSection& section = cache.yuanrong;
  RAGFS_ASSIGN_OR_RETURN(auto token, read_optional_secret("yuanrong.token", section.token_env, section.token_file));
  RAGFS_ASSIGN_OR_RETURN(auto key, read_secret("yuanrong.secret_key", section.secret_key_env, section.secret_key_file));
  return open_engine(yuanrong_engine(section, {token, key}), cache, context.log);
}

constexpr ProviderDescriptor kYuanrongDescriptor{
    .settings = provider_settings("yuanrong"),
    .open = open_yuanrong,
    .check_available = check_yuanrong_files,
    .failure_hint = "check that the worker at yuanrong.host, the other workers and their coordinator are running",
    .is_engine = true,
};

Result<std::shared_ptr<CacheProvider>> open_dynamic(const CacheConfig& cache, const ProviderContext& /*context*/) {
  const DynamicSection& section = cache.dynamic;
  Result<std::string> parameters = section.given_params;
  if (parameters->empty()) parameters = section.params_file.empty() ? "{}" : read_secret_file(section.params_file);
  if (!parameters) return fail(ErrorCode::config, "dynamic.params_file: " + parameters.error().message);
  return dynamic::DynamicProvider::create(section.library, *std::move(parameters));
}

Result<void> check_library_readable(const CacheConfig& cache) {
  const std::string& library = cache.dynamic.library;
  if (library.empty() || ::access(library.c_str(), R_OK) == 0) return {};
  return fail(ErrorCode::config, fmt::format("provider library {}: is missing or not readable", library));
}

constexpr ProviderDescriptor kDynamicDescriptor{
    .settings = provider_settings("dynamic"),
    .open = open_dynamic,
    .check_available = check_library_readable,
    .serves_upstream = true,
};

Result<std::shared_ptr<CacheProvider>> open_disabled(const CacheConfig& /*cache*/, const ProviderContext& /*context*/) {
  return std::make_shared<DisabledProvider>();
}

constexpr ProviderDescriptor kDisabledDescriptor{
    .settings = provider_settings("disabled"),
    .open = open_disabled,
    .reopens_after_fork = true,
};

constexpr std::array kProviderDescriptors{
    kEmbeddedDescriptor, kRedisDescriptor,   kMooncakeDescriptor,
    kYuanrongDescriptor, kDynamicDescriptor, kDisabledDescriptor,
};

constexpr bool describes(const ProviderDescriptor& descriptor, const ProviderSettings& settings) {
  return descriptor.settings.name == settings.name;
}
static_assert(std::ranges::equal(kProviderDescriptors, kProviderSettings, describes),
              "each element of kProviderSettings needs a descriptor, in the same order");

}  // namespace

std::span<const ProviderDescriptor> provider_descriptors() { return kProviderDescriptors; }

const ProviderDescriptor& provider_descriptor(std::string_view name) {
  static constexpr ProviderDescriptor kOther{};
  for (const ProviderDescriptor& descriptor : kProviderDescriptors) {
    if (descriptor.settings.name == name) return descriptor;
  }
  return kOther;
}

}  // namespace ragfs
