#include "ragfs/runtime/caching/process_cache.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <utility>

#include "ragfs/backend.h"
#include "ragfs/base/exhaustion.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/cache/prefetch/state_dir.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/config/provider_settings.h"
#include "ragfs/providers/disabled/disabled_provider.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/runtime/caching/tree_watch.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/provider_descriptor.h"
#include "ragfs/runtime/setup/same_storage.h"

namespace ragfs {
namespace {

constexpr int64_t kStartTimeoutMs = 2'000;
// How long join() waits while another client of this process opens or closes the same ProcessCache.
constexpr int64_t kRegistryTimeoutMs = 60'000;

// The caches that are open in this process, by registry_key().
struct Registry {
  enum class State : uint8_t { opening, open, closing };
  struct Slot {
    State state = State::opening;
    std::weak_ptr<ProcessCache> cache;
    size_t clients = 0;
  };
  const pid_t process = ::getpid();
  Mutex mutex;
  CondVar changed;
  std::map<std::string, Slot> slots RAGFS_GUARDED_BY(mutex);
};

// Returns the registry of this process. A child of fork() creates a new registry. It leaks the parent's registry
// instead of destroying it, because that registry's mutex may have been locked at the time of the fork.
Registry& process_registry() {
  static std::atomic<Registry*> current{nullptr};
  Registry* seen = current.load();
  while (seen == nullptr || seen->process != ::getpid()) {
    auto fresh = std::make_unique<Registry>();
    if (current.compare_exchange_strong(seen, fresh.get())) return *fresh.release();
  }
  return *seen;
}

// Returns the timeout of the provider's health check at start-up. It is short for a single command with Redis: the
// command gains little from the cache, so it should not wait for seconds if the server hangs.
int64_t start_timeout_ms(const Config& config) {
  const CacheConfig& cache = config.cache;
  constexpr int64_t kRoundTrips = 5;  // connecting, TLS, authentication, the slot map and the check itself
  constexpr int64_t kMinMs = 250;     // long enough for a healthy server on a busy machine
  if (config.is_long_running || cache.failure_mode == "strict") return kStartTimeoutMs;
  if (!provider_descriptor(cache.provider).uses_redis_server) return kStartTimeoutMs;
  return std::clamp(kRoundTrips * cache.effective_operation_timeout_ms(), kMinMs, kStartTimeoutMs);
}

CacheCoreConfig core_config(const CacheConfig& cache) {
  CacheCoreConfig out;
  out.batch_width = 16;  // matches the parallel requests of one s3fs call
  out.name_space = cache.name_space;
  // Ignore strict mode if the cache is disabled, because there is then no cache update that could fail.
  const bool strict = cache.failure_mode == "strict" && enables_cache(cache);
  out.failure_mode = strict ? FailureMode::strict : FailureMode::bypass;
  out.default_ttl_ms = cache.effective_ttl_seconds() * 1000;
  out.prefetch.enabled = cache.prefetch.enabled.value_or(true) && enables_cache(cache);
  out.prefetch.defaults_only = !cache.prefetch.enabled.has_value();
  out.prefetch.concurrency = static_cast<uint32_t>(cache.prefetch.concurrency);
  out.prefetch.max_objects = static_cast<size_t>(cache.prefetch.max_objects);
  out.prefetch.cooldown_ms = cache.prefetch.cooldown_ms;
  out.prefetch.bytes_per_second = cache.prefetch.bytes_per_second;
  out.hot_keys = cache.hot_keys;
  out.warm_on_start = cache.warm_on_start && cache.hot_keys && enables_cache(cache);
  out.guard.operation_timeout_ms = with_slack_if_default(cache.effective_operation_timeout_ms(),
                                                         provider_settings(cache.provider).default_timeout_ms);
  if (provider_descriptor(cache.provider).is_engine)
    out.guard = GuardConfig::for_engine(out.guard.operation_timeout_ms);
  out.guard.abandon = cache.failure_mode == "strict" ? Abandon::gets : Abandon::all;
  // A test's slack also covers a late call, which would otherwise make the next calls give up within milliseconds.
  if (slack_ms() > 0) out.guard.abandon = Abandon::nothing;
  out.guard.concurrency = static_cast<uint32_t>(cache.sdk_concurrency);
  return out;
}

// Returns the settings of the provider, the CacheCore and the invalidation logs as text. Clients with the same text
// share a ProcessCache. The other settings are left out, because they apply to each mount separately.
std::string registry_key(const Config& config) {
  const CacheConfig& cache = config.cache;
  const std::string prefix = "storage.agfs.cache.";
  std::string text =
      fmt::format("{} {} {}\n", enables_cache(cache), fmt::ptr(cache.custom_provider.get()), config.cache_group);
  visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
    if (!path.starts_with(prefix)) return;
    const std::string key = path.substr(prefix.size());
    const bool core = key == "namespace" || key == "provider" || key == "failure_mode" ||
                      key == "default_ttl_seconds" || key == "near_cache_bytes" || key == "state_dir" ||
                      key == "shared" || key == "hot_keys" || key == "warm_on_start" || key == "operation_timeout_ms" ||
                      key == "sdk_concurrency";
    if (core || key.starts_with("prefetch.") || key.starts_with("coordination.") ||
        key.starts_with(cache.provider + ".")) {
      text += fmt::format("{}={}\n", key, field_value_text(field, owner));
    }
  });
  return text;
}

