// Start and end of a client, its mounts, and how a caller's path finds its mount.
#include "openviking/client/client.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "openviking/client/ignored_options.h"
#include "ragfs/locks/redis/redis_lease_store.h"
#include "ragfs/locks/leases/lock_names.h"
#include "openviking/client/module_log.h"
#include "openviking/client/plugins.h"
#include "ragfs/backends/queue/queue_file_system.h"
#include "ragfs/base/features.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/runtime/factories.h"
#include "ragfs/encryption/encrypted_file_system.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/fs/utf8.h"
#include "ragfs/backends/queue/redis_queue_store.h"

namespace ragfs::openviking {
namespace {

using Json = nlohmann::json;

constexpr int64_t kCloseTimeoutMs = 2'000;

int64_t expire_ms(const Options& options) { return static_cast<int64_t>(options.lock_expire_secs * 1000); }

bool is_blank(char32_t code) {
  return (code >= 0x09 && code <= 0x0d) || code == 0x20 || code == 0x85 || code == 0xa0 || code == 0x1680 ||
         (code >= 0x2000 && code <= 0x200a) || code == 0x2028 || code == 0x2029 || code == 0x202f || code == 0x205f ||
         code == 0x3000;
}

// Without Unicode blanks at both ends, as Rust's trim().
std::string_view trimmed(std::string_view text) {
  while (!text.empty()) {
    std::string_view rest = text;
    if (!is_blank(take_code_point(rest))) break;
    text = rest;
  }
  size_t end = 0;
  for (std::string_view rest = text; !rest.empty();) {
    const bool blank = is_blank(take_code_point(rest));
    if (!blank) end = text.size() - rest.size();
  }
  return text.substr(0, end);
}

bool has_dot_dot(std::string_view text) {
  for (size_t at = 0; at <= text.size();) {
    const size_t slash = std::min(text.find('/', at), text.size());
    if (text.substr(at, slash - at) == "..") return true;
    at = slash + 1;
  }
  return false;
}

std::unexpected<Raised> not_built(const std::string& text) {
  return raise("RuntimeError", "Failed to build RAGFS stack: configuration error: cache provider init failed: " + text);
}

void warn_all(const std::vector<std::string>& warnings) {
  for (const std::string& warning : warnings) warn(warning);
}

}  // namespace

Client::Client(Options options, std::shared_ptr<redis::RedisClient> redis)
    : options_(std::move(options)),
      table_(std::make_shared<MountTable>()),
      redis_(std::move(redis)),
      fork_guard_([this] {
        // The parent's state is leaked: its mutexes may be locked, its thread is gone, and its leases are not ours.
        lock_state_.store(nullptr);
        forked_ = true;
      }) {}

Client::LockState& Client::lock_state() const {
  LockState* known = lock_state_.load();
  if (known != nullptr) return *known;
  auto state = std::make_unique<LockState>();
  if (options_.lock_provider == LockProvider::filesystem) {
    auto files = std::make_unique<FileLeaseStore>(table_, shared_backends_, expire_ms(options_));
    state->files = files.get();
    state->shared = std::move(files);
  } else if constexpr (feature::kRedis.built) {  // otherwise parse_options() has rejected the provider
    if (options_.lock_provider == LockProvider::cache) {
      state->shared = std::make_unique<RedisLeaseStore>(redis_, options_.config.cache.name_space, expire_ms(options_));
    }
  }
  state->book = std::make_unique<LeaseManager>(expire_ms(options_), state->shared.get(),
                                           [this](const auto& requests) { invalidate_locked(requests); });
  return lock_state_.compare_exchange_strong(known, state.get()) ? *state.release() : *known;
}

void Client::invalidate_locked(const std::vector<LockRequest>& requests) const {
  const bool trusts_cache = cached_reads_ && !options_.config.cache.shared && !forked_;
  if (options_.lock_provider == LockProvider::memory || !trusts_cache) return;
  for (const LockRequest& request : requests) {
    // Even if the provider fails, this process no longer serves the old objects.
    if (const auto path = Path::parse(request.path)) (void)cache_.load()->invalidate(*path);
  }
}

Client::~Client() {
  metrics_.reset();
  // Before the cache is closed, because lock files may be removed through it.
  std::unique_ptr<LockState>(lock_state_.exchange(nullptr)).reset();
  close();
  const std::unique_ptr<CacheLayer> last(cache_.load());
}

Answer<std::unique_ptr<Client>> Client::open(Options options) {
  if (options.log) {
    if (auto chosen = choose_log(*options.log); !chosen) return std::unexpected(std::move(chosen.error()));
  }
  warn_all(options.warnings);
  std::shared_ptr<redis::RedisClient> redis;
  if (options.redis) {
    if constexpr (feature::kRedis.built) {
      auto opened = open_redis_client(*options.redis);
      if (!opened) return not_built(opened.error().text());
      redis = std::move(*opened);
    } else {
      return not_built(feature::kRedis.missing_message());
    }
  }
  std::unique_ptr<Client> client(new Client(std::move(options), std::move(redis)));
  const Options& chosen = client->options_;
  if (client->wants_cache() && chosen.config.cache.provider == "dynamic") {
    return not_built("provider libraries are not loaded by this build; name the provider embedded or redis");
  }
  if (auto shown = client->show_metrics(); !shown) return std::unexpected(std::move(shown.error()));
  return client;
}

bool Client::wants_cache() const {
  return options_.cache_on && options_.config.cache.provider != "disabled" && !closed_;
}

Answer<CacheLayer*> Client::cache_for(const OpenedMount& mount) {
  CacheLayer* known = cache_.load();
  if (known != nullptr) return known;
  Config config = options_.config;
  config.mounts.clear();  // they come by calls
  // Without a cache too: what this client changes counts for other clients and processes that have one.
  config.cache.enabled = mount.config->cache;
  std::vector<std::string> warnings;
  auto opened = CacheLayer::open(config, {mount}, warnings, chosen_log());
  if (!opened) return not_built(opened.error().text());
  if (!cache_.compare_exchange_strong(known, opened->get())) return known;  // of another thread's mount
  warn_all(warnings);
  if (mount.config->cache) cached_reads_ = true;
  return opened->release();
}

void Client::close() {
  if (lock_state_.load() != nullptr) locks().stop_renewal();
  if (closed_.exchange(true)) return;
  cached_reads_ = false;
  CacheLayer* const cache = cache_.load();
  if (cache == nullptr) return;
  cache->set_on(false);
  (void)cache->close(Deadline::in_ms(kCloseTimeoutMs));
}

Answer<void> Client::refuse(std::string_view text, Call call) const {
  const Mount* holder = nullptr;
  const std::vector<Mount> mounts = table_->mounts();
  for (const Mount& mount : mounts) {
    const std::string& path = mount.path.text();
    const bool within =
        path == "/" || (text.starts_with(path) && (text.size() == path.size() || text[path.size()] == '/'));
    if (within && (holder == nullptr || path.size() > holder->path.text().size())) holder = &mount;
  }
  if (holder == nullptr) {
    return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
  }
  const size_t cut = holder->path.text() == "/" ? 0 : holder->path.text().size();
  const char* what = call == Call::write      ? "open file"
                     : call == Call::make     ? "create file"
                     : call == Call::make_dir ? "create directory"
                     : call == Call::copy     ? "copy file"
                     : call == Call::rename   ? "rename"
                                              : nullptr;
  if (what == nullptr) return raise("AGFSNotFoundError", fmt::format("not found: {}", text.substr(cut)));
  const bool has_nul = text.find('\0') != std::string_view::npos;
  return raise("AGFSPluginError", fmt::format("plugin error: failed to {}: {}", what,
                                              has_nul ? "file name contained an unexpected NUL byte"
                                                      : "File name too long (os error 36)"));
}

bool Client::is_plain(std::string_view raw) {
  return PathView::is_normal(raw) && static_cast<unsigned char>(raw.back()) > 0x20 &&
         static_cast<unsigned char>(raw.back()) < 0x80;
}

Answer<void> Client::locate(std::string_view raw, Call call, Place& place) const {
  const bool writes = call != Call::read && call != Call::list && call != Call::stat && call != Call::other;
  if (is_plain(raw)) {
    place.path = PathView::from_normal(raw);
  } else {
    std::string text(trimmed(raw));
    if (has_dot_dot(text)) return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    if (!text.starts_with('/')) text.insert(0, "/");
    if (text.size() > 1 && text.ends_with('/')) text.pop_back();
    auto parsed = Path::parse(text);
    if (!parsed) return refuse(text, call);
    place.owned = parsed->text();
    place.path = PathView::from_normal(place.owned);
    if (text.starts_with("//")) {
      auto root = table_->mount_of(PathView());
      if (!root) return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
      return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
    }
    auto mount = table_->mount_of(place.path);
    if (!mount) return raise("AGFSMountPointNotFoundError", fmt::format("mount point not found: {}", text));
    if (mount) {
      const std::string& at = mount->path.text();
      if (at != "/" && text.starts_with(at) && text.substr(at.size()).starts_with("//")) {
        return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text.substr(at.size())));
      }
    }
  }
  auto mount = table_->mount_of(place.path);
  if (!mount) return std::unexpected(raised(mount.error(), "", Call::other));
  place.mount = std::move(*mount);
  if (writes && is_lock_file_name(place.path.name())) return refuse_lock_file(place.within());
  return {};
}

