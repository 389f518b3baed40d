#include "ragfs/locks/manager/held_lock_file.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"

namespace ragfs {

HeldLockFile::HeldLockFile(const LockTarget& target, std::string owner_id, std::shared_ptr<KernelLocks> locks)
    : path(target.path),
      name(target.file),
      locks_directory(target.is_directory),
      owner(std::move(owner_id)),
      holder_id(target.holder_id),
      claim(lock_claim(owner, holder_id)),
      kernel_locks(std::move(locks)),
      holder(kernel_locks != nullptr ? claim + std::string(kHolderMark) + kernel_locks->name() : claim) {}

bool HeldLockFile::may_be_missing() const {
  const LockFileState state = state_;
  return state == LockFileState::displaced || state == LockFileState::deleted;
}

bool HeldLockFile::has_young_confirmed_token(int64_t now_ns, int64_t max_age_ms) const {
  if (state_ != LockFileState::in_place || guard != nullptr || stored.tree != needs_tree_token()) return false;
  const int64_t age_ns = now_ns - confirmed_ns_;  // negative if the wall clock was set back
  return is_last_write_confirmed_ && age_ns >= 0 && age_ns < max_age_ms * kNsPerMs;
}

void HeldLockFile::on_first_token(LockToken token) {
  RAGFS_DCHECK(state_ == LockFileState::acquiring);
  stored = std::move(token);
  recent_tokens_.push_back(stored);
  confirmed_ns_ = stored.time_ns;
}

void HeldLockFile::on_inherited(int64_t now_ns) {
  RAGFS_DCHECK(state_ == LockFileState::acquiring);
  inherited_ns_ = now_ns;
}

void HeldLockFile::on_confirmed() {
  RAGFS_DCHECK(!has_ended() && state_ != LockFileState::deleted && !is_being_removed());
  RAGFS_DCHECK(stored.tree == needs_tree_token());
  confirmed_ns_ = stored.time_ns;
  state_ = LockFileState::in_place;
  is_last_write_confirmed_ = true;
  was_removed_on_offer_ = false;
  substitute_.reset();
}

void HeldLockFile::on_ancestors_skipped(int64_t outer_ns) {
  has_skipped_ancestors_ = true;
  confirmed_ns_ = std::min(confirmed_ns_.load(), outer_ns);
}

void HeldLockFile::on_substituted(std::unique_ptr<KernelLocks::Substitute> substitute, int64_t start_ns) {
  RAGFS_DCHECK(state_ == LockFileState::acquiring || (state_ == LockFileState::displaced && has_substitute()));
  substitute_ = std::move(substitute);
  displaced_renewal_ns_ = start_ns;
  state_ = LockFileState::displaced;
}

void HeldLockFile::on_removal_begun() {
  RAGFS_DCHECK(state_ == LockFileState::in_place || may_be_missing());
  ++removals_;
  if (state_ != LockFileState::in_place) return;
  state_ = LockFileState::displaced;
  was_removed_on_offer_ = is_offered();
}

void HeldLockFile::on_removal_ended() {
  RAGFS_DCHECK(is_being_removed() && (may_be_missing() || has_ended()));
  --removals_;
}

void HeldLockFile::on_deleted() {
  RAGFS_DCHECK(is_being_removed() && may_be_missing() && guard != nullptr);
  state_ = LockFileState::deleted;
  displaced_renewal_ns_ = guard->confirmed_ns();
  confirmed_ns_ = 0;
}

void HeldLockFile::on_rewrite_skipped(int64_t start_ns) {
  RAGFS_DCHECK(is_being_removed() && may_be_missing());
  displaced_renewal_ns_ = start_ns;
}

void HeldLockFile::on_rewrite_begun(const LockToken& next) {
  RAGFS_DCHECK(access != Access::idle && !has_ended() && !is_being_removed());
  if (recent_tokens_.size() == kMaxRecentTokens) recent_tokens_.erase(recent_tokens_.begin());
  recent_tokens_.push_back(next);
  is_last_write_confirmed_ = false;
  if (state_ == LockFileState::deleted) state_ = LockFileState::displaced;
}

void HeldLockFile::on_found_missing(int64_t start_ns) {
  RAGFS_DCHECK(state_ == LockFileState::displaced);
  displaced_renewal_ns_ = start_ns;
  confirmed_ns_ = 0;
}

void HeldLockFile::on_ended() {
  RAGFS_DCHECK(access != Access::idle && !has_ended());
  substitute_.reset();
  state_ = LockFileState::ended;
}

int64_t HeldLockFile::renewed_ns() const {
  if (has_ended()) return 0;
  // Read confirmed_ns_ first. The on_...() methods set displaced_renewal_ns_ before they clear confirmed_ns_, so a
  // concurrent reader cannot miss both times.
  const int64_t confirmed_ns = confirmed_ns_;
  return std::max(confirmed_ns, displaced_renewal_ns_.load());
}

void HeldLockFile::begin_reference(bool tree) {
  RAGFS_DCHECK(!has_ended() && (references_ == 0) == (state_ == LockFileState::acquiring));
  if (tree) ++tree_references_;
}

void HeldLockFile::end_reference(bool tree, LockStatus status) {
  if (status == LockStatus::held) {
    RAGFS_DCHECK(state_ == LockFileState::in_place || may_be_missing());
    ++references_;
  } else if (tree) {
    --tree_references_;
  }
  RAGFS_DCHECK(tree_references_ <= references_);
}

void HeldLockFile::drop_reference(bool tree) {
  RAGFS_DCHECK(tree ? tree_references_ > 0 : references_ > tree_references_);
  --references_;
  if (tree) --tree_references_;
}

void HeldLockFile::park_reference() {
  RAGFS_DCHECK(parked_references_ < references_);
  ++parked_references_;
}

void HeldLockFile::unpark_reference() {
  RAGFS_DCHECK(parked_references_ > 0);
  --parked_references_;
}

FileLockStore::Exclusive::Exclusive(FileLockStore& store, HeldLockFile& file, bool is_new)
    : store_(store), file_(file) {
  using Access = HeldLockFile::Access;
  if (is_new) return;
  const MutexLock lock(store.mutex_);
  while (file.access != Access::idle && wait_interruptibly(store.idle_, store.mutex_, Deadline::never())) {
  }
  // This loop runs only after an interrupt. It lasts at most until the backend call of the other thread times out.
  while (file.access != Access::idle) {
    file.access = Access::urgently_wanted;
    (void)store.idle_.wait_until(store.mutex_, Deadline::never());
  }
  file.access = Access::busy;
}

FileLockStore::Exclusive::~Exclusive() {
  RAGFS_DCHECK(file_.access != HeldLockFile::Access::idle);
  const MutexLock lock(store_.mutex_);
  file_.access = HeldLockFile::Access::idle;
  store_.idle_.notify_all();
}

}  // namespace ragfs
