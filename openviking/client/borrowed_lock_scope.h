// BorrowedLockScope: lets OpenViking's bundled module take the automatic locks of the mutations on this thread.
//
// ClientLocks::hold() passes it the locks that a mutation asks for, so only the mutation decides which paths it locks.
// Thread safety: a scope stays on its thread. Scopes may nest, and the innermost applies.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs::openviking {

class ClientLocks;

class BorrowedLockScope {
 public:
  // Takes the locks, and keeps them until the scope has ended. If it returns false, the mutation changes nothing, and
  // the owner of the scope reports the reason.
  using Take = std::function<bool(const std::vector<LockRequest>&)>;

  // `creates_directories`: `take` creates the missing directories above a lock file.
  BorrowedLockScope(const ClientLocks& locks, bool creates_directories, Take take)
      : locks_(locks),
        creates_directories_(creates_directories),
        take_(std::move(take)),
        outer_(std::exchange(innermost_, this)) {}
  ~BorrowedLockScope() { innermost_ = outer_; }
  BorrowedLockScope(const BorrowedLockScope&) = delete;
  BorrowedLockScope& operator=(const BorrowedLockScope&) = delete;

  // Returns nullptr if this thread has no scope for `locks`. A signal handler may use another client within a scope.
  static const BorrowedLockScope* of(const ClientLocks& locks) {
    return innermost_ != nullptr && &innermost_->locks_ == &locks ? innermost_ : nullptr;
  }

  bool creates_directories() const { return creates_directories_; }
  bool take(const std::vector<LockRequest>& requests) const { return take_(requests); }

 private:
  static inline constinit thread_local const BorrowedLockScope* innermost_ = nullptr;

  const ClientLocks& locks_;
  const bool creates_directories_;
  const Take take_;
  const BorrowedLockScope* const outer_;
};

}  // namespace ragfs::openviking