Answer<void> Client::refuse_lock_file(PathView within) {
  return raise("AGFSInvalidOperationError",
               fmt::format("invalid operation: lock files are kept by RAGFS itself: {}", within.text()));
}

Answer<std::shared_ptr<FileSystem>> Client::wrap(const std::string& type, const Path& path,
                                                 const nlohmann::json& parameters,
                                                 std::shared_ptr<FileSystem> backend) {
  if (backend->traits().control) return backend;
  MountConfig config;
  config.path = path.text();
  config.type = type;
  if (type == "localfs") config.local_dir = parameters["local_dir"].get<std::string>();
  if (type == "sqlfs" && parameters.contains("db_path") && parameters["db_path"].is_string())
    config.sql.db_path = parameters["db_path"].get<std::string>();
  config.cache = wants_cache();
  const OpenedMount mount{&config, std::move(backend), IdentityPlace()};
  const auto cache = cache_for(mount);
  if (!cache) return std::unexpected(cache.error());
  bool cached = config.cache;
  std::vector<std::string> warnings;
  auto wrapped = (*cache)->wrap(mount, path, cached, warnings);
  if (!wrapped) return std::unexpected(raised(wrapped.error(), type, Call::other));
  // With `shared`, other writers are expected.
  if (config.cache && (!cached || !options_.config.cache.shared)) warn_all(warnings);
  // It may have been mounted before, and its files changed since by another name.
  if (auto done = cached ? (*cache)->invalidate(path) : Result<void>{}; !done) {
    (*cache)->unwrap(wrapped->get());
    return std::unexpected(raised(done.error(), type, Call::other));
  }
  const ForkSafeLock lock(mutex_);
  wrapped_.push_back(*wrapped);
  return std::move(*wrapped);
}

