#include "openviking/client/client_mounts.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <utility>

#include "openviking/client/module_log.h"
#include "openviking/client/mount_parameters.h"
#include "openviking/client/upgrade_period.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/build_config.h"
#include "ragfs/config/provider_settings.h"
#include "ragfs/config/snapshot_directory.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/encryption/storage_sample.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/caching/reopening_file_system.h"
#include "ragfs/runtime/databases/database_watcher.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/lock_advice.h"
#include "ragfs/runtime/sole_writer_lock.h"

namespace ragfs::openviking {
namespace {

// Tells encrypted storage apart from the config errors of a backend.
constexpr int kNoKeyErrno = ENOKEY;

// Like sample_storage(), but a file counts as plaintext unless a valid header follows its magic number.
Result<StorageSample> sample_headers(FileSystem& backend, size_t max_files) {
  constexpr size_t kVersionOffset = 4;
  constexpr size_t kNonceSizeOffset = 10;
  Result<StorageSample> sample = sample_storage(backend, max_files);
  if (!sample) return sample;
  for (Path& path : std::exchange(sample->sealed, {})) {
    const Result<Bytes> start = backend.read(Context(), path, 0, kSealedOverheadBytes);
    if (!start && is_absence(start.error().code)) continue;
    RAGFS_RETURN_IF_ERROR(start);
    const std::string_view header = start->view();
    const bool is_valid = header.size() == kSealedOverheadBytes && header[kVersionOffset] == 1 &&
                          header.substr(kNonceSizeOffset, 2) == std::string_view("\0\x0c", 2);
    (is_valid ? sample->sealed : sample->plaintext).push_back(std::move(path));
  }
  return sample;
}

// Older releases of OpenViking encrypted files without writing a guard file. But any client can also upload ciphertext
// to unencrypted storage, so a mixture is neither rejected nor marked.
// Errors: config if all sampled files are encrypted.
Result<bool> may_mark_unencrypted(FileSystem& backend) {
  constexpr size_t kSampledFiles = 16;
  constexpr size_t kSampledFilesBeforeRejecting = 1000;
  Result<StorageSample> sample = sample_headers(backend, kSampledFiles);
  if (!sample && sample.error().code == ErrorCode::permission_denied) return true;
  if (sample && sample->sealed.size() == kSampledFiles) sample = sample_storage(backend, kSampledFilesBeforeRejecting);
  RAGFS_RETURN_IF_ERROR(sample);
  if (sample->sealed.empty()) return true;
  const std::string problem = fmt::format(
      "{} is encrypted, and no root key was given; if the storage is not encrypted, create an empty {} in its root",
      sample->sealed[0].text(), kStorageGuardName);
  if (sample->plaintext.empty()) {
    return fail(ErrorCode::config,
                fmt::format("backend storage shape mismatch for '{}': {}", backend.traits().type, problem),
                kNoKeyErrno);
  }
  warn(problem);
  return false;
}

// The guard file, at the root of a backend, shows whether the storage is encrypted (docs/internals/formats.md). An
// empty one means that it is not. Creates an empty one if there is none, as upstream does.
// The file is optional, so a process that may only read continues without it. Invalid credentials are an error.
Result<void> make_guard_file(FileSystem& file_system, FileSystem& backend) {
  const Path guard = Path::parse("/" + std::string(kStorageGuardName)).value();
  // The cache would list the root, and then miss the files that another program uploads to a new tree.
  const Result<FileInfo> existing = backend.stat(Context(), guard);
  if (existing) return {};
  // create() is tried after any error of stat(), except for these two:
  // - permission_denied without EACCES, such as for invalid credentials or from a database. It concerns all files.
  //   With EACCES, the credentials are valid and lack only some permission.
  // - A timeout, because create() would wait as long.
  const Error& error = existing.error();
  const bool is_rejected = error.code == ErrorCode::permission_denied && error.sys_errno != EACCES;
  if (is_rejected || error.code == ErrorCode::timeout) return std::unexpected(error);
  RAGFS_ASSIGN_OR_RETURN(const bool may_mark, may_mark_unencrypted(backend));
  if (!may_mark) return {};
  Result<void> created = file_system.create(Context(), guard);
  if (created) return {};
  const ErrorCode code = created.error().code;
  // A database denies a write without an errno. Its credentials are valid if stat() reported the file as missing.
  const bool may_only_read =
      created.error().sys_errno == EACCES || (code == ErrorCode::permission_denied && is_absence(error.code));
  const bool is_harmless = code == ErrorCode::already_exists || code == ErrorCode::read_only || may_only_read;
  return is_harmless ? Result<void>() : created;
}

// Returns the coordination mode of a mount, or "uncached".
std::string_view consistency_mode(const CacheReport& cache, const std::string& path) {
  const auto mount = std::ranges::find(cache.mounts, path, &CacheMountReport::path);
  return mount != cache.mounts.end() && mount->coordination ? mode_name(mount->coordination->mode) : "uncached";
}

// Opens a queuefs in one of OpenViking's cache providers: in Redis, or through a shared library that executes the Redis
// commands. The Instance has a client only for the Redis of a configuration without named instances.
Result<std::shared_ptr<Backend>> open_provider_queues(const Instance& instance, const Options& options,
                                                      const nlohmann::json& parameters, MountConfig& config) {
  if (options.cache_instances.empty() && options.has_redis()) return instance.open_backend(config);
  Result<CacheConfig> provider = options.runtime.value_or(CacheConfig());
  if (!options.cache_instances.empty()) {
    const nlohmann::json name = parameters.value("instance", nlohmann::json("default"));
    const auto found = options.cache_instances.find(name.is_string() ? name.get<std::string>() : name.dump());
    if (found == options.cache_instances.end()) {
      return fail(ErrorCode::config, fmt::format("queuefs instance {} is not in cache.instances; add it", name.dump()));
    }
    provider = found->second;
  }
  RAGFS_RETURN_IF_ERROR(provider);
  config.queue.through_library = !is_redis_server(*provider);
  return open_backend(config, *provider);
}

}  // namespace

ClientMounts::ClientMounts(Instance& instance, const Options& options, std::function<void()> changed)
    : instance_(instance),
      options_(options),
      changed_(std::move(changed)),
      resolver_(instance.table()),
      encrypts_(options.keys != nullptr),
      caches_(options.cache_enabled && provider_settings(options.config.cache.provider).stores_entries) {}

Result<OpenedMount> ClientMounts::open(MountConfig& config, const nlohmann::json& parameters) const {
  const nlohmann::json setting = parameters.value("durability", nlohmann::json(instance_.config().python.durability));
  config.durability = setting.is_string() ? setting.get<std::string>() : setting.dump();
  config.revalidate_ms = instance_.config().python.revalidate_ms;
  // With its own cache, OpenViking's module also serves cached content without asking the storage.
  config.content_revalidate_ms = instance_.config().python.content_revalidate_ms.value_or(
      options_.has_openviking_cache ? config.revalidate_ms : 0);
  if (config.supports_exclusive()) config.exclusive = instance_.config().python.exclusive;
  config.is_openviking_storage = config.path == "/local";
  RAGFS_ASSIGN_OR_RETURN(const Durability durability, parse_durability(config.durability));
  const bool has_runtime = options_.runtime || !options_.cache_instances.empty();
  RAGFS_ASSIGN_OR_RETURN(const auto ignored, parse_mount_parameters(parameters, has_runtime, config));
  // OpenViking recommends `cache_enabled: false` for several servers, because its own cache hides their writes from
  // each other. Ours shows those writes at once, so it stays on.
  if (options_.is_openviking && config.is_openviking_storage && config.type == "s3fs") config.cache = caches_;
  if (parameters.value("exclusive", nlohmann::json()) == true && instance_.config().cache.shared) {
    return fail(ErrorCode::config, "exclusive has no effect with cache.shared; remove one of them");
  }
  RAGFS_ASSIGN_OR_RETURN(const std::string place, resolve_null_prefix(config));
  if (!place.empty()) warn(fmt::format("{}: {}", config.path, place));
  if (const auto snapshots = snapshot_directory(config, options_.snapshot_bucket, options_.snapshot_prefix)) {
    config.bypass_prefixes.push_back(*snapshots);
  }
  RAGFS_ASSIGN_OR_RETURN(auto backend, config.queue.in_redis
                                           ? open_provider_queues(instance_, options_, parameters, config)
                                           : instance_.open_backend(config));
  const FileSystemTraits& traits = backend->traits();
  // Insufficient durability is an error only if this mount requested the level. For the client's default level, warn if
  // the backend names a cause, such as PostgreSQL with fsync=off. Backends without one, such as memfs, get no warning.
  if (const auto supported = check_durability(traits, durability); !supported) {
    if (parameters.contains("durability")) return std::unexpected(supported.error());
    if (!traits.guarantees.durability_limit.empty())
      warn(fmt::format("{}: {}", config.path, supported.error().message));
  }
  for (const std::string& warning : ignored) warn(fmt::format("{}: {}", config.path, warning));
  // As in upstream, the storage of two mounts may overlap. The presence locks detect that, and hits are revalidated
  // once the other mount has written.
  return OpenedMount{.config = config,
                     .path = Path(PathView::from_normal(config.path)),
                     .backend = std::move(backend),
                     .is_added_after_start = true};
}

ClientResult<ClientMounts::LogLines> ClientMounts::attach(OpenedMount& mount) {
  std::vector<std::string> warnings;
  if (auto started = instance_.start_cache(mount, warnings); !started) {
    return provider_init_error(started.error().text());
  }
  mount.upgrade_period_end = join_upgrade_period(options_, mount);
  Result<void> attached = instance_.add_cache(mount, warnings);
  for (const std::string& warning : warnings) warn(warning);
  // A second server must fail now, and not accept requests whose writes are refused.
  if (attached && mount.writer_lock != nullptr && options_.is_openviking) {
    attached = mount.writer_lock->acquire(Deadline::never());
  }

  // Selects the exception. A failure of the guard file is translated as a failed write, so that a missing S3 bucket
  // raises AGFSInternalError, as in upstream, instead of AGFSConfigError.
  ClientOp failed_call = ClientOp::other;
  // With encryption, EncryptedFileSystem creates its own guard file.
  if (attached && mount.cache != nullptr && !encrypts_) {
    BackendFileSystem uncached(mount.backend);
    attached = make_guard_file(*mount.cache, uncached);
    if (!attached && attached.error().sys_errno != kNoKeyErrno) failed_call = ClientOp::write;
  }
  if (attached) attached = instance_.publish(mount);
  if (!attached) return std::unexpected(to_client_error(attached.error(), mount.config.type, failed_call));
  changed_();
  for (const std::shared_ptr<Mirror>& mirror : instance_.mirrors()) {
    if (mirror->options().mount != mount.path) continue;
    watch_databases(*mirror, options_.databases, sql_runner_in_python(options_.python));
  }
  if (mount.upgrade_period_end) {
    std::unique_ptr<PeriodicTask> task = complete_upgrade_period_later(mount);
    const ForkSafeLock lock(mutex_);
    upgrade_task_.swap(task);  // the task of an earlier mount stops outside the lock
  }
  // An idle client sends no requests to remote storage, unless its metrics are scraped.
  const bool is_scraped = !instance_.config().python.metrics_listen.empty();
  instance_.health().start(is_scraped ? HealthMonitor::Polling::periodic : HealthMonitor::Polling::after_failure);
  if (mount.backend->traits().is_control()) return LogLines();
  if (const auto& backend_warnings = mount.backend->services().warnings) {
    for (const std::string& warning : backend_warnings()) warn(fmt::format("{}: {}", mount.config.path, warning));
  }
  const CacheReport cache = instance_.cache_report();
  LogLines lines = {fmt::format("module=ragfs-python/{} mount={} backend={} provider={} consistency={}", RAGFS_VERSION,
                                mount.config.path, mount.config.type, mount.uses_cache ? cache.provider : "none",
                                consistency_mode(cache, mount.config.path))};
  if (const auto advice = lock_provider_advice(instance_.config(), storage_profile(mount.config))) {
    lines.push_back(fmt::format("{}: {}", mount.config.path, advice->line()));
  }
  return lines;
}

ClientResult<ClientMounts::LogLines> ClientMounts::mount(const std::string& type, const std::string& path,
                                                         const nlohmann::json& parameters) {
  const std::string_view text = trim_path(path);
  if (has_dot_dot(text)) return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
  const auto mount_path = Path::parse(text);
  if (!mount_path) return std::unexpected(to_client_error(mount_path.error(), type, ClientOp::other));
  for (const Mount& other : instance_.table().mounts()) {
    if (other.path == *mount_path) {
      return fail_with("AGFSMountPointExistsError", fmt::format("mount point already exists: {}", mount_path->text()));
    }
  }
  if (parameters.contains("backups") && parameters["backups"].is_object() && mount_path->text() != "/local") {
    return fail_with("AGFSInvalidPathError", fmt::format("invalid path: {}: only /local can have backups", text));
  }
  MountConfig config;
  config.path = mount_path->text();
  config.type = type;
  config.cache = caches_;
  config.bypass_prefixes = options_.bypass_prefixes;
  if (options_.cached_traversal) config.cached_grep = true;
  Result<OpenedMount> opened = open(config, parameters);
  if (!opened) return std::unexpected(to_client_error(opened.error(), type, ClientOp::other));
  if (!opened->backend->traits().is_control() && !encrypts_) {
    for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
      if (!parameters.value(flag, false)) continue;
      return fail_with("AGFSConfigError",
                       fmt::format("configuration error: '{}' is true, but the client has no key; pass "
                                   "the encryption section to its constructor",
                                   flag));
    }
  }
  const bool wants_plaintext =
      !parameters.value("server_encryption_enabled", true) || !parameters.value("primary_encryption_enabled", true);
  if (!config.backups.empty() && encrypts_ && wants_plaintext) {
    return fail_with("AGFSConfigError",
                     "configuration error: the client has a key, so 'server_encryption_enabled' and "
                     "'primary_encryption_enabled' must be true");
  }
  return attach(*opened);
}

