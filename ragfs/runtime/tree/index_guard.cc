#include "ragfs/runtime/tree/index_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/openviking_locks.h"
#include "ragfs/runtime/tree/root_config.h"

namespace ragfs {
namespace {

// A path in a storage that may be OpenViking's.
struct VikingPlace {
  // The component of `path` at `depth`: 1 for the account, and 2 for the scope. Empty if the path is shorter.
  std::string_view name_at(size_t depth) const {
    const PathView whole = path;
    return whole.depth() < depth ? "" : PathView::from_normal(whole.text().substr(0, whole.prefix_bytes(depth))).name();
  }
  Result<Path> file_of(std::string_view account, std::string_view name) const {
    return Path::parse(fmt::format("{}/{}/{}", root.text(), account, name));
  }

  FileSystem* files;
  std::shared_ptr<Instance> owner;  // of `files`, unless that is the guarded tree
  Path root;                        // of the storage, in `files`
  Path path;                        // relative to `root`
  std::optional<Path> location;     // as in OpenVikingStorage; empty if the storage is the whole mount
};

// `lock` is the lock that the change takes, so that the search for the storage needs no request of its own.
Result<std::optional<VikingPlace>> viking_place_of(const Instance& instance, const Context& ctx, PathLockRequest lock) {
  const PathView path = lock.path;
  const PathView local = PathView::from_normal(kOpenVikingMountPath);
  OpenVikingLocks* const foreign = instance.openviking_locks();
  if (foreign == nullptr) {
    // The tree shares OpenViking's locks directly, which works only with OpenViking's paths.
    const Result<Mount> mount = instance.table().mount_of(path);
    if (!mount || mount->path.view() != local) return std::nullopt;
    return VikingPlace{&instance.table(), nullptr, Path(local), Path(path.relative_to(local)), std::nullopt};
  }
  RAGFS_ASSIGN_OR_RETURN(const std::optional<OpenVikingLocks::Opened> found, foreign->storage_of(ctx, lock));
  if (!found) return std::nullopt;
  const OpenVikingStorage& storage = found->storage;
  RAGFS_ASSIGN_OR_RETURN(Path inner,
                         Path::concat(storage.foreign_root.view().relative_to(local), path.relative_to(storage.root)));
  // Prefer the tree itself, because only it can decrypt an account's settings.
  if (storage.foreign_root.view() == local) {
    return VikingPlace{&instance.table(), nullptr, storage.root, inner, storage.location};
  }
  return VikingPlace{&found->instance->table(), found->instance, Path(local), std::move(inner), storage.location};
}

// Returns the accounts that have files at or below `place`.
Result<std::vector<std::string>> accounts_at(const Context& ctx, const VikingPlace& place) {
  std::vector<std::string> accounts;
  if (!place.path.view().is_root()) {
    accounts.emplace_back(place.name_at(1));
    return accounts;
  }
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, place.files->read_dir(ctx, place.root));
  for (const FileInfo& entry : entries) {
    if (entry.is_dir() && !is_internal_name(entry.name)) accounts.push_back(entry.name);
  }
  return accounts;
}

bool hides_account_file(const Error& error) {
  return is_absence(error.code) || error.code == ErrorCode::invalid_path || error.code == ErrorCode::permission_denied;
}

bool is_indexed_scope(std::string_view scope) { return scope == "resources" || scope == "user" || scope == "agent"; }

// OpenViking writes this file when it creates an account.
constexpr std::string_view kAccountSign = "resources/.abstract.md";

// An ov.conf proves that the storage is OpenViking's, so the sign of an account is then not needed.
Result<bool> is_indexed(const Context& ctx, const VikingPlace& place, bool is_ov_conf) {
  const std::string_view scope = place.name_at(2);
  if (!scope.empty() && !is_indexed_scope(scope)) return false;
  if (!scope.empty() && is_ov_conf) return true;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> accounts, accounts_at(ctx, place));
  for (const std::string& account : accounts) {
    const Result<Path> sign = place.file_of(account, kAccountSign);
    const Result<FileInfo> found = sign ? place.files->stat(ctx, *sign) : std::unexpected(sign.error());
    if (found) return true;
    if (!hides_account_file(found.error())) return std::unexpected(found.error());
  }
  return false;
}

// Whether `place` is at, above or below the resources of an account that uses ACLs. Only resources have ACLs.
Result<bool> has_acls(const Context& ctx, const VikingPlace& place) {
  const std::string_view scope = place.name_at(2);
  if (!scope.empty() && scope != "resources") return false;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> accounts, accounts_at(ctx, place));
  for (const std::string& account : accounts) {
    const Result<Path> file = place.file_of(account, "_system/setting.json");
    const Result<Bytes> settings = file ? place.files->read(ctx, *file, 0, 0) : std::unexpected(file.error());
    if (settings && enables_acls(settings->view())) return true;
    if (settings) continue;
    // Settings that this user may not read can turn ACLs on.
    if (settings.error().code == ErrorCode::permission_denied && !scope.empty()) return true;
    if (!hides_account_file(settings.error())) return std::unexpected(settings.error());
  }
  return false;
}

