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

LockManager::Hold::~Hold() { (void)release(); }

Result<void> LockManager::Hold::release() {
  if (manager_ == nullptr || of_lock_set_) return {};
  LockManager& manager = *std::exchange(manager_, nullptr);
  Result<void> released = manager.store_ != nullptr ? manager.store_->release(requests_, owner_) : Result<void>();
  const MutexLock lock(manager.mutex_);
  manager.remove(requests_, owner_);
  return released;
}

}  // namespace ragfs
