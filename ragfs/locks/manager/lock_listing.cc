// Lists the locks in lock files, and the lock sets of this process. Nothing here changes a lock.
#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/lock_manager.h"
#include "ragfs/locks/manager/lock_names.h"

namespace ragfs {
namespace {

class LockFileListing {
 public:
  LockFileListing(LockFileIo& io, const Context& ctx, const LockListingProgress& on_progress)
      : io_(io), ctx_(ctx), on_progress_(on_progress) {}

  // Adds the locks of `path` itself that are beside it, and the tree locks of its ancestors.
  Result<void> add_above(PathView path) {
    for (PathView at = path; !at.is_root(); at = at.parent()) {
      const std::string parent(at.parent().text());
      RAGFS_RETURN_IF_ERROR(add({.path = std::string(at.text()), .file = sidecar_lock_path(at.text())}, at != path));
      RAGFS_RETURN_IF_ERROR(add({.path = parent, .file = directory_lock_path(parent)}, /*trees_only=*/true));
    }
    return {};
  }

  // Adds the locks whose files are in `dir` or below it, in the same mount.
  Result<void> add_below(PathView dir) {
    const std::optional<LockFileIo::Location> top = io_.locate(dir.text());
    if (!top) return {};
    std::map<Path, std::vector<FileInfo>> prefetched;
    // An error is ignored here, because the loop then lists each directory separately and reports it.
    if (auto all = top->backend->read_dirs_below(ctx_, top->within(), {.max_requests = kMaxPrefetchRequests})) {
      for (DirectoryListing& listing : *all) prefetched.emplace(std::move(listing.path), std::move(listing.entries));
    }
    for (std::vector<Path> pending{Path(top->within())}; !pending.empty(); on_progress_()) {
      if (ctx_.should_stop()) return fail(ErrorCode::timeout, "the search for lock files did not finish");
      const Path current = std::move(pending.back());
      pending.pop_back();
      auto known = prefetched.extract(current);
      const Result<std::vector<FileInfo>> entries =
          known ? std::move(known.mapped()) : top->backend->read_internal_dir(ctx_, current, {.names_only = true});
      if (!entries && (is_absence(entries.error().code) || current.view().name() == "lost+found")) continue;
      RAGFS_RETURN_IF_ERROR(entries);
      RAGFS_ASSIGN_OR_RETURN(const Path absolute, Path::concat(top->mount.path, current));
      RAGFS_RETURN_IF_ERROR(add_files_in(absolute, *entries));
      for (const FileInfo& entry : *entries) {
        if (!entry.is_dir()) continue;
        if (Result<Path> child = Path::join(current, entry.name)) pending.push_back(*std::move(child));
      }
    }
    return {};
  }

  std::vector<ListedLock> take() { return std::move(locks_); }

 private:
  static constexpr size_t kMaxPrefetchRequests = 1'000;

  Result<void> add_files_in(PathView dir, const std::vector<FileInfo>& entries) {
    const std::string prefix = dir.is_root() ? "/" : std::string(dir.text()) + "/";
    std::map<std::string, std::string> paths_by_sidecar;  // filled only if a sidecar's name was simplified
    for (const FileInfo& entry : entries) {
      if (entry.is_dir() || !is_lock_file_name(entry.name)) continue;
      const std::string file = prefix + entry.name;
      ListedLock lock{.path = guess_locked_path(file), .file = file};
      if (entry.name != kDirectoryLock && sidecar_lock_path(lock.path) != file) {
        if (paths_by_sidecar.empty()) {
          for (const FileInfo& other : entries) {
            paths_by_sidecar.emplace(sidecar_lock_path(prefix + other.name), prefix + other.name);
          }
        }
        const auto found = paths_by_sidecar.find(file);
        lock.is_path_exact = found != paths_by_sidecar.end();
        if (lock.is_path_exact) lock.path = found->second;
      }
      RAGFS_RETURN_IF_ERROR(add(std::move(lock), /*trees_only=*/false));
    }
    return {};
  }

  // Completes `lock` from its file and adds it, if that file exists.
  Result<void> add(ListedLock lock, bool trees_only) {
    const std::optional<LockFileIo::Location> file = io_.locate(lock.file);
    if (!file) return {};
    const Result<Bytes> content = file->backend->read(ctx_, file->within(), 0, 0);
    if (!content && (is_absence(content.error().code) || content.error().code == ErrorCode::is_a_directory)) return {};
    RAGFS_RETURN_IF_ERROR(content);
    const LockTokens tokens = parse_lock_tokens(content->view()).value_or(LockTokens());
    const auto token = tokens.empty() ? std::nullopt : std::optional(combined_token(tokens, io_.oldest_valid_ns()));
    lock.tree = !token || token->tree;  // LockSearch also takes a file without a token for a tree lock
    if (trees_only && !lock.tree) return {};
    if (token) lock.owner = token->owner_id();
    lock.holders = holder_ids(tokens);

    // Each renewal also updates the modification time, which therefore replaces a missing or implausible time.
    int64_t renewed_ns = token ? token->time_ns : INT64_MAX;
    if (renewed_ns > Clock::system().wall_ns()) {
      const Result<FileInfo> info = file->backend->stat(ctx_, file->within());
      if (!info && is_absence(info.error().code)) return {};
      RAGFS_RETURN_IF_ERROR(info);
      renewed_ns = info->mtime_ns;
    }
    const int64_t now_ns = Clock::system().wall_ns();
    lock.since_renewal_ms = (now_ns - std::clamp<int64_t>(renewed_ns, 0, now_ns)) / kNsPerMs;
    const auto is_abandoned = [&](const LockToken& one) { return io_.is_abandoned(lock.file, one); };
    lock.is_stale = *lock.since_renewal_ms > io_.expire_ms() || (token && std::ranges::all_of(tokens, is_abandoned));
    locks_.push_back(std::move(lock));
    return {};
  }

  LockFileIo& io_;
  const Context& ctx_;
  const LockListingProgress& on_progress_;
  std::vector<ListedLock> locks_;
};

}  // namespace

Result<std::vector<ListedLock>> FileLockStore::list(const Context& ctx, PathView path,
                                                    const LockListingProgress& on_progress) {
  LockFileListing listing(io_, ctx, on_progress);
  RAGFS_RETURN_IF_ERROR(listing.add_above(path));
  RAGFS_RETURN_IF_ERROR(listing.add_below(path));
  for (const Mount& mount : io_.mounts_below(path)) RAGFS_RETURN_IF_ERROR(listing.add_below(mount.path));
  return listing.take();
}

std::vector<ListedLock> LockManager::list() {
  std::vector<LockSet> lock_sets;
  {
    const MutexLock lock(mutex_);
    for (const auto& [lease_ref, lock_set] : lock_sets_) lock_sets.push_back(lock_set);
  }
  std::vector<ListedLock> locks;
  for (const LockSet& lock_set : lock_sets) {
    if (store_ != nullptr && !store_->holds(lock_set.requests, lock_set.owner_id)) continue;
    const int64_t held_ms = (Clock::system().monotonic_ns() - lock_set.opened_ns) / kNsPerMs;
    for (const LockRequest& request : lock_set.requests) {
      locks.push_back({.path = request.path, .tree = request.tree, .owner = lock_set.owner_id, .held_ms = held_ms});
      if (!request.holder_id.empty()) locks.back().holders = {request.holder_id};
    }
  }
  return locks;
}

}  // namespace ragfs