// A file that leaves OpenViking's storage is out of the reach of its users. One that enters it may have been
// restricted.
Result<bool> loses_acls(const Context& ctx, const std::optional<VikingPlace>& source, const VikingPlace& target) {
  RAGFS_ASSIGN_OR_RETURN(const bool is_restricted, source ? has_acls(ctx, *source) : Result<bool>(false));
  if (is_restricted || target.name_at(2).empty()) return is_restricted;
  return has_acls(ctx, target);
}

// Like viking_place_of() for the source of a move, which may be a whole storage.
Result<std::optional<VikingPlace>> place_of_moved(const Instance& instance, const Context& ctx, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(std::optional<VikingPlace> place, viking_place_of(instance, ctx, {path, PathLockKind::exact}));
  if (place && std::ranges::count(kVikingScopes, place->name_at(2)) > 0) return place;
  if (instance.openviking_locks() == nullptr || !instance.openviking_locks()->is_searched(path)) return place;
  const Result<FileInfo> info = instance.table().stat(ctx, path);  // the move reports an error
  if (!info || !info->is_dir()) return place;
  return viking_place_of(instance, ctx, {path, PathLockKind::subtree});
}

// A file that is about to be written, in a scope that OpenViking indexes.
struct IndexedTarget {
  PathView path;
  VikingPlace place;
};

// Returns the path with which OpenViking knows the file that a write to `path` changes, because a write follows
// symlinks. The write itself reports a path that cannot be resolved. FileSystem::resolve() is not used, because the
// mount's statistics would then show a second call for each write.
Path real_target_of(const Instance& instance, PathView path) {
  const Result<Mount> mount = instance.table().mount_of(path);
  for (const MountedBackend& mounted : instance.backends()) {
    const LocalRoot* const local = mounted.backend->services().local_root;
    if (!mount || mounted.path != mount->path.text() || local == nullptr) continue;
    const auto real_on_host = [&](PathView inner) {
      std::error_code error;
      const std::string real = std::filesystem::canonical(local->path() + std::string(inner.text()), error);
      return error ? std::nullopt : std::optional(Path::parse(real).value_or(Path()));
    };
    const std::optional<Path> file = real_on_host(path.relative_to(mount->path));
    const std::optional<Path> root = file ? real_on_host(PathView()) : std::nullopt;
    if (!root || !file->view().is_within(*root)) break;
    return Path::concat(mount->path, file->view().relative_to(*root)).value_or(Path(path));
  }
  return Path(path);
}

Result<std::vector<IndexedTarget>> targets_in_indexed_scopes(const Instance& instance, const Context& ctx,
                                                             std::span<const PathView> paths) {
  std::vector<Path> real_paths;
  for (const PathView path : paths) real_paths.push_back(real_target_of(instance, path));
  std::vector<PathLockRequest> locks;
  for (const Path& path : real_paths) locks.push_back({path, PathLockKind::exact});
  // One search for all paths replaces a round of requests for each of their directories.
  std::vector<std::vector<ForeignTree>> storages;
  if (instance.openviking_locks() != nullptr && locks.size() > 1) {
    RAGFS_ASSIGN_OR_RETURN(storages, instance.openviking_locks()->find(ctx, locks));
  }
  std::vector<IndexedTarget> targets;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!storages.empty() && storages[i].empty()) continue;
    RAGFS_ASSIGN_OR_RETURN(std::optional<VikingPlace> place, viking_place_of(instance, ctx, locks[i]));
    if (place && is_indexed_scope(place->name_at(2))) targets.push_back({paths[i], *std::move(place)});
  }
  return targets;
}

// `info` is the result of a stat. After most errors, the file may exist and have any size.
bool may_lose_bytes(const Result<FileInfo>& info, uint64_t first_byte) {
  if (info) return !info->is_dir() && info->size > first_byte;
  return !is_absence(info.error().code) && info.error().code != ErrorCode::invalid_path;
}

// The account's settings may be outside the caller's root.
Context unconfined_context(const Context& caller) {
  return {.deadline = caller.deadline, .cancellation = caller.cancellation, .bypass = caller.bypass};
}

