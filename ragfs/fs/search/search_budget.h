// SearchBudget: bounds the CPU time of one search, and stops it at its deadline or on cancellation.
//
// A token bucket of matcher steps (about kStepNs each). Input earns steps and expensive matching spends them, so the
// cost of a search is linear in its input even without a deadline. Ordinary patterns earn far more than they spend.
// Once ok() is false, it stays false.
// Thread-safety: belongs to one thread.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

class SearchBudget {
 public:
  static constexpr uint64_t kStepNs = 10;
  static constexpr uint64_t kMaxSteps = 100'000'000;  // the bucket's capacity
  static constexpr uint64_t kStepsPerByte = 256;

  // `ctx` must outlive the budget.
  explicit SearchBudget(const Context& ctx) : ctx_(ctx) {}

  // Credits `bytes` of input. Returns ok(). Reads the clock only once per kCheckBytes.
  bool earn(uint64_t bytes) {
    steps_ = std::min(kMaxSteps, steps_ + bytes * kStepsPerByte);
    unchecked_bytes_ += bytes;
    return unchecked_bytes_ < kCheckBytes ? ok() : spend(0);
  }

  // Debits `steps` and checks the deadline. Returns ok().
  bool spend(uint64_t steps) {
    unchecked_bytes_ = 0;
    exhausted_ = exhausted_ || steps > steps_;
    steps_ -= std::min(steps, steps_);
    timed_out_ = timed_out_ || ctx_.should_stop();
    return ok();
  }

  bool ok() const { return !exhausted_ && !timed_out_; }

  // Why the search stopped at `path`: timeout, or invalid_operation with the message `if_exhausted`. Requires !ok().
  Error error(std::string_view path, std::string_view if_exhausted) const {
    if (timed_out_) return {ErrorCode::timeout, std::string(path)};
    return {ErrorCode::invalid_operation, std::string(path) + ": " + std::string(if_exhausted)};
  }

 private:
  static constexpr uint64_t kCheckBytes = 4096;

  const Context& ctx_;
  uint64_t steps_ = kMaxSteps;
  uint64_t unchecked_bytes_ = 0;
  bool exhausted_ = false;
  bool timed_out_ = false;
};

}  // namespace ragfs
