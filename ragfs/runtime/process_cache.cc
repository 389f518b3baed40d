#include "ragfs/runtime/process_cache.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <set>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "ragfs/cache/recovery/state_dir.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/providers/disabled/disabled_provider.h"
#include "ragfs/runtime/factories.h"

namespace ragfs {
namespace {

constexpr int64_t kStartTimeoutMs = 2'000;
constexpr int64_t kRegistryTimeoutMs = 60'000;  // for another client of this process to open or close

// The namespaces that are open in this process.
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

// Returns the registry of this process. A child of fork() creates a new one and leaks the parent's, whose mutex may be
// locked.
Registry& process_registry() {
  static std::atomic<Registry*> current{nullptr};
  Registry* seen = current.load();
  while (seen == nullptr || seen->process != ::getpid()) {
    auto fresh = std::make_unique<Registry>();
    if (current.compare_exchange_strong(seen, fresh.get())) return *fresh.release();
  }
  return *seen;
}

bool wants_cache(const CacheConfig& cache) { return cache.enabled && cache.provider != "disabled"; }

CoherenceConfig coherence_config(const CacheConfig& cache) {
  CoherenceConfig out;
  out.batch_width = 16;  // matches the parallel requests of one s3fs call
  out.name_space = cache.name_space;
  // Without a cache, invalidation cannot fail.
  const bool strict = cache.failure_mode == "strict" && wants_cache(cache);
  out.failure_mode = strict ? FailureMode::strict : FailureMode::bypass;
  out.default_ttl_ms = cache.effective_ttl_seconds() * 1000;
  out.verify_inherited = cache.inherited == "verify";
  out.verify_dram = cache.verify_dram == "off"      ? VerifyDram::off
                    : cache.verify_dram == "always" ? VerifyDram::always
                                                    : VerifyDram::sample;
  out.prefetch.enabled = cache.prefetch.enabled && wants_cache(cache);
  out.prefetch.concurrency = static_cast<uint32_t>(cache.prefetch.concurrency);
  out.prefetch.max_queued = static_cast<size_t>(cache.prefetch.queue_limit);
  out.prefetch.max_objects = static_cast<size_t>(cache.prefetch.max_objects);
  out.prefetch.cooldown_ms = cache.prefetch.cooldown_ms;
  out.prefetch.busy_reads_per_second = static_cast<uint64_t>(cache.prefetch.busy_reads_per_second);
  out.prefetch.bytes_per_second = cache.prefetch.bytes_per_second;
  out.hot_keys = cache.hot_keys;
  out.warm_on_start = cache.warm_on_start && cache.hot_keys && wants_cache(cache);
  out.guard.operation_timeout_ms = cache.effective_operation_timeout_ms();
  out.guard.concurrency = static_cast<uint32_t>(cache.sdk_concurrency);
  return out;
}

// Returns the settings that must be equal for all clients of a namespace: those of the provider and the domain.
std::vector<std::pair<std::string, std::string>> shared_settings(const Config& config) {
  const std::string prefix = "storage.agfs.cache.";
  std::vector<std::pair<std::string, std::string>> out;
  visit_fields(config_section(), &config, "", [&](const std::string& path, const Field& field, const void* owner) {
    if (!path.starts_with(prefix)) return;
    const std::string key = path.substr(prefix.size());
    const bool domain = key == "provider" || key == "failure_mode" || key == "default_ttl_seconds" ||
                        key == "near_cache_bytes" || key == "state_dir" || key == "shared" || key == "inherited" ||
                        key == "verify_dram" || key == "hot_keys" || key == "warm_on_start";
    if (domain || key.starts_with("prefetch.") || key.starts_with(config.cache.provider + ".")) {
      out.emplace_back(key, field_value_text(field, owner));
    }
  });
  out.emplace_back("custom_provider", fmt::format("{}", fmt::ptr(config.cache.custom_provider.get())));
  return out;
}

// Creates the state directory and returns its path. Errors: those of StateDir::check_outside() and make().
Result<std::string> make_state_dir(const Config& config) {
  const CacheConfig& cache = config.cache;
  const StateDir directory(cache.state_dir.empty() ? StateDir::default_path(encode_key_part(cache.name_space))
                                                   : cache.state_dir);
  std::vector<std::string> served;
  for (const MountConfig& mount : config.mounts) {
    if (mount.type == "localfs") served.push_back(mount.local_dir);
  }
  Result<void> usable = directory.check_outside(served);
  if (usable) usable = directory.make();
  if (!usable) return std::unexpected(usable.error());
  // The default directory can be on a read-only file system, or belong to another user. It is then used only if it has
  // a last-writer record: writing without updating that record could make a later warm start serve stale data.
  const int writable = directory.files().faccessat(AT_FDCWD, directory.path().c_str(), W_OK, AT_EACCESS);
  if (writable < 0 && config.cache.state_dir.empty() && !LastWriterFile(directory).read().value_or(std::nullopt)) {
    return std::unexpected(error_from_errno(-writable, directory.path()));
  }
  return directory.path();
}

}  // namespace

Result<std::shared_ptr<ProcessCache>> ProcessCache::join(const Config& config, const std::vector<BackendUse>& backends,
                                                         std::shared_ptr<Log> log, std::vector<std::string>& warnings) {
  Registry& registry = process_registry();
  const std::string& name = config.cache.name_space;
  const Deadline deadline = Deadline::in_ms(kRegistryTimeoutMs);
  std::shared_ptr<ProcessCache> cache;
  {
    MutexLock lock(registry.mutex);
    while (true) {
      const auto found = registry.slots.find(name);
      if (found == registry.slots.end()) break;
      if (found->second.state == Registry::State::open) {
        cache = found->second.cache.lock();
        if (cache == nullptr) break;  // its last client was destroyed without leave()
        if (auto joinable = cache->check_joinable(config, warnings); !joinable)
          return std::unexpected(joinable.error());
        ++found->second.clients;
        return cache;
      }
      if (!registry.changed.wait_until(registry.mutex, deadline)) {
        return fail(
            ErrorCode::unavailable,
            fmt::format("timed out waiting for another client in this process to open or close namespace {}", name));
      }
    }
    registry.slots[name] = {Registry::State::opening, {}, 1};
  }
  cache = std::make_shared<ProcessCache>(Private());
  cache->log_ = std::move(log);
  const Result<void> opened = cache->open(config, backends, warnings);
  MutexLock lock(registry.mutex);
  registry.changed.notify_all();
  if (!opened) {
    registry.slots.erase(name);
    return std::unexpected(opened.error());
  }
  registry.slots[name] = {Registry::State::open, cache, 1};
  return cache;
}

Result<void> ProcessCache::check_joinable(const Config& config, std::vector<std::string>& warnings) const {
  if (!wants_cache(config.cache)) return {};
  const std::string place = config.place("storage.agfs.cache.namespace");
  if (!with_cache_) {
    warnings.push_back(
        fmt::format("{}: namespace {} is already open in this process without a cache; continuing without one", place,
                    name_space_));
    return {};
  }
  const auto wanted = shared_settings(config);
  for (const auto& [key, value] : wanted) {
    for (const auto& [current_key, current_value] : settings_) {
      if (key != current_key || value == current_value) continue;
      return fail(ErrorCode::config,
                  fmt::format("{}: namespace {} is already open in this process with {}: {}; this client has {}", place,
                              name_space_, key, current_value.empty() ? "\"\"" : current_value,
                              value.empty() ? "\"\"" : value));
    }
  }
  return {};
}

Result<bool> ProcessCache::start_provider(const Config& config, std::vector<std::string>& warnings) {
  if (!with_cache_) {
    provider_ = std::make_shared<DisabledProvider>();
    return true;
  }
  const std::string place = config.place("storage.agfs.cache.provider");
  CacheConfig cache = config.cache;
  // A provider with disks records their mount points in the state directory (mount_check.h).
  if (!cache.embedded.disk.directories.empty() || !cache.mooncake.ssd_dir.empty()) {
    cache.state_dir = make_state_dir(config).value_or("");  // state_directory() reports a failure
  }
  auto provider = ragfs::open_provider(cache, log_);
  if (!provider) {
    const Error& error = provider.error();
    // A configuration error is fatal in every mode. Other failures are tolerated in bypass mode.
    const bool may_bypass = error.code != ErrorCode::config && config.cache.failure_mode == "bypass";
    if (!may_bypass) return fail(error.code, fmt::format("{}: {}", place, error.message), error.sys_errno);
    warnings.push_back(fmt::format("{}: {}; continuing without the cache", place, error.text()));
    provider_ = std::make_shared<DisabledProvider>(fmt::format("{} at start: {}", config.cache.provider, error.text()));
    off_ = true;
    return true;
  }
  provider_ = std::move(*provider);
  // In bypass mode, an unreachable provider is used as soon as it responds. Strict mode requires it at start-up.
  const Result<void> healthy = provider_->health(Deadline::in_ms(kStartTimeoutMs));
  if (healthy) return true;
  if (config.cache.failure_mode == "strict") {
    return fail(healthy.error().code, fmt::format("{}: {}", place, healthy.error().message), healthy.error().sys_errno);
  }
  warnings.push_back(fmt::format("{}: {}; continuing without the cache until the provider is reachable", place,
                                 healthy.error().text()));
  return false;
}

Result<std::string> ProcessCache::state_directory(const Config& config, const std::vector<BackendUse>& backends,
                                                  std::vector<std::string>& warnings) const {
  const bool outlives = with_cache_ && !off_ && provider_->capabilities().outlives_process;
  // `reachable`: other processes can access one of the backends. This is assumed if no mounts are configured, because
  // they are then added later.
  const bool reachable =
      config.mounts.empty() || std::ranges::any_of(backends, [](const BackendUse& use) { return !use.process_local; });
  const std::string& configured = config.cache.state_dir;
  if (configured.empty() && !outlives && !reachable) return std::string();
  const Result<std::string> usable = make_state_dir(config);
  if (usable) return usable;
  const std::string place = config.place("storage.agfs.cache.state_dir");
  if (!configured.empty()) return fail(ErrorCode::config, fmt::format("{}: {}", place, usable.error().message));
  // Only a warm restart needs the directory; the writer locks do not.
  if (outlives) {
    warnings.push_back(fmt::format("{}: {}; the next start will be cold. Set state_dir to a writable directory.", place,
                                   usable.error().message));
  }
  return std::string();
}

Result<void> ProcessCache::open(const Config& config, const std::vector<BackendUse>& backends,
                                std::vector<std::string>& warnings) {
  name_space_ = config.cache.name_space;
  with_cache_ = wants_cache(config.cache);
  settings_ = shared_settings(config);
  CoherenceConfig coherence = coherence_config(config.cache);
  if (auto valid = coherence.validate(); !valid) return valid;
  const Result<bool> reachable = start_provider(config, warnings);
  if (!reachable) return std::unexpected(reachable.error());
  Result<std::string> directory = state_directory(config, backends, warnings);
  if (!directory) return std::unexpected(std::move(directory.error()));
  state_dir_ = *directory;
  if (with_cache_ && coherence.hot_keys) {
    const MutexLock lock(hot_keys_mutex_);
    saved_hot_keys_ = HotKeysFile(StateDir(state_dir_)).read();
  }
  RecoveryConfig recovery;
  recovery.name_space = name_space_;
  recovery.state_dir = *std::move(directory);
  // A writer lock consists of fcntl byte-range locks on directories, one of which is lock_dir (identity_lock.h). With
  // "/", processes exclude each other even if their state directories differ. Locking it needs no write permission.
  recovery.lock_dir = "/";
  recovery.off = !with_cache_ || off_;
  recovery.persistent_entries = provider_->capabilities().outlives_process;
  recovery.shared = config.cache.shared;
  if (auto valid = recovery.validate(); !valid) return valid;
  recovery_ = std::make_unique<RecoveryManager>(std::move(recovery), provider_);
  // Take all locks first. A process that cannot lock one of its backends must not claim the epoch pointer.
  std::set<uint64_t> locked;
  for (const BackendUse& backend : backends) {
    const Result<BackendAccess> access = acquire(backend);
    if (!access) return std::unexpected(access.error());
    if (access->enabled) locked.insert(hash64(backend.identity));
  }
  std::shared_ptr<CacheProvider> near;
  if (!recovery_->off()) {
    auto memory = open_near_memory(config.cache, *provider_);
    if (!memory) return std::unexpected(memory.error());
    near = std::move(*memory);
  }
  DomainStart start = recovery_->start(*reachable);  // resumes the previous epoch or begins a new one
  start.near = std::move(near);
  // Resume only the backends that are locked now. Other processes could change the others before they are mounted,
  // which would make the previous run's entries stale. A backend that is removed from this list gets a new salt, so its
  // old entries are revalidated (IdentitySalt in domain_state.h).
  if (start.resumed) {
    std::erase_if(start.resumed->identities,
                  [&](const IdentitySalt& saved) { return !locked.contains(saved.identity_hash); });
  }
  domain_ = std::make_unique<CoherenceDomain>(std::move(coherence), provider_, Clock::system(), start);
  recovery_->attach(*domain_);
  return {};
}

ProcessCache::~ProcessCache() {
  // A child of fork() does not have the background threads, so it can neither join them nor destroy the objects that
  // they wait on. Leak both members.
  if (domain_ && domain_->in_child()) {
    (void)domain_.release();
    (void)recovery_.release();
    return;
  }
  if (recovery_) recovery_->stop_thread();
  domain_.reset();
}

Result<ProcessCache::BackendAccess> ProcessCache::acquire(const BackendUse& backend) {
  BackendAccess access;
  if (!backend.cached) return access;
  if (recovery_->off()) {
    access.lock_conflict = lock_conflict_;
    return access;
  }
  access.enabled = true;
  if (backend.process_local || backend.identity.empty()) return access;
  // An exclusive lock allows hits without revalidation. A mount with `revalidate_ms` expects other writers and asks for
  // a shared lock, which conflicts only with an exclusive one. lock_backend() also returns a shared lock if
  // `cache.shared` is set, if other processes write the backend, or if they might not see the lock.
  const LockKind preferred = backend.changes_outside ? LockKind::shared : LockKind::exclusive;
  const LockedTree tree{backend.storage_hash.value_or(hash64(backend.identity)), backend.enclosing,
                        backend.directories};
  const Result<LockKind> kind = recovery_->lock_backend(tree, preferred, &access.lock_problem);
  // read_only means that another process holds a conflicting lock. The mount still opens, read-only and uncached.
  if (!kind && kind.error().code != ErrorCode::read_only) return std::unexpected(kind.error());
  access.enabled = kind.has_value();
  if (!kind) access.lock_conflict = kind.error().message;
  // During open(), a conflict makes RecoveryManager turn the whole cache off. Later calls then return early, above, and
  // report the saved reason.
  if (!kind && domain_ == nullptr) lock_conflict_ = access.lock_conflict;
  // With `revalidate_ms`, the user accepts that much staleness, so entries are revalidated by age, not on every hit.
  access.shared = kind && *kind == LockKind::shared && !backend.changes_outside;
  return access;
}

Result<void> ProcessCache::leave(Deadline deadline) {
  Registry& registry = process_registry();
  {
    MutexLock lock(registry.mutex);
    const auto found = registry.slots.find(name_space_);
    const bool registered = found != registry.slots.end() && found->second.cache.lock().get() == this;
    if (registered && --found->second.clients > 0) return {};
    if (registered) found->second.state = Registry::State::closing;
    if (!registered && domain_->in_child()) return {};  // inherited from the parent process
  }
  Result<void> closed = close(deadline);
  MutexLock lock(registry.mutex);
  const auto found = registry.slots.find(name_space_);
  if (found != registry.slots.end() && found->second.cache.lock().get() == this) registry.slots.erase(found);
  registry.changed.notify_all();
  return closed;
}

// Old counts are at least halved, so that this run's reads soon outweigh them. They are also scaled to a total of about
// kMaxReads at most, well below HotKeys::kDecayEvery, so that restoring them does not trigger a decay.
bool ProcessCache::restore_hot_keys(BackendDomain& backend) {
  HotKeysOfBackend saved;
  {
    const MutexLock lock(hot_keys_mutex_);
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
  if (state_dir_.empty() || !domain_->config().hot_keys) return;
  std::vector<HotKeysOfBackend> all;
  for (const auto& backend : domain_->backends().all()) {
    std::vector<HotKey> keys = backend->hot.top(PathView(), HotKeysFile::kMaxKeys);
    if (!keys.empty()) all.push_back({backend->identity_hash, std::move(keys)});
  }
  if (!all.empty()) (void)HotKeysFile(StateDir(state_dir_)).write(all);
}

Result<void> ProcessCache::close(Deadline deadline) {
  if (with_cache_ && !domain_->in_child()) save_hot_keys();
  // Draining gets 4/5 of the time, so that some remains for closing the provider.
  const Deadline drain = deadline.is_never() ? deadline : Deadline::in_ns(deadline.remaining_ns() / 5 * 4);
  const Result<bool> marked = recovery_->close(drain);
  const Result<void> closed = provider_->close(deadline);
  if (!marked) return std::unexpected(marked.error());
  return closed;
}

}  // namespace ragfs
