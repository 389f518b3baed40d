#include "ragfs/runtime/cache_layer.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <initializer_list>

#include "ragfs/backends/local/local_identity.h"
#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/base/features.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/runtime/process_cache.h"

namespace ragfs {
namespace {

CachePolicyConfig policy_config(const CacheConfig& cache) {
  CachePolicyConfig out;
  out.max_file_size_bytes = cache.max_file_size_bytes;
  out.max_listing_bytes = cache.max_listing_bytes;
  out.write_admission = cache.write_admission == "all" ? WriteAdmission::all : WriteAdmission::read_before;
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

const char* breaker_state_name(BreakerState state) {
  switch (state) {
    case BreakerState::closed: return "closed";
    case BreakerState::open: return "open";
    case BreakerState::probing: return "probing";
    case BreakerState::detached: return "detached";
  }
  return "closed";
}

// Sets the fields of `use` that the writer lock needs (identity_lock.h). `enclosing` receives the identities of the
// parent directories or shorter S3 prefixes. Another process may mount one of those and reach the same files, so its
// lock must conflict with this mount's. `directories` receives the local directories on which the lock is set.
void add_location(const OpenedMount& mount, BackendUse& use) {
  const MountConfig& config = *mount.config;
  std::error_code error;
  if (config.type == "localfs") {
    const std::string& configured_dir = mount.location.identity.empty() ? config.local_dir : mount.location.local_dir;
    const std::string resolved = std::filesystem::canonical(configured_dir, error);
    const std::string& directory = use.directories[hash64(use.identity)] = error ? configured_dir : resolved;
    for (const EnclosingDirectory& outer : enclosing_directories(directory)) {
      use.enclosing.push_back(hash64(outer.identity));
      if (!outer.path.empty()) use.directories[use.enclosing.back()] = outer.path;
    }
    // A local identity includes the directory's birth time. A process without statx(2) cannot read that time, and so
    // computes another identity. Treat it as an enclosing identity, so that the two processes' locks still conflict.
    if (const std::string alias = identity_without_birth_time(use.identity); alias != use.identity) {
      use.enclosing.push_back(hash64(alias));
      use.directories[use.enclosing.back()] = directory;
    }
  }
  // Set the writer lock on the database's directory, not on the file. Closing any descriptor of the file would release
  // the POSIX locks that SQLite holds on it.
  if (config.type == "sqlfs" && use.identity.starts_with("sqlite:") && !use.process_local) {
    use.directories[hash64(use.identity)] = std::filesystem::canonical(config.sql.db_path, error).parent_path();
  }
  if constexpr (feature::kS3.built) {
    if (config.type != "s3fs") return;
    const std::vector<std::string> prefixes = s3::storage_prefixes(use.identity);
    for (const std::string& prefix : prefixes) use.enclosing.push_back(hash64(prefix));
    use.storage_hash = use.enclosing.back();
    use.enclosing.pop_back();
  }
}

BackendUse describe_backend(const OpenedMount& mount) {
  const FileSystemTraits& traits = mount.backend->traits();
  BackendUse use{.identity = mount.location.identity.empty() ? traits.identity : mount.location.identity,
                 .process_local = traits.process_local,
                 .cached = mount.config->cache && !traits.control && !traits.identity.empty(),
                 .changes_outside = mount.config->revalidate_ms > 0};
  add_location(mount, use);
  return use;
}

// Adds the statistics of single-flight reads and of provider calls.
void report_provider_calls(CoherenceDomain& domain, CacheReport& report) {
  const auto count = [&](const char* name, uint64_t value) { report.counters.emplace_back(name, value); };
  const auto sum_flights = [&](std::atomic<uint64_t> InflightCounts::* counter) {
    return (domain.fills().file_flights().counts().*counter).load() +
           (domain.fills().listing_flights().counts().*counter).load();
  };
  const uint64_t followers = sum_flights(&InflightCounts::followers);
  const uint64_t timeouts = sum_flights(&InflightCounts::follower_timeouts);
  count("inflight_leader", sum_flights(&InflightCounts::leaders));
  count("inflight_follower", followers);
  count("inflight_backend_saved", followers - std::min(followers, timeouts));
  count("inflight_timeout", timeouts);
  count("inflight_replaced", sum_flights(&InflightCounts::leaders_replaced));
  count("inflight_aborted", sum_flights(&InflightCounts::leaders_aborted));
  count("inflight_overflow", sum_flights(&InflightCounts::overflows));
  const GuardCounts calls = domain.provider().counts();
  uint64_t errors = 0;
  for (size_t i = 0; i < kErrorCodeCount; ++i) {
    if (calls.errors[i] == 0) continue;
    errors += calls.errors[i];
    report.provider_errors.emplace_back(kind_name(static_cast<ErrorCode>(i)), calls.errors[i]);
  }
  count("error", errors);
  count("provider_bypassed", calls.shed);
  count("breaker_opened", calls.opened);
  count("breaker_probe", calls.probes);
  count("bypass_ms", calls.open_ns / 1'000'000);
  report.inflight_active = domain.fills().file_flights().active() + domain.fills().listing_flights().active();
  report.retry_pending = domain.invalidation_worker().pending();
  const GuardLatencies latencies = domain.provider().latencies();
  report.latencies.push_back({"get", "", latencies.gets});
  report.latencies.push_back({"set", "", latencies.puts});
  report.latencies.push_back({"delete", "", latencies.erases});
  LatencySnapshot waits = domain.fills().file_flights().counts().waits.snapshot();
  waits += domain.fills().listing_flights().counts().waits.snapshot();
  report.latencies.push_back({"inflight_wait", "", waits});
}

}  // namespace

CacheLayer::~CacheLayer() {
  constexpr int64_t kTimeoutMs = 1'000;
  (void)close(Deadline::in_ms(kTimeoutMs));
}

Result<std::unique_ptr<CacheLayer>> CacheLayer::open(const Config& config, const std::vector<OpenedMount>& mounts,
                                                     std::vector<std::string>& warnings, std::shared_ptr<Log> log) {
  auto layer = std::unique_ptr<CacheLayer>(new CacheLayer(config));
  layer->log_ = std::move(log);
  std::vector<BackendUse> uses;
  for (const OpenedMount& mount : mounts) uses.push_back(describe_backend(mount));
  auto joined = ProcessCache::join(config, uses, layer->log_, warnings);
  if (!joined) return std::unexpected(std::move(joined.error()));
  layer->process_ = *std::move(joined);
  layer->configured_ = config.cache.enabled && config.cache.provider != "disabled" && layer->process_->with_cache();
  return layer;
}

// The result of taking the writer lock decides how a mount that wants the cache uses it:
// - Exclusive lock: hits are served without a backend call.
// - Shared lock (`access->shared`): other processes may write the backend, so every hit is revalidated. The cause is
//   `cache.shared`, another process with a shared lock, or a lock that other writers might not see (`lock_problem`).
//   A mount with `revalidate_ms` revalidates by age instead, and does not count as shared.
// - No lock (`lock_conflict`): another process holds it exclusively. The mount is read-only and not cached.
Result<std::shared_ptr<FileSystem>> CacheLayer::wrap(const OpenedMount& mount, const Path& path, bool& cached,
                                                     std::vector<std::string>& warnings) {
  BackendUse use = describe_backend(mount);
  const bool wants_cache = configured_ && use.cached && check_process();
  use.cached = wants_cache;
  const auto access = process_->acquire(use);  // takes the writer lock if the mount is to be cached
  if (!access) return std::unexpected(access.error());
  CachedMountConfig config;
  config.mount_path = path.text();
  config.identity = mount.location.identity;
  config.identity_prefix = mount.location.prefix;
  config.use = {.verify_earlier_runs = mount.config->warm == "verify",
                .shared = access->shared,
                .process_local = use.process_local,
                .enclosing = use.enclosing,
                .directories = use.directories,
                .storage_hash = use.storage_hash};
  config.revalidate_ms = mount.config->revalidate_ms;
  config.cached_walks = mount.config->cached_walks;
  config.cached_grep = mount.config->cached_grep.value_or(mount.backend->traits().recursive_listing);
  config.verify_one_in = static_cast<uint32_t>(config_.verify_sample);
  config.policy = policy_config(config_);
  for (const std::string& prefix : mount.config->bypass_prefixes) {
    config.policy.bypass_prefixes.push_back(path.text() + "/" + prefix);
  }
  config.slow_calls = slow_calls(path);
  if (auto valid = config.validate(); !valid) return std::unexpected(valid.error());
  // The first mount of an identity sets `shared` for all its mounts: get() stores `config.use` only for a new identity.
  // If this mount is shared and the first was not, its hits would not be revalidated, so it is not cached.
  const bool already_shared = process_->domain().backends().get(use.identity, config.use)->use.shared;
  cached = access->enabled && (already_shared || !access->shared);
  if (wants_cache && !access->lock_conflict.empty()) {
    warnings.push_back(fmt::format("{}: read-only and not cached: {}", path.text(), access->lock_conflict));
  } else if (access->shared && !access->lock_problem.empty()) {
    warnings.push_back(
        fmt::format("{}: {}; every cache hit is revalidated against the backend. For faster hits, make the directory "
                    "lockable, or set revalidate_ms to the staleness that you accept.",
                    path.text(), access->lock_problem));
  } else if (access->shared) {
    warnings.push_back(fmt::format("{}: other processes write it too; {}", path.text(),
                                   cached ? "every cache hit is revalidated against the backend" : "not cached"));
  }
  config.enabled = cached;
  auto wrapped = std::make_shared<CachedFileSystem>(mount.backend, ProcessCache::share_domain(process_), config);
  // The constructor has registered the identity. If it contains another mounted identity, or lies inside one, a file
  // has two keys and a write would invalidate only one of them. Both are then bypassed (overlapping_roots.h).
  if (cached && !wrapped->enabled()) {
    warnings.push_back(
        fmt::format("{}: overlaps a mount of another client in this process{}; the overlapping mounts are not cached",
                    path.text(), use.storage_hash ? ", or one that maps names to other S3 keys" : ""));
    cached = false;
  }
  // Hot keys are the paths that the previous run read most often. Warming prefetches them.
  const bool restored =
      cached && process_->restore_hot_keys(*process_->domain().backends().get(use.identity, config.use));
  if (restored && config_.warm_on_start) wrapped->warm_in_background();
  if (cached && !on_) wrapped->set_enabled(false);
  const ForkSafeLock lock(mutex_);
  mounts_.push_back({path, wrapped, cached, access->lock_conflict});
  return std::static_pointer_cast<FileSystem>(std::move(wrapped));
}

Result<void> CacheLayer::check_process() const {
  if (!process_->domain().in_child()) return {};
  return fail(ErrorCode::unavailable, "a child of fork() cannot use its parent's cache; create a new client");
}

SlowCalls CacheLayer::slow_calls(const Path& mount) const {
  SlowCalls slow;
  slow.threshold_ns = log_config_.slow_operation_ms * 1'000'000;
  slow.on_slow_call = [log = log_, mount](std::string_view operation, PathView path, int64_t took_ns,
                                          const Error* error) {
    const Result<Path> absolute = Path::concat(mount, path);
    log->write_rate_limited(
        LogLevel::warn, fmt::format("action=slow_operation operation={} path={} took_ms={} result={}", operation,
                                    log_value(absolute ? absolute->view().text() : path.text()), took_ns / 1'000'000,
                                    error ? kind_name(error->code) : "ok"));
  };
  return slow;
}

void CacheLayer::unwrap(const FileSystem* wrapped) {
  std::shared_ptr<CachedFileSystem> last;  // destroyed after the lock is released
  const ForkSafeLock lock(mutex_);
  const auto found =
      std::ranges::find_if(mounts_, [&](const Mount& mount) { return mount.file_system.get() == wrapped; });
  if (found == mounts_.end()) return;
  last = std::move(found->file_system);
  mounts_.erase(found);
  unwrapped_counts_.resize(kCacheCounterCount);
  for (size_t i = 0; i < kCacheCounterCount; ++i) unwrapped_counts_[i] += last->count(static_cast<CacheCounter>(i));
}

std::vector<CacheLayer::Mount> CacheLayer::mounts() const {
  const ForkSafeLock lock(mutex_);
  return mounts_;
}

CacheReport CacheLayer::report() const {
  CacheReport report;
  report.configured = configured_;
  if (!configured_) return report;
  CoherenceDomain& domain = process_->domain();
  const Result<void> usable = check_process();
  report.on = on_ && usable;
  report.provider = process_->provider().name();
  report.outlives_process = process_->provider().capabilities().outlives_process;
  report_counters(report);
  const auto sum = [&](std::initializer_list<CacheCounter> counters) {
    uint64_t total = 0;
    for (const CacheCounter counter : counters) total += report.counters[static_cast<size_t>(counter)].second;
    return total;
  };
  report.hits =
      sum({CacheCounter::file_hit, CacheCounter::directory_hit, CacheCounter::stat_hit, CacheCounter::negative_hit});
  report.misses = sum({CacheCounter::file_miss, CacheCounter::directory_miss, CacheCounter::stat_miss});
  if (!usable) {
    report.state = breaker_state_name(BreakerState::detached);
    report.availability = "off";
    report.availability_reason = usable.error().message;
    return report;
  }
  report.state = breaker_state_name(domain.provider().state());
  report.provider_metrics = process_->provider().metrics();
  if (const NearTier* near = domain.near()) {
    for (ProviderMetric& metric : near->metrics()) report.provider_metrics.push_back(std::move(metric));
  }
  const RecoveryStatus recovery = process_->recovery().report();
  report.availability = process_->recovery().off() ? "off" : stage_name(recovery.stage);
  report.availability_reason = recovery.reason;
  report.warm = recovery.warm;
  report_provider_calls(domain, report);
  return report;
}

void CacheLayer::report_counters(CacheReport& report) const {
  const CoherenceDomain& domain = process_->domain();
  const ForkSafeLock lock(mutex_);  // so that a concurrent unwrap() is counted exactly once
  for (const Mount& mount : mounts_) {
    report.mounts.push_back({mount.path.text(), {}, mount.lock_conflict});
    report.latencies.push_back({"backend_read", report.mounts.back().path, mount.file_system->backend_reads()});
    report.latencies.push_back({"backend_list", report.mounts.back().path, mount.file_system->backend_listings()});
  }
  for (size_t i = 0; i < kCacheCounterCount; ++i) {
    const auto counter = static_cast<CacheCounter>(i);
    uint64_t value = domain.counters().read(counter);
    if (!unwrapped_counts_.empty()) value += unwrapped_counts_[i];
    for (size_t m = 0; m < mounts_.size(); ++m) {
      const uint64_t mount_value = mounts_[m].file_system->count(counter);
      value += mount_value;
      if (counter <= kLastMountCounter) report.mounts[m].counters.emplace_back(kCacheCounterNames[i], mount_value);
    }
    report.counters.emplace_back(kCacheCounterNames[i], value);
  }
}

void CacheLayer::set_on(bool on) {
  for (const Mount& mount : mounts()) {
    if (mount.uses_cache) mount.file_system->set_enabled(on);
  }
  on_ = on;
}

// Invalidates all entries and returns at once. new_epoch() also waits until the next epoch has been claimed.
void CacheLayer::flush() {
  if (check_process()) process_->domain().new_epoch();
}

Result<void> CacheLayer::new_epoch(Deadline deadline) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  return process_->recovery().new_epoch(deadline);
}

Result<void> CacheLayer::rejoin(Deadline deadline) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  return process_->recovery().rejoin(deadline);
}