// Creates the state directory and returns its path, or "" if none is needed or the default one is not usable.
// Errors: config if a configured one is not usable.
Result<std::string> make_state_dir(const Config& config) {
  const CacheConfig& cache = config.cache;
  const bool has_disks = !cache.embedded.disk.directories.empty() || !cache.mooncake.ssd_dir.empty();
  // If the configuration has no mounts, the program will add them later, so assume that there will be hot keys to save.
  const bool has_hot_keys =
      cache.hot_keys && (config.mounts.empty() || std::ranges::any_of(config.mounts, &MountConfig::is_persistent));
  if (cache.state_dir.empty() && !has_disks && !has_hot_keys) return "";
  const StateDir directory(cache.state_dir.empty() ? StateDir::default_path(encode_key_part(cache.name_space))
                                                   : cache.state_dir);
  std::vector<std::string> served;
  for (const MountConfig& mount : config.mounts) {
    if (mount.has_local_dir()) served.push_back(mount.local_dir);
  }
  Result<void> usable = directory.check_outside(served);
  if (usable) usable = directory.make();
  if (usable) return directory.path();
  if (cache.state_dir.empty()) return "";
  return fail(ErrorCode::config,
              fmt::format("{}: {}", config.place("storage.agfs.cache.state_dir"), usable.error().message));
}

}  // namespace

Result<std::shared_ptr<ProcessCache>> ProcessCache::join(const Config& config, std::shared_ptr<Log> log,
                                                         std::vector<std::string>& warnings) {
  Registry& registry = process_registry();
  const std::string key = registry_key(config);
  const Deadline deadline = Deadline::in_ms(kRegistryTimeoutMs);
  {
    MutexLock lock(registry.mutex);
    for (auto found = registry.slots.find(key); found != registry.slots.end(); found = registry.slots.find(key)) {
      if (found->second.state == Registry::State::open) {
        std::shared_ptr<ProcessCache> existing = found->second.cache.lock();
        if (existing == nullptr) break;  // its last client was destroyed without leave()
        ++found->second.clients;
        return existing;
      }
      if (!registry.changed.wait_until(registry.mutex, deadline)) {
        return fail(ErrorCode::unavailable,
                    fmt::format("timed out waiting for another client in this process to open or close namespace {}",
                                config.cache.name_space));
      }
    }
    registry.slots[key] = {Registry::State::opening, {}, 1};
  }
  auto cache = std::make_shared<ProcessCache>(Private());
  cache->registry_key_ = key;
  cache->log_ = std::move(log);
  const Result<void> opened = catch_exhaustion([&] { return cache->open(config, warnings); });
  MutexLock lock(registry.mutex);
  registry.changed.notify_all();
  if (!opened) {
    registry.slots.erase(key);
    return std::unexpected(opened.error());
  }
  registry.slots[key] = {Registry::State::open, cache, 1};
  return cache;
}