ClientResult<void> ClientMounts::unmount(const std::string& path) {
  const auto mount_path = Path::parse(trim_path(path));
  if (!mount_path) return std::unexpected(to_client_error(mount_path.error(), "", ClientOp::other));
  if (auto unmounted = instance_.unmount(*mount_path); !unmounted) {
    return std::unexpected(to_client_error(unmounted.error(), "", ClientOp::other));
  }
  changed_();
  return {};
}

std::vector<std::pair<std::string, std::string>> ClientMounts::list() const {
  std::vector<std::pair<std::string, std::string>> out;
  for (const Mount& mount : instance_.table().mounts()) {
    out.emplace_back(mount.path.text(), mount.file_system->traits().type);
  }
  return out;
}

ClientResult<std::vector<MountOperations>> ClientMounts::stats(const std::optional<std::string>& path) const {
  if (!path) return instance_.operations();
  ResolvedPath location;
  RAGFS_RETURN_IF_ERROR(resolver_.resolve(*path, ClientOp::other, location));
  return std::vector<MountOperations>{operations_of(location.mount)};
}

ClientResult<void> ClientMounts::invalidate(std::string_view path) {
  ResolvedPath location;
  if (auto resolved = resolver_.resolve(path, ClientOp::other, location); !resolved) {
    // A path above the mounts, such as "/", stands for all mounts below it.
    const Result<Path> above = Path::parse(trim_path(path));
    if (!above || has_dot_dot(path) || instance_.table().mount_of(*above)) return resolved;
    bool found = above->view().is_root();
    for (const Mount& mount : instance_.table().mounts()) {
      if (!mount.path.view().is_within(*above)) continue;
      RAGFS_RETURN_IF_ERROR(invalidate(mount.path.text()));
      found = true;
    }
    return found ? ClientResult<void>() : resolved;
  }
  return to_client_result(instance_.invalidate(location.path), location, ClientOp::other);
}

}  // namespace ragfs::openviking
