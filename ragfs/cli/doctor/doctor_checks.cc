#include "ragfs/cli/doctor/doctor_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <set>

#include "ragfs/base/features.h"
#include "ragfs/base/memory_limit.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/commands/backup_databases.h"
#include "ragfs/cli/doctor/module_probe.h"
#include "ragfs/cli/doctor/queue_format.h"
#include "ragfs/cli/doctor/replica_state.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/clock.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/node.h"
#include "ragfs/config/overlay.h"
#include "ragfs/coordination/redis/redis_log.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/runtime/health/health_probe.h"
#include "ragfs/runtime/health/health_rules.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/lock_advice.h"
#include "ragfs/runtime/setup/private_files.h"
#include "ragfs/runtime/setup/provider_descriptor.h"
#include "ragfs/server/http_server.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kCheckTimeoutMs = 5'000;

Finding failure_finding(std::string subject, const Error& error, std::string hint = "") {
  return {std::move(subject), error.text(), std::move(hint), exit_code_of(error.code)};
}

std::string caching_text(const CacheReport& cache, const MountStatus& mount) {
  const auto found = std::ranges::find(cache.mounts, mount.path, &CacheMountReport::path);
  if (found == cache.mounts.end() || !found->coordination) return "not cached";
  return fmt::format("cached, coordination mode {}", mode_name(found->coordination->mode));
}

// Returns the time of the fastest of a few probes, so that one pause of this machine does not count. 0 after a failure.
int64_t measure_round_trip_ns(const MountStatus& mount) {
  constexpr int kMaxProbes = 4;
  int64_t fastest_ns = INT64_MAX;
  for (int probe = 0; probe < kMaxProbes && fastest_ns >= kSlowRoundTripNs; ++probe) {
    const int64_t start_ns = Clock::system().monotonic_ns();
    if (!backend_check(mount.backend)(Deadline::in_ms(kCheckTimeoutMs))) return 0;
    fastest_ns = std::min(fastest_ns, Clock::system().monotonic_ns() - start_ns);
  }
  return fastest_ns;
}

Finding check_mount(Instance& instance, const CacheReport& cache, const MountStatus& mount) {
  const std::string subject = "mount " + mount.path;
  const auto path = Path::parse(mount.path);
  if (!path) return failure_finding(subject, path.error());
  Context context;
  context.deadline = Deadline::in_ms(kCheckTimeoutMs);
  context.bypass.cache = true;
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto entries = instance.fs().read_dir(context, *path);
  if (!entries) return failure_finding(subject, entries.error(), mount.storage.hint(entries.error().code));
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  if (mount.storage.probe_checks_writes) {
    const Result<void> probed = backend_check(mount.backend)(Deadline::in_ms(kCheckTimeoutMs));
    if (!probed) return finding_of(mount_health(mount, cache, probed.error(), {}));
  }
  if (elapsed_ns >= kSlowRoundTripNs) {
    const ComponentHealth health = mount_health(mount, cache, {}, {.round_trip_ns = measure_round_trip_ns(mount)});
    if (health.is_slow()) return finding_of(health);
  }
  return {subject, fmt::format("{}{}{} responds in {}: {}; {}", mount.type, mount.detail.empty() ? "" : " ",
                               mount.detail, format_duration(elapsed_ns),
                               format_quantity(entries->size(), "entry", "entries"), caching_text(cache, mount))};
}

Finding check_mirror(Mirror& mirror) {
  const BackupStatus backup = mirror.status();
  const std::string subject = fmt::format("backup {}:{}", backup.mount, backup.name);
  const Result<void> checked = mirror.check({.deadline = Deadline::in_ms(kCheckTimeoutMs)}, OnOutage::fail);
  if (!checked) return {subject, checked.error().message, "", ExitCode::io};
  if (const Result<void> is_private = mirror.check_privacy(); !is_private) {
    return Finding::warning(subject, is_private.error().message);
  }
  return {subject, fmt::format("{} {} accepts this primary", backup.type, backup.detail)};
}

