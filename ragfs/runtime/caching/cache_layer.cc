#include "ragfs/runtime/caching/cache_layer.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <initializer_list>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/runtime/caching/cached_mount.h"
#include "ragfs/runtime/caching/mode_log.h"
#include "ragfs/runtime/caching/process_cache.h"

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

const char* breaker_state_name(BreakerState state) {
  switch (state) {
    case BreakerState::closed: return "closed";
    case BreakerState::open: return "open";
    case BreakerState::probing: return "probing";
  }
  return "closed";
}

// Only the Redis provider can be opened a second time. An engine's SDK or a program's own provider may have lost its
// threads, so a child uses its own memory instead. No entry's validity depends on the provider.
Config config_for_child(Config config) {
  CacheConfig& cache = config.cache;
  if (cache.custom_provider != nullptr || (cache.provider != "redis" && cache.provider != "disabled")) {
    cache.provider = "embedded";
    cache.custom_provider = nullptr;
  }
  cache.embedded.disk = {};  // the directories belong to the parent
  cache.warm_on_start = false;
  return config;
}

// The backend keeps the files that it has opened. The watcher, the presence locks and a child of fork() open them by
// name later, when the working directory or a symlink may have changed.
MountedTree with_canonical_paths(MountedTree tree) {
  if (const LocalRoot* root = tree.backend->services().local_root) tree.config.local_dir = root->path();
  for (std::string* path : {&tree.config.local_dir, &tree.config.sql.db_path}) {
    std::error_code error;
    const std::filesystem::path resolved = std::filesystem::canonical(*path, error);
    if (!error) *path = resolved;
  }
  return tree;
}

// Gives `tree` and `config` the backend identity that `root` has now. Turns the cache off if there is none.
void relocate_mount(const LocalRoot& root, MountedTree& tree, CachedMountConfig& config) {
  auto opened = LocalBackend::open({.root_dir = root.path()});
  if (!opened || !root.check(PathView())) {
    config.enabled = false;
    return;
  }
  config.identity = (*opened)->traits().identity;
  tree = with_canonical_paths({tree.config, *std::move(opened)});
}

SlowCalls log_slow_calls(const std::shared_ptr<Log>& log, int64_t threshold_ms, const Path& mount) {
  SlowCalls slow;
  slow.threshold_ns = threshold_ms * 1'000'000;
  slow.on_slow_call = [log, mount](std::string_view operation, PathView path, int64_t took_ns, const Error* error) {
    const Result<Path> absolute = Path::concat(mount, path);
    log->write_rate_limited(
        LogLevel::warn, fmt::format("action=slow_operation operation={} path={} took_ms={} result={}", operation,
                                    log_value(absolute ? absolute->view().text() : path.text()), took_ns / 1'000'000,
                                    error ? kind_name(error->code) : "ok"));
  };
  return slow;
}