Result<void> CacheLayer::for_each_mount(PathView path,
                                        const std::function<Result<void>(const Mount&, PathView)>& visit) {
  const std::vector<Mount> mounts = this->mounts();
  const Mount* containing = nullptr;
  for (const Mount& mount : mounts) {
    if (!path.is_within(mount.path)) continue;
    if (containing == nullptr || mount.path.view().depth() > containing->path.view().depth()) containing = &mount;
  }
  if (containing != nullptr) {
    if (auto done = visit(*containing, path.relative_to(containing->path)); !done) return done;
  }
  for (const Mount& mount : mounts) {
    if (&mount == containing || !mount.path.view().is_within(path)) continue;
    if (auto done = visit(mount, PathView()); !done) return done;
  }
  return {};
}

Result<void> CacheLayer::invalidate(PathView path) {
  return for_each_mount(
      path, [](const Mount& mount, PathView relative) { return mount.file_system->invalidate(Context(), relative); });
}

Result<VerifyReport> CacheLayer::verify(const Context& ctx, PathView path) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  VerifyReport report;
  auto done = for_each_mount(path, [&](const Mount& mount, PathView relative) {
    const size_t first_new = report.mismatched_paths.size();
    auto verified = mount.file_system->verify(ctx, relative, report);
    for (size_t i = first_new; i < report.mismatched_paths.size() && !mount.path.view().is_root(); ++i) {
      const std::string below = report.mismatched_paths[i] == "/" ? "" : report.mismatched_paths[i];
      report.mismatched_paths[i] = mount.path.text() + below;
    }
    return verified;
  });
  if (!done) return std::unexpected(std::move(done.error()));
  return report;
}

