#include "openviking/client/client_locks.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "openviking/client/borrowed_lock_scope.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/locks/automatic_locks.h"
#include "ragfs/locks/manager/lock_directories.h"
#include "ragfs/locks/manager/lock_names.h"

namespace ragfs::openviking {
namespace {

ClientError with_conflicting_owner(ClientError error, std::string owner) {
  error.conflicting_owner = std::move(owner);
  return error;
}

// The directory of a lock file is missing. Reports the first target instead, in upstream's form: relative to the mount
// for a rename, and absolute for a remove.
ClientError missing_target_error(Error error, const ResolvedPath& first, ClientOp op) {
  error.message = (op == ClientOp::rename ? first.in_mount() : first.path).text();
  return to_client_error(error, first.plugin(), op);
}

ClientResult<void> take_borrowed(const BorrowedLockScope& scope, const Context& ctx,
                                 const std::vector<LockRequest>& requests, const ResolvedPath& first, ClientOp op) {
  // OpenViking's module cannot be told to create no directories, so it must not get a missing target.
  if (!requests.front().make_parents && scope.creates_directories()) {
    const auto info = stat_confirming(Unusual::absence, *first.mount.file_system, ctx, first.in_mount());
    if (!info && info.error().code == ErrorCode::not_found) {
      return std::unexpected(missing_target_error(info.error(), first, op));
    }
    if (!info) return std::unexpected(to_client_error(info.error(), first.plugin(), ClientOp::stat));
  }
  if (!scope.take(requests)) return fail_with("LockAcquisitionError", "the borrowed path lock was not granted");
  return {};
}

}  // namespace

Result<void> as_module_release(Result<void> released) {
  if (released || released.error().code == ErrorCode::invalid_argument) return released;
  warn(fmt::format("action=lock_release_failed error={}", log_value(released.error().message)));
  return {};
}

int64_t lock_set_timeout_ms(const std::vector<LockRequest>& requests, int64_t timeout_ms) {
  constexpr int64_t kMinSummaryTimeoutMs = 1'000;
  const auto is_summary = [](const LockRequest& request) {
    return !request.tree && (request.path.ends_with("/.abstract.md") || request.path.ends_with("/.overview.md"));
  };
  return std::ranges::all_of(requests, is_summary) ? std::max(timeout_ms, kMinSummaryTimeoutMs) : timeout_ms;
}

ClientResult<void> ClientLocks::make_lock_dir(const LockRequest& request) {
  const std::string& path = request.path;
  ResolvedPath location;
  if (!resolver_.resolve(path, ClientOp::other, location)) return {};  // it is outside all mounts
  FileSystem& files = *location.mount.file_system;
  if (files.traits().is_control() || location.path == location.mount.path) return {};
  if (files.try_stat(Context(), location.in_mount())) return {};
  // Only the parent of `lock_file` matters. A directory contains its lock file; any other path has it as a sibling.
  bool is_dir = false;
  if (request.tree && !rules().is_from_0_5_3()) {
    const Result<FileInfo> info = files.stat(Context(), location.in_mount());
    is_dir = !info || info->is_dir();
  }
  const auto lock_file = Path::parse(is_dir ? directory_lock_path(path) : path);
  if (!lock_file) return {};
  const PathView in_mount = lock_file->view().relative_to(location.mount.path);
  // In an object store, ensure_parent_dirs() creates nothing, so the directory markers ("dir/" objects) are created
  // here. For all other backends, make_marker_parents() does nothing.
  if (auto marked = make_marker_parents(files, Context(), in_mount); !marked) {
    return std::unexpected(to_client_error(marked.error(), location.plugin(), ClientOp::other));
  }
  auto created = table_.ensure_parent_dirs(Context(), *lock_file, kDefaultDirMode);
  // The lock works without the directory, so most errors are ignored. If an ancestor is a file, the call fails with
  // upstream's message, which repeats its prefix (tests/python/oracle_calls.json).
  if (created || created.error().code != ErrorCode::not_a_directory) return {};
  const std::string dir = path.substr(0, path.rfind('/'));
  return fail_with(
      "AGFSInternalError",
      fmt::format("lock I/O error: failed to create lock dir: lock I/O error: failed to create lock dir '{}': "
                  "already exists: {}",
                  dir, location.in_mount().parent().text()));
}

ClientResult<LockRequest> ClientLocks::request_for(std::string_view path, bool tree) {
  if (const Result<void> valid = rules().check_path(path); !valid) return std::unexpected(to_lock_error(valid.error()));
  std::string text(trim_path(path));
  while (text.size() > 1 && text.ends_with('/')) text.pop_back();
  if (!text.starts_with('/')) return fail_with("ValueError", "pathlock request.path must be an absolute path");
  ResolvedPath location;
  // A path outside all mounts can be locked too; `location.mount.file_system` is then nullptr. A malformed path is
  // rejected, because `location` would be the root.
  if (auto resolved = resolver_.resolve(text, ClientOp::other, location);
      !resolved && (resolved.error().type != "AGFSMountPointNotFoundError" || !Path::parse(text))) {
    return std::unexpected(resolved.error());
  }
  std::string normalized(location.path.text());
  if (in_redis_) return LockRequest{normalized, tree, normalized};  // path, tree, lock path
  if (rules().is_from_0_5_3()) return LockRequest{normalized, tree, rules().lock_path_of(normalized)};
  // The name of a lock file depends on whether the path is a directory; a missing path counts as one for a tree lock.
  // If the lock gets a real file, the name returned here is provisional. FileLockStore::probe() corrects it before
  // each attempt, and FileLockStore::acquire() creates the directory.
  if (has_lock_file(normalized)) return LockRequest{normalized, tree, lock_set_file_path(normalized, tree)};
  // The lock is only in memory. Its holder still gets the name of the lock file that upstream would create.
  bool is_dir = tree;
  if (FileSystem* const fs = location.mount.file_system.get()) {
    const FileSystemTraits& traits = fs->traits();
    if (traits.costs.at_least(tree ? CallCost::round_trip : CallCost::local_query) && !traits.process_local) {
      // The name alone is not worth a request to an object store or a database, so an unknown path counts as missing.
      const std::optional<FileInfo> cached = fs->try_stat(Context(), location.in_mount());
      if (cached) is_dir = cached->is_dir();
    } else if (const auto info = fs->stat(Context(), location.in_mount())) {
      is_dir = info->is_dir();
    }
  }
  return LockRequest{normalized, tree, lock_set_file_path(normalized, is_dir)};
}

bool ClientLocks::has_lock_file(const std::string& path) const {
  const FileLockStore* const files = locks_.file_store();
  return files != nullptr && files->is_shared(path);
}

ClientResult<void> ClientLocks::prepare_paths(std::vector<LockRequest> requests) {
  if (in_redis_) return {};
  // Upstream creates the directories in name order. The same order gives the same error if several paths fail.
  std::ranges::sort(requests, {}, &LockRequest::path);
  for (const LockRequest& request : requests) {
    if (has_lock_file(request.path)) continue;
    const Result<void> may_write = instance_.acquire_writer_locks(PathView::from_normal(request.path), {});
    if (!may_write) return std::unexpected(to_lock_error(may_write.error()));
    if (creates_directories()) RAGFS_RETURN_IF_ERROR(make_lock_dir(request));
  }
  return {};
}

ClientResult<void> ClientLocks::prepare_or_release(const LockSetRef& lock_set) {
  ClientResult<void> prepared = prepare_paths(lock_set.covered);
  if (!prepared) (void)manager().release(lock_set.lease_ref, lock_set.ownership_ref);
  return prepared;
}

// The grant makes the cache doubt the paths. It revalidates a batch at once, but a single path only at its next use.
// A locked path is not prepared, because its holder may be removing the directory.
bool ClientLocks::prepares_before_grant(const std::vector<LockRequest>& requests,
                                        std::string_view owner_lock_set) const {
  return requests.size() == 1 && !manager().has_local_conflict(requests, owner_lock_set);
}

ClientResult<LockSetRef> ClientLocks::acquire(std::vector<LockRequest> requests, int64_t timeout_ms,
                                              std::string_view owner_lock_set, const LockCaller& caller) {
  const bool prepares_first = prepares_before_grant(requests, owner_lock_set);
  if (prepares_first) RAGFS_RETURN_IF_ERROR(prepare_paths(requests));
  std::string blocker;
  Result<LockSetRef> lock_set = manager().acquire(std::move(requests), timeout_ms, owner_lock_set, caller, &blocker);
  if (!lock_set) return std::unexpected(with_conflicting_owner(to_lock_error(lock_set.error()), blocker));
  if (!prepares_first) RAGFS_RETURN_IF_ERROR(prepare_or_release(*lock_set));
  return *std::move(lock_set);
}

ClientResult<LockManager::Attempted> ClientLocks::try_acquire(const std::vector<LockRequest>& requests,
                                                              std::string_view owner_lock_set,
                                                              const LockCaller& caller) {
  const bool prepares_first = prepares_before_grant(requests, owner_lock_set);
  if (prepares_first) RAGFS_RETURN_IF_ERROR(prepare_paths(requests));
  Result<LockManager::Attempted> attempted = manager().try_acquire(requests, owner_lock_set, caller);
  if (!attempted) return std::unexpected(to_lock_error(attempted.error()));
  const auto* const lock_set = std::get_if<LockSetRef>(&*attempted);
  if (lock_set != nullptr && !prepares_first) RAGFS_RETURN_IF_ERROR(prepare_or_release(*lock_set));
  return *std::move(attempted);
}

ClientError ClientLocks::report_timeout(const LockConflict& conflict, int64_t waited_ms,
                                        const LockCaller& caller) const {
  return with_conflicting_owner(to_lock_error(manager().report_timeout(conflict, waited_ms, caller)), conflict.owner);
}

ClientResult<LockSetRef> ClientLocks::adopt(const LockHandoff& handoff, const LockCaller& caller) const {
  Result<LockSetRef> adopted = manager().adopt(handoff, caller);
  if (adopted) return *std::move(adopted);
  const bool needs_recovery = rules().is_from_0_5_3() && adopted.error().code == ErrorCode::not_found;
  if (needs_recovery) return fail_with("HandoffRecoveryRequired", adopted.error().message);
  return std::unexpected(to_lock_error(adopted.error()));
}

ClientResult<LockManager::Hold> ClientLocks::hold(const Context& ctx, const std::vector<Target>& targets, ClientOp op,
                                                  bool make_parents) {
  std::vector<LockRequest> requests;
  for (const auto& [location, tree] : targets) {
    if (!needs_automatic_lock(ctx, location->mount.file_system->traits(), location->path)) continue;
    requests.push_back({std::string(location->path.text()), tree, {}, make_parents});
  }
  if (requests.empty()) return LockManager::Hold();
  const ResolvedPath& first = *targets.front().location;
  if (const BorrowedLockScope* const scope = BorrowedLockScope::of(*this)) {
    RAGFS_RETURN_IF_ERROR(take_borrowed(*scope, ctx, requests, first, op));
  }
  if (!ctx.lease_ref.empty()) {
    auto covered = manager().check_covers(ctx.lease_ref, requests);
    if (!covered) return std::unexpected(to_client_error(covered.error(), "", ClientOp::other));
    return *std::move(covered);
  }
  std::string blocker;
  auto guard = manager().hold(std::move(requests), timeout_ms_, {.account_id = ctx.account}, &blocker);
  // With the `memory` provider, create the directory markers of an object store here. With `filesystem`, they were
  // created together with the lock files. Other backends get their directories later, from the mutation itself.
  if (guard && make_parents && creates_directories() && locks_.file_store() == nullptr) {
    for (const auto& [location, tree] : targets) {
      if (auto marked = make_marker_parents(*location->mount.file_system, ctx, location->in_mount()); !marked) {
        return std::unexpected(to_client_error(marked.error(), location->plugin(), op));
      }
    }
  }
  if (guard) return std::move(*guard);
  if (!make_parents && guard.error().code == ErrorCode::not_found) {
    return std::unexpected(missing_target_error(guard.error(), first, op));
  }
  return std::unexpected(with_conflicting_owner(to_client_error(guard.error(), first.plugin(), op), blocker));
}

}  // namespace ragfs::openviking
