// The methods of FileLockStore that decide whether a lock is held after its token has been written.
//
// A lock is "nested" if this process already holds an "outer" lock on an ancestor. In an object store, its search skips
// the lock files at and above the outer lock's path, because a tree lock there conflicts with the outer lock too. That
// is safe only while the outer lock's file exists. A process that wants such a tree lock may have listed the tree
// before the nested file was created, so that only the outer file can still stop it. The skipped files are therefore
// read before the outer lock is released or offered, and at the nested lock's first renewal. Nothing is skipped unless
// the mount trusts its log, because the cache of OpenViking's own module can hide the outer lock from that module.
#include <algorithm>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/held_lock_file.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_steps.h"

namespace ragfs {
namespace {

// Only an owner's oldest locks are tried as outer locks, so that an acquisition stays fast if the owner has thousands.
constexpr size_t kMaxOuterLocks = 16;

// Whether `target` is an exact lock of a child of `dir`, with its lock file in `dir`.
bool is_file_in(const LockTarget& target, std::string_view dir) {
  return !target.tree && parent_of_locked(target.path) == dir && parent_of_locked(target.file) == dir;
}

// Whether `targets` are a lock set with only an exact lock of a directory, which callers use as a mutex.
bool is_directory_mutex(std::span<const LockTarget> targets) {
  if (targets.size() != 1) return false;
  const LockTarget& target = targets.front();
  return target.of_lock_set && !target.tree && target.is_directory;
}

}  // namespace

FileLockStore::Reference FileLockStore::find_outer_of(const std::string& holder, const Requests& requests) const {
  const auto offered = offered_names_.find(holder);
  auto at = first_grant_of(holder);
  for (size_t n = 0; n < kMaxOuterLocks && at != grants_.end() && std::get<0>(at->first) == holder; ++n, ++at) {
    if (at->second.empty()) continue;
    const File& file = *at->second.front().file;
    const auto is_below = [&](const LockRequest& request) { return is_descendant(request.path, file.path); };
    if (!std::ranges::all_of(requests, is_below)) continue;
    if (file.access != File::Access::idle || file.state() != LockFileState::in_place) continue;
    // No other process can adopt a token that has this process's suffix.
    const bool is_named_in_handoff = offered != offered_names_.end() && offered->second.contains(file.name);
    if (file.parked_references() > 0 || (is_named_in_handoff && file.stored.suffix() != adopter_suffix_)) continue;
    if (file.has_skipped_ancestors() || file.has_gap(Clock::system().wall_ns(), io_.expire_ms() / 2)) continue;
    return at->second.front();
  }
  return {};
}

FileLockStore::Reference FileLockStore::find_outer(const Requests& requests, const std::string& owner) const {
  if (requests.empty() || files_.empty()) return {};
  const std::string_view parent = parent_of_locked(requests.front().path);
  if (!io_.is_in_object_store(parent) || !io_.trusts_log(parent)) return {};
  Reference outer = find_outer_of(owner, requests);
  // OpenViking also writes the files of a session with automatic locks, while another owner has the session's exact
  // lock. That lock does not exclude its own owner's tree locks, but LockManager does, unless they were handed off.
  for (const std::string& name : {directory_lock_path(parent), sidecar_lock_path(parent)}) {
    const auto at = files_.lower_bound({name, ""});
    if (outer.file != nullptr || at == files_.end() || at->first.first != name) continue;
    if (!offered_names_.contains(at->second->owner)) outer = find_outer_of(at->second->owner, requests);
    if (outer.tree) outer = {};
  }
  return outer.file != nullptr && io_.is_in_object_store(outer.file->name) ? outer : Reference();
}

FileLockStore::Reference FileLockStore::rely_on_outer(const Requests& requests, const std::string& owner,
                                                      const References& references) {
  const auto find = [&] {
    const MutexLock lock(mutex_);
    return find_outer(requests, owner);
  };
  Reference outer = find();
  if (outer.file == nullptr) return {};
  for (const Reference& reference : references) {
    const Exclusive exclusive(*this, *reference.file);
    reference.file->on_ancestors_skipped(outer.file->confirmed_ns());
  }
  const MutexLock lock(mutex_);
  if (find_outer(requests, owner).file != outer.file) return {};
  std::erase_if(outer.file->nested, [](const std::weak_ptr<File>& file) { return file.expired(); });
  for (const Reference& reference : references) outer.file->nested.emplace_back(reference.file);
  return outer;
}

LockOutcome FileLockStore::confirm_created(const Requests& requests, std::span<const LockTarget> targets,
                                           const References& references, const std::string& owner,
                                           const CacheRefresh* refresh) {
  const size_t threads = planner_.threads_for(requests);
  const Reference outer = rely_on_outer(requests, owner, references);
  bool has_outer = false;
  bool are_children = false;
  if (outer.file != nullptr) {
    // If the search skips all ancestors, it can find no holder that writes the locked files. So revalidate them now.
    are_children = std::ranges::all_of(targets, [&](const auto& one) { return is_file_in(one, outer.file->path); });
    const LockOutcome found = run_until_conflict(are_children && refresh != nullptr ? 3 : 2, threads, [&](size_t i) {
      if (i == 0) return planner_.search(targets, owner, threads, outer.file->path);
      if (i == 1) has_outer = has_our_token(*outer.file).value_or(false);
      if (i == 2) refresh->run();
      return LockOutcome();
    });
    if (!is_free(found)) return found;
    has_outer = has_outer && !outer.file->has_gap(Clock::system().wall_ns(), io_.expire_ms());
  }
  if (!has_outer) {
    if (LockOutcome found = planner_.search(targets, owner, threads); !is_free(found)) return found;
  }

  // Check that our own lock files still exist. The holder of an enclosing tree lock may just have removed that tree,
  // including its own lock file, so that the search has missed its lock. That holder may be OpenViking's own module,
  // which does not use the log, so the check must read the storage. There are two exceptions:
  // - The outer lock may exclude every such holder.
  // - A mutex is read by the first write or nested lock under it instead, and a nested lock needs no round for that.
  const bool is_sheltered = has_outer && (outer.tree || are_children);
  const bool reads_storage = !is_sheltered && !is_directory_mutex(targets);
  LockOutcome found;
  if (reads_storage) {
    // The revalidation needs the lock, but may run in parallel with the check: if the check succeeds, we have held the
    // lock since the end of the search.
    if (refresh != nullptr) refresh->require_revalidation();
    run_lock_steps(refresh != nullptr ? 2 : 1, threads, [&](size_t i) {
      if (i == 0) found = search_.check_created(targets, owner, LockSource::storage);
      if (i == 1) refresh->revalidate();
    });
  } else {
    found = search_.check_created(targets, owner, LockSource::cache_or_storage);
    if (is_free(found) && refresh != nullptr && !(has_outer && are_children)) refresh->run();
  }
  if (is_free(found) && (reads_storage || is_sheltered)) {
    for (const Reference& reference : references) reference.file->has_survived_search = true;
  }
  return found;
}

Result<bool> FileLockStore::has_our_token(File& file) const {
  const LockSource source = file.has_survived_search ? LockSource::cache_or_storage : LockSource::storage;
  RAGFS_ASSIGN_OR_RETURN(const LockTokens tokens, io_.read(file.name, source));
  const bool is_ours = std::ranges::any_of(tokens, [&](const LockToken& token) {
    if (token.has_holder()) return token.claim() == file.claim;
    return token.owner == file.holder || token.owner == file.claim + adopter_suffix_in(file.name);
  });
  if (is_ours) file.has_survived_search = true;
  return is_ours;
}

LockStatus FileLockStore::confirm(File& file) {
  RAGFS_PAUSE_POINT("lock_files.renewed");
  // If our token was stale or missing for a time (a gap), another process may have taken a conflicting lock, so search
  // again. No shortcut is safe, because that process may run OpenViking's own module:
  // - An unchanged token proves nothing, because that module can take a conflicting lock and leave our stale token.
  // - Nor does the second lock file (the guard) that held our lock while its directory was removed. That module does
  //   not read the guards of a path's ancestors, so it can lock a path below ours.
  // If a search fails with an error, give up the lock, just as after a conflict.
  if (file.has_gap(Clock::system().wall_ns(), io_.expire_ms())) {
    // A version that knows holders ignores an expired token and leaves it in place. It may thus have taken a
    // conflicting lock, written and released, which no search would reveal.
    if (!file.holder_id.empty() && file.confirmed_ns() != 0) return give_up(file);
    file.has_had_gap = true;
    const LockTarget target{.path = file.path, .file = file.name, .tree = file.stored.tree, .is_created = true};
    if (!is_free(planner_.search({&target, 1}, file.owner, /*threads=*/1))) return give_up(file);
    if (!is_free(search_.check_created({&target, 1}, file.owner, LockSource::storage))) return give_up(file);
    file.on_ancestors_searched();
  }
  if (!search_skipped_ancestors(file)) return give_up(file);
  file.on_confirmed();
  (void)drop_guard(file);
  return LockStatus::held;
}

bool FileLockStore::search_skipped_ancestors(File& file) {
  if (!file.has_skipped_ancestors()) return true;
  const LockTarget target{.path = file.path, .file = file.name, .is_created = true};
  // A process whose lock file we find is about to find the outer lock, and then withdraws. Wait for at most a third of
  // the expiry time, because `file` is not renewed during the wait.
  const Deadline deadline = Deadline::in_ms(io_.expire_ms() / 3);
  for (int attempt = 0;; ++attempt) {
    pause_before_retry(attempt);
    const LockOutcome found = search_.find_at_or_above({&target, 1}, {.owner = file.owner});
    if (is_free(found)) break;
    if (!found || deadline.expired() || is_interrupted()) return false;
  }
  file.on_ancestors_searched();
  return true;
}

// The outer lock must be that of the file's directory. That directory may exist only through `file`, and must then have
// disappeared when the release of the outer lock returns. The removal starts under mutex_, so that the release or the
// offer of the outer lock either waits for it or prevents it.
bool FileLockStore::try_release_in_background(File& file) {
  const bool is_plain = file.state() == LockFileState::in_place && file.guard == nullptr && !file.stored.tree;
  if (!is_plain || !file.has_survived_search || file.locks_directory) return false;
  if (!io_.is_in_object_store(file.name)) return false;
  const MutexLock lock(mutex_);
  const FilePtr outer = find_outer({LockRequest{file.path, /*tree=*/false}}, file.owner).file;
  if (outer == nullptr || !outer->locks_directory || outer->path != parent_of_locked(file.path)) return false;
  if (offered_names_.contains(file.owner)) return false;
  const auto remove = [this, outer, name = file.name, token = file.stored, sent = file.recent_tokens()] {
    const Result<LockFileIo::Update> removed = io_.remove(name, token);
    if (removed) {
      for (const LockToken& one : sent) io_.retire(name, one);
      return;
    }
    const MutexLock failure_lock(mutex_);
    if (outer->nested_releases) outer->nested_releases = std::unexpected(removed.error());
  };
  return releases_.try_start(file.path, remove);
}

void FileLockStore::detach_nested(File& file) {
  const std::vector<std::weak_ptr<File>> all = std::exchange(file.nested, {});
  run_lock_steps(all.size(), kMaxLockThreads, [&](size_t i) {
    const FilePtr nested = all[i].lock();
    if (nested == nullptr) return;
    const Exclusive exclusive(*this, *nested);
    if (!nested->has_ended() && !search_skipped_ancestors(*nested)) give_up(*nested);
  });
}

}  // namespace ragfs
