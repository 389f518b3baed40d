#include "ragfs/runtime/admin/admin.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/config/field_text.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/admin/admin_reports.h"
#include "ragfs/runtime/caching/upstream_cache.h"
#include "ragfs/runtime/health/health_monitor.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/openviking_finder.h"

namespace ragfs {
namespace {

constexpr int64_t kDefaultHotKeys = 20;
constexpr int64_t kMaxGraceMs = 3'600'000;
constexpr int64_t kDrainWaitMs = 2'000;  // per call, so that a long grace period does not occupy a thread
constexpr int64_t kHealthWaitMs = 5'000;
constexpr int64_t kDiskTestWaitMs = 7'000;  // longer than a disk may hang before it is suspended
constexpr int64_t kLookupTimeoutMs = 2'000;
constexpr int64_t kFlushTimeoutMs = 10'000;  // unless the caller has a deadline

// One call of an operation. The accessors fail with invalid_argument and name the argument.
struct AdminCall {
  Instance& instance;
  const Json& arguments;
  const Context& ctx;
  HostDetails details;
  const FuseReports& fuse;

  CacheManager& cache() const { return *instance.cache(); }  // Admin::call() has checked it

  Result<std::string> text(const std::string& name) const {
    const auto found = arguments.find(name);
    if (found == arguments.end()) return fail(ErrorCode::invalid_argument, name + " is missing");
    if (!found->is_string()) return fail(ErrorCode::invalid_argument, name + " must be a string");
    if (found->get<std::string>().empty()) return fail(ErrorCode::invalid_argument, name + " must not be empty");
    return found->get<std::string>();
  }

  Result<Path> path() const {
    const auto value = text("path");
    return value ? Path::parse(*value) : std::unexpected(value.error());
  }

  Result<int64_t> integer(const std::string& name, int64_t min, int64_t max, int64_t default_value) const {
    const auto found = arguments.find(name);
    if (found == arguments.end()) return default_value;
    // An unsigned value above INT64_MAX converts to a negative one, and no minimum is negative.
    if (found->is_number_integer() && found->get<int64_t>() >= min && found->get<int64_t>() <= max) {
      return found->get<int64_t>();
    }
    return fail(ErrorCode::invalid_argument, fmt::format("{} must be an integer from {} to {}", name, min, max));
  }

