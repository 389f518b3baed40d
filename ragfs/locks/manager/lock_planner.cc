#include "ragfs/locks/manager/lock_planner.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_steps.h"

namespace ragfs {
namespace {

bool file_depends_on_kind(const LockRequest& request) {
  return !request.is_beside && (request.is_lock_set() || request.tree);
}

// True if the lock file is inside the path, if that has this kind. `kind` is empty if the path is missing. A lock set
// that locks the subtree of a missing path treats that path as a directory.
bool has_inner_file(const LockRequest& request, std::optional<FileKind> kind) {
  return kind ? kind == FileKind::directory : request.tree && request.is_lock_set();
}

// Records in `request` whether its path is a directory. For a lock set, also chooses the lock file accordingly. `kind`
// is empty if the path is missing.
void set_kind(LockRequest& request, std::optional<FileKind> kind) {
  request.hints.is_directory = kind == FileKind::directory;
  request.hints.has_parent = request.hints.has_parent || kind.has_value();
  if (!request.is_lock_set() || request.is_beside) return;
  request.lock_path = lock_set_file_path(request.path, has_inner_file(request, kind));
}

// Returns the lock file of `request`. For a lock set, the file was chosen earlier and is in `lock_path`. A single
// mutation puts its lock file inside the path only if it locks the subtree of an existing directory. Otherwise it uses
// the file beside the path (the sidecar). A file inside could create a path that was missing, keep an empty directory
// from being removed, or be written through a symbolic link.
std::string lock_file_of(const LockRequest& request) {
  if (request.is_lock_set()) return normalized_lock_path(request.lock_path);
  const bool is_inside = request.tree && !request.is_beside && request.hints.is_directory == true;
  return is_inside ? directory_lock_path(request.path) : sidecar_lock_path(request.path);
}

}  // namespace

size_t LockPlanner::threads_for(std::span<const LockRequest> requests) const {
  const auto is_slow = [&](const LockRequest& request) { return io_.has_high_latency(request.path); };
  return std::ranges::any_of(requests, is_slow) ? kMaxLockThreads : 1;
}

LockOutcome LockPlanner::choose_file(LockRequest& request) const {
  if (!file_depends_on_kind(request) || !io_.is_shared(request.path)) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(const auto kind, io_.kind_of(request.path, /*follow_link=*/request.is_lock_set()));
  set_kind(request, kind);
  return std::nullopt;
}

// The cached kind of the path (file or directory) may be outdated. It selects one of the path's two possible lock
// files, and every search for the path itself reads both. But for a path below it, OpenViking's own module reads only
// the file inside the directory. So a tree lock uses the sidecar only if the backend has said that the path is no
// directory.
bool LockPlanner::try_choose_file(LockRequest& request) const {
  if (!request.is_lock_set() && !request.tree) return true;
  const auto kind = io_.last_known_kind(request.path);
  if (request.is_beside) {
    if (kind) set_kind(request, *kind);
    return true;
  }
  if (!kind || (request.tree && !has_inner_file(request, *kind))) return false;
  set_kind(request, *kind);
  return true;
}

LockOutcome LockPlanner::probe(std::span<LockRequest> requests, std::string_view owner,
                               std::string_view outer_path) const {
  std::vector<LockTarget> locked;            // a target's `file` is empty if try_choose_file() could not choose it
  std::vector<std::string> trees;            // the paths of tree locks that are known to be directories
  std::map<std::string_view, bool> parents;  // for each parent directory, whether it exists
  std::vector<std::function<LockOutcome()>> steps;
  for (LockRequest& request : requests) {
    LockTarget target{.path = request.path};
    if (try_choose_file(request)) {
      target.file = lock_file_of(request);
      target.is_presumed_absent = io_.is_new(target.file);
    } else {
      steps.emplace_back([this, &request] { return choose_file(request); });
    }
    if (io_.is_shared(request.path)) locked.push_back(std::move(target));
    add_mounts_below(request, locked);
    if (request.tree && io_.is_known_directory(request.path)) trees.push_back(request.path);
    const bool needs_parent = (!request.tree || request.is_beside) && request.make_parents;
    if (needs_parent && !request.hints.has_parent && io_.has_high_latency(request.path)) {
      parents.emplace(parent_of_locked(request.path), false);
    }
  }
  for (const LockTarget& mount : locked) {
    if (mount.tree) trees.push_back(mount.path);
  }
  const size_t threads = threads_for(requests);
  const auto find_below = [&](const std::vector<std::string>& dirs) {
    return run_until_conflict(dirs.size(), threads,
                              [&](size_t i) { return search_.find_below(dirs[i], {.owner = owner}); });
  };
  // Search at and above the paths first, and below them only if that finds no conflict. A waiting caller then does not
  // list a whole tree on each poll while another holder has locked that tree.
  steps.emplace_back([&] {
    const LockOutcome above = search_.find_at_or_above(
        locked, {.owner = owner, .source = LockSource::cache_or_storage, .outer_path = outer_path});
    return is_free(above) ? find_below(trees) : above;
  });
  for (auto& parent : parents) {
    steps.emplace_back([this, &parent] {
      parent.second = io_.is_directory(parent.first);
      return LockOutcome();
    });
  }
  LockOutcome found = run_until_conflict(steps.size(), threads, [&](size_t i) { return steps[i](); });
  if (!is_free(found)) return found;

  const std::set<std::string_view> searched(trees.begin(), trees.end());
  std::vector<std::string> other_trees;
  for (LockRequest& request : requests) {
    if (parents[parent_of_locked(request.path)]) request.hints.has_parent = true;
    const bool may_be_directory = request.hints.is_directory.value_or(request.is_beside);
    if (request.tree && may_be_directory && !searched.contains(request.path)) other_trees.push_back(request.path);
  }
  return find_below(other_trees);
}

// A tree lock also needs a lock file in the root of each mount below its path that other processes can reach. Another
// process may have mounted only that inner backend, and could not see a lock file outside it.
void LockPlanner::add_mounts_below(const LockRequest& request, std::vector<LockTarget>& targets) const {
  if (!request.tree) return;
  for (const Mount& mount : io_.mounts_below(PathView::from_normal(request.path))) {
    targets.push_back({.path = mount.path.text(),
                       .file = directory_lock_path(mount.path.text()),
                       .tree = true,
                       .has_directory = true,
                       .of_lock_set = request.is_lock_set(),
                       .is_directory = true,
                       .holder_id = request.holder_id});
  }
}

Result<std::vector<LockTarget>> LockPlanner::targets_of(const LockRequest& request) const {
  std::vector<LockTarget> targets;
  if (io_.is_shared(request.path)) {
    LockRequest chosen = request;
    if (!request.is_lock_set() && !request.hints.is_directory) {
      if (const LockOutcome looked_up = choose_file(chosen); !looked_up) return std::unexpected(looked_up.error());
    }
    // The sidecar of a mount point would be outside the storage that the other processes of that mount search.
    const bool is_mount_point = request.is_beside && io_.mount_of(request.path).text() == request.path;
    const bool is_directory = is_mount_point || chosen.hints.is_directory == true;
    const std::string inner = directory_lock_path(request.path);
    const std::string file = is_mount_point ? inner : lock_file_of(chosen);
    if (!Path::parse(file)) return fail(ErrorCode::invalid_path, fmt::format("{}: too long to lock", request.path));
    // A lock file beside a mount point is in the enclosing mount. If no other process can reach that mount, the path
    // gets no lock file, and only LockManager's in-memory table holds the lock.
    if (io_.is_shared(file)) {
      targets.push_back({.path = request.path,
                         .file = file,
                         .tree = request.tree,
                         .make_parents = request.make_parents,
                         .has_directory = file == inner ? is_directory : chosen.hints.has_parent,
                         .of_lock_set = request.is_lock_set(),
                         .is_directory = is_directory || file == inner,
                         .holder_id = request.holder_id});
    }
  }
  add_mounts_below(request, targets);
  return targets;
}

Result<void> LockPlanner::make_directories(std::span<const LockTarget> targets, size_t threads) const {
  std::set<std::string_view> directories;
  std::vector<const LockTarget*> distinct;
  for (const LockTarget& target : targets) {
    if (!target.make_parents || target.has_directory) continue;
    if (directories.insert(parent_of_locked(target.file)).second) distinct.push_back(&target);
  }
  const LockOutcome outcome = run_until_conflict(distinct.size(), threads, [&](size_t i) -> LockOutcome {
    const Result<void> made = io_.make_markers(distinct[i]->file);
    if (!made) return std::unexpected(creation_error(made.error(), *distinct[i]));
    return std::nullopt;
  });
  RAGFS_RETURN_IF_ERROR(outcome);
  return {};
}

LockOutcome LockPlanner::search(std::span<const LockTarget> targets, std::string_view owner, size_t threads,
                                std::string_view outer_path) const {
  std::vector<const LockTarget*> trees;
  for (const LockTarget& target : targets) {
    if (target.tree) trees.push_back(&target);
  }
  const LockSearch::Query query{.owner = owner, .outer_path = outer_path};
  return run_until_conflict(trees.size() + 1, threads, [&](size_t i) {
    return i == 0 ? search_.find_at_or_above(targets, query) : search_.find_below(trees[i - 1]->path, query);
  });
}

// For the lock of a single mutation, returns the backend's error, because the mutation would have failed with it too.
// For a lock set, converts the error to the "lock I/O error" that OpenViking's own module reports. It does not convert
// `internal`, which already has that message, or `read_only`, by which the caller recognizes a read-only backend.
Error LockPlanner::creation_error(const Error& error, const LockTarget& target) {
  // not_a_directory means that an ancestor is a file, so the lock file's directory does not exist. Report that as
  // not_found, which is the documented error if LockRequest::make_parents is false.
  if (!target.make_parents && error.code == ErrorCode::not_a_directory) return {ErrorCode::not_found, error.message};
  if (!target.of_lock_set || error.code == ErrorCode::internal || error.code == ErrorCode::read_only) return error;
  if (error.code != ErrorCode::not_a_directory) return {ErrorCode::internal, "lock I/O error: " + error.text()};
  return {ErrorCode::internal, fmt::format("lock I/O error: failed to create lock dir: {}: {}",
                                           target.file.substr(0, target.file.rfind('/')), error.text())};
}

}  // namespace ragfs