std::function<void(PathView)> log_outside_changes(const std::shared_ptr<Log>& log, const Path& mount) {
  return [log, mount](PathView path) {
    constexpr std::string_view kReason =
        "another program has changed this exclusive mount, so reads may have been stale. All processes now check their "
        "entries again. If that program is expected, set `exclusive: false`";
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

// Grants no log, so that reads revalidate and mutations fail.
class FailedLogSource final : public LogSource {
 public:
  explicit FailedLogSource(Error error) : error_(std::move(error)) {}
  Result<LogGrant> acquire(LogNeed, uint64_t, Deadline) override { return std::unexpected(error_); }

 private:
  const Error error_;
};

// The first scan of a large local tree is no reason for a warning. Nor is a tree that was never written.
bool needs_warning(const CoordinationStatus& status) {
  return status.mode == CoordinationMode::revalidate && status.startup == StartupPhase::none;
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
  report.provider_trouble = domain.provider().trouble();
  report.provider_hits = calls.hits;
  report.provider_misses = calls.misses;
  count("error", errors);
  count("provider_bypassed", calls.shed);
  count("breaker_opened", calls.opened);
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

std::string_view mode_name(CoordinationMode mode) {
  if (mode == CoordinationMode::host) return "host";
  if (mode == CoordinationMode::redis) return "redis";
  return "revalidate";
}

// Everything that a process needs to open the cache of a mount.
struct CacheLayer::MountPlan {
  std::shared_ptr<FileSystem> backend;
  MountedTree tree;
  CachedMountConfig config;
  bool watches = false;
  std::optional<Deadline> upgrade_period_end;
};

CacheLayer::CacheLayer(Config config, std::shared_ptr<Log> log, std::shared_ptr<ProcessCache> process)
    : config_(std::move(config)),
      log_(std::move(log)),
      process_(std::move(process)),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
        abandon(&process_mutex_, &process_);
        removed_counts_.clear();
      }) {}

CacheLayer::~CacheLayer() {
  constexpr int64_t kTimeoutMs = 1'000;
  (void)close(Deadline::in_ms(kTimeoutMs));
}

Result<std::unique_ptr<CacheLayer>> CacheLayer::open(const Config& config, std::vector<std::string>& warnings,
                                                     std::shared_ptr<Log> log) {
  RAGFS_ASSIGN_OR_RETURN(auto joined, ProcessCache::join(config, log, warnings));
  return std::unique_ptr<CacheLayer>(new CacheLayer(config, std::move(log), std::move(joined)));
}

std::shared_ptr<ProcessCache> CacheLayer::process() const {
  const MutexLock lock(process_mutex_);
  if (process_ != nullptr) return process_;
  Config config = config_for_child(config_);
  if (closed_) config.cache.enabled = false;
  std::vector<std::string> warnings;
  auto joined = ProcessCache::join(config, log_, warnings);
  if (!joined) {
    warnings.push_back(joined.error().text() + "; this child process continues without the cache");
    config.cache.enabled = false;
    joined = ProcessCache::join(config, log_, warnings);  // opens nothing that can fail
  }
  for (const std::string& warning : warnings) log_->write(LogLevel::warn, warning);
  return process_ = std::move(joined).value();
}

CachedMountConfig CacheLayer::mount_config(const OpenedMount& mount) const {
  const Path& path = mount.path;
  const BackendServices& services = mount.backend->services();
  const FileSystemTraits& traits = mount.backend->traits();
  CachedMountConfig config;
  config.mount_path = path.text();
  config.enabled = configured() && mount.config.cache && !traits.identity.empty();
  config.cacheable = services.local_root == nullptr || services.local_root->is_local();
  config.use = {.shared = config_.cache.shared && !traits.process_local, .process_local = traits.process_local};
  config.revalidate_ms = traits.process_local ? 0 : mount.config.revalidate_ms;
  if (services.local_root != nullptr && !config_.is_long_running) {
    config.revalidate_ms = std::min(config.revalidate_ms, kUnwatchedRevalidateMs);
  }
  config.exclusive = mount.config.is_exclusive() && !config.use.shared && !traits.process_local;
  if (mount.excludes_upstream && services.object_locks != nullptr)
    config.logged_locks = {mount.backend, services.object_locks};
  config.on_outside_change = log_outside_changes(log_, path);
  config.on_tree_scan_failure = log_tree_scan_failures(log_, path);
  if (config_.is_long_running) config.key_lister = std::shared_ptr<KeyLister>(mount.backend, services.key_lister);
  config.scan_requests_per_minute = config_.cache.scan_requests_per_minute;
  // A database's own search needs fewer statements than a single command's first one, or than a version check per file.
  const bool repeats_hit = config_.is_long_running && !config.use.shared;
  config.cached_grep = mount.config.cached_grep.value_or(traits.costs.at_least(CallCost::high_latency) ||
                                                         (traits.costs.batched_reads && repeats_hit));
  config.cached_encrypted_grep =
      mount.config.cached_grep.value_or(config_.is_long_running || services.local_root == nullptr);
  config.is_long_running = config_.is_long_running;
  config.has_markers = mount.config.s3.directory_marker_mode != "none";
  config.checks_access = config.key_lister != nullptr && config.revalidate_ms != 0;
  config.policy = policy_config(config_.cache);
  // The kernel caches local files. A limit below the default says that large files should stay out of the cache.
  const BlockConfig blocks{.block_bytes = BlockConfig::kDefaultBlockBytes, .is_short_lived = !config_.is_long_running};
  if (traits.costs.at_least(CallCost::local_query) && config.policy.max_file_size_bytes >= blocks.small_file_bytes()) {
    config.blocks = blocks;
    const int64_t count = config_.cache.effective_operation_timeout_ms() / BlockConfig::kTimeoutPerBlockMs;
    config.blocks.blocks_per_get = static_cast<uint64_t>(std::clamp<int64_t>(count, 1, BlockConfig::kMaxBlocksPerGet));
    // The size of the cluster is unknown, but it includes this process's segment.
    const uint64_t segment_bytes = config_.cache.mooncake.global_segment_size;
    const uint64_t pool_bytes = segment_bytes == 0 ? BlockConfig::kSmallPoolBytes : segment_bytes;
    if (config_.cache.provider == "mooncake") config.blocks.provider_bytes = pool_bytes;
  }
  for (const std::string& prefix : mount.config.bypass_prefixes) {
    config.policy.bypass_prefixes.push_back(path.text() + "/" + prefix);
  }
  return config;
}

MountCache CacheLayer::open_mount(const MountPlan& plan, std::unique_ptr<LogSource> source) {
  const std::shared_ptr<ProcessCache> process = this->process();
  const std::shared_ptr<CoherenceDomain> domain = process->share_domain();
  const auto mode_log = std::make_shared<ModeLog>(log_, plan.config.mount_path);
  CachedMountConfig config = plan.config;
  config.enabled = config.enabled && config.cacheable && process->caches() && !closed_;
  // The constructor below calls it if the tree has no other mount in this ProcessCache.
  config.use.make_coordinator = [&](CoordinatorOptions options) {
    options.caches = process->caches();
    options.on_change = [mode_log](const CoordinationStatus& status) { mode_log->write(status); };
    options.on_floor_rise = [mode_log](FloorCause cause) { mode_log->write_floor_rise(cause); };
    return std::make_shared<Coordinator>(std::move(source), std::move(options));
  };
  MountCache parts{.file_system = std::make_shared<CachedFileSystem>(plan.backend, domain, config),
                   .is_non_local = !config.cacheable};
  CachedFileSystem& cache = *parts.file_system;
  if (!config.enabled) return parts;
  process->size_memory_for(*plan.tree.backend);
  if (config.use.shared) {
    cache.coordinator().set_unwatched("cache.shared is set");
  } else if (plan.upgrade_period_end && !plan.upgrade_period_end->expired()) {
    cache.coordinator().set_unwatched("the upgrade period has not ended", *plan.upgrade_period_end);
  } else if (plan.watches) {
    parts.watch = process->watch_of(plan.tree.backend);
  }
  mode_log->start(/*is_quiet=*/!config_.is_long_running);
  // Hot keys are the paths that the previous run read most often. Warming prefetches them.
  if (process->restore_hot_keys(cache.identity()) && domain->config().warm_on_start) cache.warm_in_background();
  if (!on_) cache.set_enabled(false);
  return parts;
}

MountCache CacheLayer::reopen_mount(MountPlan plan, LocalRoot* root) {
  const uint64_t root_changes = root == nullptr ? 0 : root->changes();
  if (root_changes > 0) relocate_mount(*root, plan.tree, plan.config);
  if (root != nullptr && !root->is_local()) plan.config.cacheable = false;
  const auto claim = process()->claim_identity(plan.tree.backend);
  auto source = make_log_source({plan.tree.config, claim.value_or(plan.tree.backend)}, config_, log_);
  if (!claim && claim.error().code == ErrorCode::config) {  // a child of fork() has mounted a copy in the meantime
    plan.config.identity = "refused:" + plan.tree.backend->traits().identity;
    plan.config.enabled = false;
    source = std::unexpected(claim.error());
  }
  MountCache parts = open_mount(plan, source ? *std::move(source) : std::make_unique<FailedLogSource>(source.error()));
  parts.root_changes = root_changes;
  if (root_changes > 0) {
    parts.file_system->suspect(PathView());
    root->follow();  // the directory may have been replaced again before it was watched
  }
  return parts;
}

Result<void> CacheLayer::wrap(OpenedMount& mount, std::vector<std::string>& warnings) {
  LocalRoot* const root = mount.backend->services().local_root;
  const auto backend = std::make_shared<BackendFileSystem>(
      mount.backend, log_slow_calls(log_, config_.log.slow_operation_ms, mount.path));
  const MountPlan plan{.backend = backend,
                       .tree = with_canonical_paths({mount.config, mount.backend}),
                       .config = mount_config(mount),
                       .watches = root != nullptr && config_.is_long_running,
                       .upgrade_period_end = mount.upgrade_period_end};
  RAGFS_RETURN_IF_ERROR(plan.config.validate());
  RAGFS_ASSIGN_OR_RETURN(const auto claim, process()->claim_identity(mount.backend));
  RAGFS_ASSIGN_OR_RETURN(auto source, make_log_source({plan.tree.config, claim}, config_, log_));
  MountCache parts = open_mount(plan, std::move(source));

  mount.uses_cache = plan.config.enabled && process()->caches() && !closed_;
  if (mount.uses_cache && parts.is_non_local) {
    mount.uses_cache = false;
    warnings.push_back(fmt::format("{}: {}", mount.path.text(), kNonLocalReason));
  }
  if (const CoordinationStatus status = parts.file_system->coordinator().status();
      mount.uses_cache && !plan.config.use.shared && !plan.upgrade_period_end && needs_warning(status)) {
    warnings.push_back(fmt::format("{}: every cache hit is revalidated: {}", mount.path.text(), status.reason));
  }
  if (mount.uses_cache && mount.is_added_after_start) parts.file_system->suspect(PathView());
  mount.backend_calls = std::shared_ptr<const OperationStats>(backend, &backend->stats());
  mount.cache = std::make_shared<CachedMount>(backend, root, std::move(parts),
                                              [this, plan, root] { return reopen_mount(plan, root); });
  return {};
}

void CacheLayer::add(const OpenedMount& mount) {
  {
    const ForkSafeLock lock(mutex_);
    mounts_.push_back({mount.path, mount.cache, mount.uses_cache});
  }
  // set_on() or close() may have run since wrap().
  if (mount.uses_cache) mount.cache->cache()->set_enabled(on_);
  if (closed_) mount.cache->stop_caching(Deadline::in_ms(0));
}

void CacheLayer::remove(const CachedMount& wrapped) {
  const std::vector<Mount> before = mounts();  // keeps the mount alive until the lock is released
  const auto is_it = [&](const Mount& mount) { return mount.file_system.get() == &wrapped; };
  const auto found = std::ranges::find_if(before, is_it);
  if (found == before.end()) return;
  const std::shared_ptr<CachedFileSystem> cache = found->file_system->cache();
  cache->on_unmounted();
  const ForkSafeLock lock(mutex_);
  if (std::erase_if(mounts_, is_it) == 0) return;
  removed_counts_.resize(kCacheCounterCount);
  for (size_t i = 0; i < kCacheCounterCount; ++i) removed_counts_[i] += cache->count(static_cast<CacheCounter>(i));
}

std::vector<CacheLayer::Mount> CacheLayer::mounts() const {
  const ForkSafeLock lock(mutex_);
  return mounts_;
}

CacheReport CacheLayer::report() const {
  CacheReport report;
  report.configured = configured();
  if (!report.configured) return report;
  const std::shared_ptr<ProcessCache> process = this->process();
  CoherenceDomain& domain = process->domain();
  report.on = on_;
  report.provider = process->provider().name();
  report.outlives_process = process->provider().capabilities().outlives_process;
  if (closed_) {
    report.availability = "closed";
  } else {
    report.availability = process->caches() ? "active" : "off";
  }
  report_mounts(*process, report);
  const auto sum = [&](std::initializer_list<CacheCounter> counters) {
    uint64_t total = 0;
    for (const CacheCounter counter : counters) total += report.counters[static_cast<size_t>(counter)].second;
    return total;
  };
  report.hits =
      sum({CacheCounter::file_hit, CacheCounter::directory_hit, CacheCounter::stat_hit, CacheCounter::negative_hit});
  report.misses = sum({CacheCounter::file_miss, CacheCounter::directory_miss, CacheCounter::stat_miss});
  report.state = breaker_state_name(domain.provider().state());
  report.provider_metrics = process->provider().metrics();
  report.disks = process->provider().disks();
  if (const NearTier* near = domain.near()) {
    for (ProviderMetric& metric : near->metrics()) report.provider_metrics.push_back(std::move(metric));
  }
  report_provider_calls(domain, report);
  return report;
}

void CacheLayer::report_mounts(ProcessCache& process, CacheReport& report) const {
  std::vector<Mount> mounts;
  std::vector<uint64_t> totals;
  {
    const ForkSafeLock lock(mutex_);  // so that a concurrent remove() is counted exactly once
    mounts = mounts_;
    totals = removed_counts_;
  }
  totals.resize(kCacheCounterCount);
  for (const Mount& mount : mounts) {
    const std::shared_ptr<CachedFileSystem> held = mount.file_system->cache();
    CachedFileSystem& cache = *held;
    CacheMountReport& own = report.mounts.emplace_back(CacheMountReport{.path = mount.path.text()});
    own.is_non_local = mount.file_system->is_non_local();
    if (mount.uses_cache && !own.is_non_local) {
      own.coordination = cache.coordinator().status();
      own.is_exclusive = cache.is_exclusive();
      own.scan_warning = cache.scan_warning();
      own.is_degraded = own.coordination->mode == CoordinationMode::revalidate && !config_.cache.shared &&
                        !cache.coordinator().is_in_upgrade_period();
    }
    report.latencies.push_back({"backend_read", own.path, cache.backend_reads()});
    report.latencies.push_back({"backend_list", own.path, cache.backend_listings()});
    for (size_t i = 0; i < kCacheCounterCount; ++i) {
      const auto counter = static_cast<CacheCounter>(i);
      const uint64_t value = cache.count(counter);
      totals[i] += value;
      if (counter <= kLastMountCounter) own.counters.emplace_back(kCacheCounterNames[i], value);
    }
  }
  for (size_t i = 0; i < kCacheCounterCount; ++i) {
    const uint64_t shared = process.domain().counters().read(static_cast<CacheCounter>(i));
    report.counters.emplace_back(kCacheCounterNames[i], totals[i] + shared);
  }
}

bool CacheLayer::has_foreign_user(std::string_view path) const {
  return std::ranges::any_of(mounts(), [&](const Mount& mount) {
    return mount.path.text() == path && mount.file_system->cache()->coordinator().status().has_foreign_user;
  });
}

void CacheLayer::set_on(bool on) {
  on_ = on;
  for (const Mount& mount : mounts()) {
    if (mount.uses_cache) mount.file_system->cache()->set_enabled(on && !closed_ && process()->caches());
  }
}

Result<void> CacheLayer::flush(Deadline deadline) {
  for (const Mount& mount : mounts()) (void)mount.file_system->cache();  // a child has to mount them first
  return process()->domain().flush(deadline);
}

void CacheLayer::revalidate(const std::vector<Path>& paths) {
  constexpr size_t kMaxFiles = 16;  // about one round trip; the caller may never read them
  for (const Mount& mount : mounts()) {
    std::vector<PathView> files;
    for (const PathView path : paths) {
      if (files.size() < kMaxFiles && path.is_within(mount.path)) files.push_back(path.relative_to(mount.path));
    }
    if (mount.uses_cache && files.size() > 1) mount.file_system->cache()->revalidate(Context(), files);
  }
}

void CacheLayer::suspect_unless_watched(PathView path) {
  (void)for_each_mount(path, [](const Mount& mount, PathView relative) -> Result<void> {
    if (mount.uses_cache && !mount.file_system->is_watched()) mount.file_system->cache()->suspect_contents(relative);
    return {};
  });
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
    RAGFS_RETURN_IF_ERROR(visit(*containing, path.relative_to(containing->path)));
  }
  for (const Mount& mount : mounts) {
    if (&mount == containing || !mount.path.view().is_within(path)) continue;
    RAGFS_RETURN_IF_ERROR(visit(mount, PathView()));
  }
  return {};
}

