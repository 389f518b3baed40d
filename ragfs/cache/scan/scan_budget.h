// ScanBudget: the listing requests that the scans of one mount may send.
//
// It is a token bucket that holds the requests of one periodic scan. Its overflow fills a reserve for scans of the
// whole tree. These may overdraw the reserve, because their size is unknown, but cannot starve the periodic scans.
// Thread-safety: not thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>

namespace ragfs {

class ScanBudget {
 public:
  // It starts with twice the capacity, because a new process has yet to find its cached ranges.
  ScanBudget(size_t capacity, size_t reserve_capacity)
      : capacity_(static_cast<double>(capacity)), reserve_capacity_(static_cast<double>(reserve_capacity)) {}

  void refill(double requests) {
    const double kept = std::clamp(capacity_ - tokens_, 0.0, requests);
    tokens_ += kept;
    reserve_ = std::min(reserve_ + requests - kept, reserve_capacity_);
  }

  // May be negative.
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
