#include "ragfs/runtime/caching/cache_manager.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/runtime/caching/mode_log.h"
#include "ragfs/runtime/caching/mount_cache_config.h"
#include "ragfs/runtime/caching/process_cache.h"
#include "ragfs/runtime/caching/reopening_file_system.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs {
namespace {

// Returns the configuration for a child of fork(). Only the Redis provider can be opened a second time. An engine's SDK
// or a program's own provider may have lost its threads in the fork, so the child uses the embedded provider, in
// memory, instead. This is safe, because the validity of an entry does not depend on its provider.
Config config_for_child(Config config) {
  CacheConfig& cache = config.cache;
  if (cache.custom_provider != nullptr || !provider_descriptor(cache.provider).reopens_after_fork) {
    cache.provider = "embedded";
    cache.custom_provider = nullptr;
  }
  cache.embedded.disk = {};  // Use no cache disks, because their directories belong to the parent.
  cache.warm_on_start = false;
  return config;
}

// Makes the local paths of `tree` absolute and resolves their symlinks. The backend has already opened its files, but
// the watcher, the presence locks and a child of fork() open them later by name. By then, the working directory or a
// symlink may have changed.
MountedTree with_canonical_paths(MountedTree tree) {
  if (const LocalRoot* root = tree.backend->services().local_root) tree.config.local_dir = root->path();
  for (std::string* path : {&tree.config.local_dir, &tree.config.sql.db_path}) {
    std::error_code error;
    const std::filesystem::path resolved = std::filesystem::canonical(*path, error);
    if (!error) *path = resolved;
  }
  return tree;
}

// Updates `tree` and `config` with the backend identity of the directory that is now at the path of `root`. Turns the
// mount's cache off if no usable directory is there.
void relocate_mount(const LocalRoot& root, MountedTree& tree, MountCacheConfig& config) {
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

// Replaces a LogSource that could not be created. It always returns that error instead of a log, so reads revalidate
// their entries and mutations fail.
class FailedLogSource final : public LogSource {
 public:
  explicit FailedLogSource(Error error) : error_(std::move(error)) {}
  Result<LogGrant> acquire(LogNeed, uint64_t, Deadline) override { return std::unexpected(error_); }

 private:
  const Error error_;
};

// True if the user should be warned that every hit is revalidated. There is no warning if the cause is a normal
// start-up phase: a large local tree is still being scanned for the first time, or the tree has never been written.
bool needs_warning(const CoordinationStatus& status) {
  return status.mode == CoordinationMode::revalidate && status.startup == StartupPhase::none;
}

}  // namespace

// Everything that a process needs to open the cache of a mount.
struct CacheManager::MountPlan {
  std::shared_ptr<FileSystem> backend;
  MountedTree tree;
  MountCacheConfig config;
  bool watches = false;
  std::optional<Deadline> upgrade_period_end;
};

CacheManager::CacheManager(Config config, std::shared_ptr<Log> log, std::shared_ptr<ProcessCache> process)
    : config_(std::move(config)),
      log_(std::move(log)),
      process_(std::move(process)),
      fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
        abandon(&process_mutex_, &process_);
        removed_counts_.clear();
      }) {}

CacheManager::~CacheManager() {
  constexpr int64_t kTimeoutMs = 1'000;
  (void)close(Deadline::in_ms(with_slack(kTimeoutMs)));
}

Result<std::unique_ptr<CacheManager>> CacheManager::open(const Config& config, std::vector<std::string>& warnings,
                                                         std::shared_ptr<Log> log) {
  RAGFS_ASSIGN_OR_RETURN(auto joined, ProcessCache::join(config, log, warnings));
  return std::unique_ptr<CacheManager>(new CacheManager(config, std::move(log), std::move(joined)));
}

bool CacheManager::configured() const { return enables_cache(config_.cache); }

std::shared_ptr<ProcessCache> CacheManager::process() const {
  const MutexLock lock(process_mutex_);
  if (process_ != nullptr) return process_;
  Config config = config_for_child(config_);
  if (closed_) config.cache.enabled = false;
  std::vector<std::string> warnings;
  auto joined = ProcessCache::join(config, log_, warnings);
  if (!joined) {
    warnings.push_back(joined.error().text() + "; this child process continues without the cache");
    config.cache.enabled = false;
    joined = ProcessCache::join(config, log_, warnings);  // cannot fail, because the cache is now disabled
  }
  for (const std::string& warning : warnings) log_->write(LogLevel::warn, warning);
  return process_ = std::move(joined).value();
}