Result<void> CacheLayer::invalidate(PathView path) {
  return for_each_mount(path, [](const Mount& mount, PathView relative) {
    return mount.file_system->cache()->invalidate(Context(), relative);
  });
}

Result<void> CacheLayer::continue_in_mounts(PathView path, std::string_view token, std::string& next,
                                            const MountStep& step) {
  RAGFS_RETURN_IF_ERROR(for_each_mount(path, [&](const Mount& mount, PathView relative) -> Result<void> {
    const std::string prefix = to_hex(mount.path.text()) + "-";
    if (!next.empty() || (!token.empty() && !token.starts_with(prefix))) return {};
    const std::string after = token.empty() ? "/" : from_hex(token.substr(prefix.size())).value_or("");
    if (!PathView::is_normal(after)) return {};
    token = {};
    Result<void> done = step(mount, relative, PathView::from_normal(after));
    if (!next.empty()) next = prefix + to_hex(next);
    return done;
  }));
  if (token.empty()) return {};
  return fail(ErrorCode::invalid_argument, "token is not valid for this path; start again without it");
}

Result<VerifyReport> CacheLayer::verify(const Context& ctx, PathView path, std::optional<std::string_view> token) {
  VerifyReport report;
  auto done = continue_in_mounts(
      path, token.value_or(""), report.next, [&](const Mount& mount, PathView relative, PathView after) {
        const size_t first_new = report.mismatched_paths.size();
        auto verified =
            mount.file_system->cache()->verify(ctx, relative, report, token ? std::optional(after) : std::nullopt);
        for (size_t i = first_new; i < report.mismatched_paths.size() && !mount.path.view().is_root(); ++i) {
          const std::string below = report.mismatched_paths[i] == "/" ? "" : report.mismatched_paths[i];
          report.mismatched_paths[i] = mount.path.text() + below;
        }
        return verified;
      });
  RAGFS_RETURN_IF_ERROR(done);
  return report;
}