// is_refusal() recognizes this error, and text_for_python() relies on the option at its end.
std::unexpected<Error> refuse_until_confirmed(IndexRisk risk, std::string_view problem, std::string_view command) {
  return fail_client_safe(ErrorCode::invalid_operation,
                          fmt::format("{}. Use OpenViking's own command `{}`, or confirm with {}", problem, command,
                                      risk == IndexRisk::lost_acls ? "--accept-lost-acls" : "--accept-stale-index"),
                          EPERM);
}

std::unexpected<Error> refuse_replacement(std::string_view file) {
  return refuse_until_confirmed(IndexRisk::stale,
                                fmt::format("{}: not replaced. OpenViking's search would still return the old content, "
                                            "because only OpenViking updates its index",
                                            file),
                                "ov write");
}

std::unexpected<Error> refuse_risk(IndexRisk risk, std::string_view source, std::string_view command) {
  const bool is_exposed = risk == IndexRisk::lost_acls;
  const std::string_view reason =
      is_exposed ? "OpenViking keeps its access rules (ACLs) in its vector index, so other users could read the files "
                   "under their new name"
                 : "OpenViking's search would still return these files, because only OpenViking updates its index";
  return refuse_until_confirmed(risk, fmt::format("{}: nothing was changed. {}", source, reason), command);
}

}  // namespace

bool has_acls_on_host(const std::string& account) {
  const std::filesystem::path file = std::filesystem::path(account) / "_system/setting.json";
  std::error_code error;
  if (!std::filesystem::is_regular_file(file, error)) return false;
  std::ifstream settings(file);
  return settings && enables_acls(std::string(std::istreambuf_iterator<char>(settings), {}));
}

std::set<std::string> accounts_with_acls_around(const std::string& path) {
  std::set<std::string> accounts;
  std::error_code error;
  for (auto dir = std::filesystem::canonical(path, error); dir.has_relative_path(); dir = dir.parent_path()) {
    if (dir.filename() == "resources" && has_acls_on_host(dir.parent_path())) {
      accounts.insert(dir.parent_path().filename());
    }
  }
  return accounts;
}

bool enables_acls(std::string_view settings) {
  const Json parsed = parse_json(settings);
  if (!parsed.is_object()) return true;
  const Json::json_pointer enabled("/acl/enabled");
  return parsed.contains(enabled) && parsed.at(enabled) != false;
}

Result<void> IndexGuard::check_removal(const Context& ctx, PathView path, bool recursive) const {
  return check(ctx, recursive ? Change::tree_removal : Change::removal, path, std::nullopt);
}

Result<void> IndexGuard::check_replacement(const Context& ctx, PathView path, uint64_t first_byte) const {
  return check_files(ctx, {&path, 1}, first_byte);
}

Result<void> IndexGuard::check_replacements(const Context& ctx, std::span<const PathView> paths) const {
  return check_files(ctx, paths, /*first_byte=*/0);
}

Result<void> IndexGuard::check_host_replacement(const std::string& file) const {
  std::error_code error;
  if (accepted_ != IndexRisk::none || std::filesystem::file_size(file, error) == 0 || error) return {};
  for (auto dir = std::filesystem::canonical(file, error); dir.has_relative_path(); dir = dir.parent_path()) {
    const std::filesystem::path account = dir.parent_path();
    if (is_indexed_scope(dir.filename().string()) && std::filesystem::exists(account / kAccountSign, error) &&
        std::filesystem::exists(account.parent_path() / kStorageGuardName, error)) {
      return refuse_replacement(file);
    }
  }
  return {};
}

Result<void> IndexGuard::check_move(const Context& ctx, PathView from, PathView to) const {
  return check(ctx, Change::move, from, to);
}

Result<void> IndexGuard::check_copy(const Context& ctx, PathView from, PathView to) const {
  return check(ctx, Change::copy, from, to);
}

Result<void> IndexGuard::check_import(const Context& ctx, const std::string& from, PathView to) const {
  if (accepted_ == IndexRisk::lost_acls || accounts_with_acls_around(from).empty()) return {};
  RAGFS_ASSIGN_OR_RETURN(const auto target,
                         viking_place_of(instance_, unconfined_context(ctx), {to, PathLockKind::exact}));
  if (!target) return {};
  return refuse_risk(IndexRisk::lost_acls, from, "ov cp");
}