void check_database_copies(Mirror& mirror, const OvWorkspace& workspace, std::vector<Finding>& findings) {
  const std::string subject = fmt::format("databases in backup {}", mirror.options().name);
  const auto compared = compare_databases({.deadline = Deadline::in_ms(3 * kCheckTimeoutMs)}, mirror, workspace);
  if (!compared) return findings.push_back(failure_finding(subject, compared.error()));
  for (const DatabaseFinding& database : *compared) {
    if (!database.refusal.empty()) {
      findings.push_back({subject, database.refusal, "", ExitCode::io});
    } else if (database.difference.empty()) {
      findings.push_back({subject, database.file + " equals its copy"});
    } else {
      findings.push_back(Finding::warning(subject,
                                          fmt::format("the copy of {} is {}", database.file, database.difference),
                                          "if that persists, run `ragfs backup verify --repair`"));
    }
  }
}

void check_mirrors(const Instance& instance, std::vector<Finding>& findings) {
  if (instance.mirrors().empty()) return;
  const Result<OvWorkspace> workspace = ov_workspace(instance.config());  // check_backup_scope() reports an error
  for (const auto& mirror : instance.mirrors()) {
    findings.push_back(check_mirror(*mirror));
    if (findings.back().passed() && workspace) check_database_copies(*mirror, *workspace, findings);
  }
}

void check_backup_scope(const Config& config, std::vector<Finding>& findings) {
  if (config.mounts.empty() || config.mounts[0].backups.empty()) return;
  const Result<OvWorkspace> workspace = ov_workspace(config);
  if (!workspace) return findings.push_back(failure_finding("backups", workspace.error()));
  findings.push_back({"backups", describe_outside_backup(*workspace), "keep these another way, or create them again"});
}

