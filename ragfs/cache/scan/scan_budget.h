// ScanBudget: limits the listing requests that the scans of one mount may send. It has three token buckets:
//
// - *Tokens* pay for the requests that reads start. Each confirmation that a reader uses earns one, so scans continue
//   where they save requests. The clock adds a few, which let a scan find out whether it would.
// - The *ceiling* enforces `scan_requests_per_minute`.
// - The *reserve* pays for the tree scans of an exclusive mount. It may become negative, because the size of a tree is
//   not known in advance.
// Thread-safety: not thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>

namespace ragfs {

class ScanBudget {
 public:
  ScanBudget(double ceiling_per_minute, size_t reserve_capacity)
      : ceiling_per_minute_(ceiling_per_minute), reserve_capacity_(static_cast<double>(reserve_capacity)) {}

  // `mounts` is the number of mounts that share the ceiling.
  void refill(double minutes, int mounts) {
    tokens_ = std::min(tokens_ + minutes * kTokensPerMinute, kMaxTokens);
    ceiling_ = std::min(ceiling_ + minutes * ceiling_per_minute_ / mounts, ceiling_per_minute_);
    reserve_ = std::min(reserve_ + minutes * std::min(ceiling_per_minute_, kReservePerMinute), reserve_capacity_);
  }
  void earn() { tokens_ = std::min(tokens_ + 1, kMaxTokens); }

  bool is_below_ceiling() const { return ceiling_ >= 1; }
  bool has_tokens(int count) const { return tokens_ >= count && is_below_ceiling(); }
  void spend_tokens(size_t requests) { tokens_ -= static_cast<double>(requests); }
  void spend_ceiling(size_t requests) { ceiling_ -= static_cast<double>(requests); }

  bool has_reserve() const { return reserve_ >= 0; }
  void spend_reserve(size_t requests) { reserve_ -= static_cast<double>(requests); }

 private:
  static constexpr double kTokensPerMinute = 4;
  static constexpr double kInitialTokens = 10;
  static constexpr double kMaxTokens = 300;
  static constexpr double kReservePerMinute = 60;

  const double ceiling_per_minute_;
  const double reserve_capacity_;
  double tokens_ = kInitialTokens;
  double ceiling_ = ceiling_per_minute_;
  double reserve_ = reserve_capacity_;
};

}  // namespace ragfs
