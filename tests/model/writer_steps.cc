// Steps of a mutation (design 3.2): lock and running mark, backend call, clock and records, provider calls, return.
#include <fmt/format.h>

#include "tests/model/steps.h"

namespace ragfs::model {

void Steps::write(int m) {
  const Process process = current_->process;
  const WritePc pc = current_->writers[m].pc;
  if (pc == WritePc::kIdle) return begin_mutation(m);
  // With kCloseDrains disabled, a mutation may still be running while the process closes.
  const bool alive = is_serving(*current_) || process == Process::kBypass || process == Process::kClosing ||
                     process == Process::kClosed || process == Process::kOff;
  if (!alive) return;
  switch (pc) {
    case WritePc::kBackend: return backend_call(m);
    case WritePc::kClock:
    case WritePc::kRecords:
    case WritePc::kLateRecords: return clock_step(m);
    case WritePc::kIssue: return issue_call(m);
    case WritePc::kCall: return provider_call(m);
    case WritePc::kIdle:
    case WritePc::kDone: return;
  }
}

// True if a conflicting mutation holds the mutation lock. With kMutationLockHeld disabled, the lock is released before
// the provider calls.
bool Steps::is_locked_out(int m) const {
  for (size_t other = 0; other < scenario_.mutations.size(); ++other) {
    const WritePc pc = current_->writers[other].pc;
    if (!exclusive_[m][other] || pc == WritePc::kIdle || pc == WritePc::kDone) continue;
    if (enabled(Rule::kMutationLockHeld) || pc < WritePc::kIssue) return true;
  }
  return false;
}

void Steps::begin_mutation(int m) {
  const Process process = current_->process;
  // Without a cache, a mutation only has to update the last-writer record.
  const bool uncached = process == Process::kClosed || process == Process::kOff;
  if (!is_serving(*current_) && process != Process::kBypass && !uncached) return;
  if (is_locked_out(m)) return;
  const bool renews_last_writer =
      process == Process::kClosed ? enabled(Rule::kMarkerPromise) : enabled(Rule::kLastWriterCacheOff);
  State& s = add();
  if (touches_nothing(m)) {
    if (!uncached) ++s.clock;
    s.writers[m].pc = WritePc::kDone;
    out_->describe([&] { return fmt::format("writer {}: an unrelated mutation, clock {}", m + 1, s.clock); });
    return;
  }
  if (uncached && renews_last_writer && s.run_id == 0) {
    s.run_id = s.last_writer = fresh_run_id(s);
  }
  Writer& writer = s.writers[m];
  writer.pc = WritePc::kBackend;
  writer.start_tick = s.now;
  if (!uncached) {
    // With the lock held, a running mark can only belong to a timed-out call that may still take effect.
    if (enabled(Rule::kNoPutDuringLateCall)) writer.no_put = s.keys[0].running != 0 ? 1 : 0;
    for (int k = 0; k < scenario_.keys; ++k)
      s.keys[k].running = static_cast<Byte>(s.keys[k].running + plans_[m][k].marks);
    if (scenario_.mutations[m].subtree && enabled(Rule::kRunningMark)) ++s.subtrees[0].running;
    if (!enabled(Rule::kClockAfterBackend)) writer.value = ++s.clock;
  }
  out_->describe([&] {
    return fmt::format(
        "writer {}: {} takes its lock{}", m + 1, scenario_.mutations[m].name,
        uncached ? fmt::format(", last-writer record {}", s.last_writer) : " and marks the affected keys as running");
  });
}

void Steps::backend_call(int m) {
  auto apply = [&](State& s) {
    for (int k = 0; k < scenario_.keys; ++k) {
      if (!plans_[m][k].changes) continue;
      Key& key = s.keys[k];
      s.writers[m].new_versions[k] = ++key.version;
      if (!scenario_.read_after_write_only[k]) key.min_version = key.version;
    }
  };
  auto returned = [&](State& s, bool ok, Byte outcome, std::string_view how) {
    Writer& writer = s.writers[m];
    writer.ok = ok ? 1 : 0;
    writer.outcome = outcome;
    writer.pc = WritePc::kClock;
    clear_unused_outcome(writer, m);
    if (s.process == Process::kClosed || s.process == Process::kOff) end_mutation(s, m);
    out_->describe([&] { return fmt::format("writer {}: the backend call {}", m + 1, how); });
  };
  State& succeeded = add();
  apply(succeeded);
  returned(succeeded, true, kApplied, "succeeds");
  State& applied_with_error = add();
  apply(applied_with_error);
  returned(applied_with_error, false, kApplied, "reports an error, but took effect");
  State& failed = add();
  returned(failed, false, kNotApplied, "fails without effect");
  if (!scenario_.late_backend || !has_delay_slot(*current_)) return;
  State& delayed = add();
  add_delayed(delayed, {DelayedKind::kBackend, static_cast<Byte>(m), {}});
  returned(delayed, false, kMayApply, "times out and is still in flight");
}

bool Steps::touches_nothing(int m) const {
  for (int k = 0; k < scenario_.keys; ++k) {
    if (plans_[m][k].changes) return false;
  }
  return true;
}

// Zeroes the fields that no later step reads, so that equivalent states merge.
void Steps::clear_unused_outcome(Writer& writer, int m) const {
  bool stores = false;
  bool read_after_write = false;
  for (int k = 0; k < scenario_.keys; ++k) {
    stores = stores || plans_[m][k].stores;
    read_after_write = read_after_write || scenario_.read_after_write_only[k];
    if (!plans_[m][k].stores && !scenario_.read_after_write_only[k]) writer.new_versions[k] = 0;
  }
  if (!stores && enabled(Rule::kFailedMutationRecords)) writer.ok = 0;
  if (writer.outcome == kApplied && !read_after_write) writer.outcome = kNotApplied;
}

void Steps::unmark(State& s, int m) const {
  for (int k = 0; k < scenario_.keys; ++k)
    s.keys[k].running = static_cast<Byte>(s.keys[k].running - plans_[m][k].marks);
  if (scenario_.mutations[m].subtree && enabled(Rule::kRunningMark)) --s.subtrees[0].running;
}

void Steps::set_records(State& s, int m, bool and_unmark) const {
  const Writer& writer = s.writers[m];
  auto updated = [&](Byte old) { return enabled(Rule::kRecordMaximum) ? max_of(old, writer.value) : writer.value; };
  const bool subtree = scenario_.mutations[m].subtree;
  for (int k = 0; k < scenario_.keys; ++k) {
    Key& key = s.keys[k];
    const bool below = subtree && scenario_.mutations[m].roles[k] == Role::kBelow;
    if ((plans_[m][k].records || below) && enabled(Rule::kFlightRecords)) key.leader = 0;
    if (!plans_[m][k].records) continue;
    if (!enabled(Rule::kLocalEraseAfterFills)) key.near = Entry{};  // deliberately too early
    key.record = updated(key.record);
    key.has_record = 1;
    key.record_at = scenario_.ticks > 0 ? s.now : 0;
  }
  if (subtree) {
    s.subtrees[0].record = updated(s.subtrees[0].record);
    s.subtrees[0].has_record = 1;
  }
  if (and_unmark) unmark(s, m);
}

void Steps::clock_step(int m) {
  State& s = add();
  Writer& writer = s.writers[m];
  const bool may_apply = writer.outcome == kMayApply;
  const bool unmarks = !may_apply || !enabled(Rule::kUnknownBackendKeepsRunning);
  if (writer.pc == WritePc::kClock && writer.ok == 0 && !enabled(Rule::kFailedMutationRecords)) {
    unmark(s, m);
    end_mutation(s, m);
    out_->describe([&] { return fmt::format("writer {}: failed, so it sets no record and returns", m + 1); });
    return;
  }
  if (writer.pc == WritePc::kClock && !enabled(Rule::kRecordBeforeUnmark)) {
    if (unmarks) unmark(s, m);
    writer.pc = WritePc::kLateRecords;
    out_->describe([&] { return fmt::format("writer {}: unmarks", m + 1); });
    return;
  }
  if (writer.pc != WritePc::kRecords && enabled(Rule::kClockAfterBackend)) writer.value = ++s.clock;
  if (writer.pc == WritePc::kClock && scenario_.split_clock) {
    writer.pc = WritePc::kRecords;
    out_->describe([&] { return fmt::format("writer {}: advances the clock to {}", m + 1, writer.value); });
    return;
  }
  const bool unmarked_before = writer.pc == WritePc::kLateRecords;
  out_->describe([&] {
    return fmt::format("writer {}: sets its records to {}{}", m + 1, writer.value,
                       unmarks && !unmarked_before ? " and unmarks" : "");
  });
  set_records(s, m, unmarks && !unmarked_before);
  begin_provider_calls(s, m);
}

// Begins step 5, which puts or erases one key at a time.
void Steps::begin_provider_calls(State& s, int m) const {
  if (!is_serving(s)) return end_mutation(s, m);  // bypass: there is no provider
  s.writers[m].key = 0;
  if (!plans_[m][0].erases) return next_key(s, m, 0);
  s.writers[m].pc = WritePc::kIssue;
}

void Steps::next_key(State& s, int m, Byte after) const {
  Writer& writer = s.writers[m];
  writer.put_epoch = writer.old_fills_done = 0;
  for (int k = after + 1; k < scenario_.keys; ++k) {
    if (!plans_[m][k].erases) continue;
    writer.key = static_cast<Byte>(k);
    writer.pc = WritePc::kIssue;
    return;
  }
  end_mutation(s, m);
}

bool Steps::should_put(const State& s, int m) const {
  const Writer& writer = s.writers[m];
  return plans_[m][writer.key].stores && writer.ok != 0 && writer.no_put == 0;
}

// Issues the provider call for one key; it may take effect from now on. Near and negative entries are erased
// immediately.
void Steps::issue_call(int m) {
  if (current_->failover_pending != 0) return;
  if (!is_serving(*current_)) {
    State& s = add();  // the process is closing and sends nothing more
    end_mutation(s, m);
    out_->describe([&] { return fmt::format("writer {}: the mutation returns while the process closes", m + 1); });
    return;
  }
  State& s = add();
  Writer& writer = s.writers[m];
  Key& key = s.keys[writer.key];
  writer.old_fills_done = !enabled(Rule::kSecondErase) || !has_older_fill(s, writer.key, writer.value) ? 1 : 0;
  if (scenario_.kinds[writer.key] == KeyKind::kNegative) {
    out_->describe([&] { return fmt::format("writer {}: the negative entry of key {} is erased", m + 1, writer.key); });
    if (enabled(Rule::kLocalEraseAfterFills)) key.near = Entry{};
    if (writer.old_fills_done != 0 && key.record == writer.value) drop_record(key);
    return next_key(s, m, writer.key);
  }
  const bool stores = should_put(s, m) && s.epoch != 0;
  if (stores) writer.put_epoch = s.epoch;
  if (scenario_.near && enabled(Rule::kNearErase) && enabled(Rule::kLocalEraseAfterFills)) key.near = Entry{};
  writer.pc = WritePc::kCall;
  out_->describe(
      [&] { return fmt::format("writer {}: {} of key {} issued", m + 1, stores ? "put" : "erase", writer.key); });
}

void Steps::provider_call(int m) {
  if (current_->failover_pending != 0) return;
  const Writer& writer = current_->writers[m];
  const int k = writer.key;
  const bool stores = writer.put_epoch != 0;
  const Byte metadata = scenario_.versioned() ? writer.new_versions[k] : Byte{0};
  const Byte filled_at = enabled(Rule::kFilledAtBeforeBackend) ? writer.start_tick : current_->now;
  const Entry entry{1, writer.new_versions[k], writer.value, writer.put_epoch, filled_at, metadata};
  auto confirmed = [&](State& s) {
    Key& key = s.keys[k];
    const bool same_record = key.record == s.writers[m].value || !enabled(Rule::kEraseDropsOwnRecord);
    if (s.writers[m].old_fills_done == 0 || !same_record) return;
    if (key.mark != 0 && enabled(Rule::kDropOnlyUnmarked)) return;
    if (scenario_.resurrects && enabled(Rule::kResurrectKeepsRecords)) return;
    drop_record(key);
  };
  if (!stores) {
    State& erased = add();
    store(erased, k, Entry{});
    confirmed(erased);
    next_key(erased, m, static_cast<Byte>(k));
    out_->describe([&] { return fmt::format("writer {}: erase of key {} is confirmed", m + 1, k); });
    State& failed = add();
    if (!enabled(Rule::kRecordsSurviveFailedErase)) drop_record(failed.keys[k]);
    next_key(failed, m, static_cast<Byte>(k));
    out_->describe([&] { return fmt::format("writer {}: erase of key {} fails", m + 1, k); });
    return;
  }
  auto delayed = [&](State& s) {
    if (!has_delay_slot(s)) return false;
    add_delayed(s, {DelayedKind::kPut, static_cast<Byte>(k), entry});
    return true;
  };
  call(
      [&] {
        return fmt::format("writer {}: put of v{} (stamp {}, epoch {})", m + 1, entry.version, entry.stamp,
                           entry.epoch);
      },
      [&](State& s) { store(s, k, entry); }, delayed,
      [&](State& s, Outcome outcome) {
        if (outcome == Outcome::kConfirmed) {
          confirmed(s);
          return next_key(s, m, static_cast<Byte>(k));
        }
        if (outcome == Outcome::kUnknown) mark_unknown(s, k, entry);
        Writer& next = s.writers[m];
        next.no_put = 1;
        next.put_epoch = next.old_fills_done = 0;
        next.pc = WritePc::kIssue;
      });
}

void Steps::end_mutation(State& s, int m) const {
  for (int k = 0; k < scenario_.keys; ++k) {
    if (plans_[m][k].changes && scenario_.read_after_write_only[k] && s.writers[m].outcome == kApplied) {
      s.keys[k].min_version = max_of(s.keys[k].min_version, s.writers[m].new_versions[k]);
    }
  }
  const bool keeps_running = s.writers[m].outcome == kMayApply && enabled(Rule::kUnknownBackendKeepsRunning);
  s.writers[m] = Writer{};
  s.writers[m].pc = WritePc::kDone;
  if (keeps_running) s.writers[m].outcome = kMayApply;
}

}  // namespace ragfs::model