std::vector<HotKey> CacheLayer::hot_keys(PathView path, size_t limit) {
  std::vector<HotKey> all;
  (void)for_each_mount(path, [&](const Mount& mount, PathView relative) -> Result<void> {
    for (HotKey& key : mount.file_system->cache()->hot_keys(relative, limit)) {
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
  WarmReport report;
  auto done = for_each_mount(path, [&](const Mount& mount, PathView relative) {
    return mount.file_system->cache()->warm(ctx, relative, report);
  });
  RAGFS_RETURN_IF_ERROR(done);
  return report;
}

// A token consists of the paths of a mount and of a file within it, in hexadecimal and separated by a hyphen.
Result<WarmReport> CacheLayer::warm_subtree(const Context& ctx, PathView path, std::string_view token, WarmPass pass) {
  WarmReport report;
  Result<void> found = fail_at(ErrorCode::not_found, path);
  const auto step = [&](const Mount& mount, PathView relative, PathView after) -> Result<void> {
    auto warmed = mount.file_system->cache()->warm_subtree(ctx, relative, after, pass, report);
    if (!warmed && warmed.error().code == ErrorCode::not_found) return {};  // `path` may still contain mount points
    found = {};
    return warmed;
  };
  RAGFS_RETURN_IF_ERROR(continue_in_mounts(path, token, report.next, step));
  RAGFS_RETURN_IF_ERROR(found);
  return report;
}

Result<uint64_t> CacheLayer::purge(std::string_view account, Deadline deadline) {
  return process()->domain().tiers().purge_account(account, deadline);
}

CacheProvider& CacheLayer::provider() const { return process()->provider(); }

std::function<Result<void>(Deadline)> CacheLayer::health_check() const {
  return [weak = std::weak_ptr<ProcessCache>(process())](Deadline deadline) -> Result<void> {
    const std::shared_ptr<ProcessCache> process = weak.lock();
    if (process == nullptr || process->is_inherited()) return {};
    return process->check_health(deadline);
  };
}

Result<void> CacheLayer::close(Deadline deadline) {
  if (closed_.exchange(true)) return {};
  std::shared_ptr<ProcessCache> process;
  {
    const MutexLock lock(process_mutex_);
    process = process_;
  }
  if (process == nullptr) return {};  // a child of fork() that has made no call
  // Stop prefetching first, but leave three quarters of the time for the provider.
  constexpr int64_t kPrefetchDivisor = 4;
  const Deadline prefetch =
      deadline.is_never() ? deadline : Deadline::in_ns(deadline.remaining_ns() / kPrefetchDivisor);
  for (const Mount& mount : mounts()) mount.file_system->stop_caching(prefetch);
  RAGFS_PAUSE_POINT("close.prefetch_stopped");
  return process->leave(deadline);
}

void CacheLayer::wait_for_late_requests() const {
  std::shared_ptr<ProcessCache> process;
  {
    const MutexLock lock(process_mutex_);
    process = process_;
  }
  if (process == nullptr) return;  // a child of fork() that has made no call
  for (const std::shared_ptr<BackendDomain>& backend : process->domain().backends().attached()) {
    const Deadline end = backend->coordinator->deferred_wait_end();
    if (end.expired()) continue;
    log_->write(LogLevel::warn, fmt::format("waiting {} s before closing, because a request that got no reply from "
                                            "the storage may still arrive and undo a later write",
                                            end.remaining_ns() / kNsPerSec + 1));
    sleep_interruptibly(end);
  }
}

}  // namespace ragfs
