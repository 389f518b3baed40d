// The node's lock sets of d/p, and the earlier holders that write without the log.
//
// Lock sets that are held at the same time have one owner, and so overlap. A handoff is the end of one lock set and the
// start of another, between which any other holder may have the lock.
#include <algorithm>

#include "tests/model/log_model.h"

namespace ragfs::model::multi_writer {

// Its write is promised only to later holders, so it raises no State::min_version.
void LogModel::unannounced_holder(const State& from, int w) {
  const bool is_locked = std::ranges::count(from.lock_sets, LockPc::kHeld, &LockSet::pc) > 0;
  if (from.writers[w].pc != WritePc::kIdle || is_locked) return;
  const auto version = static_cast<Byte>(from.version + 1);
  State& s = step(from, "writer {}: takes the lock, writes v{} without the log, and releases the lock", w, version);
  s.version = version;
  s.writers[w].pc = WritePc::kDone;
}

void LogModel::acquire_lock_set(const State& from, int l) {
  const bool is_next = l == 0 || from.lock_sets[l - 1].pc != LockPc::kIdle;  // the lock sets are interchangeable
  if (from.lock_sets[l].pc != LockPc::kIdle || !is_next || from.node.poll.in_flight) return;
  State& s = step(from, "lock set {}: is granted, and appends its mark", l);
  const Byte mark = take_fresh_position(s);
  s.lock_sets[l] = {.pc = LockPc::kHeld, .mark = mark, .version = from.version, .has_rejected = 0};
  if (!enabled(Rule::kLockMarkApart)) s.node.view.records[kLockedObject] = mark;
}

// Any read other than the checked one. It has seen the earlier holders' writes, so later reads must see them too.
void LogModel::read_under_lock(const State& from) {
  for (int l = scenario_.lock_sets - 1; l >= 0; --l) {
    const LockSet& newest = from.lock_sets[l];
    if (newest.pc != LockPc::kHeld) continue;
    const auto is_older = [&](Byte stored) { return stored != 0 && stored <= newest.mark; };
    if (newest.has_rejected || !std::ranges::any_of(from.stored[0], is_older)) return;
    State& s = step(from, "lock set {}: its mark rejects an entry, and the reader asks the backend", l);
    s.lock_sets[l].has_rejected = 1;
    s.min_version = std::max(s.min_version, newest.version);
    return;
  }
}

void LogModel::end_lock_set(const State& from, int l) {
  const LockSet& ended = from.lock_sets[l];
  const bool is_reading = from.read.pc != ReadPc::kNotStarted && (from.read.holder & bit_of(l)) != 0;
  if (ended.pc != LockPc::kHeld || is_reading) return;
  State& s = step(from, "lock set {}: is released or handed off, and ends its mark", l);
  if (ended.has_rejected && enabled(Rule::kLockMarkKept)) s.kept_mark = std::max(s.kept_mark, ended.mark);
  Byte& record = s.node.view.records[kLockedObject];
  if (!enabled(Rule::kLockMarkApart) && record == ended.mark) record = 0;
  s.lock_sets[l] = {.pc = LockPc::kEnded, .mark = 0, .version = 0, .has_rejected = 0};
  s.last_ended_mark = std::max(s.last_ended_mark, ended.mark);
  if (enabled(Rule::kLockMarkOwn)) return;
  for (LockSet& other : s.lock_sets) other.mark = 0;
}

Byte LogModel::min_stamp_of_locks(const State& s) const {
  if (!enabled(Rule::kLockMarkCheck)) return s.kept_mark;
  return std::max(s.kept_mark, std::ranges::max(s.lock_sets, {}, &LockSet::mark).mark);
}

}  // namespace ragfs::model::multi_writer
