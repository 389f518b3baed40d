#include "ragfs/coordination/unknown_outcomes.h"

#include <algorithm>
#include <utility>

#include "ragfs/coordination/listing_history.h"

namespace ragfs {
namespace {

// A write can take effect at most this long after it was sent, because S3 rejects a request with an older signature.
constexpr int64_t kMaxWriteDelayNs = 15 * 60 * kNsPerSec;

// `objects` is the list of IDs in the intent of a write. It starts with the written paths and the listings of their
// parents, which the write changes directly. A ChainMarker and the listings of higher ancestors may follow
// (listing_history.h). Returns the length of the first part.
size_t end_of_direct_objects(std::span<const ObjectId> objects) {
  const auto marker = std::ranges::find_if(objects, is_chain_marker);
  const auto index = static_cast<size_t>(marker - objects.begin());
  // If the written path may be a directory, such as /a/d, the order is: listing /a/d, child_may_change, listing /a. The
  // write changes listing /a directly, although it follows the marker. To cover that case, always count the first ID
  // after this kind of marker too.
  if (marker != objects.end() && ChainMarker{*marker} == ChainMarker::child_may_change) return index + 2;
  return index;
}

}  // namespace

void UnknownOutcomes::add(std::span<const ObjectId> objects) {
  const size_t direct_end = end_of_direct_objects(objects);
  const MutexLock lock(mutex_);
  if (current_.records.size() + objects.size() > kGenerationObjects) {
    dropped_until_ns_ = previous_.until_ns;
    previous_ = std::exchange(current_, {});
  }
  const int64_t until_ns = clock_.monotonic_ns() + kMaxWriteDelayNs;
  current_.until_ns = until_ns;
  latest_until_ns_ = until_ns;
  for (size_t i = 0; i < objects.size(); ++i) {
    Record& record = current_.records[objects[i]];
    record.any_until_ns = until_ns;
    if (i < direct_end) record.direct_until_ns = until_ns;
  }
}

bool UnknownOutcomes::may_have_changed(ObjectId object, int64_t age_ns, LateEffect effect) const {
  const auto is_within_age = [&](int64_t until_ns) {
    return until_ns != 0 && clock_.monotonic_ns() - until_ns < age_ns;
  };
  const auto is_in = [&](const Generation& generation) {
    const auto found = generation.records.find(object);
    if (found == generation.records.end()) return false;
    return is_within_age(effect == LateEffect::any ? found->second.any_until_ns : found->second.direct_until_ns);
  };
  if (!is_within_age(latest_until_ns_)) return false;
  const MutexLock lock(mutex_);
  return is_within_age(dropped_until_ns_) || is_in(current_) || is_in(previous_);
}

}  // namespace ragfs
