#include "openviking/client/client_mounts.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "openviking/client/ignored_options.h"
#include "openviking/client/module_log.h"
#include "openviking/client/mount_parameters.h"
#include "ragfs/encryption/encrypted_file_system.h"

namespace ragfs::openviking {
namespace {

// Upstream creates this file at the root of each backend, to distinguish plain storage from encrypted storage. A
// process that cannot write there continues without it.
Result<void> make_guard_file(FileSystem& file_system) {
  const Path guard = Path::parse("/" + std::string(kStorageGuardName)).value();
  if (file_system.stat(Context(), guard)) return {};
  Result<void> made = file_system.create(Context(), guard);
  const bool is_harmless =
      !made && (made.error().code == ErrorCode::already_exists || made.error().code == ErrorCode::read_only);
  return is_harmless ? Result<void>() : made;
}

}  // namespace

std::unexpected<Raised> provider_init_error(const std::string& text) {
  return raise("RuntimeError", "Failed to build RAGFS stack: configuration error: cache provider init failed: " + text);
}

ClientMounts::ClientMounts(Instance& instance, const Options& options)
    : instance_(instance),
      resolver_(instance.table()),
      encrypts_(options.keys != nullptr),
      has_redis_(options.redis.has_value()),
      caches_(options.cache_on && options.config.cache.provider != "disabled") {}

Result<OpenedMount> ClientMounts::open(MountConfig& config, const nlohmann::json& parameters) const {
  const auto ignored = ignored_mount_options(config.type, parameters);
  if (!ignored) return std::unexpected(ignored.error());
  const nlohmann::json given = parameters.value("durability", nlohmann::json(instance_.config().python.durability));
  config.durability = given.is_string() ? given.get<std::string>() : given.dump();
  const Result<Durability> durability = parse_durability(config.durability);
  if (!durability) return std::unexpected(durability.error());
  if (auto parsed = parse_mount_parameters(parameters, has_redis_, config); !parsed) {
    return std::unexpected(std::move(parsed.error()));
  }
  auto backend = instance_.open_backend(config);
  if (!backend) return std::unexpected(std::move(backend.error()));
  const FileSystemTraits& traits = (*backend)->traits();
  if (const auto held = check_durability(traits, *durability); !held) {
    if (parameters.contains("durability")) return std::unexpected(held.error());
    if (!traits.durability_limit.empty()) warn(fmt::format("{}: {}", config.path, held.error().message));
  }
  for (const std::string& warning : *ignored) warn(fmt::format("{}: {}", config.path, warning));
  return OpenedMount{&config, *std::move(backend), IdentityLocation()};
}

Answer<void> ClientMounts::attach(const OpenedMount& mount) {
  std::vector<std::string> warnings;
  if (auto started = instance_.start_cache(mount, chosen_log(), warnings); !started) {
    return provider_init_error(started.error().text());
  }
  for (const std::string& warning : warnings) warn(warning);

  Call failed_call = Call::other;
  AttachOptions options;
  options.invalidate = true;
  if (!encrypts_) {
    options.prepare = [&](FileSystem& storage) {
      Result<void> made = make_guard_file(storage);
      if (!made) failed_call = Call::write;
      return made;
    };
  }
  AttachReport report;
  const Result<void> attached = instance_.attach(mount, options, report);
  // With `shared`, other writers are expected.
  if (mount.config->cache && (!report.cached || !instance_.config().cache.shared)) {
    for (const std::string& warning : report.warnings) warn(warning);
  }
  if (!attached) return std::unexpected(raised(attached.error(), mount.config->type, failed_call));
  return {};
}

Answer<void> ClientMounts::mount(const std::string& type, const std::string& path, const nlohmann::json& parameters) {
  const std::string_view text = trim_path(path);
  if (has_dot_dot(text)) return raise("AGFSInvalidPathError", fmt::format("invalid path: {}", text));
  const auto at = Path::parse(text);
  if (!at) return std::unexpected(raised(at.error(), type, Call::other));
  for (const Mount& other : instance_.table().mounts()) {
    if (other.path == *at) {
      return raise("AGFSMountPointExistsError", fmt::format("mount point already exists: {}", at->text()));
    }
  }
  MountConfig config;
  config.path = at->text();
  config.type = type;
  config.cache = caches_;
  const Result<OpenedMount> opened = open(config, parameters);
  if (!opened) return std::unexpected(raised(opened.error(), type, Call::other));
  if (!opened->backend->traits().control && !encrypts_) {
    for (const char* flag : {"server_encryption_enabled", "primary_encryption_enabled"}) {
      if (!parameters.value(flag, false)) continue;
      return raise("AGFSConfigError", fmt::format("configuration error: '{}' is true, and the client has no key: give "
                                                  "its constructor the section encryption",
                                                  flag));
    }
  }
  return attach(*opened);
}

Answer<void> ClientMounts::unmount(const std::string& path) {
  const auto at = Path::parse(trim_path(path));
  if (!at) return std::unexpected(raised(at.error(), "", Call::other));
  if (auto done = instance_.unmount(*at); !done) return std::unexpected(raised(done.error(), "", Call::other));
  return {};
}

std::vector<std::pair<std::string, std::string>> ClientMounts::list() const {
  std::vector<std::pair<std::string, std::string>> out;
  for (const Mount& mount : instance_.table().mounts()) {
    out.emplace_back(mount.path.text(), mount.file_system->traits().type);
  }
  return out;
}

Answer<std::vector<MountOperations>> ClientMounts::stats(const std::optional<std::string>& path) const {
  if (!path) return instance_.operations();
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(*path, Call::other, at); !resolved) return std::unexpected(resolved.error());
  return std::vector<MountOperations>{operations_of(at.mount)};
}

Answer<void> ClientMounts::invalidate(std::string_view path) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::other, at); !resolved) return resolved;
  // Also with this client's cache off: another client of the process may cache the same files.
  CacheLayer* const cache = instance_.cache();
  if (cache == nullptr) return {};  // only control backends are mounted
  return to_answer(cache->invalidate(at.path), at, Call::other);
}

}  // namespace ragfs::openviking