  Deadline flush_deadline() const { return ctx.deadline.is_never() ? Deadline::in_ms(kFlushTimeoutMs) : ctx.deadline; }
};

Result<Json> reply_if_done(const Result<void>& done, std::string_view message) {
  RAGFS_RETURN_IF_ERROR(done);
  return Json{{"message", message}};
}

Result<Json> admin_health(const AdminCall& call) {
  if (call.instance.is_caching()) {
    call.cache().provider().test_disks(Deadline::earlier(call.ctx.deadline, Deadline::in_ms(kDiskTestWaitMs)));
  }
  const Deadline until = Deadline::earlier(call.ctx.deadline, Deadline::in_ms(with_slack(kHealthWaitMs)));
  HealthReport report = call.instance.health().check_now(until);
  if (call.fuse.health) report.components.push_back(call.fuse.health());
  return Json{{"components", components_json(report)}};
}

Result<Json> admin_stats(const AdminCall& call) { return cache_stats_json(call.instance, call.details); }

Json borrowed_locks_json(BorrowedLockStatus& status) {
  const BorrowedLockFigures figures = status.figures();
  Json conflicts = Json::array();
  for (const LockConflict& conflict : figures.conflicts) {
    conflicts.push_back(
        {{"lock_path", conflict.lock_path}, {"kind", conflict.tree ? "tree" : "exact"}, {"owner", conflict.owner}});
  }
  Json json = {{"active", figures.active},
               {"waiting", figures.waits.waiting},
               {"refused", figures.refused},
               {"stale_removed", figures.stale_removed},
               {"conflicts", std::move(conflicts)}};
  if (status.has_server()) json["server"] = status.server();
  return json;
}

Result<Json> admin_locks(const AdminCall& call) {
  Json list = Json::array();
  for (const ListedLock& lock : call.instance.locks().list()) {
    list.push_back({{"path", lock.path}, {"tree", lock.tree}, {"owner", lock.owner}, {"held_ms", *lock.held_ms}});
    if (!lock.holders.empty()) list.back()["holders"] = lock.holders;
  }
  Json reply{{"locks", std::move(list)}};
  if (const auto& borrowed = call.instance.locks().borrowed()) reply["borrowed"] = borrowed_locks_json(*borrowed);
  return reply;
}

Result<Json> admin_config(const AdminCall& call) {
  return parse_json(config_as_json(without_secrets(call.instance.config())));
}

Result<Json> admin_on(const AdminCall& call) {
  call.cache().set_on(true);
  return Json{{"message", "cache is on"}};
}

Result<Json> admin_off(const AdminCall& call) {
  call.cache().set_on(false);
  return Json{{"message", "cache is off"}};
}

Result<void> invalidate_upstream_cache(const AdminCall& call) {
  UpstreamCache* const upstream = call.instance.upstream_cache();
  return upstream == nullptr ? Result<void>() : upstream->invalidate();
}

Result<Json> admin_flush(const AdminCall& call) {
  RAGFS_RETURN_IF_ERROR(call.cache().commands().flush(call.flush_deadline()));
  return reply_if_done(invalidate_upstream_cache(call), "cache is empty");
}

// Whether `path` is in OpenViking's storage, in an account that does not exist. False if that is unknown.
bool lacks_account_of(const Instance& instance, const Context& ctx, PathView path) {
  const Result<Mount> mount = instance.table().mount_of(path);
  if (!mount || path == mount->path.view()) return false;
  FileSystem& files = *mount->file_system;
  // Our own encrypted mounts have a guard file too.
  const Result<Path> guard = Path::join(PathView(), kStorageGuardName);
  const bool is_storage = instance.config().is_ov_conf
                              ? mount->path.text() == kOpenVikingMountPath
                              : !files.traits().encrypted && files.exists(ctx, *guard).value_or(false);
  if (!is_storage) return false;
  const PathView inner = path.relative_to(mount->path);
  return !files.exists(ctx, PathView::from_normal(inner.text().substr(0, inner.prefix_bytes(1)))).value_or(true);
}

Result<Json> admin_invalidate(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto path, call.path());
  if (!call.instance.table().mount_of(path) && call.instance.table().mounts_below(path).empty()) {
    return fail(ErrorCode::mount_point_not_found, fmt::format("{} is not in any mount", path.text()));
  }
  RAGFS_RETURN_IF_ERROR(call.instance.invalidate(path));
  // A missing path is no error, because another program may have removed it.
  const Context lookup{.deadline = Deadline::earlier(call.ctx.deadline, Deadline::in_ms(with_slack(kLookupTimeoutMs))),
                       .bypass = {.cache = true}};
  const bool is_missing = !call.instance.fs().exists(lookup, path).value_or(true);
  Json reply{{"message", "invalidated"}, {"is_missing", is_missing}};
  if (is_missing && lacks_account_of(call.instance, lookup, path)) reply["is_account_missing"] = true;
  return reply;
}

Result<Json> admin_verify(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto path, call.path());
  std::optional<std::string> token;
  if (call.arguments.value("token", Json()) == "") {
    token = "";
  } else if (call.arguments.contains("token")) {
    RAGFS_ASSIGN_OR_RETURN(token, call.text("token"));
  }
  RAGFS_ASSIGN_OR_RETURN(const auto report, call.cache().commands().verify(call.ctx, path, token));
  return Json{{"scanned_paths", report.scanned_paths}, {"objects", report.objects},
              {"unreadable", report.unreadable},       {"next_token", report.next},
              {"mismatches", report.mismatches},       {"mismatched_paths", report.mismatched_paths}};
}

Result<Json> admin_top(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto path, call.path());
  RAGFS_ASSIGN_OR_RETURN(const auto limit, call.integer("limit", 1, Admin::kMaxHotKeys, kDefaultHotKeys));
  auto keys = call.cache().commands().hot_keys(path, static_cast<size_t>(limit) + 1);
  const bool more = keys.size() > static_cast<size_t>(limit);
  if (more) keys.pop_back();
  Json list = Json::array();
  for (const HotKey& key : keys) {
    Json entry = json_with_name("path", key.path);
    entry["kind"] = key.kind == ObjectKind::file ? "file" : "listing";
    entry["reads"] = key.reads;
    list.push_back(std::move(entry));
  }
  return Json{{"keys", std::move(list)}, {"more", more}};
}

Result<WarmReport> load_selected(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto path, call.path());
  RAGFS_ASSIGN_OR_RETURN(const auto load,
                         call.arguments.contains("load") ? call.text("load") : Result<std::string>("hot_keys"));
  RAGFS_ASSIGN_OR_RETURN(const auto token,
                         call.arguments.contains("token") ? call.text("token") : Result<std::string>());
  if (load == "subtree") return call.cache().commands().warm_subtree(call.ctx, path, token, WarmPass::load);
  if (load == "listings") return call.cache().commands().warm_subtree(call.ctx, path, token, WarmPass::count);
  if (load == "check") return call.cache().commands().warm_subtree(call.ctx, path, token, WarmPass::check);
  if (load != "hot_keys") return fail(ErrorCode::invalid_argument, "load must be hot_keys, subtree, listings or check");
  if (!token.empty()) return fail(ErrorCode::invalid_argument, "token requires load to be subtree, listings or check");
  return call.cache().commands().warm(call.ctx, path);
}

