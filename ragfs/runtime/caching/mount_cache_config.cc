#include "ragfs/runtime/caching/mount_cache_config.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/log_value.h"
#include "ragfs/config/provider_settings.h"

namespace ragfs {
namespace {

constexpr int64_t kUnwatchedRevalidateMs = 1'000;

CachePolicyConfig policy_config(const CacheConfig& cache) {
  CachePolicyConfig out;
  out.max_file_size_bytes = cache.max_file_size_bytes;
  out.max_listing_bytes = cache.max_listing_bytes;
  out.cacheable_prefixes = cache.cacheable_prefixes;
  out.bypass_prefixes = cache.bypass_prefixes;
  out.bypass_globs = cache.bypass_globs;
  out.permission_dependent_prefixes = cache.permission_dependent_prefixes;
  out.negative_only_prefixes = cache.negative_only_prefixes;
  out.no_prefetch_prefixes = cache.no_prefetch_prefixes;
  out.preferred_names = cache.preferred_names;
  out.negative_names = cache.negative.names;
  out.negative_ttl_ms = cache.negative.ttl_ms;
  return out;
}

// Returns the settings for caching large files in blocks. Blocks are off for local files, because the kernel caches
// those. They are also off if `max_file_size_bytes` is below its default, because such a limit means that the user
// wants to keep large files out of the cache.
BlockConfig block_config(const Config& settings, const FileSystemTraits& traits, const ProviderCapabilities& provider) {
  BlockConfig blocks{.block_bytes = BlockConfig::kDefaultBlockBytes, .is_short_lived = !settings.is_long_running};
  if (!traits.costs.at_least(CallCost::local_query)) return {};
  if (settings.cache.max_file_size_bytes < blocks.small_file_bytes()) return {};
  const int64_t count = settings.cache.effective_operation_timeout_ms() / BlockConfig::kTimeoutPerBlockMs;
  blocks.blocks_per_get = static_cast<uint64_t>(std::clamp<int64_t>(count, 1, BlockConfig::kMaxBlocksPerGet));
  blocks.provider_bytes = provider.assumed_capacity_bytes;
  return blocks;
}

HardLinkCheck::Probes version_probes(const LocalRoot& root) {
  return {.file = [&root](PathView file, bool may_block) { return root.version_hash(root.fd(), file, may_block); },
          .directory = [&root](PathView dir, bool may_block) -> HardLinkCheck::VersionProbe {
            const auto opened = std::make_shared<OwnedFd>(root.open_for_lookups(root.fd(), dir, may_block));
            return [&root, opened](PathView file, bool blocking) {
              return *opened ? root.version_hash(opened->get(), file, blocking) : std::nullopt;
            };
          }};
}

std::function<void(PathView)> log_outside_changes(const std::shared_ptr<Log>& log, const Path& mount) {
  return [log, mount](PathView path) {
    constexpr std::string_view kReason =
        "another program has changed this exclusive mount, so reads may have been stale. All processes now check their "
        "entries again. If that program is expected, remove `exclusive: true`";
    log->write_rate_limited(LogLevel::warn, fmt::format("action=outside_change mount={} path={} reason=\"{}\"",
                                                        log_value(mount.text()), log_value(path.text()), kReason));
  };
}

std::function<void(const Error&, int64_t)> log_tree_scan_failures(const std::shared_ptr<Log>& log, const Path& mount) {
  return [log, mount](const Error& error, int64_t pause_ms) {
    log->write_rate_limited(LogLevel::warn, fmt::format("action=tree_scan_failed mount={} retry_after_ms={} reason={}",
                                                        log_value(mount.text()), pause_ms, log_value(error.text())));
  };
}

}  // namespace

MountCacheConfig make_mount_cache_config(const OpenedMount& mount, const Config& settings,
                                         const ProviderCapabilities& provider, const std::shared_ptr<Log>& log) {
  const Path& path = mount.path;
  const BackendServices& services = mount.backend->services();
  const FileSystemTraits& traits = mount.backend->traits();
  MountCacheConfig config;
  config.mount_path = path.text();
  config.enabled = enables_cache(settings.cache) && mount.config.cache && !traits.identity.empty();
  config.cacheable = services.local_root == nullptr || services.local_root->is_local();
  config.may_be_mapped = services.local_root != nullptr;
  config.use = {.shared = settings.cache.shared && !traits.process_local, .process_local = traits.process_local};
  config.revalidate_ms = traits.process_local ? 0 : mount.config.revalidate_ms;
  if (services.local_root != nullptr && !settings.is_long_running) {
    config.revalidate_ms = std::min(config.revalidate_ms, kUnwatchedRevalidateMs);
  } else if (services.local_root != nullptr) {
    config.revalidate_ms -= local_page_lifetime_ms(config.revalidate_ms);
    // The backend owns the root, and outlives the cache that is in front of it.
    config.version_probes = version_probes(*services.local_root);
    // A cache disk or a server is no faster than the local directory, so only the memory may get the files of a grep.
    config.grep_keeps_small_files = !mount.config.cached_grep && provider.zero_copy && !provider.outlives_process;
  }
  config.exclusive = mount.config.is_exclusive() && !config.use.shared && !traits.process_local;
  if (mount.config.checks_content() && !traits.process_local && services.local_root == nullptr) {
    config.content_revalidate_ms = mount.config.content_revalidate_ms;
    config.is_in_lock_set = mount.is_in_lock_set;
  }
  config.object_locks = {mount.backend, services.object_locks};
  config.on_outside_change = log_outside_changes(log, path);
  config.on_tree_scan_failure = log_tree_scan_failures(log, path);
  if (settings.is_long_running) config.key_lister = std::shared_ptr<KeyLister>(mount.backend, services.key_lister);
  config.scan_requests_per_minute = settings.cache.scan_requests_per_minute;
  // By default, grep in a database uses the cache only if repeated searches will be plain hits. Otherwise the
  // database's own search needs fewer statements: a single command would first have to fill its empty cache, and a
  // shared mount would check the version of every file.
  const bool repeats_hit = settings.is_long_running && !config.use.shared;
  config.cached_grep = mount.config.cached_grep.value_or(traits.costs.at_least(CallCost::high_latency) ||
                                                         (traits.costs.batched_reads && repeats_hit));
  config.cached_encrypted_grep =
      mount.config.cached_grep.value_or(settings.is_long_running || services.local_root == nullptr);
  config.is_long_running = settings.is_long_running;
  config.is_openviking_storage = mount.config.is_openviking_storage;
  config.has_markers = mount.config.s3.directory_marker_mode != "none";
  config.checks_access = config.key_lister != nullptr && config.revalidate_ms != 0;
  config.policy = policy_config(settings.cache);
  config.blocks = block_config(settings, traits, provider);
  for (const std::string& prefix : mount.config.bypass_prefixes) {
    config.policy.bypass_prefixes.push_back(path.text() + "/" + prefix);
  }
  return config;
}

}  // namespace ragfs
