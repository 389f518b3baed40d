// The caching node: its leases, its fills, and the checked read.
#include <algorithm>

#include "tests/model/log_model.h"

namespace ragfs::model::multi_writer {

// --- Leases ---

// A delayed reply equals a pause after this step, because the lease runs from the request.
void LogModel::renew_epoch(const State& from) {
  const EpochRecord& record = from.record;
  if (record.epoch == from.node.epoch || (record.pending && enabled(Rule::kActiveEpochOnly))) return;
  State& s = step(from, "node: reads the epoch record and enters epoch {} with log {}", record.epoch, record.log);
  s.node.epoch = record.epoch;
  s.node.log = record.log;
  s.node.view = {};
  s.node.read_lease = {};
  s.node.poll = {};
  s.read = {};  // a read that has started goes to the backend
}

// The server answers at once. A request that was sent earlier would only yield a shorter lease.
void LogModel::send_poll(const State& from, int server) {
  const Node& node = from.node;
  if (node.poll.in_flight || !serves(from, server, node.log)) return;
  const Log& log = from.servers[server];
  const Poll poll{.in_flight = 1, .view = node.view, .lease = {.valid = !scenario_.ring, .outlasted_by = 0}};
  if (node.view.joined) {
    State& s = step(from, "node: polls server {}, whose head is {}", server, log.head);
    s.node.poll = poll;
    apply_entries(s.node.poll.view, log);
  }
  if (!node.view.joined || (from.budget.gaps > 0 && node.view.position < log.head)) {
    State& s = step(from, "node: polls server {} and skips to position {}", server, log.head);
    if (node.view.joined) --s.budget.gaps;
    s.node.poll = poll;
    skip_entries(s.node.poll.view, log);
  }
}

void LogModel::receive_poll(const State& from) {
  const Poll& poll = from.node.poll;
  if (!poll.in_flight) return;
  State& s = step(from, "node: applies the log up to position {}", poll.view.position);
  s.node.view = poll.view;
  s.node.read_lease = enabled(Rule::kLeaseFromSend) ? poll.lease : Lease{.valid = 1, .outlasted_by = 0};
  s.node.poll = {};
  if (s.read.pc == ReadPc::kAwaitPoll) s.read.pc = ReadPc::kObserve;
}

void LogModel::renew_presence(const State& from) {
  if (!has_foreign_writer_) return;
  const Presence& presence = from.node.presence;
  if (!presence.locked) step(from, "node: takes its presence lock").node.presence.locked = 1;
  if (!presence.probing) {
    if (!presence.locked && enabled(Rule::kLockBeforeProbe)) return;
    for (int w = 0; w < writer_count(); ++w) {
      const WritePc pc = from.writers[w].pc;
      if (scenario_.mutations[w].route == Route::kForeign && pc != WritePc::kIdle && pc != WritePc::kDone) return;
    }
    State& s = step(from, "node: probes and finds no foreign writer");
    s.node.presence.probing = 1;
    s.node.presence.next.valid = 1;
    return;
  }
  if (!presence.locked || !from.node.view.joined || from.node.poll.in_flight) return;
  // A foreign writer may have come and gone while the node had no lease.
  const bool lapsed = !presence.lease.valid && enabled(Rule::kLapseRaisesFloor);
  State& s = step(from, "node: renews its presence lease{}", lapsed ? " and raises its floor" : "");
  if (lapsed) s.node.view.floor = take_fresh_position(s);
  s.node.presence = {.locked = 1, .lease = presence.next, .probing = 0, .next = {}};
}

// --- Fills ---

// Misses, prefetches and successful revalidations are all fills. A fill needs no lease.
void LogModel::fill(const State& from) {
  const Node& node = from.node;
  const Fill& running = node.fill;
  // A backend read after the start of the checked read cannot yield a version that is too old for it.
  if (from.read.pc != ReadPc::kNotStarted && running.pc != FillPc::kHolding) return;
  if (running.pc == FillPc::kIdle) {
    const bool has_stamp = node.epoch != 0 && (node.view.joined || node.log == kNoLog);
    if (!has_stamp || !(scenario_.own_fills || scenario_.flights)) return;
    State& s = step(from, "fill: begins with epoch {} and stamp {}", node.epoch, node.view.position);
    s.node.fill = {.pc = FillPc::kBackend, .epoch = node.epoch, .stamp = node.view.position, .version = 0};
    return;
  }
  const bool reads = running.pc == FillPc::kBackend;
  State& s = reads ? step(from, "fill: reads v{} from the backend", from.version) : step(from, "fill: ends");
  Fill& result = s.node.fill;
  if (reads) result.version = from.version;
  if (!enabled(Rule::kStampBeforeRead)) result.stamp = node.view.position;
  if (scenario_.own_fills) store(s, result.epoch, result.stamp, result.version);
  result.pc = FillPc::kHolding;
  // The time between the backend read and the end of the fill matters only if something can observe it.
  if (!reads || (!scenario_.flights && enabled(Rule::kStampBeforeRead))) result = {};
}

// --- The checked read ---

// Whether a read that starts now may rely on `view`.
bool LogModel::covers_now(const State& s, const View& view, Lease lease) const {
  if (!view.joined) return false;
  if (!enabled(Rule::kReadLease)) return true;
  return scenario_.ring ? view.position == s.servers[0].head : lease.valid != 0;
}

// The reader may be the holder of any lock set, or of none.
void LogModel::start_reads(const State& from) {
  start_read(from, from.min_version, /*holder=*/0);
  for (int l = 0; l < scenario_.lock_sets; ++l) {
    const LockSet& lock_set = from.lock_sets[l];
    if (lock_set.pc == LockPc::kHeld && lock_set.version > from.min_version)
      start_read(from, lock_set.version, bit_of(l));
  }
}

// A read that has to request a lease is covered by one that starts with the request, which permits fewer versions.
void LogModel::start_read(const State& from, Byte min_version, Byte holder) {
  if (min_version == 0) return;  // no result could be stale
  const Node& node = from.node;
  const bool in_epoch = has_epoch_lease(from, node.epoch) || !enabled(Rule::kReaderChecksEpoch);
  const bool undisturbed = !has_foreign_writer_ || node.presence.lease.valid;
  if (!in_epoch || !undisturbed || node.log == kNoLog) return read_without_log(from);
  const bool covered = covers_now(from, node.view, node.read_lease);
  if (!covered && !(node.poll.in_flight && covers_now(from, node.poll.view, node.poll.lease))) return;
  State& s = step(from, "read: starts and needs v{}{}", min_version, covered ? "" : "; it waits for the poll");
  s.read.pc = covered ? ReadPc::kObserve : ReadPc::kAwaitPoll;
  s.read.min_version = min_version;
  s.read.holder = holder;
}

void LogModel::read_without_log(const State& from) {
  for (const auto& of_epoch : from.stored) {
    for (Byte version = 0; version <= from.version; ++version) {
      if (of_epoch[version] == 0) continue;
      if (version == from.version) deliver(from, kRevalidation, version, from.min_version);
      if (!enabled(Rule::kNoHitWithoutLog)) deliver(from, kHit, version, from.min_version);
    }
  }
  if (from.node.fill.pc == FillPc::kHolding && !enabled(Rule::kNoJoinWithoutLog)) {
    deliver(from, kJoin, from.node.fill.version, from.min_version);
  }
}

void LogModel::observe(const State& from) {
  const View& view = from.node.view;
  for (int w = 0; w < writer_count(); ++w) {
    const bool under_intent = (view.open & bit_of(w)) != 0 && (objects_of(w) & covering_objects()) != 0;
    if (under_intent && enabled(Rule::kBypassOpenIntent)) return;
  }
  Byte min_stamp = std::max(view.floor, min_stamp_of_locks(from));
  for (int object = 0; object < kObjects; ++object) {
    if ((covering_objects() >> object & 1) != 0) min_stamp = std::max(min_stamp, view.records[object]);
  }
  State& s = step(from, "read: its records require epoch {} and stamp {}", from.node.epoch, min_stamp);
  s.read.pc = ReadPc::kGet;
  s.read.epoch = from.node.epoch;
  s.read.min_stamp = min_stamp;
  s.node = {.fill = s.node.fill};  // merges states that differ only in parts that no longer matter
}

// The read stays at this step, so that it is also checked against all later entries and flights.
void LogModel::get(const State& from) {
  const Read& read = from.read;
  const Byte min_stamp = enabled(Rule::kStampCheck) ? read.min_stamp : 0;
  for (Byte epoch = 1; epoch <= kMaxEpochs; ++epoch) {
    if (epoch != read.epoch && enabled(Rule::kEntryEpoch)) continue;
    for (Byte version = 0; version <= from.version; ++version) {
      const Byte stored = from.stored[epoch - 1][version];
      const Byte way = stored <= from.last_ended_mark ? kHitAfterLock : kHit;
      if (stored > min_stamp) deliver(from, way, version, read.min_version);
    }
  }
  // Joining before the leader's backend read cannot be stale, so only later joins are checked.
  const Fill& flight = from.node.fill;
  if (!scenario_.flights || flight.pc != FillPc::kHolding) return;
  if ((flight.epoch == read.epoch && flight.stamp >= read.min_stamp) || !enabled(Rule::kJoinChecksRecords)) {
    deliver(from, kJoin, flight.version, read.min_version);
  }
}

// Only a stale result needs a successor, for the trace.
void LogModel::deliver(const State& from, Byte way, Byte version, Byte min_version) {
  if (version < min_version) {
    step(from, "read: {} returns v{}, but v{} was acknowledged", way == kJoin ? "a flight" : "a hit", version,
         min_version);
    return out_->mark_stale();
  }
  const bool all_done = std::ranges::count(from.writers, WritePc::kDone, &Writer::pc) == kMaxWriters;
  const bool in_last_epoch = from.budget.changes == 0 && (way == kRevalidation || from.read.epoch == from.record.epoch);
  if (all_done && in_last_epoch && min_version == writer_count()) served_ |= way;
}

}  // namespace ragfs::model::multi_writer
