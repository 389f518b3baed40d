#include "ragfs/locks/path_lock_file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <ranges>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/locks/automatic_locks.h"
#include "ragfs/locks/unreleased_lock.h"

namespace ragfs {
namespace {

// Whether a lock file could not be created because of its own path. The other paths of a batch may still be valid.
bool is_lock_path_error(const Error& error) {
  return is_absence(error.code) || error.code == ErrorCode::permission_denied || error.code == ErrorCode::invalid_path;
}

// Returns the result of a compare-and-swap whose path could not be locked. not_found means that the parent directory is
// missing. The file is then missing too, so the result is false (no match) rather than an error.
FlaggedResult<bool> unlocked_swap_result(Error error) {
  if (error.code == ErrorCode::not_found) return false;
  return std::unexpected(std::move(error));
}

// A compare-and-swap that has found no match has changed nothing, even if the release of its locks fails.
FlaggedResult<bool> finish_swap(FlaggedResult<bool> swapped, auto& guard) {
  const bool is_mismatch = swapped.has_value() && !*swapped;
  FlaggedResult<bool> result = guard.finish(std::move(swapped));
  return is_mismatch ? with_effect(Effect::none, std::move(result)) : result;
}

std::unexpected<Error> fail_without_own_mount(PathView path) {
  return fail(ErrorCode::invalid_operation,
              fmt::format("{} is in an encrypted storage whose root is not that of this mount; change it with that "
                          "storage's own configuration, such as ov.conf",
                          path.text()));
}

// Removes the lock file inside `dir`. MountTable would refuse that. If the removal fails, the file expires.
void remove_directory_lock(const MountTable& table, PathView dir) {
  const Result<Mount> mount = table.mount_of(dir);
  if (!mount) return;
  const Result<Path> file = Path::join(dir.relative_to(mount->path), kDirectoryLock);
  if (file) (void)mount->file_system->remove(Context(), *file);
}

}  // namespace

PathLockFileSystem::PathLockFileSystem(std::shared_ptr<MountTable> table, std::shared_ptr<PathLocks> locks,
                                       int64_t timeout_ms, std::shared_ptr<ForeignLocks> foreign)
    : FileSystemWrapper(table),
      table_(std::move(table)),
      locks_(std::move(locks)),
      timeout_ms_(timeout_ms),
      foreign_(std::move(foreign)) {}

const ForeignTree* PathLockFileSystem::Guard::tree_of(PathView path) const {
  const auto found = std::ranges::find_if(foreign, [&](const Foreign& held) { return path.is_within(held.tree.root); });
  return found == foreign.end() ? nullptr : &found->tree;
}

Result<void> PathLockFileSystem::Guard::release() {
  Result<void> released;
  for (Foreign& held : foreign) {
    if (Result<void> one = held.guard.granted.release(); !one) released = std::move(one);
  }
  const Result<void> own_released = own.granted.release();
  return released ? own_released : released;
}

template <typename R>
R PathLockFileSystem::Guard::finish(R result) {
  return with_release(std::move(result), release());
}

std::vector<Result<WriteResult>> PathLockFileSystem::Guard::finish(std::vector<Result<WriteResult>> results) {
  const Result<void> released = release();
  for (Result<WriteResult>& result : results) result = with_release(std::move(result), released);
  return results;
}

bool PathLockFileSystem::has_lock_file(const Context& ctx, std::span<const PathLockRequest> requests) const {
  if (locks_->file_store() != nullptr) return true;
  if (foreign_ == nullptr) return false;
  const Result<std::vector<std::vector<ForeignTree>>> trees = foreign_->find(ctx, requests);
  // lock() reports the error.
  return !trees || std::ranges::any_of(*trees, [](const auto& enclosing) { return !enclosing.empty(); });
}

Result<PathLockFileSystem::Guard> PathLockFileSystem::lock(const Context& ctx, std::vector<PathLockRequest> requests,
                                                           Purpose purpose) {
  std::erase_if(requests, [&](const PathLockRequest& request) {
    const Result<Mount> mount = table_->mount_of(request.path);
    return !needs_automatic_lock(ctx, mount ? mount->file_system->traits() : traits(), request.path);
  });
  // If a lock set has lock files, those would conflict with the foreign locks of the mutations under it.
  const bool has_leased_files = !ctx.lease_ref.empty() && locks_->file_store() != nullptr;
  if (foreign_ != nullptr && !has_leased_files) return lock_with_foreign(ctx, requests, purpose);
  RAGFS_ASSIGN_OR_RETURN(PathLocks::Guard own, lock_own(ctx, requests, /*make_parents=*/purpose == Purpose::copy));
  return Guard{std::move(own)};
}

Result<PathLockFileSystem::Guard> PathLockFileSystem::lock_with_foreign(const Context& ctx,
                                                                        std::span<const PathLockRequest> requests,
                                                                        Purpose purpose) {
  const bool make_parents = purpose == Purpose::copy;
  std::vector<PathLockRequest> own_requests;
  // By the root of the tree and its nesting, so that all mutations lock the trees in the same order.
  std::map<std::pair<Path, size_t>, std::pair<ForeignTree, std::vector<PathLockRequest>>> trees;
  RAGFS_ASSIGN_OR_RETURN(const auto found, foreign_->find(ctx, requests));
  for (size_t i = 0; i < requests.size(); ++i) {
    std::span<const ForeignTree> enclosing = found[i];
    const bool is_subtree = requests[i].kind == PathLockKind::subtree;
    // A second lock file for the same path would conflict with the first.
    if (enclosing.empty() || locks_->file_store() == nullptr) own_requests.push_back(requests[i]);
    if (enclosing.empty()) continue;
    if (enclosing.back().needs_own_mount && !is_subtree && purpose != Purpose::removal) {
      return fail_without_own_mount(requests[i].path);
    }
    // The lock file of a path has another name in each tree. That of a subtree does not, and is needed only once.
    if (is_subtree) enclosing = enclosing.first(1);
    for (size_t nesting = 0; nesting < enclosing.size(); ++nesting) {
      auto& [known, in_tree] = trees[{enclosing[nesting].root, nesting}];
      known = enclosing[nesting];
      in_tree.push_back(requests[i]);
    }
  }
  RAGFS_ASSIGN_OR_RETURN(PathLocks::Guard own, lock_own(ctx, own_requests, make_parents));
  Guard guard{std::move(own)};
  for (const auto& [tree, in_tree] : trees | std::views::values) {
    RAGFS_ASSIGN_OR_RETURN(PathLocks::Guard held, hold_lock_files(ctx, in_tree, make_parents, &tree));
    guard.foreign.push_back({tree, std::move(held)});
  }
  return guard;
}

Result<PathLocks::Guard> PathLockFileSystem::lock_own(const Context& ctx, std::span<const PathLockRequest> requests,
                                                      bool make_parents) {
  if (requests.empty()) return PathLocks::Guard();
  if (ctx.lease_ref.empty()) {
    if (locks_->file_store() != nullptr) return hold_lock_files(ctx, requests, make_parents);
    return locks_->hold(requests, timeout_ms_);
  }
  RAGFS_ASSIGN_OR_RETURN(auto covered, locks_->check_covers(ctx.lease_ref, requests));
  return PathLocks::Guard{{}, std::move(covered)};
}

Result<PathLocks::Guard> PathLockFileSystem::hold_lock_files(const Context& ctx,
                                                             std::span<const PathLockRequest> requests,
                                                             bool make_parents, const ForeignTree* tree) {
  // A caller may be confined to the directory ctx.root, but the writes of lock files ignore that limit. So first stat()
  // each parent with the caller's context, which rejects a symlink that leads out of ctx.root.
  for (const PathLockRequest& request : requests) {
    if (!ctx.is_confined() || request.path == ctx.root.view()) continue;
    auto parent = inner_->stat(ctx, request.path.parent());
    if (!parent && parent.error().code != ErrorCode::not_found) return std::unexpected(std::move(parent.error()));
  }
  const ForeignTree own{.locks = locks_};
  const ForeignTree& holder = tree != nullptr ? *tree : own;
  for (const PathLockRequest& request : requests) {
    RAGFS_ASSIGN_OR_RETURN(const Path locked_as, holder.translate(request.path));
    const bool is_subtree = request.kind == PathLockKind::subtree;
    RAGFS_RETURN_IF_ERROR(holder.locks->file_store()->check_right_to_release(ctx, locked_as, is_subtree));
  }
  Result<PathLocks::Guard> guard = tree != nullptr ? tree->hold(requests, timeout_ms_, make_parents)
                                                   : locks_->hold(requests, timeout_ms_, make_parents);
  if (guard || guard.error().code != ErrorCode::not_found) return guard;
  // Locking has failed because a parent is missing or is a file. Report the caller's path, not the lock file's.
  for (const PathLockRequest& request : requests) {
    const auto parent = inner_->stat(ctx, request.path.parent());
    if (parent && parent->is_dir()) continue;
    return fail(parent ? ErrorCode::not_a_directory : parent.error().code, std::string(request.path.text()));
  }
  return guard;
}

FlaggedResult<void> PathLockFileSystem::remove_locked(const Context& ctx, Guard& guard, PathView path, bool recursive,
                                                      const VersionCondition& condition) {
  const ForeignTree* const tree = guard.tree_of(path);
  if (tree == nullptr) return locks_->remove(*inner_, guard.bound(ctx), path, recursive, condition);
  RAGFS_ASSIGN_OR_RETURN(const Path locked_as, tree->translate(path));
  return tree->locks->remove(*inner_, guard.bound(ctx), path, recursive, condition, locked_as.view());
}

FlaggedResult<void> PathLockFileSystem::create(const Context& ctx, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path));
  return guard.finish(inner_->create(guard.bound(ctx), path));
}

