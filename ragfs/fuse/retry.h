// Decides which failures of the storage are worth another attempt, and makes those attempts.
// Thread safety: the functions have no state.
#pragma once

#include "ragfs/base/backoff.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/sleep.h"
#include "ragfs/file_system.h"

namespace ragfs::fuse {

inline bool is_transient(const FileSystemTraits& traits, const Error& error) {
  switch (error.code) {
    case ErrorCode::network:
    case ErrorCode::timeout:
    case ErrorCode::unavailable:
    case ErrorCode::would_block:
    case ErrorCode::lock_conflict: return true;
    case ErrorCode::io:
      // Retry an I/O error of a remote storage, such as the HTTP status 503. Do not retry that of a local disk, because
      // a disk is unlikely to recover within the retry period.
      return traits.costs.at_least(CallCost::round_trip);
    default: return false;
  }
}

// Whether the whole mutation may have taken effect, or may still take effect, although it has returned `error`. A
// mutation that is known to be only partly applied does not count, because repeating it finishes it.
inline bool may_be_applied(const Error& error) {
  return error.flags.may_apply_late || error.effect == Effect::unknown || error.effect == Effect::complete;
}

// Repeats `attempt`, which returns a Result, while `may_repeat` accepts its error. No repetition starts after
// `deadline`, so Deadline::at_ns(0) means exactly one attempt.
auto retry_while(Deadline deadline, const auto& may_repeat, const auto& attempt) {
  for (Backoff backoff(/*first_ms=*/2, /*max_ms=*/500);;) {
    auto result = attempt();
    if (result || !may_repeat(result.error())) return result;
    sleep_interruptibly(Deadline::earlier(deadline, Deadline::in_ns(backoff.next_ns())));
    if (is_interrupted() || deadline.expired()) return result;
  }
}

// Retries `attempt` after transient errors until `deadline`. The attempt must be idempotent, or must first check
// whether an earlier attempt was applied.
auto retry_until(Deadline deadline, const FileSystemTraits& traits, const auto& attempt) {
  return retry_while(deadline, [&](const Error& error) { return is_transient(traits, error); }, attempt);
}

// Like retry_until(), but stops if the failed attempt may have been applied. Use it for a mutation that must not be
// applied twice. For example, a second removal could delete a file that another host has created in between.
Result<void> retry_unless_applied(Deadline deadline, const FileSystemTraits& traits, const auto& attempt) {
  const auto may_repeat = [&](const Error& error) { return is_transient(traits, error) && !may_be_applied(error); };
  return retry_while(deadline, may_repeat, attempt);
}

}  // namespace ragfs::fuse