Result<void> ProcessCache::start_provider(const Config& config, std::vector<std::string>& warnings) {
  const std::string place = config.place("storage.agfs.cache.provider");
  Config with_state = config;
  CacheConfig& cache = with_state.cache;
  cache.state_dir = state_dir_;  // a provider with disks records their mount points there (mount_check.h)
  auto provider = catch_exhaustion([&] { return open_instance_provider(with_state, log_); });
  if (!provider) {
    const Error& error = provider.error();
    // A configuration error is fatal in every mode. Other failures are tolerated in bypass mode.
    const bool may_bypass = error.code != ErrorCode::config && cache.failure_mode == "bypass";
    if (!may_bypass) return fail(error.code, fmt::format("{}: {}", place, error.message), error.sys_errno);
    warnings.push_back(fmt::format("{}: {}; continuing without the cache", place, error.text()));
    provider_ = std::make_shared<DisabledProvider>(fmt::format("{} at start: {}", cache.provider, error.text()));
    caches_ = false;
    return {};
  }
  provider_ = std::move(*provider);
  is_engine_ = provider_descriptor(cache.provider).is_engine;
  const auto* embedded = dynamic_cast<const EmbeddedProvider*>(provider_.get());
  if (embedded != nullptr && cache.custom_provider == nullptr && cache.embedded.dram_bytes == 0) {
    default_memory_ = &embedded->memory();
    default_memory_->set_capacity(EmbeddedSection::kLocalDramBytes);
  }
  // In bypass mode, an unreachable provider is used as soon as it responds. Strict mode requires it at start-up.
  const Result<void> healthy = provider_->health(Deadline::in_ms(with_slack(start_timeout_ms(config))));
  if (healthy) return {};
  if (cache.failure_mode == "strict") {
    return fail(healthy.error().code, fmt::format("{}: {}", place, healthy.error().message), healthy.error().sys_errno);
  }
  warnings.push_back(fmt::format("{}: {}; continuing without the cache until the provider is reachable", place,
                                 healthy.error().text()));
  return {};
}

Result<void> ProcessCache::check_health(Deadline deadline) {
  // Give the health check only two thirds of the time. A cache server that hangs uses all of that, and the last third
  // is needed to test the other servers.
  Result<void> healthy = provider_->health(Deadline::in_ns(deadline.remaining_ns() / 3 * 2));
  if (!healthy && !has_working_node(deadline)) return healthy;
  // is_available() may send a probe that lets the circuit breaker close. A probe of a failed server would exceed the
  // deadline. If a server has failed, the probe is therefore sent only if the breaker bypasses the whole provider.
  GuardedProvider& guard = core().provider();
  if (healthy || guard.state() != BreakerState::closed) (void)guard.is_available();
  return with_effect(Effect::partial, std::move(healthy));
}

