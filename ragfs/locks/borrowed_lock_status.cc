#include "ragfs/locks/borrowed_lock_status.h"

#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/slack.h"

namespace ragfs {

BorrowedLockStatus::BorrowedLockStatus(std::string provider)
    : provider_(std::move(provider)), fork_guard_([this]() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
        // The child lacks the answering threads, and cannot use the borrowed locks either.
        abandon(&mutex_, &changed_, &state_);
        state_.is_closed = true;
      }) {}

std::string BorrowedLockStatus::server() const {
  const MutexLock lock(mutex_);
  return state_.server;
}

BorrowedLockFigures BorrowedLockStatus::figures() {
  constexpr int64_t kTimeoutMs = 500;
  const MutexLock lock(mutex_);
  ask(Question::figures, Deadline::in_ms(with_slack(kTimeoutMs)));
  return state_.figures;
}

Result<void> BorrowedLockStatus::check(Deadline deadline) {
  const MutexLock lock(mutex_);
  const bool is_answered = ask(Question::health, deadline);
  if (state_.is_closed) return {};
  if (!is_answered) return fail(ErrorCode::timeout, state_.server + " does not respond");
  if (state_.failure) return fail(ErrorCode::unavailable, state_.server + ": " + *state_.failure);
  return {};
}

void BorrowedLockStatus::set_server(std::string name) {
  const MutexLock lock(mutex_);
  state_.server = std::move(name);
}

bool BorrowedLockStatus::wait_for(Question question) {
  const MutexLock lock(mutex_);
  Progress& progress = progress_of(question);
  while (!state_.is_closed && progress.begun == progress.asked) changed_.wait_until(mutex_, Deadline::never());
  progress.begun = progress.asked;
  return !state_.is_closed;
}

void BorrowedLockStatus::answer_figures(BorrowedLockFigures figures) {
  const MutexLock lock(mutex_);
  state_.figures = std::move(figures);
  finish(Question::figures);
}

void BorrowedLockStatus::answer_health(std::optional<std::string> failure) {
  const MutexLock lock(mutex_);
  state_.failure = std::move(failure);
  finish(Question::health);
}

void BorrowedLockStatus::close() {
  const MutexLock lock(mutex_);
  state_.is_closed = true;
  changed_.notify_all();
}

BorrowedLockStatus::Progress& BorrowedLockStatus::progress_of(Question question) {
  return state_.progress.at(static_cast<size_t>(question));
}

bool BorrowedLockStatus::ask(Question question, Deadline deadline) {
  Progress& progress = progress_of(question);
  const uint64_t number = ++progress.asked;
  changed_.notify_all();
  while (!state_.is_closed && progress.answered < number) {
    if (!wait_interruptibly(changed_, mutex_, deadline)) break;
  }
  return progress.answered >= number;
}

void BorrowedLockStatus::finish(Question question) {
  Progress& progress = progress_of(question);
  progress.answered = progress.begun;
  changed_.notify_all();
}

}  // namespace ragfs