std::vector<HotKey> CacheLayer::hot_keys(PathView path, size_t limit) {
  if (!check_process()) return {};
  std::vector<HotKey> all;
  (void)for_each_mount(path, [&](const Mount& mount, PathView relative) -> Result<void> {
    for (HotKey& key : mount.file_system->hot_keys(relative, limit)) {
      const Result<Path> absolute = Path::concat(mount.path, PathView::from_normal(key.path));
      if (!absolute) continue;
      key.path = absolute->text();
      all.push_back(std::move(key));
    }
    return {};
  });
  std::ranges::stable_sort(all, std::ranges::greater(), &HotKey::reads);
  if (all.size() > limit) all.resize(limit);
  return all;
}

Result<WarmReport> CacheLayer::warm(const Context& ctx, PathView path) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  WarmReport report;
  auto done = for_each_mount(
      path, [&](const Mount& mount, PathView relative) { return mount.file_system->warm(ctx, relative, report); });
  if (!done) return std::unexpected(std::move(done.error()));
  return report;
}

Result<uint64_t> CacheLayer::purge(std::string_view account, Deadline deadline) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  return process_->domain().tiers().purge_account(account, deadline);
}

Result<std::vector<ProviderDisk>> CacheLayer::disks() const {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  return process_->provider().disks();
}

