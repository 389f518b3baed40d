#include "ragfs/cli/transfer/tree_lease.h"

#include <memory>
#include <string>
#include <utility>
#include <variant>

#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/path_locks.h"

namespace ragfs::cli {

void wait_for_killed_run(const Session& session, Instance& instance) {
  if (!session.in_shell()) instance.locks().wait_for_orphans();  // a shell may have locked before
}

TreeLease TreeLocks::try_lock(PathView dir) {
  PathLocks& locks = instance_.locks();
  // Without this lock, each write takes its own, and reports the missing right.
  const FileLockStore* const files = locks.file_store();
  if (files != nullptr && !files->check_right_to_release(Context(), dir, /*tree=*/true)) return nullptr;
  LockManager& manager = locks.manager();
  const LockRequest request{std::string(dir.text()), /*tree=*/true, lock_set_file_path(dir.text(), /*is_dir=*/true)};
  const Result<LockManager::Attempted> attempted = manager.try_acquire({request}, /*owner_lock_set=*/"");
  const LockSetRef* const granted = attempted ? std::get_if<LockSetRef>(&*attempted) : nullptr;
  if (granted == nullptr) return nullptr;
  const auto lease_ref = std::make_shared<const std::string>(granted->lease_ref);
  return {lease_ref.get(), [this, &manager, lease_ref, secret = granted->ownership_ref](const std::string*) {
            Result<void> released = manager.release(*lease_ref, secret);
            const MutexLock lock(mutex_);
            if (released_) released_ = std::move(released);
          }};
}

void TreeLocks::try_lock_new(Context& context, PathView dir) {
  if (instance_.locks().file_store() == nullptr || !instance_.fs().mkdir(context, dir, kDefaultDirMode)) return;
  new_tree_ = try_lock(dir);
  if (new_tree_) context.lease_ref = *new_tree_;
}

Result<void> TreeLocks::finish() {
  new_tree_.reset();
  const MutexLock lock(mutex_);
  return released_;
}

}  // namespace ragfs::cli