Result<Json> admin_warm(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto report, load_selected(call));
  // Warming also succeeds while the cache is off or bypassed, although it then stores nothing.
  const CacheReport cache = call.instance.cache_report();
  if (cache.configured && !cache.on) {
    return fail_client_safe(ErrorCode::unavailable, "the cache is turned off; run `ragfs cache on` first");
  }
  if (cache.availability != "active" || cache.state == "open") {
    return fail_client_safe(ErrorCode::unavailable, "the cache is not in use; see `ragfs cache stats`");
  }
  return Json{{"keys", report.keys},       {"cached", report.cached},       {"read", report.read},
              {"bytes", report.bytes},     {"not_found", report.not_found}, {"failed", report.failed},
              {"missing", report.missing}, {"skipped", report.skipped},     {"next_token", report.next}};
}

// Also true if a mount cannot tell, because a purge must work while the storage is down.
bool may_have_account(const AdminCall& call, std::string_view account) {
  Context ctx = call.ctx;
  ctx.bypass.cache = true;
  ctx.deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(with_slack(kLookupTimeoutMs)));
  return std::ranges::any_of(call.instance.table().mounts(), [&](const Mount& mount) {
    const Result<Path> path = Path::join(mount.path, account);
    if (!path || mount.file_system->traits().is_control()) return false;
    const Result<FileInfo> info = call.instance.table().stat(ctx, *path);
    return info || !is_absence(info.error().code);
  });
}

Result<Json> admin_purge(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto account, call.text("account"));
  if (account.contains('/')) {
    return fail(ErrorCode::invalid_argument, "account must be a name, such as acme, not a path; nothing was erased");
  }
  RAGFS_ASSIGN_OR_RETURN(const auto erased, call.cache().commands().purge(account, call.ctx.deadline));
  // The purge comes first, because the cache may still hold the files of an account that was removed.
  if (erased == 0 && !may_have_account(call, account)) {
    return fail_client_safe(ErrorCode::not_found,
                            "neither the storage nor the cache has an account \"" + account + "\"; check its name");
  }
  return Json{{"erased", erased}};
}

// A caller that may not see host paths gets the disk's position, such as "0", as its directory.
Json disk_json(const ProviderDisk& disk, size_t position, HostDetails details) {
  const bool shown = details == HostDetails::shown;
  return {{"directory", shown ? disk.directory : std::to_string(position)},
          {"state", disk.state_name()},
          {"reason", shown ? disk.reason : ""},
          {"objects", disk.objects},
          {"used_bytes", disk.used_bytes},
          {"capacity_bytes", disk.capacity_bytes}};
}

struct NamedDisk {
  size_t position = 0;
  std::string directory;
};

// Resolves the argument "directory", which is a path or a position. Errors: invalid_argument, not_found.
Result<NamedDisk> find_disk(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto name, call.text("directory"));
  const auto disks = call.cache().provider().disks();
  const auto normal = [](const std::string& path) { return std::filesystem::path(path + "/").lexically_normal(); };
  for (size_t position = 0; position < disks.size(); ++position) {
    const std::string& directory = disks[position].directory;
    if (normal(name) == normal(directory) || name == std::to_string(position)) return NamedDisk{position, directory};
  }
  return fail_client_safe(ErrorCode::not_found,
                          fmt::format("{} is not a cache disk of this process; see `ragfs disk list`", name));
}

Json current_disk_json(const AdminCall& call, size_t position) {
  const auto disks = call.cache().provider().disks();
  return disk_json(disks.at(position), position, call.details);
}

Result<Json> admin_disks(const AdminCall& call) {
  const auto disks = call.cache().provider().disks();
  Json list = Json::array();
  for (const ProviderDisk& disk : disks) list.push_back(disk_json(disk, list.size(), call.details));
  return Json{{"disks", std::move(list)}};
}