Result<void> IndexGuard::check_export(const Context& ctx, PathView from, const std::string& to) const {
  const Result<Mount> mount = instance_.table().mount_of(from);
  if (accepted_ == IndexRisk::lost_acls || !mount) return {};
  const std::vector<MountConfig> configs = instance_.mount_configs();
  const auto config =
      std::ranges::find_if(configs, [&](const MountConfig& one) { return Path::parse(one.path) == mount->path; });
  if (config == configs.end() || !config->has_local_dir()) return {};
  const Context unconfined = unconfined_context(ctx);
  RAGFS_ASSIGN_OR_RETURN(const auto source, viking_place_of(instance_, unconfined, {from, PathLockKind::exact}));
  if (!source) return {};
  std::error_code error;
  const std::string target = std::filesystem::absolute(to, error);
  if (error || !is_host_path_within(target, source->location ? source->location->text() : config->local_dir)) return {};
  RAGFS_ASSIGN_OR_RETURN(const bool is_restricted, has_acls(unconfined, *source));
  if (!is_restricted) return {};
  return refuse_risk(IndexRisk::lost_acls, from.text(), "ov cp");
}

bool IndexGuard::is_refusal(const Error& error) {
  return error.code == ErrorCode::invalid_operation && error.sys_errno == EPERM && error.client_safe;
}

std::string IndexGuard::text_for_python(const Error& refusal) {
  std::string message = refusal.text();
  const size_t option = message.rfind("--");
  std::replace(message.begin() + static_cast<ptrdiff_t>(option), message.end(), '-', '_');
  return message.erase(option, 2).append("=True");
}

Result<void> IndexGuard::check_files(const Context& caller, std::span<const PathView> paths,
                                     uint64_t first_byte) const {
  if (accepted_ != IndexRisk::none) return {};
  const Context ctx = unconfined_context(caller);
  RAGFS_ASSIGN_OR_RETURN(const std::vector<IndexedTarget> targets, targets_in_indexed_scopes(instance_, ctx, paths));
  if (targets.empty()) return {};
  std::vector<PathView> target_paths;
  for (const IndexedTarget& target : targets) target_paths.push_back(target.path);
  // Bypass the cache, because it may not know a file that OpenViking's own module has just written.
  Context uncached = ctx;
  uncached.bypass.cache = true;
  const std::vector<Result<FileInfo>> infos = instance_.table().stat_many(uncached, target_paths);
  // The loop ends at the first account with an index, so an account that it meets again has none.
  std::set<std::tuple<const FileSystem*, Path, std::string_view>> accounts;
  for (size_t i = 0; i < targets.size(); ++i) {
    const VikingPlace& place = targets[i].place;
    if (!may_lose_bytes(infos[i], first_byte)) continue;
    if (!accounts.emplace(place.files, place.root, place.name_at(1)).second) continue;
    RAGFS_ASSIGN_OR_RETURN(const bool is_known, is_indexed(ctx, place, instance_.config().is_ov_conf));
    if (is_known) return infos[i] ? refuse_replacement(targets[i].path.text()) : std::unexpected(infos[i].error());
  }
  return {};
}

Result<void> IndexGuard::check(const Context& caller, Change change, PathView from, std::optional<PathView> to) const {
  if (accepted_ == IndexRisk::lost_acls || (accepted_ == IndexRisk::stale && !to)) return {};
  const Context ctx = unconfined_context(caller);
  const bool removes_source = change != Change::copy;
  std::optional<VikingPlace> source;
  std::optional<VikingPlace> target;
  if (to) {
    RAGFS_ASSIGN_OR_RETURN(target, viking_place_of(instance_, ctx, {*to, PathLockKind::exact}));
  }
  if (change == Change::move) {
    RAGFS_ASSIGN_OR_RETURN(source, place_of_moved(instance_, ctx, from));
  } else if (target || removes_source) {
    const PathLockKind kind = change == Change::tree_removal ? PathLockKind::subtree : PathLockKind::exact;
    RAGFS_ASSIGN_OR_RETURN(source, viking_place_of(instance_, ctx, {from, kind}));
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_exposed, target ? loses_acls(ctx, source, *target) : Result<bool>(false));
  const bool may_be_stale = !is_exposed && removes_source && source && accepted_ == IndexRisk::none;
  RAGFS_ASSIGN_OR_RETURN(const bool is_stale,
                         may_be_stale ? is_indexed(ctx, *source, instance_.config().is_ov_conf) : Result<bool>(false));
  const Result<void> replaced = to && !is_exposed && !is_stale ? check_replacement(ctx, *to) : Result<void>();
  if (!is_exposed && !is_stale && replaced) return {};
  Context uncached = ctx;
  uncached.bypass.cache = true;
  if (const Result<FileInfo> info = instance_.table().stat(uncached, from); !info && is_absence(info.error().code)) {
    return {};
  }
  RAGFS_RETURN_IF_ERROR(replaced);
  const std::string_view command = !to ? "ov rm" : removes_source ? "ov mv" : "ov cp";
  return refuse_risk(is_exposed ? IndexRisk::lost_acls : IndexRisk::stale, from.text(), command);
}

}  // namespace ragfs
