// Normalization maps states that no step can distinguish to the same bytes. This keeps the state space small, and
// finite for any number of restarts.
//
// Unusable data is removed. An entry that has expired, or whose epoch can never become current again, is equivalent to
// no entry: reads reject it, and writing it amounts to an eviction. A marker or pointer whose run the last-writer
// record can never name again is also equivalent to none, because the next start is cold either way. Each
// simplification applies only while the rule that it relies on is enabled.
//
// Run IDs and epochs are compared only for equality, so those in use are renumbered 1, 2, ... by age.
#include <bit>

#include "tests/model/steps.h"

namespace ragfs::model {
namespace {

// Calls `visit(Byte&)` on every run ID and epoch in the state.
template <class AnyState, class Visit>
void for_each_run_id(AnyState& s, Visit visit) {
  visit(s.epoch);
  visit(s.run_id);
  // While the process closes, `attempt` holds the index of the marker instead.
  if (s.process != Process::kClosing) visit(s.attempt);
  visit(s.old_last_writer);
  visit(s.last_writer);
  visit(s.pointer.run_id);
  visit(s.pointer.epoch);
  visit(s.replica.pointer.run_id);
  visit(s.replica.pointer.epoch);
  for (auto& marker : s.markers) {
    visit(marker.run_id);
    visit(marker.epoch);
  }
  for (auto& call : s.delayed) {
    visit(call.entry.epoch);
    if (call.kind == DelayedKind::kPointer) visit(call.at);
  }
  for (auto& entry : s.replica.stored) visit(entry.epoch);
  for (auto& key : s.keys) {
    visit(key.stored.epoch);
    visit(key.near.epoch);
    visit(key.resurrectable.epoch);
    visit(key.mark_epoch);
  }
  for (auto& reader : s.readers) {
    visit(reader.entry.epoch);
    visit(reader.epoch);
    visit(reader.captured_epoch);
  }
  for (auto& writer : s.writers) visit(writer.put_epoch);
}

}  // namespace

// Returns a mask in which bit n is set if run ID n occurs in the state.
uint32_t Steps::run_ids_in_use(const State& s) {
  uint32_t used = 0;
  for_each_run_id(s, [&](Byte run_id) { used |= uint32_t{1} << run_id; });
  return used & ~uint32_t{1};
}

Byte Steps::fresh_run_id(const State& s) { return static_cast<Byte>(std::bit_width(run_ids_in_use(s) | 1)); }

void Steps::drop_unusable(State& s) const {
  if (enabled(Rule::kLastWriter)) {
    auto is_last_writer = [&](Byte run_id) { return run_id == s.last_writer || run_id == s.old_last_writer; };
    auto is_relevant = [&](Byte run_id) { return is_last_writer(run_id) || run_id == s.run_id || run_id == s.attempt; };
    for (size_t i = 0; i < kMaxMarkers; ++i) {
      if (s.process == Process::kClosing && s.attempt == i) continue;
      const bool wrong_incarnation = enabled(Rule::kMarkerIncarnation) && s.markers[i].old_incarnation != 0;
      if (enabled(Rule::kMarkerNamedByRun) && (wrong_incarnation || !is_last_writer(s.markers[i].run_id)))
        s.markers[i] = Marker{};
    }
    const bool closing = s.process == Process::kClosing;
    if (!closing && !is_relevant(s.pointer.run_id)) s.pointer = Pointer{};
    if (!closing && !is_relevant(s.replica.pointer.run_id)) s.replica.pointer = Pointer{};
    for (DelayedCall& call : s.delayed) {
      if (!closing && call.kind == DelayedKind::kPointer && !is_relevant(call.at)) call = DelayedCall{};
    }
  }
  uint32_t live_epochs = uint32_t{1} << s.epoch | uint32_t{1} << s.attempt | uint32_t{1} << s.pointer.epoch |
                         uint32_t{1} << s.replica.pointer.epoch;
  for (const Marker& marker : s.markers) live_epochs |= uint32_t{1} << marker.epoch;
  for (const DelayedCall& call : s.delayed) {
    if (call.kind == DelayedKind::kPointer) live_epochs |= uint32_t{1} << call.entry.epoch;
  }
  const bool epoch_invalidates = scenario_.restarts && !scenario_.verify_inherited && enabled(Rule::kEpochOnHit);
  auto drop = [&](Entry& entry) {
    const bool unusable = expired(s, entry) || (epoch_invalidates && (live_epochs >> entry.epoch & 1) == 0);
    if (entry.present != 0 && unusable) entry = Entry{};
  };
  for (int k = 0; k < scenario_.keys; ++k) {
    Key& key = s.keys[k];
    drop(key.stored);
    if (scenario_.kinds[k] == KeyKind::kEntry || enabled(Rule::kNegativeEpoch)) drop(key.near);
    drop(key.resurrectable);
  }
  for (Entry& entry : s.replica.stored) drop(entry);
  for (Reader& reader : s.readers) {
    const bool checks_epoch = scenario_.kinds[reader.key] == KeyKind::kEntry || enabled(Rule::kNegativeEpoch);
    const bool will_reject = reader.pc == ReadPc::kCheck && epoch_invalidates && checks_epoch &&
                             (live_epochs >> reader.entry.epoch & 1) == 0;
    if (will_reject) reject(reader);
  }
  for (DelayedCall& call : s.delayed) {
    if (call.kind != DelayedKind::kPut) continue;
    drop(call.entry);
    if (call.entry.present == 0) call = DelayedCall{};
  }
}

void Steps::normalize(State& s) const {
  if (!scenario_.restarts && scenario_.ttl == 0) return;
  drop_unusable(s);
  sort_delayed(s);
  if (!scenario_.restarts) return;
  const uint32_t used = run_ids_in_use(s);
  if (std::has_single_bit(used + 2)) return;  // already 1, 2, ..., n
  for_each_run_id(
      s, [&](Byte& run_id) { run_id = static_cast<Byte>(std::popcount(used & ((uint32_t{2} << run_id) - 1))); });
}

}  // namespace ragfs::model
