// UnknownOutcomes: remembers when the intents of objects ended without a commit. Such a write may still take effect,
// and the log will not show it.
//
// Bounds: objects share a fixed number of slots, so an answer may be a false "yes".
// Thread safety: all methods may be called concurrently; lock-free.
#pragma once

#include <array>
#include <atomic>
#include <span>

#include "ragfs/coordination/invalidation_log.h"

namespace ragfs {

class UnknownOutcomes {
 public:
  // `clock` must outlive this object.
  explicit UnknownOutcomes(const Clock& clock) : clock_(clock) {}

  void add(std::span<const ObjectId> objects) noexcept {
    const int64_t until_ns = clock_.monotonic_ns() + kMaxDelayNs;
    for (const ObjectId object : objects) possible_until_ns_[object % kSlots] = until_ns;
  }
  // Whether such a write of `object` may have taken effect during the last `age_ns`.
  bool may_have_changed(ObjectId object, int64_t age_ns) const noexcept {
    const int64_t until_ns = possible_until_ns_[object % kSlots];
    return until_ns != 0 && clock_.monotonic_ns() - until_ns < age_ns;
  }

 private:
  static constexpr size_t kSlots = 4'096;
  static constexpr int64_t kMaxDelayNs = 15 * 60 * kNsPerSec;  // S3 rejects a request with an older signature

  const Clock& clock_;
  std::array<std::atomic<int64_t>, kSlots> possible_until_ns_{};
};

}  // namespace ragfs