bool ProcessCache::has_working_node(Deadline deadline) {
  constexpr int kMaxProbeKeys = 4;
  const int64_t timeout_ns = deadline.remaining_ns() / kMaxProbeKeys;
  for (int tried = 0; tried < kMaxProbeKeys; ++tried, ++probe_number_) {
    const CacheKey key(fmt::format("ragfs-probe:node:{}", probe_number_.load()));
    const Deadline until = Deadline::in_ns(timeout_ns);
    // Test an engine with a put. A get would prove nothing, because Mooncake's master answers a miss without contacting
    // any storage server.
    if (is_engine_ && provider_->put(key, {"", "probe"}, {.ttl_ms = 1'000}, until)) return true;
    if (!provider_->node_of(key).empty() && provider_->get(key, until)) return true;
  }
  return false;
}

Result<void> ProcessCache::open(const Config& config, std::vector<std::string>& warnings) {
  CacheCoreConfig coherence = core_config(config.cache);
  RAGFS_RETURN_IF_ERROR(coherence.validate());
  caches_ = enables_cache(config.cache);
  provider_ = std::make_shared<DisabledProvider>();
  if (caches_) {
    RAGFS_ASSIGN_OR_RETURN(std::string directory, make_state_dir(config));
    state_dir_ = std::move(directory);
    RAGFS_RETURN_IF_ERROR(start_provider(config, warnings));
  }
  Result<std::shared_ptr<CacheProvider>> near;
  if (caches_) near = open_near_memory(config.cache, *provider_);
  RAGFS_RETURN_IF_ERROR(near);
  if (caches_ && coherence.hot_keys) {
    std::vector<HotKeysOfBackend> saved = HotKeysFile(StateDir(state_dir_)).read();
    const MutexLock lock(mutex_);
    saved_hot_keys_ = std::move(saved);
  }
  core_ = std::make_unique<CacheCore>(std::move(coherence), provider_, Clock::system(), *std::move(near));
  // Without a cache, stop the writer. Otherwise every delete would fail, and close() would wait for the retries.
  if (!caches_) core_->writer().stop();
  return {};
}

Result<void> ProcessCache::leave(Deadline deadline) {
  Registry& registry = process_registry();
  {
    MutexLock lock(registry.mutex);
    Registry::Slot& slot = registry.slots[registry_key_];
    if (--slot.clients > 0) return {};
    slot.state = Registry::State::closing;
  }
  Result<void> closed = close(deadline);
  MutexLock lock(registry.mutex);
  registry.slots.erase(registry_key_);
  registry.changed.notify_all();
  return closed;
}

void ProcessCache::size_memory_for(Backend& backend) {
  const bool is_local = backend.services().local_root != nullptr || backend.traits().process_local;
  if (default_memory_ != nullptr && !is_local) default_memory_->set_capacity(MemoryTierConfig::kMaxCapacityBytes);
}

std::shared_ptr<TreeWatch> ProcessCache::watch_of(const std::shared_ptr<Backend>& backend) {
  const std::string& identity = backend->traits().identity;
  {
    const MutexLock lock(mutex_);
    std::erase_if(watches_, [](const auto& entry) { return entry.second.expired(); });
    if (std::shared_ptr<TreeWatch> existing = watches_[identity].lock()) return existing;
  }
  // The mutex is not held here, so concurrent mounts may each create a TreeWatch. That is harmless.
  auto created = std::make_shared<TreeWatch>(backend, share_core());
  const MutexLock lock(mutex_);
  watches_[identity] = created;
  return created;
}

Result<std::shared_ptr<Backend>> ProcessCache::claim_identity(const std::shared_ptr<Backend>& backend) {
  if (backend->services().epoch_store == nullptr) return backend;
  std::shared_ptr<Backend> claim;
  {
    const MutexLock lock(mutex_);
    std::erase_if(claims_, [](const auto& each) { return each.second.expired(); });
    std::weak_ptr<Backend>& known = claims_[backend->traits().identity];
    claim = known.lock();
    // Give the claim its own reference count, so that it ends when the last result of this function is destroyed, even
    // if other code still holds the backend.
    if (claim == nullptr) known = claim = {std::make_shared<std::shared_ptr<Backend>>(backend), backend.get()};
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_same, is_same_storage(*claim, *backend));
  if (is_same) return claim;
  return fail(ErrorCode::config,
              "this process has already mounted another copy of this database, and their cached files would be mixed "
              "up; use a separate process for each copy, or give the copy another database name");
}

// The saved read counts are at least halved, so that the reads of this run soon outweigh them. They are also scaled so
// that their total is at most about kMaxReads. That is well below HotKeys::kDecayEvery, so restoring them does not
// trigger a decay of the counts.
bool ProcessCache::restore_hot_keys(BackendCacheState& backend) {
  HotKeysOfBackend saved;
  {
    const MutexLock lock(mutex_);
    const auto found = std::ranges::find(saved_hot_keys_, backend.identity_hash, &HotKeysOfBackend::identity_hash);
    if (found == saved_hot_keys_.end()) return false;
    saved = std::move(*found);
    saved_hot_keys_.erase(found);
  }
  constexpr uint64_t kMaxReads = 1 << 18;
  uint64_t total_reads = 0;
  for (const HotKey& key : saved.keys) total_reads += key.reads;
  const uint64_t divisor = 2 + total_reads / kMaxReads;
  for (const HotKey& key : saved.keys) {
    backend.hot.record(PathView::from_normal(key.path), key.kind, std::max<uint64_t>(key.reads / divisor, 1));
  }
  return !saved.keys.empty();
}

// Best effort: a failure only affects the warm-up of the next run.
void ProcessCache::save_hot_keys() const {
  if (state_dir_.empty() || !core_->config().hot_keys) return;
  std::vector<HotKeysOfBackend> all;
  for (const auto& backend : core_->backends().all()) {
    std::vector<HotKey> keys = backend->hot.top(PathView(), HotKeysFile::kMaxKeys);
    if (!keys.empty()) all.push_back({backend->identity_hash, std::move(keys)});
  }
  if (!all.empty()) (void)HotKeysFile(StateDir(state_dir_)).write(all);
}

Result<void> ProcessCache::close(Deadline deadline) {
  if (caches_) save_hot_keys();
  // Waiting for mutations and pending deletes gets 4/5 of the time, so that some remains for closing the provider.
  const Deadline drain = deadline.is_never() ? deadline : Deadline::in_ns(deadline.remaining_ns() / 5 * 4);
  if (core_->gate().wait_until_empty(drain)) {
    // Wait only briefly for the pending deletes, so that a provider outage does not delay the exit of every command.
    // These deletes have already failed once, and their entries are invalid and only take space.
    constexpr int64_t kRetriedDeletesMs = 250;
    (void)core_->invalidation_worker().drain(Deadline::earlier(drain, Deadline::in_ms(kRetriedDeletesMs)));
  }
  core_->writer().stop();
  return provider_->close(deadline);
}

}  // namespace ragfs
