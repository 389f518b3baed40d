// Implements FileLockStore::Removal. docs/internals/locks.md explains why no other process can lock a tree while the
// tree is being removed.
#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/held_lock_file.h"
#include "ragfs/locks/manager/lock_names.h"

namespace ragfs {

// The guard, which holds the lock while the directory is gone, always locks the whole subtree, because that covers a
// lock of the path alone too. `of_lock_set` lets a job that is resumed after a restart take over the guard of its
// earlier run.
LockTarget FileLockStore::guard_target(const std::string& dir) {
  return {.path = dir, .file = sidecar_lock_path(dir), .tree = true, .of_lock_set = true};
}

Result<FileLockStore::Removal> FileLockStore::begin_removal(PathView dir) {
  releases_.wait_for(dir.text(), /*tree=*/true);
  Removal removal;
  removal.store_ = this;
  removal.dir_ = dir.text();
  const std::string prefix = dir.is_root() ? "/" : removal.dir_ + "/";
  std::vector<FilePtr> inside;
  {
    const MutexLock lock(mutex_);
    for (auto at = files_.lower_bound({prefix, ""}); at != files_.end() && at->first.first.starts_with(prefix); ++at) {
      inside.push_back(at->second);
    }
  }
  for (const FilePtr& file : inside) {
    const Exclusive exclusive(*this, *file);
    if (file->has_ended()) continue;
    file->on_removal_begun();
    removal.files_.push_back(file);
    if (file->path != removal.dir_ || dir.is_root() || file->guard != nullptr || !file->may_be_restored()) continue;
    if (!file->has_dropped_guard) RAGFS_RETURN_IF_ERROR(removal.guard(*file));
  }
  return removal;
}

// Creates the guard, a second lock file beside the directory that is being removed, and then searches for conflicts.
// The search is needed because another process may be locking a tree above the directory at the same time. It could
// miss our lock by looking for the guard before we create it, and for the lock file inside the directory after we
// remove it. But its own lock file exists by then, so our search finds that file, and we delay the removal. The other
// process then finds our lock file inside the directory and withdraws.
Result<void> FileLockStore::Removal::guard(File& file) {
  LockTarget target = guard_target(file.path);
  if (!store_->is_shared(target.file)) return {};
  // Wait for at most a third of the expiry time, because `file` is not renewed during the wait.
  const Deadline deadline = Deadline::in_ms(store_->io_.expire_ms() / 3);
  for (int attempt = 0; !deadline.expired() && !is_interrupted(); ++attempt) {
    pause_before_retry(attempt);
    if (file.guard == nullptr) {
      RAGFS_ASSIGN_OR_RETURN(auto attached, store_->attach(target, file.owner));
      file.guard = std::move(attached);
    }
    target.is_created = file.guard != nullptr;
    const LockOutcome found = store_->search_.find_at_or_above({&target, 1}, {.owner = file.owner});
    RAGFS_RETURN_IF_ERROR(found);
    if (!target.is_created || *found) continue;
    file.guard->has_survived_search = true;  // `file` has excluded the holders of enclosing trees
    return {};
  }
  return fail(ErrorCode::lock_conflict, fmt::format("another process is trying to lock '{}'; try again", file.path));
}

FileLockStore::Removal::~Removal() {
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    file->on_removal_ended();
    if (file->is_being_removed() || file->state() != LockFileState::displaced) continue;
    (void)store_->rewrite(*file, file->stored.owner);
  }
}

void FileLockStore::Removal::removed() {
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    if (file->guard == nullptr || file->path != dir_ || !store_->io_.is_key_prefix(dir_)) continue;
    if (!file->has_ended()) file->on_deleted();
  }
}

bool FileLockStore::Removal::remove_lock_files() {
  if (store_ == nullptr) return false;
  const auto names = store_->io_.list(dir_);
  if (!names || !std::ranges::all_of(*names, is_lock_file_name)) return false;
  RAGFS_PAUSE_POINT("lock_files.listed");
  std::multimap<std::string_view, FilePtr> held;  // a file has an entry for each holder
  for (const FilePtr& file : files_) held.emplace(file->name, file);
  std::vector<FilePtr> own;
  for (const std::string& name : *names) {
    const std::string file = fmt::format("{}/{}", dir_, name);
    const auto [first, last] = held.equal_range(file);
    if (first == last && !store_->search_.remove_if_stale(file)) return false;
    for (auto at = first; at != last; ++at) own.push_back(at->second);
  }
  return std::ranges::all_of(own, [&](const FilePtr& file) {
    const Exclusive exclusive(*store_, *file);
    return store_->io_.remove(file->name, file->stored).has_value();
  });
}

void FileLockStore::Removal::renamed_to(PathView target) {
  if (files_.empty() || target.text() == dir_) return;
  // A move in an object store does not copy lock files. If `target` contains a lock file of the same owner, that file
  // is therefore the owner's lock of `target`, which must stay. S3 allows such a target when it resumes a move.
  if (store_->io_.is_in_object_store(dir_)) return;
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    (void)store_->io_.remove(std::string(target.text()) + file->name.substr(dir_.size()), file->stored);
  }
}

}  // namespace ragfs
