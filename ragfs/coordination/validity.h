// Validity: whether cached content may answer a read, and if not, why.
//
// The invalidation log (LogView::check()) and the content's age (AgePolicy::classify()) each yield a Validity. The
// values are ordered from the best to the worst, so std::max combines the two results.
// Thread safety: a value type.
#pragma once

#include <cstdint>

namespace ragfs {

enum class Validity : uint8_t {
  valid,
  // These two values result from the content's age. The first applies to an old entry of an exclusive mount, and to a
  // file that only listings have confirmed lately (Confirmations::needs_access_check()).
  revalidate_after_serving,   // A read may use the content, but must queue a revalidation.
  revalidate_before_serving,  // A read may use the content only after the backend has confirmed its version.
  // These three values result from the invalidation log.
  unconfirmed,  // The node may have missed a change. A file needs revalidation, and a listing is read again.
  changed,      // A mutation has changed the content, so the read is a miss.
  open_intent,  // A mutation is running. The read must call the backend itself, and not share another read's call.
  // The content has outlived its TTL.
  expired,
};

constexpr bool is_servable(Validity validity) { return validity <= Validity::revalidate_after_serving; }
constexpr bool needs_revalidation(Validity validity) {
  return validity == Validity::revalidate_before_serving || validity == Validity::unconfirmed;
}

}  // namespace ragfs