void Client::forget(const FileSystem* file_system) {
  std::shared_ptr<FileSystem> last;  // let go after the lock
  {
    const ForkSafeLock lock(mutex_);
    const auto at = std::ranges::find_if(wrapped_, [&](const auto& one) { return one.get() == file_system; });
    if (at == wrapped_.end()) return;
    last = std::move(*at);
    wrapped_.erase(at);
  }
  cache_.load()->unwrap(last.get());
}

Result<std::shared_ptr<FileSystem>> Client::open_redis_queues(const nlohmann::json& parameters) const {
  if constexpr (feature::kRedis.built) {
    const Json name = parameters.value("service_name", Json(options_.config.cache.name_space));
    if (!name.is_string()) return fail(ErrorCode::config, "service_name must be a string");
    return std::make_shared<QueueFileSystem>(std::make_unique<redis::RedisQueueStore>(redis_, name.get<std::string>()));
  }
  return feature::kRedis.missing();
}

namespace {

// What the original leaves at the root of each backend, to tell plain ones from encrypted ones. A process that may not
// write there does without it.
Result<void> make_guard_file(FileSystem& file_system) {
  const Path guard = Path::parse("/" + std::string(kStorageGuardName)).value();
  if (file_system.stat(Context(), guard)) return {};
  Result<void> made = file_system.create(Context(), guard);
  const bool done_without =
      !made && (made.error().code == ErrorCode::already_exists || made.error().code == ErrorCode::read_only);
  return done_without ? Result<void>() : made;
}

}  // namespace

