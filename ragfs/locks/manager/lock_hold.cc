// Implements LockManager::Hold, which represents the locks of one operation.
#include <utility>

#include "ragfs/locks/manager/lock_manager.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs {

LockManager::Hold::Hold(Hold&& other) noexcept
    : manager_(std::exchange(other.manager_, nullptr)),
      owner_(std::move(other.owner_)),
      requests_(std::move(other.requests_)),
      of_lock_set_(other.of_lock_set_) {}

const Context& LockManager::Hold::bound(const Context& ctx) {
  // NOLINTNEXTLINE(bugprone-return-const-ref-from-parameter): the context outlives its mutation
  if (manager_ == nullptr || manager_->store_ == nullptr) return ctx;
  if (bound_ != nullptr) return *bound_;
  expiry_ = std::make_unique<LockExpiry>(
      [this] { return usable_until(manager_->store_->renewed_at_ns(requests_, owner_), manager_->expire_ms_); });
  bound_ = std::make_unique<Context>(ctx);
  bound_->locks.path_expiry = expiry_.get();
  return *bound_;
}

LockManager::Hold::~Hold() {
  if (manager_ == nullptr || of_lock_set_) return;
  if (manager_->store_ != nullptr) manager_->store_->release(requests_, owner_);
  const MutexLock lock(manager_->mutex_);
  manager_->remove(requests_, owner_);
}

}  // namespace ragfs
