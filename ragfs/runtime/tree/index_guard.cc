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
#include <utility>
#include <vector>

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
Result<std::optional<VikingPlace>> viking_place_of(Instance& instance, const Context& ctx, PathLockRequest lock) {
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

// OpenViking writes the abstract of `resources` when it creates an account. An ov.conf needs no such proof.
Result<bool> is_indexed(const Context& ctx, const VikingPlace& place, bool is_ov_conf) {
  const std::string_view scope = place.name_at(2);
  if (!scope.empty() && scope != "resources" && scope != "user" && scope != "agent") return false;
  if (!scope.empty() && is_ov_conf) return true;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> accounts, accounts_at(ctx, place));
  for (const std::string& account : accounts) {
    const Result<Path> sign = place.file_of(account, "resources/.abstract.md");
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

// Whether the search for storages applies to `path`, and must look at more than its ancestors.
bool may_contain_storage(Instance& instance, PathView path, const std::optional<VikingPlace>& place) {
  if (place && std::ranges::count(kVikingScopes, place->name_at(2)) > 0) return false;
  return instance.openviking_locks() != nullptr && instance.openviking_locks()->is_searched(path);
}

// Whether a storage with indexed files lies below `dir`.
Result<bool> has_index_below(Instance& instance, const Context& ctx, PathView dir) {
  MountTable& files = instance.table();
  if (const std::optional<FileInfo> known = files.try_stat(ctx, dir); known && !known->is_dir()) return false;
  const GlobOptions options{
      .show_hidden = true, .page_size = {}, .level_limit = {}, .token = {}, .on_unreadable = [](PathView) {}};
  const Result<GlobPage> guards = files.glob(ctx, dir, fmt::format("**/{}", kStorageGuardName), options);
  if (!guards && hides_account_file(guards.error())) return false;  // the removal reports it
  RAGFS_RETURN_IF_ERROR(guards);
  for (const GlobEntry& guard : guards->entries) {
    const PathView root = PathView::from_normal(guard.path).parent();
    RAGFS_ASSIGN_OR_RETURN(const auto place, viking_place_of(instance, ctx, {root, PathLockKind::subtree}));
    if (!place) continue;
    RAGFS_ASSIGN_OR_RETURN(const bool is_found, is_indexed(ctx, *place, /*is_ov_conf=*/false));
    if (is_found) return true;
  }
  return false;
}

// Like viking_place_of() for the source of a move, which may be a whole storage.
Result<std::optional<VikingPlace>> place_of_moved(Instance& instance, const Context& ctx, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(std::optional<VikingPlace> place, viking_place_of(instance, ctx, {path, PathLockKind::exact}));
  if (!may_contain_storage(instance, path, place)) return place;
  const Result<FileInfo> info = instance.table().stat(ctx, path);  // the move reports an error
  if (!info || !info->is_dir()) return place;
  return viking_place_of(instance, ctx, {path, PathLockKind::subtree});
}

// The account's settings may be outside the caller's root.
Context unconfined_context(const Context& caller) {
  return {.deadline = caller.deadline, .cancellation = caller.cancellation, .bypass = caller.bypass};
}

std::unexpected<Error> refuse_risk(IndexRisk risk, std::string_view source, std::string_view command) {
  const bool is_exposed = risk == IndexRisk::lost_acls;
  const std::string_view reason =
      is_exposed ? "OpenViking keeps its access rules (ACLs) in its vector index, so other users could read the files "
                   "under their new name"
                 : "OpenViking's search would still return these files, because only OpenViking updates its index";
  return fail_client_safe(
      ErrorCode::invalid_operation,
      fmt::format("{}: nothing was changed. {}. Use OpenViking's own command `{}`, or confirm with {}", source, reason,
                  command, is_exposed ? "--accept-lost-acls" : "--accept-stale-index"),
      EPERM);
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
  RAGFS_ASSIGN_OR_RETURN(bool is_stale,
                         may_be_stale ? is_indexed(ctx, *source, instance_.config().is_ov_conf) : Result<bool>(false));
  if (!is_stale && change == Change::tree_removal && may_contain_storage(instance_, from, source)) {
    RAGFS_ASSIGN_OR_RETURN(is_stale, has_index_below(instance_, ctx, from));
  }
  if (!is_exposed && !is_stale) return {};
  Context uncached = ctx;
  uncached.bypass.cache = true;
  if (const Result<FileInfo> info = instance_.table().stat(uncached, from); !info && is_absence(info.error().code)) {
    return {};
  }
  const std::string_view command = !to ? "ov rm" : removes_source ? "ov mv" : "ov cp";
  return refuse_risk(is_exposed ? IndexRisk::lost_acls : IndexRisk::stale, from.text(), command);
}

}  // namespace ragfs