Answer<void> Client::mount(const std::string& type, const std::string& path, const nlohmann::json& parameters) {
  const std::string_view text = trimmed(path);
  if (has_dot_dot(text)) return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
  const auto at = Path::parse(text);
  if (!at) return std::unexpected(raised(at.error(), type, Call::other));
  for (const Mount& other : table_->mounts()) {
    if (other.path == *at) {
      return raise("AGFSMountPointExistsError", fmt::format("mount point already exists: {}", at->text()));
    }
  }
  const auto ignored = ignored_mount_options(type, parameters);
  if (!ignored) return std::unexpected(raised(ignored.error(), type, Call::other));
  const bool in_redis = type == "queuefs" && redis_ != nullptr && parameters.value("backend", Json()) == "cache";
  const Json given = parameters.value("durability", Json(options_.config.python.durability));
  const Result<Durability> durability = parse_durability(given.is_string() ? given.get<std::string>() : given.dump());
  if (!durability) return std::unexpected(raised(durability.error(), type, Call::other));
  auto backend = in_redis ? open_redis_queues(parameters) : open_plugin(type, parameters, wants_cache(), *durability);
  if (!backend) return std::unexpected(raised(backend.error(), type, Call::other));
  if (const auto held = check_durability((*backend)->traits(), *durability); !held) {
    if (parameters.contains("durability")) return std::unexpected(raised(held.error(), type, Call::other));
    if (!(*backend)->traits().durability_limit.empty()) warn(fmt::format("{}: {}", at->text(), held.error().message));
  }
  for (const std::string& warning : *ignored) warn(fmt::format("{}: {}", at->text(), warning));
  const bool control = (*backend)->traits().control;
  if (!control && options_.keys == nullptr) {
    for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
      if (!parameters.value(flag, false)) continue;
      return raise("AGFSConfigError", fmt::format("configuration error: '{}' is true, and the client has no key: give "
                                                  "its constructor the section encryption",
                                                  flag));
    }
  }
  const std::shared_ptr<FileSystem> storage = *backend;
  auto wrapped = wrap(type, *at, parameters, std::move(*backend));
  if (!wrapped) return std::unexpected(std::move(wrapped.error()));
  const FileSystem* const cached = wrapped->get();
  if (!control && options_.keys == nullptr) {
    if (auto made = make_guard_file(**wrapped); !made) {
      forget(cached);
      return std::unexpected(raised(made.error(), type, Call::write));
    }
  }
  auto shown = control ? Result<std::shared_ptr<FileSystem>>(std::move(*wrapped))
                       : with_encryption(std::move(*wrapped), *storage, options_.keys, *at);
  Result<void> mounted;
  if (shown) {
    // First, so that no call reaches the mount without lock files.
    const bool is_shared = !control && !storage->traits().process_local;
    if (is_shared) mounted = shared_backends_->mount(*at, storage);
    if (mounted) {
      mounted = table_->mount(*at, std::make_shared<StatsFileSystem>(std::move(*shown)));
      if (!mounted && is_shared) (void)shared_backends_->unmount(*at);
    }
  } else {
    mounted = std::unexpected(std::move(shown.error()));
  }
  if (mounted) {
    const ForkSafeLock lock(mutex_);
    backends_.push_back({at->text(), storage});
    return {};
  }
  forget(cached);
  return std::unexpected(raised(mounted.error(), type, Call::other));
}