ReopenableParts CacheManager::open_mount(const MountPlan& plan, std::unique_ptr<LogSource> source) {
  const std::shared_ptr<ProcessCache> process = this->process();
  const std::shared_ptr<CacheCore> core = process->share_core();
  const auto mode_log = std::make_shared<ModeLog>(log_, plan.config.mount_path);
  MountCacheConfig config = plan.config;
  config.enabled = config.enabled && config.cacheable && process->caches() && !closed_;
  // The constructor of CachedFileSystem below calls this function, unless the same backend identity is already mounted
  // in this ProcessCache.
  config.use.make_coordinator = [&](CoordinatorOptions options) {
    options.caches = process->caches();
    options.on_change = [mode_log](const CoordinationStatus& status) { mode_log->write(status); };
    options.on_floor_rise = [mode_log](FloorCause cause) { mode_log->write_floor_rise(cause); };
    return std::make_shared<Coordinator>(std::move(source), std::move(options));
  };
  ReopenableParts parts{.file_system = std::make_shared<CachedFileSystem>(plan.backend, core, config),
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
  if (process->restore_hot_keys(cache.identity()) && core->config().warm_on_start) cache.warm_in_background();
  if (!on_) cache.set_enabled(false);
  return parts;
}

ReopenableParts CacheManager::reopen_mount(MountPlan plan, LocalRoot* root) {
  const uint64_t root_changes = root == nullptr ? 0 : root->changes();
  if (root_changes > 0) relocate_mount(*root, plan.tree, plan.config);
  if (root != nullptr && !root->is_local()) plan.config.cacheable = false;
  const auto claim = process()->claim_identity(plan.tree.backend);
  auto source = make_log_source({plan.tree.config, claim.value_or(plan.tree.backend)}, config_, log_);
  // The error `config` means that this child of fork() has mounted another copy of the same database before it reopened
  // this inherited mount.
  // Give this mount a separate identity without a log, so that the two copies share no entries.
  if (!claim && claim.error().code == ErrorCode::config) {
    plan.config.identity = "refused:" + plan.tree.backend->traits().identity;
    plan.config.enabled = false;
    source = std::unexpected(claim.error());
  }
  ReopenableParts parts =
      open_mount(plan, source ? *std::move(source) : std::make_unique<FailedLogSource>(source.error()));
  parts.root_changes = root_changes;
  if (root_changes > 0) {
    parts.file_system->require_revalidation(PathView());
    // Look up the root again, because it may have been replaced once more before the new watcher started.
    root->follow();
  }
  return parts;
}

Result<void> CacheManager::wrap(OpenedMount& mount, std::vector<std::string>& warnings) {
  LocalRoot* const root = mount.backend->services().local_root;
  const auto backend = std::make_shared<BackendFileSystem>(
      mount.backend,
      log_slow_calls(log_, with_slack_if_default(config_.log.slow_operation_ms, LogConfig().slow_operation_ms),
                     mount.path));
  const MountPlan plan{.backend = backend,
                       .tree = with_canonical_paths({mount.config, mount.backend}),
                       .config = make_mount_cache_config(mount, config_, provider().capabilities(), log_),
                       .watches = root != nullptr && config_.is_long_running,
                       .upgrade_period_end = mount.upgrade_period_end};
  RAGFS_RETURN_IF_ERROR(plan.config.validate());
  RAGFS_ASSIGN_OR_RETURN(const auto claim, process()->claim_identity(mount.backend));
  RAGFS_ASSIGN_OR_RETURN(auto source, make_log_source({plan.tree.config, claim}, config_, log_));
  ReopenableParts parts = open_mount(plan, std::move(source));

  mount.uses_cache = plan.config.enabled && process()->caches() && !closed_;
  if (mount.uses_cache && parts.is_non_local) {
    mount.uses_cache = false;
    warnings.push_back(fmt::format("{}: {}", mount.path.text(), kNonLocalReason));
  }
  if (const CoordinationStatus status = parts.file_system->coordinator().status();
      mount.uses_cache && !plan.config.use.shared && !plan.upgrade_period_end && needs_warning(status)) {
    warnings.push_back(fmt::format("{}: every cache hit is revalidated: {}", mount.path.text(), status.reason));
  }
  if (mount.uses_cache && mount.is_added_after_start) parts.file_system->require_revalidation(PathView());
  mount.backend_calls = std::shared_ptr<const OperationStats>(backend, &backend->stats());
  mount.cache = std::make_shared<ReopeningFileSystem>(backend, root, std::move(parts),
                                                      [this, plan, root] { return reopen_mount(plan, root); });
  return {};
}

void CacheManager::add(const OpenedMount& mount) {
  {
    const ForkSafeLock lock(mutex_);
    mounts_.push_back({mount.path, mount.cache, mount.uses_cache, mount.backend_calls});
  }
  // Apply the current state, because set_on() or close() may have run since wrap() and has then missed this mount.
  if (mount.uses_cache) mount.cache->cache()->set_enabled(on_);
  if (closed_) mount.cache->stop_caching(Deadline::in_ms(0));
}

void CacheManager::remove(const ReopeningFileSystem& wrapped) {
  // This copy keeps the mount alive until the mutex below has been released, so the mount is never destroyed under it.
  const std::vector<ManagedMount> before = mounts();
  const auto is_it = [&](const ManagedMount& mount) { return mount.file_system.get() == &wrapped; };
  const auto found = std::ranges::find_if(before, is_it);
  if (found == before.end()) return;
  const std::shared_ptr<CachedFileSystem> cache = found->file_system->cache();
  cache->on_unmounted();
  const ForkSafeLock lock(mutex_);
  if (std::erase_if(mounts_, is_it) == 0) return;
  removed_counts_.resize(kCacheCounterCount);
  for (size_t i = 0; i < kCacheCounterCount; ++i) removed_counts_[i] += cache->count(static_cast<CacheCounter>(i));
}

std::vector<ManagedMount> CacheManager::mounts() const {
  const ForkSafeLock lock(mutex_);
  return mounts_;
}

CacheReport CacheManager::report() const {
  if (!configured()) return {};
  const std::shared_ptr<ProcessCache> process = this->process();
  CacheSnapshot snapshot{.is_on = on_, .is_closed = closed_, .is_shared = config_.cache.shared};
  {
    // Copy both fields under one lock, so that the counters of a mount that is being removed are included exactly once.
    const ForkSafeLock lock(mutex_);
    snapshot.mounts = mounts_;
    snapshot.removed_counts = removed_counts_;
  }
  return make_cache_report(*process, snapshot);
}

bool CacheManager::has_foreign_user(std::string_view path) const {
  return std::ranges::any_of(mounts(), [&](const ManagedMount& mount) {
    return mount.path.text() == path && mount.file_system->cache()->coordinator().status().has_foreign_user;
  });
}

void CacheManager::set_on(bool on) {
  on_ = on;
  for (const ManagedMount& mount : mounts()) {
    if (mount.uses_cache) mount.file_system->cache()->set_enabled(on && !closed_ && process()->caches());
  }
}

void CacheManager::revalidate(const std::vector<Path>& paths) {
  // Limit the work to about one round trip of parallel requests, because the caller may never read these files.
  constexpr size_t kMaxFiles = 16;
  for (const ManagedMount& mount : mounts()) {
    std::vector<PathView> files;
    for (const PathView path : paths) {
      if (files.size() < kMaxFiles && path.is_within(mount.path)) files.push_back(path.relative_to(mount.path));
    }
    if (mount.uses_cache && files.size() > 1) mount.file_system->cache()->revalidate(Context(), files);
  }
}

std::vector<LockMark> CacheManager::require_revalidation_unless_watched(PathView path) {
  std::vector<LockMark> marks;
  (void)for_each_mount(mounts(), path, [&](const ManagedMount& mount, PathView relative) -> Result<void> {
    if (mount.uses_cache && !mount.file_system->is_watched())
      marks.push_back(mount.file_system->cache()->require_revalidation_of_contents(relative));
    return {};
  });
  return marks;
}

bool CacheManager::checks_content(PathView mount_path, PathView path) const {
  return std::ranges::any_of(mounts(), [&](const ManagedMount& mount) {
    return mount.path.view() == mount_path && mount.file_system->cache()->checks_content(path);
  });
}

CacheProvider& CacheManager::provider() const { return process()->provider(); }

std::function<Result<void>(Deadline)> CacheManager::health_check() const {
  return [weak = std::weak_ptr<ProcessCache>(process())](Deadline deadline) -> Result<void> {
    const std::shared_ptr<ProcessCache> process = weak.lock();
    if (process == nullptr || process->is_inherited()) return {};
    return process->check_health(deadline);
  };
}

Result<void> CacheManager::close(Deadline deadline) {
  if (closed_.exchange(true)) return {};
  std::shared_ptr<ProcessCache> process;
  {
    const MutexLock lock(process_mutex_);
    process = process_;
  }
  if (process == nullptr) return {};  // This is a child of fork() that has not opened a cache.
  // Stop prefetching first, but leave three quarters of the time for the provider.
  constexpr int64_t kPrefetchDivisor = 4;
  const Deadline prefetch =
      deadline.is_never() ? deadline : Deadline::in_ns(deadline.remaining_ns() / kPrefetchDivisor);
  for (const ManagedMount& mount : mounts()) mount.file_system->stop_caching(prefetch);
  RAGFS_PAUSE_POINT("close.prefetch_stopped");
  return process->leave(deadline);
}

void CacheManager::wait_for_late_requests() const {
  std::shared_ptr<ProcessCache> process;
  {
    const MutexLock lock(process_mutex_);
    process = process_;
  }
  if (process == nullptr) return;  // This is a child of fork() that has not opened a cache.
  for (const std::shared_ptr<BackendCacheState>& backend : process->core().backends().attached()) {
    const Deadline end = backend->coordinator->deferred_wait_end();
    if (end.expired()) continue;
    log_->write(LogLevel::warn, fmt::format("waiting {} s before closing, because a request that got no reply from "
                                            "the storage may still arrive and undo a later write",
                                            end.remaining_ns() / kNsPerSec + 1));
    sleep_interruptibly(end);
  }
}

}  // namespace ragfs