// Stores, reads and erases a test value. Returns the name and version of the engine, if the provider reports them.
Result<std::string> try_provider(CacheProvider& provider, Deadline deadline) {
  // A provider with an engine reports the engine's version as the label of the metric `engine_info`.
  std::string engine_info;
  for (const ProviderMetric& metric : provider.metrics()) {
    if (metric.name == "engine_info" && !metric.labels.empty()) engine_info = metric.labels.front().second;
  }
  const CacheKey key(fmt::format("doctor:{:016x}", random_u64()));
  const std::string value(4096, 'v');
  RAGFS_RETURN_IF_ERROR(provider.put(key, {"", value}, {.ttl_ms = 60'000}, deadline));
  const GetResult stored = provider.get(key, deadline);
  RAGFS_RETURN_IF_ERROR(stored);
  if (!stored->has_value() || (*stored)->view() != value) {
    return fail(ErrorCode::invalid_data, "the provider did not return the test value that was just stored");
  }
  RAGFS_RETURN_IF_ERROR(provider.erase(key, deadline));
  return engine_info;
}

Finding check_provider(Instance& instance) {
  const CacheReport report = instance.cache_report();
  if (!report.configured) return {"cache", "no mount has a cache"};
  CacheProvider& provider = instance.cache()->provider();
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto health = provider.health(Deadline::in_ms(kCheckTimeoutMs));
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  const auto round_trip =
      health ? try_provider(provider, Deadline::in_ms(kCheckTimeoutMs)) : std::unexpected(health.error());
  if (!round_trip) {
    const std::string& name = instance.config().cache.provider;
    return {"cache provider " + name, round_trip.error().text(), std::string(provider_descriptor(name).failure_hint),
            ExitCode::cache};
  }
  return {"cache provider " + report.provider,
          fmt::format("works, responds in {}; a value was stored and read back{}{}", format_duration(elapsed_ns),
                      round_trip->empty() ? "" : "; ", *round_trip)};
}

// Opens each backend separately, because Instance::open() stops at the first failure. Returns whether all opened.
bool check_backends(const Config& config, std::vector<Finding>& findings) {
  const size_t before = findings.size();
  for (const MountConfig& mount : config.mounts) {
    if (const auto opened = open_backend(mount, config.cache); !opened) {
      findings.push_back(failure_finding(fmt::format("mount {} ({})", mount.path, mount.type), opened.error(),
                                         storage_profile(mount).hint(opened.error().code)));
    }
  }
  return findings.size() == before;
}

void check_disks(const Instance& instance, std::vector<Finding>& findings) {
  for (const ProviderDisk& disk : instance.cache_report().disks) {
    // The provider's warnings cover a drained disk, and one that belongs to a running server.
    const ComponentHealth health = disk_health(disk, instance.config().cache.provider);
    if (disk.is_used_elsewhere || !health.is_problem()) continue;
    const bool is_open = disk.state == ProviderDisk::State::serving;
    findings.push_back({health.subject(), health.cause(),
                        is_open ? health.hint : "mount or replace the disk, or remove it from the configuration",
                        ExitCode::cache});
  }
}

// Memory is reserved lazily, so a cache that is too large starts, and gets the process killed when it has filled.
void check_memory(const CacheConfig& cache, std::vector<Finding>& findings) {
  const uint64_t limit_bytes = memory_limit_bytes();
  const auto [bytes, keys] = provider_descriptor(cache.provider).memory(cache);
  if (bytes < limit_bytes) return;
  findings.push_back({"cache memory",
                      fmt::format("the cache may use {}, but this machine or cgroup allows only {}",
                                  format_bytes(bytes), format_bytes(limit_bytes)),
                      fmt::format("lower {}, or raise the memory limit", keys), ExitCode::config});
}

// Returns false if the cache cannot be opened.
bool check_cache_settings(const Config& config, std::vector<Finding>& findings) {
  if (!enables_cache(config.cache)) return true;
  check_memory(config.cache, findings);
  return std::ranges::all_of(config.mounts, [&](const MountConfig& mount) {
    const Result<void> apart = check_cache_not_served(config.cache, mount);
    if (!apart) findings.push_back(failure_finding("cache disk", apart.error()));
    return apart.has_value();
  });
}

// Runs the start-up of the HTTP server. It uses an instance without mounts, so it does not depend on the other checks.
void check_server_start([[maybe_unused]] const Config& config, [[maybe_unused]] bool is_served,
                        [[maybe_unused]] std::vector<Finding>& findings) {
  if constexpr (feature::kServer.built) {
    Config without_locks = config;
    without_locks.pathlock = {};
    const auto log = Log::open(LogConfig());
    if (!log) return findings.push_back(failure_finding("server", log.error()));
    const auto instance = Instance::create(std::move(without_locks), nullptr, nullptr, *log);
    if (!instance) return findings.push_back(failure_finding("server", instance.error()));
    const Result<void> started = server::HttpServer::check(**instance, config.server);
    if (started) return findings.push_back({"server", "can start at " + config.server.address});
    if (started.error().sys_errno != EADDRINUSE) {
      return findings.push_back(
          failure_finding("server", started.error(), "`serve` does not start until this is fixed"));
    }
    const std::string in_use = config.server.address + " is in use";
    if (is_served) return findings.push_back({"server", "the settings are valid; " + in_use});
    // Without a `server` section, the user may not want a server, or gives its address on the command line.
    if (config.server == ServerConfig()) return findings.push_back({"server", in_use + "; `serve` needs --address"});
    findings.push_back({"server", started.error().message,
                        "to check a server that is running there, use `doctor --server URL`", ExitCode::conflict});
  }
}

// Polls a log that does not exist. Unlike a ping, that runs the log's script on a primary, and it changes nothing.
void check_coordination_redis([[maybe_unused]] Instance& instance, [[maybe_unused]] std::vector<Finding>& findings) {
  if constexpr (feature::kRedis.built) {
    const RedisSection* const server = instance.config().cache.coordination_redis();
    const auto may_span_hosts = [](const MountStatus& mount) { return mount.storage.may_span_hosts; };
    if (server == nullptr || std::ranges::none_of(instance.mounts(), may_span_hosts)) return;
    CacheConfig settings;
    settings.redis = *server;
    settings.redis.read_from_replica = false;
    const auto client = open_shared_redis_client(settings);
    if (!client) return findings.push_back(failure_finding("coordination Redis", client.error()));
    const auto log = open_redis_log(*client, server->key_prefix, /*tree_hash=*/0, "doctor",
                                    Deadline::in_ms(kCheckTimeoutMs), kCheckTimeoutMs);
    if (log || log.error().code == ErrorCode::not_found) return findings.push_back({"coordination Redis", "works"});
    if (log.error().code == ErrorCode::not_supported) {
      return findings.push_back({"coordination Redis", log.error().message,
                                 "see \"Managed and restricted servers\" in docs/guides/redis.md", ExitCode::cache});
    }
    findings.push_back({"coordination Redis", log.error().text(),
                        "check that the server of cache.coordination.redis is running, and its password and ACL",
                        ExitCode::cache});
  }
}

void check_redis_eviction([[maybe_unused]] Instance& instance, [[maybe_unused]] std::vector<Finding>& findings) {
  if constexpr (feature::kRedis.built) {
    const Config& config = instance.config();
    std::vector<RedisSection> servers;
    if (has_queues_or_locks_in_redis(config)) servers.push_back(config.cache.redis);
    if (config.pathlock.redis) servers.push_back(*config.pathlock.redis);
    const std::optional<OvQueues> queues = ov_queues(config);
    if (queues && queues->provider && provider_descriptor(queues->provider->provider).uses_redis_server) {
      servers.push_back(queues->provider->redis);
    }
    std::set<std::vector<std::string>> checked;
    // The warnings of a provider in Redis already cover that server.
    if (instance.is_caching() && provider_descriptor(config.cache.provider).uses_redis_server) {
      checked.insert(config.cache.redis.endpoints);
    }
    for (const RedisSection& server : servers) {
      if (!checked.insert(server.endpoints).second) continue;
      CacheConfig settings;
      settings.redis = server;
      const auto client = open_shared_redis_client(settings);
      if (!client) continue;  // the other checks report it
      for (const std::string& warning : (*client)->eviction_warnings(Deadline::in_ms(kCheckTimeoutMs))) {
        findings.push_back(Finding::warning("queues and locks", warning));
      }
    }
  }
}

void check_storage_conditions(Instance& instance, std::vector<Finding>& findings) {
  for (const MountedBackend& mounted : instance.backends()) {
    const auto& describe = mounted.backend->services().describe_conditions;
    if (!describe) continue;
    const Result<std::string> text = describe({.deadline = Deadline::in_ms(3 * kCheckTimeoutMs)});
    if (text && text->empty()) continue;
    if (!text && text.error().code == ErrorCode::read_only) {
      findings.push_back({"proxy of " + mounted.path, text.error().message, "", ExitCode::config});
      continue;
    }
    Finding finding{"conditions of " + mounted.path, text ? *text : "not tested: " + text.error().message};
    // Read-only credentials cannot test the conditions, and do not need them.
    finding.is_warning = !text && text.error().code != ErrorCode::permission_denied;
    findings.push_back(std::move(finding));
  }
}

// Only the operator knows how many processes use the storage, so this is advice and no warning.
void recommend_lock_provider(Instance& instance, std::vector<Finding>& findings) {
  for (const MountStatus& mount : instance.mounts()) {
    if (const auto advice = lock_provider_advice(instance.config(), mount.storage)) {
      return findings.push_back({"path locks", advice->cost, advice->action});
    }
  }
}

void check_instance(Instance& instance, std::vector<Finding>& findings) {
  const CacheReport cache = instance.cache_report();  // only once, because it covers all mounts
  for (const MountStatus& mount : instance.mounts()) findings.push_back(check_mount(instance, cache, mount));
  check_mirrors(instance, findings);
  for (const std::string& warning : instance.warnings()) {
    if (std::ranges::count(instance.config().warnings, warning) > 0) continue;
    findings.push_back(Finding::warning("start", warning));
  }
  for (const std::string& warning : instance.backend_warnings()) findings.push_back(Finding::warning("mount", warning));
  check_storage_conditions(instance, findings);
  recommend_lock_provider(instance, findings);
  if (instance.lock_server() != nullptr) {
    const Result<void> reached = redis_check(instance.lock_server())(Deadline::in_ms(kCheckTimeoutMs));
    findings.push_back(finding_of(lock_server_health(reached ? std::optional<Error>() : reached.error())));
  }
  check_coordination_redis(instance, findings);
  check_redis_eviction(instance, findings);
  findings.push_back(check_provider(instance));
  if (!findings.back().passed() || !instance.is_caching()) return;
  for (const std::string& warning : instance.cache()->provider().warnings(Deadline::in_ms(kCheckTimeoutMs))) {
    findings.push_back(Finding::warning("cache provider", warning));
  }
  check_disks(instance, findings);
}

void check_new_instance(Config config, std::vector<Finding>& findings) {
  config.cache.waits_for_engine = true;  // a slow engine is not a broken one
  const auto instance = Instance::open(config, MirrorStart::with_first_write);
  if (!instance) return findings.push_back(failure_finding("start", instance.error()));
  check_instance(**instance, findings);
}

Finding check_module(const std::string& ov_conf) {
  const Result<LoadedModule> module = probe_openviking(ov_conf);
  if (!module && module.error().code == ErrorCode::not_found) {
    return Finding::warning("module", fmt::format("unknown, because {}", module.error().message));
  }
  if (!module) return {"module", module.error().message, "", ExitCode::config};
  if (module->stops) return {"module", module->version_problem, "", ExitCode::config};
  if (!module->version_problem.empty()) return Finding::warning("module", module->version_problem);
  const std::string openviking = fmt::format("OpenViking {} ({})", module->openviking_version, module->python);
  if (!module->ragfs_version.empty()) {
    return {"module", fmt::format("{} will load RAGFS {} from {}; {}", openviking, module->ragfs_version, module->file,
                                  module->borrowed)};
  }
  const std::string install = fmt::format("run `{}` in the source directory of RAGFS", install_command(*module));
  if (module->import_error.empty()) {
    return Finding::warning("module",
                            fmt::format("{} will load its own module; to replace it, {}", openviking, install));
  }
  return {"module",
          fmt::format("{} will load its own module, because the installed one cannot be imported: {}", openviking,
                      module->import_error),
          "install the missing library, or " + install, ExitCode::config};
}

// Applies RAGFS_CONFIG to the cache, as the Python module does. Returns false if that file is invalid.
bool apply_overlay(Config& config, std::vector<Finding>& findings) {
  const Result<std::optional<Config>> file = load_module_file(config);
  if (file && !*file) return true;
  Result<Config> merged = file ? with_module_settings(config) : std::unexpected(file.error());
  if (!merged) {
    findings.push_back(failure_finding("RAGFS_CONFIG", merged.error()));
    return false;
  }
  findings.push_back({"RAGFS_CONFIG", fmt::format("{} is valid and takes precedence", (*file)->source)});
  for (const std::string& warning : (*file)->warnings) findings.push_back(Finding::warning("RAGFS_CONFIG", warning));
  config.cache = std::move(merged->cache);
  return true;
}

// Removes the storage of an ov.conf that this program cannot open, so that the cache can still be checked.
void skip_unavailable_storage(Config& config, std::vector<Finding>& findings) {
  std::error_code error;
  const auto is_missing = [&](const std::string& path) {
    return !path.empty() && !std::filesystem::exists(path, error) && !error;
  };
  std::string reason;
  if (!config.encryption.key_service.empty()) {
    reason = "only OpenViking can fetch the root key from " + config.encryption.key_service;
  } else if (is_missing(config.mounts[0].local_dir)) {
    reason = fmt::format("OpenViking will create {} when it starts", config.mounts[0].local_dir);
  } else if (is_missing(config.encryption.root_key_file)) {
    reason = fmt::format("OpenViking will create a new root key in {}", config.encryption.root_key_file);
  } else {
    return;
  }
  findings.push_back({"storage", "not checked, because " + reason});
  config.mounts.clear();
  config.mounts_come_later = true;
  config.encryption = {};
}

// Names the place that each null prefix selects. The later checks report a search that fails.
void report_null_prefixes(const Config& config, std::vector<Finding>& findings) {
  const auto report = [&](const std::string& subject, MountConfig storage) {
    storage.waits_for_outages = false;
    const std::string place = resolve_null_prefix(storage).value_or("");
    if (!place.empty()) findings.push_back({subject, place});
  };
  for (const MountConfig& mount : config.mounts) {
    report("mount " + mount.path, mount);
    for (const MountConfig& backup : mount.backups)
      report(fmt::format("backup {}:{}", mount.path, backup.name), backup);
  }
}

void leave_out_served_disks(const Serving& serving, CacheConfig& cache) {
  const auto is_served = [&](const std::string& directory) { return std::ranges::count(serving.disks, directory) > 0; };
  DiskSection& disk = cache.embedded.disk;
  if (std::erase_if(disk.directories, is_served) > 0 && disk.directories.empty()) disk = {};
}

void check_openviking_storage(Config config, const Serving& serving, std::vector<Finding>& findings) {
  if (!apply_overlay(config, findings) || !check_cache_settings(config, findings)) return;
  leave_out_served_disks(serving, config.cache);
  report_null_prefixes(config, findings);
  skip_unavailable_storage(config, findings);
  if (check_backends(config, findings)) check_new_instance(config, findings);
}

// Also true if the file is invalid.
bool uses_ov_conf(Session& session) {
  if (!session.options().root.empty()) return false;
  std::error_code error;
  if (!std::filesystem::is_regular_file(session.source(), error)) return false;  // a pipe can be read only once
  const Result<std::string> text = read_config_text(session.source());
  return text && is_json_document(*text);
}

}  // namespace

std::vector<Finding> run_checks(Session& session, const Serving& serving) {
  std::vector<Finding> findings;
  const bool for_openviking = uses_ov_conf(session);
  if (for_openviking) findings.push_back(check_module(session.source()));
  const auto config = session.load();
  if (!config) {
    findings.push_back(failure_finding("configuration", config.error(), std::string(hint_for(config.error().code))));
    return findings;
  }
  findings.push_back({"configuration", session.source() + " is valid"});
  for (const std::string& warning : config->warnings) {
    findings.push_back(Finding::warning("configuration", warning));
  }
  if (for_openviking) {
    check_openviking_storage(*config, serving, findings);
    check_backup_scope(*config, findings);
    if (std::optional<Finding> queues = check_queue_format(*config)) findings.push_back(*std::move(queues));
    if (std::optional<Finding> replicas = check_replica_state(*config)) findings.push_back(*std::move(replicas));
    return findings;
  }
  check_server_start(*config, serving.is_served, findings);
  const bool may_open_cache = check_cache_settings(*config, findings);
  if (!check_backends(*config, findings) || !may_open_cache) return findings;
  session.set_long_running();  // so that the directory watcher is checked too
  session.set_waits_for_engine();
  const Result<Instance*> instance =
      session.instance([&](Config& opened) { leave_out_served_disks(serving, opened.cache); });
  if (instance) check_instance(**instance, findings);
  if (!instance) findings.push_back(failure_finding("start", instance.error()));
  return findings;
}

Finding finding_of(const ComponentHealth& component) {
  if (component.is_slow()) return Finding::warning(component.subject(), component.cause(), component.hint);
  if (component.state == HealthState::ok && !component.hint.empty()) {
    return Finding::warning(component.subject(), "some cached reads wait for the backend", component.hint);
  }
  if (component.state == HealthState::ok) {
    return {component.subject(),
            component.coordination.empty() ? "works" : "works; coordination mode " + component.coordination};
  }
  if (component.state == HealthState::degraded && component.degradation != Degradation::failing_writes) {
    return Finding::warning(component.subject(), component.cause(), component.hint);
  }
  const bool is_storage = component.kind == ComponentKind::mount || component.kind == ComponentKind::backup;
  const ExitCode code = is_storage ? ExitCode::io : ExitCode::cache;
  return {component.subject(), component.cause(), component.hint, code};
}

}  // namespace ragfs::cli
