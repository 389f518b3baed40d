// Restarts and epochs (design 3.6): last-writer record, epoch pointer, clean marker, bypass, clean close and crash.
#include <fmt/format.h>

#include "tests/model/steps.h"

namespace ragfs::model {

void Steps::process() {
  const Process process = current_->process;
  if (current_->crashes > 0 && process != Process::kDown && process != Process::kClosed && process != Process::kOff) {
    State& s = add();
    --s.crashes;
    stop(s);
    s.process = Process::kDown;
    out_->describe([] { return std::string("the process crashes"); });
  }
  switch (process) {
    case Process::kDown: return start();
    case Process::kReadMarker: return read_marker();
    case Process::kWritePointer:
    case Process::kRejoin: return write_pointer();
    case Process::kUp: return close();
    case Process::kClosing: return closing();
    case Process::kBypass: {
      State& s = add();
      if (enabled(Rule::kColdActivation)) {
        new_attempt(s);
        s.process = Process::kRejoin;
        out_->describe([&] { return fmt::format("bypass ends: a new epoch is attempted as run {}", s.attempt); });
        return;
      }
      s.attempt = s.run_id;
      s.process = Process::kReadMarker;
      out_->describe([] { return std::string("bypass ends as if the run began now"); });
      return;
    }
    case Process::kClosed:
    case Process::kOff: {
      State& s = add();
      stop(s);
      s.process = Process::kDown;
      out_->describe([] { return std::string("the process exits"); });
      return;
    }
  }
}

// Chooses a new run ID for the next pointer write.
void Steps::new_attempt(State& s) const {
  if (!enabled(Rule::kFreshRunId) && s.attempt != 0) return;
  s.attempt = fresh_run_id(s);
  if (enabled(Rule::kLastWriterOrder)) s.last_writer = s.attempt;
}

void Steps::start() {
  State& s = add();
  s.old_last_writer = s.last_writer;
  new_attempt(s);
  s.process = Process::kReadMarker;
  out_->describe([&] {
    return fmt::format("start: the old last-writer record is {}, this run {}; pointer: run {}", s.old_last_writer,
                       s.attempt, s.pointer.run_id);
  });
  if (scenario_.bypass) {
    State& bypass = add();
    bypass.old_last_writer = bypass.last_writer;
    new_attempt(bypass);
    bypass.run_id = bypass.attempt;
    bypass.attempt = 0;
    if (enabled(Rule::kColdActivation)) bypass.old_last_writer = 0;
    bypass.process = Process::kBypass;
    out_->describe(
        [&] { return fmt::format("start as run {}: the provider is not reachable, bypass", bypass.run_id); });
  }
  if (scenario_.cache_off) {
    add().process = Process::kOff;
    out_->describe([] { return std::string("start with the cache disabled"); });
  }
}

// The start is warm only if the pointer, last-writer record, marker and incarnation agree. Otherwise it begins a new
// epoch.
void Steps::read_marker() {
  State& s = add();
  const Marker* found = nullptr;
  for (const Marker& marker : s.markers) {
    const bool key_matches = !enabled(Rule::kMarkerNamedByRun) || marker.run_id == s.pointer.run_id;
    if (marker.state == kMarkerStored && key_matches) found = &marker;
  }
  const bool warm = found != nullptr && s.pointer.run_id != 0 &&
                    (!enabled(Rule::kLastWriter) || s.pointer.run_id == s.old_last_writer) &&
                    (!enabled(Rule::kMarkerIncarnation) || found->old_incarnation == 0);
  s.process = Process::kWritePointer;
  s.old_last_writer = 0;
  if (!warm) {
    s.run_id = 0;
    out_->describe(
        [&] { return fmt::format("start: no valid marker, a new epoch is attempted as run {}", s.attempt); });
    return;
  }
  s.warm = 1;
  s.run_id = 0;
  s.epoch = found->epoch;
  if (enabled(Rule::kMarkerClock)) s.clock = found->clock;
  Key& key = s.keys[0];
  if (enabled(Rule::kMarkerRecords)) {
    key.record = found->record;
    key.has_record = found->has_record;
    s.subtrees = found->subtrees;
  }
  if (enabled(Rule::kMarkerMarks)) key.mark = found->mark;
  if (key.mark != 0) key.mark_epoch = s.epoch;
  out_->describe([&] { return fmt::format("start: warm, epoch {} continues (clock {})", s.epoch, s.clock); });
}

void Steps::write_pointer() {
  if (current_->failover_pending != 0) return;
  const Byte run_id = current_->attempt;
  const Byte epoch = current_->warm != 0 ? current_->epoch : run_id;
  auto delayed = [&](State& s) {
    if (!has_delay_slot(s)) return false;
    DelayedCall call{DelayedKind::kPointer, run_id, {}};
    call.entry.epoch = epoch;
    add_delayed(s, call);
    return true;
  };
  call([&] { return fmt::format("epoch: the pointer write (run {}, epoch {})", run_id, epoch); },
       [&](State& s) { s.pointer = {run_id, epoch}; }, delayed,
       [&](State& s, Outcome outcome) {
         if (outcome == Outcome::kConfirmed) return activate(s);
         new_attempt(s);
       });
}

// Called when the pointer write is acknowledged. Begins the new epoch, or continues the old one after a warm start.
void Steps::activate(State& s) const {
  s.run_id = s.attempt;
  s.attempt = 0;
  s.process = Process::kUp;
  if (!enabled(Rule::kLastWriterOrder)) s.last_writer = s.run_id;
  if (s.warm != 0) {
    s.warm = 0;
    return;
  }
  s.epoch = s.run_id;
  const Byte clock = s.clock;
  bool has_records = false;
  for (int k = 0; k < scenario_.keys; ++k) {
    has_records = has_records || s.keys[k].has_record != 0 || s.keys[k].mark != 0;
    s.keys[k].near = Entry{};
  }
  for (const Subtree& subtree : s.subtrees) has_records = has_records || subtree.has_record != 0;
  if (has_records) s.dropping = static_cast<Byte>(clock + 1);
  if (!enabled(Rule::kClockKeptInRun)) s.clock = 0;
}

// The second step of an epoch change: drops the records and marks that protected against entries of earlier epochs.
void Steps::drop_older() {
  State& s = add();
  const bool all = !enabled(Rule::kEpochDropsOlderOnly);
  const int through = s.dropping - 1;
  for (int k = 0; k < scenario_.keys; ++k) {
    Key& key = s.keys[k];
    if (all || key.record <= through) drop_record(key);
    if (all || key.mark_epoch != s.epoch) key.mark = key.mark_epoch = 0;
  }
  for (Subtree& subtree : s.subtrees) {
    if (all || subtree.record <= through) subtree.has_record = subtree.record = 0;
  }
  s.dropping = 0;
  out_->describe(
      [&] { return fmt::format("the new epoch drops {}", all ? "all records and marks" : "older records and marks"); });
}

void Steps::close() {
  if (current_->closes == 0 || current_->failover_pending != 0 || current_->erasing_key != 0 ||
      current_->folding != 0 || current_->dropping != 0) {
    return;
  }
  if (enabled(Rule::kCloseDrains)) {
    for (const Reader& reader : current_->readers) {
      if (reader.pc != ReadPc::kIdle) return;
    }
    for (const Writer& writer : current_->writers) {
      if (writer.pc != WritePc::kIdle && writer.pc != WritePc::kDone) return;
      if (writer.outcome == kMayApply) return;
    }
  }
  size_t slot = 0;
  while (slot < kMaxMarkers && current_->markers[slot].state != kNoMarker) ++slot;
  if (slot == kMaxMarkers) return;
  State& s = add();
  --s.closes;
  s.process = Process::kClosing;
  const Key& key = s.keys[0];
  s.markers[slot] = {kMarkerInFlight, s.run_id, s.epoch, 0, s.clock, key.record, key.has_record, key.mark, s.subtrees};
  for (Subtree& subtree : s.markers[slot].subtrees) subtree.running = 0;
  s.attempt = static_cast<Byte>(slot);  // the index of the marker that this close writes
  out_->describe(
      [&] { return fmt::format("clean close of run {}: the marker is issued (clock {})", s.run_id, s.clock); });
}

void Steps::closing() {
  const int marker = current_->attempt;
  auto end = [&](State& s) {
    stop(s);
    s.process = scenario_.mutate_after_close ? Process::kClosed : Process::kDown;
  };
  State& confirmed = add();
  apply_marker(confirmed, marker);
  end(confirmed);
  out_->describe([] { return std::string("close: the marker is written, the cache stops"); });
  State& failed = add();
  failed.markers[marker] = Marker{};
  end(failed);
  out_->describe([] { return std::string("close: the marker write fails, the cache stops"); });
  State& unknown = add();
  end(unknown);
  out_->describe(
      [] { return std::string("close: the marker write times out and is still in flight, the cache stops"); });
}

// Discards the process's in-memory state. Its outstanding puts and pointer writes may still take effect.
void Steps::stop(State& s) const {
  for (Reader& reader : s.readers) {
    if (reader.pc == ReadPc::kPut && has_delay_slot(s)) add_delayed(s, {DelayedKind::kPut, reader.key, reader.entry});
    reader = Reader{};
  }
  for (size_t m = 0; m < scenario_.mutations.size(); ++m) {
    Writer& writer = s.writers[m];
    if (writer.pc == WritePc::kIdle) continue;
    const bool issued =
        writer.pc == WritePc::kCall ? writer.put_epoch != 0 : writer.pc == WritePc::kIssue && s.epoch != 0;
    if (issued && should_put(s, static_cast<int>(m)) && has_delay_slot(s)) {
      const Byte metadata = scenario_.versioned() ? writer.new_versions[writer.key] : Byte{0};
      add_delayed(s, {DelayedKind::kPut,
                      writer.key,
                      {1, writer.new_versions[writer.key], writer.value, s.epoch, writer.start_tick, metadata}});
    }
    writer = Writer{};
    writer.pc = WritePc::kDone;
  }
  const bool pointer = s.process == Process::kWritePointer || s.process == Process::kRejoin;
  if (pointer && s.attempt != 0 && has_delay_slot(s)) {
    DelayedCall call{DelayedKind::kPointer, s.attempt, {}};
    call.entry.epoch = s.warm != 0 ? s.epoch : s.attempt;
    add_delayed(s, call);
  }
  for (Key& key : s.keys) {
    key.near = Entry{};
    drop_record(key);
    key.running = key.mark = key.mark_epoch = key.leader = 0;
  }
  s.subtrees = {};
  s.erasing_key = s.erasing_record = s.folding = s.fold_value = s.dropping = 0;
  s.epoch = s.clock = s.run_id = s.attempt = s.old_last_writer = s.warm = s.failover_pending = 0;
}

}  // namespace ragfs::model
