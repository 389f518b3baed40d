// ScanBudget: limits the listing requests that the scans of one mount may send.
//
// It is a token bucket whose capacity is the requests of one periodic scan. Tokens that do not fit into the bucket go
// to a separate reserve, which pays for scans of the whole tree. A tree scan may make the reserve negative, because its
// size is not known in advance. It never takes tokens from the bucket, so it cannot starve the periodic scans.
// Thread-safety: not thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>

namespace ragfs {

class ScanBudget {
 public:
  // `capacity` is the number of requests that periodic scans can save up. The budget starts at twice that number,
  // because a new process needs extra requests to find out which ranges of keys are cached.
  ScanBudget(size_t capacity, size_t reserve_capacity)
      : capacity_(static_cast<double>(capacity)), reserve_capacity_(static_cast<double>(reserve_capacity)) {}

  void refill(double requests) {
    const double kept = std::clamp(capacity_ - tokens_, 0.0, requests);
    tokens_ += kept;
    reserve_ = std::min(reserve_ + requests - kept, reserve_capacity_);
  }

  // The requests that periodic scans may still send. The result is negative if they have exceeded their budget.
  double tokens() const { return tokens_; }
  void spend(size_t requests) { tokens_ -= static_cast<double>(requests); }
  void drop_initial_surplus() { tokens_ = std::min(tokens_, capacity_); }

  bool has_reserve() const { return reserve_ >= 0; }
  void spend_reserve(size_t requests) { reserve_ -= static_cast<double>(requests); }

 private:
  const double capacity_;
  const double reserve_capacity_;
  double tokens_ = 2 * capacity_;
  double reserve_ = reserve_capacity_;
};

}  // namespace ragfs
