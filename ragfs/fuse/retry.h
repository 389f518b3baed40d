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
      return traits.costs.at_least(CallCost::round_trip);  // such as the status 503; a disk does not recover that soon
    default: return false;
  }
}

// Whether all of a mutation may take effect despite `error`. A partial one is finished by repeating it.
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

// For an attempt that is idempotent, or that first checks whether an earlier one was applied.
auto retry_until(Deadline deadline, const FileSystemTraits& traits, const auto& attempt) {
  return retry_while(deadline, [&](const Error& error) { return is_transient(traits, error); }, attempt);
}

// For a mutation that must not be applied twice: a second removal could hit another host's new file.
Result<void> retry_unless_applied(Deadline deadline, const FileSystemTraits& traits, const auto& attempt) {
  const auto may_repeat = [&](const Error& error) { return is_transient(traits, error) && !may_be_applied(error); };
  return retry_while(deadline, may_repeat, attempt);
}

}  // namespace ragfs::fuse