FlaggedResult<void> PathLockFileSystem::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path, Purpose::removal));
  // Unlike inner_->remove(), this treats a directory that contains only lock files as empty.
  return guard.finish(remove_locked(ctx, guard, path, /*recursive=*/false, condition));
}

FlaggedResult<void> PathLockFileSystem::remove_all(const Context& ctx, PathView path,
                                                   const VersionCondition& condition) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock(ctx, {{path, PathLockKind::subtree}}, Purpose::removal));
  return guard.finish(remove_locked(ctx, guard, path, /*recursive=*/true, condition));
}

std::vector<FlaggedResult<void>> PathLockFileSystem::remove_many(const Context& ctx, std::span<const PathView> paths) {
  if (paths.empty()) return {};
  std::vector<PathLockRequest> requests;
  for (const PathView path : paths) requests.push_back({path, PathLockKind::exact});
  const Result<Mount> mount = table_->mount_of(paths.front());
  const StorageCosts& costs = (mount ? mount->file_system->traits() : traits()).costs;
  // Lock files cost requests for each path anyway, and only remove() deletes those in an otherwise empty directory.
  if (!costs.batched_removals || has_lock_file(ctx, requests)) {
    return remove_each(*this, ctx, paths, {costs.bulk_calls});
  }
  if (const auto distinct = check_distinct(paths); !distinct)
    return {paths.size(), FlaggedResult<void>(std::unexpected(distinct.error()))};
  Result<Guard> guard = lock(ctx, std::move(requests), Purpose::removal);
  if (!guard) return {paths.size(), FlaggedResult<void>(std::unexpected(guard.error()))};
  return inner_->remove_many(guard->bound(ctx), paths);
}

