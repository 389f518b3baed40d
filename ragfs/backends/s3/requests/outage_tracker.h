// OutageTracker: the time budget in which a mount repeats failed requests without counting their attempts.
//
// An outage begins with a 429, a 5xx, a failed connection or silence, and ends with any other response. All requests
// that fail during it share one budget, so that they fail fast once the whole store has been down for that long.
// Times are monotonic.
// Thread-safety: may be used from any thread. A race can restart or shorten one budget, which is harmless.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>

#include "ragfs/backend.h"

namespace ragfs::s3 {

class OutageTracker {
 public:
  explicit OutageTracker(int64_t budget_ms) : budget_ns_(budget_ms * kNsPerMs) {}

  // For any response that is not a failure of the store.
  void on_response() {
    began_ns_ = 0;
    is_refused_ = false;
    on_store_identified();
  }
  // Call this after on_response(), if that response has rejected the credentials or denied access. Such a refusal is
  // not retried, but status() shows it until the next response, so that the health monitor checks the store.
  void on_refused() { is_refused_ = true; }
  // For a failure that only a store sends, such as SlowDown.
  void on_store_identified() { is_store_identified_ = true; }
  // Until then, a failure more likely means a wrong endpoint than an outage.
  bool is_store_identified() const { return is_store_identified_; }

  // `first_outage_ns` belongs to the request, and is set to the start of the first outage that it meets. It keeps that
  // budget, because the success of others does not mean that it will ever succeed. Returns whether budget is left.
  bool on_failure(int64_t now_ns, std::optional<int64_t>& first_outage_ns) {
    // Without requests, the store may have recovered unnoticed.
    const bool was_idle = now_ns - last_failure_ns_.exchange(now_ns) > budget_ns_;
    int64_t began_ns = began_ns_;
    if (began_ns == 0 || was_idle) began_ns_ = began_ns = now_ns;
    if (!first_outage_ns) first_outage_ns = began_ns;
    const int64_t age_ns = now_ns - *first_outage_ns;
    if (age_ns >= OutageStatus::kLongMs * kNsPerMs) long_until_ns_ = now_ns + budget_ns_;
    return age_ns < budget_ns_;
  }

  // For an attempt that has stalled, or was in flight at the deadline. Its request has limits of its own.
  void on_silence(int64_t now_ns) {
    std::optional<int64_t> unused;
    on_failure(now_ns, unused);
  }

  OutageStatus status(int64_t now_ns) const {
    return {.is_ongoing = began_ns_ != 0 || is_refused_, .was_long = now_ns < long_until_ns_};
  }

 private:
  const int64_t budget_ns_;
  std::atomic<int64_t> began_ns_{0};  // 0 if there is no outage
  std::atomic<int64_t> last_failure_ns_{0};
  std::atomic<int64_t> long_until_ns_{0};
  std::atomic<bool> is_refused_{false};
  std::atomic<bool> is_store_identified_{false};
};

}  // namespace ragfs::s3
