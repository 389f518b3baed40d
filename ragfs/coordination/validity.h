// Validity: whether cached content may answer a read, and if not, why.
//
// The log (LogView::check()) and the content's age (AgePolicy::classify()) each yield one. The values are ordered from
// the best to the worst, so std::max combines them.
// Thread safety: a value type.
#pragma once

#include <cstdint>

namespace ragfs {

enum class Validity : uint8_t {
  valid,
  // By age:
  revalidate_after_serving,   // only in an exclusive mount: may answer a read, which must queue a check
  revalidate_before_serving,  // may answer a read only after the backend has confirmed its version
  // By the log:
  unconfirmed,  // a change may have been missed: a file needs revalidation, and a listing is read again
  changed,      // a miss
  open_intent,  // a mutation is running: read the backend, and join no flight
  // By the TTL:
  expired,
};

constexpr bool is_servable(Validity validity) { return validity <= Validity::revalidate_after_serving; }
constexpr bool needs_revalidation(Validity validity) {
  return validity == Validity::revalidate_before_serving || validity == Validity::unconfirmed;
}

}  // namespace ragfs
