#include "ragfs/cache/recovery/writer_locks.h"

#include <fmt/format.h>

#include <utility>

namespace ragfs {

WriterLocks::WriterLocks(std::string lock_dir, const StateDir& state_dir)
    : lock_dir_(std::move(lock_dir)), state_dir_(state_dir), locks_(lock_dir_, state_dir.path(), state_dir.files()) {}

Result<GrantedLock> WriterLocks::lock_for_caching(const LockedTree& tree, LockKind preferred) {
  // acquire() can lock state_dir only if it exists. An error is ignored here, because state_dir is required only if
  // there is no lock_dir. In that case acquire() reports the missing directory in GrantedLock::problem.
  (void)state_dir_.make();
  Result<GrantedLock> lock = locks_.acquire(tree, preferred);
  const auto conflicts = [&] { return !lock && lock.error().code == ErrorCode::lock_conflict; };
  if (conflicts() && preferred == LockKind::exclusive) lock = locks_.acquire(tree, LockKind::shared);
  if (!conflicts()) return lock;
  return fail(ErrorCode::read_only, fmt::format("{} holds these files for its own cache; use its server, or set "
                                                "`storage.agfs.cache.shared: true` in both processes",
                                                lock.error().message));
}

Result<void> WriterLocks::lock_for_writing(const LockedTree& tree) {
  Result<GrantedLock> lock = lock_for_caching(tree, LockKind::shared);
  if (!lock) return std::unexpected(std::move(lock.error()));
  return {};
}

Result<void> WriterLocks::lock_in_child(const LockedTree& tree) const {
  // Another thread of the parent may have been changing locks_ during the fork.
  WriterLocks own(lock_dir_, state_dir_);
  Result<void> locked = own.lock_for_writing(tree);
  if (locked) own.locks_.detach();  // keeps the locks after `own` is destroyed
  return locked;
}

}  // namespace ragfs
