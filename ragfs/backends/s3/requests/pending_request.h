// PendingRequest: the state of one S3 request, from RequestGroup::start() until its wait() returns.
//
// RequestGroup does the I/O and reports each result. Only the on_...() methods change the state:
//
//   from                 event             to                   cause
//   queued               on_sent()         in_flight            an attempt begins
//   in_flight            on_retry()        queued               a transient failure, or a cause that was corrected
//   in_flight            on_retry()        check_before_retry   the same, with a check (see below)
//   in_flight            on_result()       done                 a success, a final error, or no attempt is left
//   in_flight            on_result()       check_before_result  the same, with a check
//   check_before_retry   on_not_applied()  queued               the check finds that no attempt was applied
//   check_before_result  on_not_applied()  done                 the same; the error stands
//   either check         on_settled()      done                 the check finds it applied, or its condition false
//   either check         on_undecided()    undecided            the check cannot tell
//   queued, in_flight    on_given_up()     done                 the deadline, an interrupt, a lost lock, a local error
//   either check         on_given_up()     undecided            the same, but `done` if all attempts were rejected
//
// A check follows if the request has an OutcomeCheck, and the attempt's end is `rejected`, `throttled` or `unanswered`.
// It also follows `not_started` after an unanswered attempt, which may have arrived since the last check.
// If all attempts were rejected, a check that cannot tell counts as on_not_applied().
// `done` and `undecided` are final. Only doubt() tells whether an attempt may still arrive. That is possible in `done`
// too: after a successful retry, or after giving up in flight.
//
// Thread-safety: belongs to the thread of its RequestGroup.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/backends/s3/requests/request_group.h"

namespace ragfs::s3 {

enum class AttemptEnd : uint8_t {
  succeeded,
  not_started,  // no connection, or a refusal whose cause was corrected, such as an expired token
  rejected,     // a final error, such as 412; it may be the result of an earlier attempt's success
  throttled,    // the store says that it has not started the request, as with 429 or SlowDown
  unanswered,   // no response, or another 5xx; a gateway may still hold the request, whatever it has replied
};

class PendingRequest {
 public:
  enum class State : uint8_t {
    queued,               // waits for due_ns(), a connection and the Pacer
    in_flight,            // one attempt is being transferred
    check_before_retry,   // its OutcomeCheck runs at due_ns()
    check_before_result,  // it has failed, unless its OutcomeCheck finds otherwise
    done,                 // it has a response or an error
    undecided,            // it has an error, and the check could not tell whether it was applied
  };
  enum class Doubt : uint8_t {
    none,
    may_be_applied,     // an attempt has no response that shows its effect, but none is still on its way
    may_be_in_transit,  // an attempt may take effect later
  };

  State state() const { return state_; }
  bool awaits_check() const { return state_ == State::check_before_retry || state_ == State::check_before_result; }
  bool is_final() const { return state_ == State::done || state_ == State::undecided; }

  // Counts an attempt. on_sent() follows, or on_given_up() if the transfer cannot start.
  void begin_attempt();
  void on_sent();
  void on_retry(AttemptEnd end, int64_t due_ns);
  void on_result(AttemptEnd end, Result<S3Response> result);
  void on_not_applied();
  void on_settled(S3Response response);
  void on_undecided(const Error& reason);
  void on_given_up(Error error);

  // These two require is_final().
  Doubt doubt() const;
  Result<S3Response> take_result();

  const Attempts& attempts() const { return attempts_; }
  // Both are monotonic times.
  int64_t sent_ns() const { return sent_ns_; }
  int64_t due_ns() const { return due_ns_; }

  // The input of each attempt.
  S3Request request;
  std::string path;   // encoded
  std::string query;  // canonical
  std::string body_sha256;
  std::shared_ptr<const Credentials> signed_with;
  bool sends_head_as_get = false;  // see StoreFeatures::breaks_heads

  // The input of RequestGroup's choice between on_retry() and on_result().
  int stalled_attempts = 0;
  int uncounted_attempts = 0;              // those that do not count against S3Config::attempts
  std::optional<int64_t> first_outage_ns;  // see OutageTracker::on_failure()
  bool auth_corrected = false;
  Error last_error;

 private:
  void end_attempt(AttemptEnd end);
  bool needs_check_after(AttemptEnd end) const;

  State state_ = State::queued;
  Attempts attempts_;
  int64_t sent_ns_ = 0;
  int64_t due_ns_ = 0;
  std::optional<Result<S3Response>> result_;  // set in check_before_result and in the final states
};

}  // namespace ragfs::s3
