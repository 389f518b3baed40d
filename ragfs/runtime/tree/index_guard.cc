#include "ragfs/runtime/tree/index_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/json/json.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/openviking_locks.h"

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
    return VikingPlace{&instance.table(), nullptr, Path(local), Path(path.relative_to(local))};
  }
  RAGFS_ASSIGN_OR_RETURN(const std::optional<OpenVikingLocks::Opened> found, foreign->storage_of(ctx, lock));
  if (!found) return std::nullopt;
  const OpenVikingStorage& storage = found->storage;
  RAGFS_ASSIGN_OR_RETURN(Path inner,
                         Path::concat(storage.foreign_root.view().relative_to(local), path.relative_to(storage.root)));
  // Prefer the tree itself, because only it can decrypt an account's settings.
  if (storage.foreign_root.view() == local) return VikingPlace{&instance.table(), nullptr, storage.root, inner};
  return VikingPlace{&found->instance->table(), found->instance, Path(local), std::move(inner)};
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

}  // namespace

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

bool IndexGuard::is_refusal(const Error& error) {
  return error.code == ErrorCode::invalid_operation && error.sys_errno == EPERM && error.client_safe;
}

Result<void> IndexGuard::check(const Context& caller, Change change, PathView from, std::optional<PathView> to) const {
  if (accepted_ == IndexRisk::lost_acls || (accepted_ == IndexRisk::stale && !to)) return {};
  // The account's settings may be outside the caller's root.
  const Context ctx{.deadline = caller.deadline, .cancellation = caller.cancellation, .bypass = caller.bypass};
  const bool removes_source = change != Change::copy;
  std::optional<VikingPlace> source;
  std::optional<VikingPlace> target;
  if (to) {
    RAGFS_ASSIGN_OR_RETURN(target, viking_place_of(instance_, ctx, {*to, PathLockKind::exact}));
  }
  if (target || removes_source) {
    const PathLockKind kind = change == Change::tree_removal ? PathLockKind::subtree : PathLockKind::exact;
    RAGFS_ASSIGN_OR_RETURN(source, viking_place_of(instance_, ctx, {from, kind}));
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_exposed, target ? loses_acls(ctx, source, *target) : Result<bool>(false));
  const bool may_be_stale = !is_exposed && removes_source && source && accepted_ == IndexRisk::none;
  RAGFS_ASSIGN_OR_RETURN(const bool is_stale,
                         may_be_stale ? is_indexed(ctx, *source, instance_.config().is_ov_conf) : Result<bool>(false));
  if (!is_exposed && !is_stale) return {};
  Context uncached = ctx;
  uncached.bypass.cache = true;
  if (const Result<FileInfo> info = instance_.table().stat(uncached, from); !info && is_absence(info.error().code)) {
    return {};
  }
  const std::string_view reason =
      is_exposed ? "OpenViking keeps its access rules (ACLs) in its vector index, so other users could read the files "
                   "under their new name"
                 : "OpenViking's search would still return these files, because only OpenViking updates its index";
  const std::string_view command = !to ? "ov rm" : removes_source ? "ov mv" : "ov cp";
  return fail_client_safe(
      ErrorCode::invalid_operation,
      fmt::format("{}: nothing was changed. {}. Use OpenViking's own command `{}`, or confirm with {}", from.text(),
                  reason, command, is_exposed ? "--accept-lost-acls" : "--accept-stale-index"),
      EPERM);
}

}  // namespace ragfs
