#include "ragfs/cli/session.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/openviking_locks.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/overlay.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs::cli {
namespace {
constexpr const char* kDefaultFile = "ragfs.yaml";
constexpr int64_t kSessionCloseTimeoutMs = 5'000;
Result<void> override_exclusive(Config& config, bool exclusive) {
  if (std::ranges::none_of(config.mounts, &MountConfig::supports_exclusive)) {
    return fail(ErrorCode::invalid_argument, "--exclusive: no mount is in S3 or in a database; remove the option");
  }
  if (exclusive && config.cache.shared) {
    return fail(ErrorCode::invalid_argument, "--exclusive has no effect with cache.shared; remove one of them");
  }
  for (MountConfig& mount : config.mounts) {
    if (mount.supports_exclusive()) mount.exclusive = exclusive;
  }
  return {};
}

bool needs_lock_files(const MountConfig& mount) {
  if (mount.local_dir.empty()) return false;
  const auto backend = LocalBackend::open({.root_dir = mount.local_dir});
  if (!backend) return false;  // the start reports it
  const BackendServices& services = (*backend)->services();
  return !services.local_root->is_local() && services.check_lock_files().has_value();
}

// The backend orders hosts with file locks, which stay on one host on some volumes, such as sshfs. Lock files do not.
void choose_default_locks(Config& config) {
  if (config.places.contains("storage.agfs.pathlock.provider")) return;
  if (std::ranges::any_of(config.mounts, needs_lock_files)) config.pathlock.provider = "filesystem";
}

// Takes the settings on which all users of a tree must agree from the module's file, because an ov.conf cannot hold
// them. Its other cache settings describe the module's own memory and disks.
Result<void> adopt_coordination_from_module(Config& config) {
  const char* const file = std::getenv("RAGFS_CONFIG");
  if (!config.is_ov_conf || file == nullptr || *file == '\0' || file == config.source) return {};
  const Result<Config> overlay = load_overlay(file, config.cache);
  if (!overlay) return fail(ErrorCode::config, "RAGFS_CONFIG: " + overlay.error().message);
  config.cache.shared = overlay->cache.shared;
  const RedisSection* server = overlay->cache.coordination_redis();
  if (server == nullptr) server = config.cache.coordination_redis();
  CoordinationSection coordination = overlay->cache.coordination;
  if (server != nullptr) coordination.redis = *server;
  config.cache.coordination = std::move(coordination);
  return {};
}

}  // namespace

Session::~Session() {
  if (instance_ == nullptr) return;
  if (!is_long_running_) {
    Progress progress(console_, "updating the backup:", /*total=*/0);
    Mirror::close(instance_->mirrors(), [&](uint64_t files) { progress.advance(files, /*bytes=*/0); });
  }
  const auto closed = instance_->close(Deadline::in_ms(kSessionCloseTimeoutMs));
  if (!closed) console_.warn("close", closed.error().text());
}

std::string Session::config_file() const {
  if (!options_.config_file.empty()) return options_.config_file;
  const char* from_environment = std::getenv("RAGFS_CONFIG");
  if (from_environment != nullptr && *from_environment != '\0') return from_environment;
  return ::access(kDefaultFile, F_OK) == 0 ? kDefaultFile : "";
}

std::string Session::source() const { return options_.root.empty() ? config_file() : describe_root(options_.root); }

std::string Session::server_url() const {
  const bool has_tree = in_shell_ || !options_.root.empty() || !options_.config_file.empty();
  const char* from_environment = std::getenv("RAGFS_SERVER");
  return options_.server.empty() && !has_tree && from_environment != nullptr ? from_environment : options_.server;
}

std::string Session::command_prefix() const {
  return program_ + (options_.root.empty() ? " --config " : " --root ") + quote_for_shell(source());
}

Result<Config> Session::load(MountsNeeded mounts) const {
  Result<Config> config = load_without_overrides(mounts);
  if (config) choose_default_locks(*config);
  if (config) RAGFS_RETURN_IF_ERROR(adopt_coordination_from_module(*config));
  if (config && !options_.log_format.empty()) config->log.format = options_.log_format;
  if (config && options_.exclusive) RAGFS_RETURN_IF_ERROR(override_exclusive(*config, *options_.exclusive));
  if (!config || options_.durability.empty()) return config;
  if (options_.durability != "none" && std::ranges::none_of(config->mounts, &MountConfig::is_persistent)) {
    return fail(
        ErrorCode::invalid_argument,
        fmt::format("--durability {}: every mount keeps its data in memory; remove the option", options_.durability));
  }
  for (MountConfig& mount : config->mounts) {
    if (mount.is_persistent()) mount.durability = options_.durability;
  }
  return config;
}

Result<Config> Session::load_without_overrides(MountsNeeded mounts) const {
  if (!options_.root.empty()) return root_config(options_.root, options_.cache);
  const std::string name = config_file();
  if (name.empty()) {
    return fail(ErrorCode::invalid_argument,
                "no configuration found; use --root DIR or --config FILE, set RAGFS_CONFIG, or create ./ragfs.yaml");
  }
  std::error_code ignored;
  if (!piped_config_ && std::filesystem::is_fifo(name, ignored)) piped_config_ = load_config(name, mounts);
  return piped_config_ ? *piped_config_ : load_config(name, mounts);
}

Result<Instance*> Session::instance(const std::function<void(Config&)>& prepare) {
  if (instance_ != nullptr) return instance_.get();
  RAGFS_ASSIGN_OR_RETURN(auto config, load());
  if (!options_.cache.directory.empty()) {
    const std::string& directory = config.cache.embedded.disk.directories.front();
    std::error_code error;
    if (std::filesystem::create_directories(directory, error)) {
      std::filesystem::permissions(directory, std::filesystem::perms::owner_all, error);
    }
    if (error) return fail(ErrorCode::invalid_argument, fmt::format("--cache-dir {}: {}", directory, error.message()));
  }
  config.is_long_running = in_shell_ || is_long_running_;
  // A single command would exit before it could use a prefetch.
  if (!config.is_long_running && !config.cache.prefetch.enabled) config.cache.prefetch.enabled = false;
  config.cache.waits_for_engine = waits_for_engine_;
  if (options_.timeout_s > 0 && !is_long_running_) config.pathlock.lock_timeout_secs = options_.timeout_s;
  if (prepare) prepare(config);
  // A configuration file can choose its path locks, but --root cannot.
  const auto foreign_locks = options_.root.empty() ? nullptr : openviking_locks(config);
  RAGFS_ASSIGN_OR_RETURN(instance_, Instance::open(config, mirror_start_, foreign_locks));
  return instance_.get();
}

Result<const Admin*> Session::admin() {
  RAGFS_ASSIGN_OR_RETURN(Instance * opened, instance());
  if (admin_ == nullptr) admin_ = std::make_unique<Admin>(*opened);
  return admin_.get();
}

void Session::report_config_warnings(std::string_view command) {
  if (std::exchange(warnings_reported_, true)) return;
  for (const std::string& warning : instance_->config().warnings) console_.warn(command, warning);
}

Context Session::context() const {
  Context context;
  if (options_.timeout_s > 0) context.deadline = Deadline::in_ms(std::llround(options_.timeout_s * 1000));
  context.bypass.cache = options_.bypass_cache;
  context.cancellation = &stop_flag();
  return context;
}

}  // namespace ragfs::cli