Result<void> CacheLayer::drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) {
  if (auto usable = check_process(); !usable) return usable;
  return process_->provider().drain_disk(directory, grace_ms, deadline);
}

Result<void> CacheLayer::attach_disk(std::string_view directory, Deadline deadline) {
  if (auto usable = check_process(); !usable) return usable;
  return process_->provider().attach_disk(directory, deadline);
}

Result<void> CacheLayer::check(Deadline deadline) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  return process_->provider().health(deadline);
}

std::function<Result<void>(Deadline)> CacheLayer::health_check() const {
  return [weak = std::weak_ptr<ProcessCache>(process_)](Deadline deadline) -> Result<void> {
    const std::shared_ptr<ProcessCache> process = weak.lock();
    if (process == nullptr || process->domain().in_child()) return {};
    Result<void> healthy = process->provider().health(deadline);
    if (healthy) (void)process->domain().provider().is_available();
    return healthy;
  };
}

Result<std::string> CacheLayer::try_provider(Deadline deadline) {
  if (auto usable = check_process(); !usable) return std::unexpected(usable.error());
  CacheProvider& provider = process_->provider();
  // A provider with an engine reports the engine's version as the label of the metric `engine_info`.
  std::string engine_info;
  for (const ProviderMetric& metric : provider.metrics()) {
    if (metric.name == "engine_info" && !metric.labels.empty()) engine_info = metric.labels.front().second;
  }
  const CacheKey key(fmt::format("doctor:{:016x}", random_u64()));
  const std::string value(4096, 'v');
  if (auto put = provider.put(key, {"", value}, {.ttl_ms = 60'000}, deadline); !put) {
    return std::unexpected(put.error());
  }
  const GetResult stored = provider.get(key, deadline);
  if (!stored) return std::unexpected(stored.error());
  if (!stored->has_value() || (*stored)->view() != value) {
    return fail(ErrorCode::invalid_data, "the provider did not return the test value that was just stored");
  }
  if (auto erased = provider.erase(key, deadline); !erased) return std::unexpected(erased.error());
  return engine_info;
}

std::vector<std::string> CacheLayer::provider_warnings(Deadline deadline) {
  if (!check_process()) return {};
  return process_->provider().warnings(deadline);
}

Result<void> CacheLayer::close(Deadline deadline) {
  if (process_ == nullptr || !check_process() || closed_.exchange(true)) return {};
  // Stop prefetching first. If a prefetch is still running after a quarter of the time, leave() waits for it as for any
  // other fill.
  constexpr int64_t kPrefetchDivisor = 4;
  const Deadline prefetch =
      deadline.is_never() ? deadline : Deadline::in_ns(deadline.remaining_ns() / kPrefetchDivisor);
  for (const Mount& mount : mounts()) (void)mount.file_system->stop_prefetch(prefetch);
  RAGFS_PAUSE_POINT("close.prefetch_stopped");
  return process_->leave(deadline);
}

}  // namespace ragfs
