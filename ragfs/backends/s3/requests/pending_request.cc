#include "ragfs/backends/s3/requests/pending_request.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/clock.h"

namespace ragfs::s3 {

void PendingRequest::begin_attempt() {
  RAGFS_DCHECK(state_ == State::queued && !result_);
  if (attempts_.count++ == 0) attempts_.first_sent_wall_ns = Clock::system().wall_ns();
  sent_ns_ = Clock::system().monotonic_ns();
}

void PendingRequest::on_sent() {
  RAGFS_DCHECK(state_ == State::queued && sent_ns_ >= due_ns_);
  state_ = State::in_flight;
}

void PendingRequest::end_attempt(AttemptEnd end) {
  RAGFS_DCHECK(state_ == State::in_flight && attempts_.unanswered < attempts_.count);
  if (end == AttemptEnd::throttled) attempts_.weakest = std::max(attempts_.weakest, Attempts::Evidence::throttled);
  if (end == AttemptEnd::unanswered) {
    attempts_.weakest = Attempts::Evidence::none;
    ++attempts_.unanswered;
  }
}

bool PendingRequest::needs_check_after(AttemptEnd end) const {
  if (!request.check_outcome || end == AttemptEnd::succeeded) return false;
  return end != AttemptEnd::not_started || attempts_.unanswered > 0;
}

void PendingRequest::on_retry(AttemptEnd end, int64_t due_ns) {
  RAGFS_DCHECK(end != AttemptEnd::succeeded && end != AttemptEnd::rejected);
  end_attempt(end);
  due_ns_ = due_ns;
  state_ = needs_check_after(end) ? State::check_before_retry : State::queued;
}

void PendingRequest::on_result(AttemptEnd end, Result<S3Response> result) {
  RAGFS_DCHECK((end == AttemptEnd::succeeded) == (result && result->ok()));
  end_attempt(end);
  result_ = std::move(result);
  state_ = needs_check_after(end) ? State::check_before_result : State::done;
}

void PendingRequest::on_not_applied() {
  RAGFS_DCHECK(awaits_check());
  state_ = state_ == State::check_before_retry ? State::queued : State::done;
}

void PendingRequest::on_settled(S3Response response) {
  RAGFS_DCHECK(awaits_check());
  if (response.ok() && attempts_.count == 1) attempts_.unanswered = 0;  // the only attempt has arrived
  result_ = std::move(response);
  state_ = State::done;
}

void PendingRequest::on_undecided(const Error& reason) {
  RAGFS_DCHECK(awaits_check() && !attempts_.were_rejected());
  result_ = fail(reason.code == ErrorCode::timeout ? ErrorCode::timeout : last_error.code,
                 fmt::format("{}; {}", last_error.message, reason.message));
  state_ = State::undecided;
}

void PendingRequest::on_given_up(Error error) {
  RAGFS_DCHECK(!is_final());
  if (state_ == State::in_flight) end_attempt(AttemptEnd::unanswered);
  result_ = std::unexpected(std::move(error));
  state_ = awaits_check() && !attempts_.were_rejected() ? State::undecided : State::done;
}

PendingRequest::Doubt PendingRequest::doubt() const {
  RAGFS_DCHECK(is_final());
  if (attempts_.unanswered > 0) return Doubt::may_be_in_transit;
  return state_ == State::done && attempts_.were_throttled() ? Doubt::none : Doubt::may_be_applied;
}

Result<S3Response> PendingRequest::take_result() {
  RAGFS_DCHECK(is_final() && result_.has_value());
  return *std::exchange(result_, std::nullopt);
}

}  // namespace ragfs::s3