// While `can_unmount` is false, the drain continues in the background. The client repeats the call to wait again.
Result<Json> admin_drain(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto grace_ms, call.integer("grace_ms", 0, kMaxGraceMs, 0));
  RAGFS_ASSIGN_OR_RETURN(const auto disk, find_disk(call));
  const Deadline until = Deadline::earlier(call.ctx.deadline, Deadline::in_ms(kDrainWaitMs));
  const auto drained = call.cache().provider().drain_disk(disk.directory, grace_ms, until);
  if (!drained && drained.error().code != ErrorCode::timeout) return std::unexpected(drained.error());
  return Json{{"can_unmount", drained.has_value()}, {"disk", current_disk_json(call, disk.position)}};
}

Result<Json> admin_attach(const AdminCall& call) {
  RAGFS_ASSIGN_OR_RETURN(const auto disk, find_disk(call));
  RAGFS_RETURN_IF_ERROR(call.cache().provider().attach_disk(disk.directory, call.ctx.deadline));
  return current_disk_json(call, disk.position);
}

enum class AdminKind : uint8_t {
  report,  // the only kind that works without a configured cache
  query,
  disk_command,
  cache_command,  // would succeed without any effect in a process that cannot use the cache
};

struct AdminOperation {
  std::string_view name;
  AdminKind kind;
  Result<Json> (*run)(const AdminCall&);
};

constexpr AdminOperation kAdminOperations[] = {
    {"health", AdminKind::report, admin_health},
    {"locks", AdminKind::report, admin_locks},
    {"config", AdminKind::report, admin_config},
    {"cache/stats", AdminKind::report, admin_stats},
    {"cache/top", AdminKind::query, admin_top},
    {"cache/on", AdminKind::cache_command, admin_on},
    {"cache/off", AdminKind::cache_command, admin_off},
    {"cache/flush", AdminKind::cache_command, admin_flush},
    {"cache/invalidate", AdminKind::cache_command, admin_invalidate},
    {"cache/verify", AdminKind::cache_command, admin_verify},
    {"cache/warm", AdminKind::cache_command, admin_warm},
    {"cache/purge", AdminKind::cache_command, admin_purge},
    {"disks", AdminKind::query, admin_disks},
    {"disks/drain", AdminKind::disk_command, admin_drain},
    {"disks/attach", AdminKind::disk_command, admin_attach},
};

const AdminOperation* find_operation(std::string_view name) {
  const auto* const found = std::ranges::find(kAdminOperations, name, &AdminOperation::name);
  return found == std::end(kAdminOperations) ? nullptr : found;
}

}  // namespace

Admin::Admin(Instance& instance, const LatencyHistogram* request_latency, FuseReports fuse)
    : instance_(instance),
      request_latency_(request_latency),
      fuse_(std::move(fuse)),
      started_ns_(Clock::system().monotonic_ns()) {}

bool Admin::is_query(std::string_view operation) {
  const AdminOperation* const found = find_operation(operation);
  return operation == "status" ||
         (found != nullptr && (found->kind == AdminKind::report || found->kind == AdminKind::query));
}

Result<Json> Admin::call(std::string_view operation, const Json& arguments, const Context& ctx,
                         HostDetails details) const {
  if (operation == "status") {
    const int64_t uptime_ms = (Clock::system().monotonic_ns() - started_ns_) / kNsPerMs;
    Json status = status_json(instance_, uptime_ms, request_latency_, fuse_, details);
    if (fuse_.metrics) status["fuse"] = fuse_.metrics();
    return status;
  }
  const AdminOperation* const found = find_operation(operation);
  if (found == nullptr) {
    return fail(ErrorCode::not_supported,
                fmt::format("unknown operation {}; use the same version of RAGFS as the process", operation));
  }
  const CacheManager* const cache = instance_.cache();
  const bool updates_backups = found->run == admin_invalidate && !instance_.mirrors().empty();
  if (found->kind != AdminKind::report && !updates_backups && (cache == nullptr || !cache->configured())) {
    return fail(ErrorCode::not_supported, "no cache is configured");
  }
  if (found->kind == AdminKind::cache_command && instance_.cache_report().availability == "off") {
    return fail_client_safe(ErrorCode::unavailable,
                            "the cache provider of this process could not be started; run `ragfs doctor`");
  }
  return found->run({instance_, arguments, ctx, details, fuse_});
}

Error error_from_reply(std::string_view kind, std::string_view text) {
  for (size_t i = 0; i < kErrorCodeCount; ++i) {
    const auto code = static_cast<ErrorCode>(i);
    if (kind_name(code) != kind) continue;
    const std::string label = fmt::format("{}: ", kind_label(code));  // Error::text() adds it again
    return {code, std::string(text.starts_with(label) ? text.substr(label.size()) : text)};
  }
  return {ErrorCode::io, std::string(text)};
}

}  // namespace ragfs
