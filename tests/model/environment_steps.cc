// Steps of the environment: delayed calls take effect, the provider evicts, resurrects and fails over, time advances,
// and the backend is edited externally.
#include <algorithm>
#include <cstring>

#include <fmt/format.h>

#include "tests/model/steps.h"

namespace ragfs::model {

void Steps::environment() {
  delayed_calls();
  evict_and_resurrect();
  if (scenario_.failovers > 0) fail_over();
  if (current_->failover_pending != 0) detect_failover();
  if (scenario_.ticks > 0) advance_time();
}

bool Steps::has_delay_slot(const State& s) const {
  for (int i = 0; i < scenario_.max_delayed; ++i) {
    if (s.delayed[i].kind == DelayedKind::kNone) return true;
  }
  return false;
}

void Steps::add_delayed(State& s, const DelayedCall& call) {
  auto* slot = std::find_if(s.delayed.begin(), s.delayed.end(),
                            [](const DelayedCall& c) { return c.kind == DelayedKind::kNone; });
  if (slot == s.delayed.end()) return;
  *slot = call;
  sort_delayed(s);
}

// Delayed calls are unordered, so they are kept in a canonical order.
void Steps::sort_delayed(State& s) {
  std::sort(s.delayed.begin(), s.delayed.end(),
            [](const DelayedCall& a, const DelayedCall& b) { return std::memcmp(&a, &b, sizeof a) > 0; });
}

// Applies a put, or an erase if `entry` is empty.
void Steps::store(State& s, int key, const Entry& entry) const {
  Entry& stored = s.keys[key].stored;
  if (scenario_.resurrects && stored.present != 0) s.keys[key].resurrectable = stored;
  stored = entry;
}

// Each run has its own marker key. Without that rule, all runs share one key and a delayed marker overwrites it.
void Steps::apply_marker(State& s, int marker) const {
  if (!enabled(Rule::kMarkerNamedByRun)) {
    for (int other = 0; other < kMaxMarkers; ++other) {
      if (other != marker && s.markers[other].state == kMarkerStored) s.markers[other] = Marker{};
    }
  }
  s.markers[marker].state = kMarkerStored;
}

void Steps::delayed_calls() {
  for (size_t i = 0; i < kMaxDelayed; ++i) {
    const DelayedCall& call = current_->delayed[i];
    if (call.kind == DelayedKind::kNone) continue;
    State& s = add();
    s.delayed[i] = DelayedCall{};
    sort_delayed(s);
    if (call.kind == DelayedKind::kPut) {
      store(s, call.at, call.entry);
      out_->describe([&] {
        return fmt::format("a timed-out put of v{} (stamp {}, epoch {}) takes effect", call.entry.version,
                           call.entry.stamp, call.entry.epoch);
      });
    } else if (call.kind == DelayedKind::kPointer) {
      s.pointer = {call.at, call.entry.epoch};
      out_->describe([&] {
        return fmt::format("a timed-out pointer write (run {}, epoch {}) takes effect", call.at, call.entry.epoch);
      });
    } else {
      Writer& writer = s.writers[call.at];
      if (writer.pc == WritePc::kDone && writer.outcome == kMayApply) writer.outcome = kAppliedLate;
      for (int k = 0; k < scenario_.keys; ++k) {
        if (!plans_[call.at][k].changes) continue;
        s.keys[k].min_version = ++s.keys[k].version;
      }
      out_->describe([&] { return fmt::format("the timed-out backend call of writer {} takes effect", call.at + 1); });
    }
  }
  for (size_t m = 0; m < scenario_.mutations.size(); ++m) {
    const Writer& writer = current_->writers[m];
    if (writer.pc != WritePc::kDone || writer.outcome != kAppliedLate || !is_serving(*current_)) continue;
    State& s = add();
    s.writers[m].value = ++s.clock;
    set_records(s, static_cast<int>(m), true);
    s.writers[m].value = s.writers[m].outcome = 0;
    out_->describe([&] {
      return fmt::format("writer {}: its delayed call has expired; sets record {} and unmarks", m + 1, s.clock);
    });
  }
  for (int i = 0; i < kMaxMarkers; ++i) {
    const bool in_flight = current_->markers[i].state == kMarkerInFlight;
    if (!in_flight || (current_->process == Process::kClosing && current_->attempt == i)) continue;
    apply_marker(add(), i);
    out_->describe(
        [&] { return fmt::format("the timed-out marker of run {} takes effect", current_->markers[i].run_id); });
  }
}

void Steps::evict_and_resurrect() {
  for (int k = 0; k < scenario_.keys; ++k) {
    if (current_->keys[k].stored.present != 0) {
      add().keys[k].stored = Entry{};
      out_->describe([&] { return fmt::format("the provider evicts key {}", k); });
    }
    if (current_->keys[k].resurrectable.present != 0) {
      State& s = add();
      s.keys[k].stored = s.keys[k].resurrectable;
      out_->describe([&] { return fmt::format("the provider resurrects v{} of key {}", s.keys[k].stored.version, k); });
    }
  }
  if (scenario_.restarts && current_->pointer.run_id != 0) {
    add().pointer = Pointer{};
    out_->describe([] { return std::string("the provider evicts the epoch pointer"); });
  }
}

void Steps::fail_over() {
  if (current_->failovers == 0) return;
  if (current_->replica.taken == 0) {
    State& s = add();
    s.replica.taken = 1;
    s.replica.pointer = s.pointer;
    for (int i = 0; i < kMaxMarkers; ++i) {
      if (s.markers[i].state == kMarkerStored) s.replica.markers = static_cast<Byte>(s.replica.markers | 1U << i);
    }
    for (int k = 0; k < scenario_.keys; ++k) s.replica.stored[k] = s.keys[k].stored;
    out_->describe([] { return std::string("the provider's replica stops replicating"); });
    return;
  }
  for (const bool all_shards : {true, false}) {
    State& s = add();
    --s.failovers;
    for (Marker& marker : s.markers) marker.old_incarnation = marker.state != kNoMarker ? 1 : 0;
    for (int k = 0; k < scenario_.keys; ++k) s.keys[k].stored = s.replica.stored[k];
    if (all_shards) {
      s.pointer = s.replica.pointer;
      for (int i = 0; i < kMaxMarkers; ++i) {
        if (s.markers[i].state == kMarkerStored && (s.replica.markers >> i & 1) == 0) s.markers[i] = Marker{};
      }
    }
    s.replica = Replica{};
    const bool connected = is_serving(s) || s.process == Process::kReadMarker || s.process == Process::kWritePointer;
    s.failover_pending = connected && enabled(Rule::kEpochOnIncarnation) ? 1 : 0;
    out_->describe([&] {
      return all_shards ? std::string("failover: the provider reverts to the replica's state")
                        : std::string("failover of only the key's shard");
    });
  }
}

// The client detects the new incarnation before it uses any response from the new connection.
void Steps::detect_failover() {
  State& s = add();
  s.failover_pending = 0;
  if (s.process == Process::kReadMarker) {
    out_->describe([] { return std::string("start: the incarnation is read again"); });
    return;
  }
  s.attempt = 0;
  new_attempt(s);
  if (is_serving(s)) {
    s.epoch = 0;
    s.process = Process::kRejoin;
    out_->describe(
        [&] { return fmt::format("new incarnation detected: a new epoch is attempted as run {}", s.attempt); });
    return;
  }
  // A start that was about to write its pointer begins again and discards the state it took from the marker.
  s.warm = s.epoch = s.clock = 0;
  for (Key& key : s.keys) {
    drop_record(key);
    key.mark = key.mark_epoch = 0;
  }
  s.subtrees = {};
  s.process = Process::kReadMarker;
  out_->describe([] { return std::string("start: new incarnation detected, starting over"); });
}

void Steps::advance_time() {
  if (current_->now < scenario_.ticks) {
    State& s = add();
    ++s.now;
    for (int k = 0; k < scenario_.keys; ++k) {
      Key& key = s.keys[k];
      if (key.edited == 0 || s.now < key.edit_due) continue;
      key.min_version = max_of(key.min_version, key.edited);
      key.edited = key.edit_due = 0;
    }
    out_->describe([&] { return fmt::format("time passes: tick {}", s.now); });
  }
  if (current_->edits > 0 && current_->keys[0].edited == 0) {
    State& s = add();
    --s.edits;
    Key& key = s.keys[0];
    key.edited = ++key.version;
    key.edit_due = static_cast<Byte>(s.now + scenario_.revalidate);
    out_->describe([&] { return fmt::format("external edit of the backend: v{}", key.version); });
  }
}

}  // namespace ragfs::model
