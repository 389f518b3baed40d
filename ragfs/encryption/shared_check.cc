#include "ragfs/encryption/shared_check.h"

#include <unistd.h>

#include <optional>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/interrupt.h"

namespace ragfs {

struct SharedCheck::Attempt {
  const pid_t process = ::getpid();  // in a child of fork(), the parent's attempt never ends
  OneShotEvent ended;
  std::optional<Error> error;  // for the other callers; constant once `ended` is set
};

Result<void> SharedCheck::pass(Deadline deadline) {
  while (!has_passed_) {
    const auto own = std::make_shared<Attempt>();
    const std::shared_ptr<Attempt> running = join(own);
    if (running == own) return run(*own, deadline);
    if (!wait_interruptibly(running->ended, deadline)) {
      return fail(ErrorCode::timeout,
                  "timed out waiting for the first reply of the storage; check that it is reachable");
    }
    if (running->error) return std::unexpected(*running->error);
  }
  return {};
}

std::shared_ptr<SharedCheck::Attempt> SharedCheck::join(const std::shared_ptr<Attempt>& own) {
  const DeferFork defer_fork;
  const MutexLock lock(mutex_);
  if (latest_ == nullptr || latest_->process != own->process || latest_->ended.is_set()) latest_ = own;
  return latest_;
}

Result<void> SharedCheck::run(Attempt& attempt, Deadline deadline) {
  const auto set = [](OneShotEvent* event) { event->set(); };
  const std::unique_ptr<OneShotEvent, decltype(set)> set_on_return(&attempt.ended);
  Result<void> checked = check_(deadline);
  if (checked) {
    has_passed_ = true;
  } else if (!deadline.expired() && !is_interrupted()) {  // otherwise a caller with more time tries again
    attempt.error = checked.error();
  }
  return checked;
}

}  // namespace ragfs
