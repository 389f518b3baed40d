#include "ragfs/cache/coherence/mutation_recorder.h"

#include "ragfs/base/pause_point.h"

namespace ragfs {

MutationStart MutationRecorder::begin(std::span<const AffectedObject> objects) {
  const int64_t time_ns = clock_.now_ns();
  for (const AffectedObject& object : objects) table_.begin(object.record, object.kind);
  return {time_ns, table_.clock()};  // the table's clock is the sequence counter, not a time
}

MutationCommit MutationRecorder::commit(std::span<const AffectedObject> objects, int64_t may_land_for_ms) {
  const uint64_t sequence = table_.advance_clock();
  RAGFS_PAUSE_POINT("mutation.clock_advanced");
  bool has_subtree = false;
  for (const AffectedObject& object : objects) {
    if (may_land_for_ms != 0) {
      table_.record(object.record, object.kind, sequence);  // keeps the running mark; commit_later() removes it
    } else {
      table_.end(object.record, object.kind, sequence);
    }
    // A backend read that is in progress may return the old data, so later readers must not join it.
    fills_.close_flight(object.key, object.kind);
    if (invalidates_negative_entry(object.kind)) negatives_.erase(object.record.trail.self());
    has_subtree = has_subtree || object.kind == ObjectKind::subtree;
  }
  // Negative entries are stored by hash, so those below a subtree cannot be erased selectively.
  if (has_subtree) negatives_.clear();
  // Read after the records are set, so that every later fill starts at or above `sequence`.
  const FillWatermark watermark = fills_.running().watermark();
  if (may_land_for_ms != 0) worker_.commit_later(objects, clock_.monotonic_ns() + may_land_for_ms * kNsPerMs);
  table_.enforce_limits();
  // If folding did not bring the table within its limits, a new epoch invalidates all entries and frees the records.
  if (table_.overflowed()) epochs_.renew();
  return {sequence, watermark};
}

void MutationRecorder::abort(std::span<const AffectedObject> objects) {
  for (const AffectedObject& object : objects) table_.abandon(object.record, object.kind);
}

// Flights need not be closed: a reader that sees these records does not join an older flight (single_flight.h). An
// overflow of the table is handled by the next commit().
void MutationRecorder::record_subtree(const CachePath& at) {
  table_.record_now(RecordPath(at.backend->seeds, at.path), ObjectKind::subtree);
  for (PathView above = at.path; !above.is_root();) {
    above = above.parent();
    table_.record_now(RecordPath(at.backend->seeds, above), ObjectKind::listing);
  }
  negatives_.clear();
  table_.enforce_limits();
}

bool MutationRecorder::is_running(const PathTrail& trail, ObjectKind kind) const {
  // observe() is lock-free, but may report the mutation of an unrelated path in the same hash bucket. observe_exactly()
  // takes locks, so it is called only to confirm a positive result.
  return table_.observe(trail, kind).running() && table_.observe_exactly(trail, kind).running();
}

}  // namespace ragfs
