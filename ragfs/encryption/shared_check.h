// SharedCheck: repeats a slow check until it has passed once. Concurrent callers share one attempt and its result.
//
// Thread safety: all methods may be called from any thread, and in a child of fork().
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <utility>

#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

class SharedCheck {
 public:
  using Check = std::function<Result<void>(Deadline)>;
  explicit SharedCheck(Check check) : check_(std::move(check)) {}

  bool has_passed() const { return has_passed_; }
  // Errors: those of the check; timeout.
  Result<void> pass(Deadline deadline);

 private:
  struct Attempt;

  // Returns the running attempt. If there is none, `own` becomes that attempt.
  std::shared_ptr<Attempt> join(const std::shared_ptr<Attempt>& own);
  Result<void> run(Attempt& attempt, Deadline deadline);

  const Check check_;
  std::atomic<bool> has_passed_{false};
  Mutex mutex_;
  std::shared_ptr<Attempt> latest_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