Answer<void> Client::unmount(const std::string& path) {
  const auto at = Path::parse(trimmed(path));
  if (!at) return std::unexpected(raised(at.error(), "", Call::other));
  auto removed = table_->unmount(*at);
  if (!removed) return std::unexpected(raised(removed.error(), "", Call::other));
  (void)shared_backends_->unmount(*at);
  const FileSystem* cached = &static_cast<StatsFileSystem&>(**removed).inner();
  if (const auto* encrypted = dynamic_cast<const EncryptedFileSystem*>(cached)) cached = &encrypted->inner();
  forget(cached);
  const ForkSafeLock lock(mutex_);
  std::erase_if(backends_, [&](const MountedBackend& mounted) { return mounted.path == at->text(); });
  return {};
}

std::vector<std::pair<std::string, std::string>> Client::mounts() const {
  std::vector<std::pair<std::string, std::string>> out;
  for (const Mount& mount : table_->mounts()) {
    out.emplace_back(mount.path.text(), mount.file_system->traits().type);
  }
  return out;
}

Answer<void> Client::make_lock_dir(const std::string& path, const Place& place, bool is_dir) {
  if (place.mount.file_system == nullptr || place.mount.file_system->traits().control) return {};
  if (place.path == place.mount.path) return {};
  // For a directory its own name is a parent of the lock file.
  const auto inner = Path::parse(is_dir ? directory_lock_path(path) : path);
  if (!inner) return {};
  auto made = table_->ensure_parent_dirs(Context(), *inner, kDefaultDirMode);
  if (made || made.error().code != ErrorCode::not_a_directory) return {};
  const std::string dir = path.substr(0, path.rfind('/'));
  return raise("AGFSInternalError",
               fmt::format("lock I/O error: failed to create lock dir: lock I/O error: failed to create lock dir '{}': "
                           "already exists: {}",
                           dir, place.within().parent().text()));
}

Answer<LockRequest> Client::lock_request(std::string_view path, bool tree, bool for_taking) {
  std::string text(trimmed(path));
  while (text.size() > 1 && text.ends_with('/')) text.pop_back();
  if (!text.starts_with('/')) return raise("ValueError", "pathlock request.path must be an absolute path");
  Place place;
  if (auto located = locate(text, Call::other, place);
      !located && located.error().type != "AGFSMountPointNotFoundError") {
    return std::unexpected(located.error());
  }
  std::string own(place.path.text());
  if (options_.lock_provider == LockProvider::cache) return LockRequest{own, tree, own};
  // FileLeaseStore chooses the file and creates its directory once the lock is free.
  const FileLeaseStore* const files = lock_state().files;
  if (files != nullptr && files->is_shared(own)) return LockRequest{own, tree, lease_lock_path(own, tree)};
  bool is_dir = tree;
  if (place.mount.file_system != nullptr) {
    const auto info = place.mount.file_system->stat(Context(), place.within());
    is_dir = info ? info->is_dir() : tree;
  }
  if (for_taking) {
    if (auto made = make_lock_dir(own, place, is_dir); !made) return std::unexpected(std::move(made.error()));
  }
  return LockRequest{own, tree, lease_lock_path(own, is_dir)};
}

Answer<std::vector<MountStats>> Client::stats(const std::optional<std::string>& path) const {
  std::vector<Mount> wanted;
  if (path) {
    Place place;
    if (auto located = locate(*path, Call::other, place); !located) return std::unexpected(located.error());
    wanted.push_back(std::move(place.mount));
  } else {
    wanted = table_->mounts();
  }
  std::vector<MountStats> out;
  for (const Mount& mount : wanted) {
    const auto& counted = static_cast<const StatsFileSystem&>(*mount.file_system);
    out.push_back({mount.path.text(), mount.file_system->traits().type, counted.stats().snapshot()});
  }
  return out;
}

CacheReport Client::cache_report() const {
  const CacheLayer* const cache = cache_.load();
  return cache == nullptr ? CacheReport() : cache->report();
}

Answer<void> Client::invalidate(std::string_view path) {
  Place place;
  if (auto located = locate(path, Call::other, place); !located) return located;
  CacheLayer* const cache = cache_.load();
  if (cache == nullptr) return {};  // nothing but queues and the like is mounted
  auto done = cache->invalidate(place.path);
  if (!done) return std::unexpected(raised(done.error(), place.plugin(), Call::other));
  return {};
}

}  // namespace ragfs::openviking