Result<WriteResult> PathLockFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                              WriteFlag flag, const WriteOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path));
  return guard.finish(inner_->write(guard.bound(ctx), path, data, offset, flag, options));
}

std::vector<Result<WriteResult>> PathLockFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  const auto fail_all = [&](const Error& error) {
    return std::vector<Result<WriteResult>>(items.size(), Result<WriteResult>(std::unexpected(error)));
  };
  if (const auto distinct = check_distinct(items); !distinct) return fail_all(distinct.error());
  std::vector<PathLockRequest> requests;
  requests.reserve(items.size());
  for (const WriteItem& item : items) requests.push_back({item.path, PathLockKind::exact});
  Result<Guard> guard = lock(ctx, std::move(requests));
  if (guard) return guard->finish(inner_->write_many(guard->bound(ctx), items));
  // FileSystem::write_many() calls this class's write() for each item, so each item is locked and fails separately.
  return is_lock_path_error(guard.error()) ? FileSystem::write_many(ctx, items) : fail_all(guard.error());
}

Result<WriteResult> PathLockFileSystem::write_from(const Context& ctx, PathView path, const DataSource& source,
                                                   WriteFlag flag, const WriteOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path));
  return guard.finish(inner_->write_from(guard.bound(ctx), path, source, flag, options));
}

FlaggedResult<bool> PathLockFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                          std::string_view replacement,
                                                          const VersionCondition& condition) {
  Result<Guard> guard = lock_exact(ctx, path);
  if (!guard) return unlocked_swap_result(std::move(guard.error()));
  return finish_swap(inner_->compare_and_write(guard->bound(ctx), path, expected, replacement, condition), *guard);
}

FlaggedResult<bool> PathLockFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                           const VersionCondition& condition) {
  Result<Guard> guard = lock_exact(ctx, path, Purpose::removal);
  if (!guard) return unlocked_swap_result(std::move(guard.error()));
  return finish_swap(inner_->compare_and_remove(guard->bound(ctx), path, expected, condition), *guard);
}

FlaggedResult<void> PathLockFileSystem::truncate(const Context& ctx, PathView path, uint64_t size,
                                                 const VersionCondition& condition) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path));
  return guard.finish(inner_->truncate(guard.bound(ctx), path, size, condition));
}

FlaggedResult<void> PathLockFileSystem::touch(const Context& ctx, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock_exact(ctx, path));
  return guard.finish(inner_->touch(guard.bound(ctx), path));
}

FlaggedResult<void> PathLockFileSystem::rename(const Context& ctx, PathView from, PathView to,
                                               const VersionCondition& condition) {
  PathLockKind kind = PathLockKind::exact;
  if (!ctx.bypass.auto_pathlock) {
    const Result<FileInfo> source = stat_for_lock(*inner_, ctx, from);
    if (source && source->is_dir()) kind = PathLockKind::subtree;
  }
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock(ctx, {{from, kind}, {to, PathLockKind::exact}}));
  return guard.finish(rename_locked(ctx, guard, from, to, kind, condition));
}

FlaggedResult<void> PathLockFileSystem::rename_locked(const Context& ctx, Guard& guard, PathView from, PathView to,
                                                      PathLockKind kind, const VersionCondition& condition) {
  // The rename also moves the lock files inside `from`. While `removal` exists, their locks stay valid but are not
  // renewed, because a renewal could recreate a lock file at its old path.
  const ForeignTree own{.locks = locks_};
  const ForeignTree& tree = guard.tree_of(from) != nullptr ? *guard.tree_of(from) : own;
  RAGFS_ASSIGN_OR_RETURN(const Path locked_as, tree.translate(from));
  RAGFS_ASSIGN_OR_RETURN(auto removal, tree.locks->begin_removal(locked_as));
  FlaggedResult<void> renamed = inner_->rename(guard.bound(ctx), from, to, condition);
  if (!renamed) return renamed;
  // Delete the moved lock files. One that has left a foreign tree is out of the reach of that tree's locks.
  if (to.is_within(tree.root)) {
    if (const Result<Path> target = tree.translate(to)) removal.renamed_to(*target);
  } else if (kind == PathLockKind::subtree) {
    remove_directory_lock(*table_, to);
  }
  return renamed;
}

FlaggedResult<void> PathLockFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock(ctx, {{from, PathLockKind::exact}, {to, PathLockKind::exact}}));
  return guard.finish(inner_->replace(guard.bound(ctx), from, to));
}

std::vector<Result<WriteResult>> PathLockFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  std::vector<PathLockRequest> requests;
  requests.reserve(items.size());
  for (const CopyItem& item : items) requests.push_back({item.to, PathLockKind::exact});
  if (!items.empty() && has_lock_file(ctx, requests)) {
    // Locking a target creates its parent directories, which must not happen for a copy that will fail. Unless every
    // source is a file, copy the items one at a time, so that copy() checks each source first.
    std::vector<PathView> sources;
    for (const CopyItem& item : items) sources.push_back(item.from);
    const auto is_file = [](const Result<FileInfo>& source) { return source && !source->is_dir(); };
    if (!std::ranges::all_of(inner_->stat_many(ctx, sources), is_file)) return FileSystem::copy_many(ctx, items);
  }
  Result<Guard> guard = lock(ctx, std::move(requests), Purpose::copy);
  if (guard) return guard->finish(inner_->copy_many(guard->bound(ctx), items));
  if (is_lock_path_error(guard.error())) return FileSystem::copy_many(ctx, items);
  return {items.size(), Result<WriteResult>(std::unexpected(guard.error()))};
}

Result<WriteResult> PathLockFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  // Check the source before taking the lock. Creating the lock file also creates the parent directories of the target,
  // and a copy that fails must not leave those directories behind.
  const PathLockRequest request{to, PathLockKind::exact};
  if (has_lock_file(ctx, {&request, 1})) {
    RAGFS_ASSIGN_OR_RETURN(auto source, stat_confirming(Unusual::anything_but_a_file, *inner_, ctx, from));
    if (source.is_dir()) return fail_at(ErrorCode::is_a_directory, from);
  }
  RAGFS_ASSIGN_OR_RETURN(Guard guard, lock(ctx, {request}, Purpose::copy));
  return guard.finish(inner_->copy(guard.bound(ctx), from, to));
}

}  // namespace ragfs
