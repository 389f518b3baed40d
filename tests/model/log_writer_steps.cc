// The writers. Each performs one mutation, without any lock against the others.
//
// A writer that dies is a writer that takes no further step. A crash is an explicit step only if it has an effect.
#include <algorithm>

#include "tests/model/log_model.h"

namespace ragfs::model::multi_writer {

void LogModel::log_writer(const State& from, int w) {
  const Writer& writer = from.writers[w];
  switch (writer.pc) {
    case WritePc::kIdle: {
      if (from.record.pending) return;
      State& s = step(from, "writer {}: reads epoch {} with log {}", w, from.record.epoch, from.record.log);
      s.writers[w].epoch = from.record.epoch;
      s.writers[w].log = from.record.log;
      s.writers[w].pc = from.record.log == kNoLog ? WritePc::kBackend : WritePc::kIntent;
      return;
    }
    case WritePc::kIntent:
      for (int server = 0; server < 2; ++server) append_intent(from, w, server);
      return;
    case WritePc::kBackend:
      return write_backend(from, w, writer.log == kNoLog ? WritePc::kCheckEpoch : WritePc::kCommit);
    case WritePc::kCommit:
      for (int server = 0; server < 2; ++server) append_commit(from, w, server);
      return move_to_new_epoch(from, w);  // the log may be unreachable
    case WritePc::kCheckEpoch:
      if (!has_epoch_lease(from, writer.epoch) && enabled(Rule::kWriterChecksEpoch)) return move_to_new_epoch(from, w);
      step(from, "writer {}: checks its epoch lease", w).writers[w].pc = WritePc::kWait;
      return;
    case WritePc::kWait: {
      State& s = step(from, "writer {}: ends its wait; v{} is acknowledged", w, writer.version);
      end_wait(s, w);
      return acknowledge(s, w);
    }
    default: return;
  }
}

// An intent whose reply is lost is that of a writer that takes no further step.
void LogModel::append_intent(const State& from, int w, int server) {
  if (!serves(from, server, from.writers[w].log)) return;
  if (scenario_.ring && from.budget.crashes > 0) {
    State& s = step(from, "writer {}: is killed after filling its intent slot, before it publishes the entry", w);
    --s.budget.crashes;
    s.servers[server].open |= bit_of(w);
    s.writers[w] = {.pc = WritePc::kDone};
  }
  State& s = step(from, "writer {}: appends its intent on server {}", w, server);
  Log& log = s.servers[server];
  log.append(EntryKind::kIntent, w);
  log.open |= bit_of(w);
  if (scenario_.write_through) s.writers[w].intent_at = log.head;
  s.writers[w].pc = WritePc::kBackend;
  begin_wait(s, w);
}

// A call that timed out and lands later is a long pause before this step.
void LogModel::write_backend(const State& from, int w, WritePc next) {
  const Byte version = static_cast<Byte>(from.version + (changes_key(w) ? 1 : 0));
  State& s = step(from, "writer {}: changes the backend, which now holds v{}", w, version);
  s.version = version;
  if (changes_key(w)) s.writers[w].version = version;
  if (scenario_.linearizable) s.min_version = version;
  s.writers[w].pc = next;
}

void LogModel::append_commit(const State& from, int w, int server) {
  if (!serves(from, server, from.writers[w].log)) return;
  const bool was_open = (from.servers[server].open & bit_of(w)) != 0;
  const auto append = [&](State& s) {
    s.servers[server].append(EntryKind::kCommit, w);
    remove_bit(s.servers[server].open, w);
  };
  if (from.budget.crashes > 0 && was_open) {
    State& s = step(from, "writer {}: dies before its commit", w);
    --s.budget.crashes;
    s.writers[w].pc = WritePc::kDead;
  }
  if (from.budget.crashes > 0 && scenario_.ring) {
    State& s = step(from, "writer {}: is killed after publishing its commit, before it frees its intent slot", w);
    --s.budget.crashes;
    s.servers[server].append(EntryKind::kCommit, w);
    acknowledge(s, w);
  }
  if (from.budget.lost_replies > 0) {
    State& s = step(from, "writer {}: appends its commit on server {}, but the reply is lost", w, server);
    --s.budget.lost_replies;
    append(s);
  }
  State& s = step(from, "writer {}: appends its commit on server {}; its intent was {}", w, server,
                  was_open ? "open" : "not open");
  append(s);
  if (!was_open && enabled(Rule::kWaitAgain)) begin_wait(s, w);
  write_through(s, w, s.servers[server]);
  s.writers[w].intent_at = 0;
  s.writers[w].pc = WritePc::kCheckEpoch;
}

// Stores the written value with the position of the commit, which is the last entry of `log`.
void LogModel::write_through(State& s, int w, const Log& log) const {
  const Writer& writer = s.writers[w];
  if (!scenario_.write_through || scenario_.mutations[w].operation != Operation::kWriteP) return;
  if (writer.intent_at == 0 && enabled(Rule::kWriteThroughSameEpoch)) return;
  for (int index = writer.intent_at; index + 1 < log.head; ++index) {
    const LogEntry entry = log.entries[index];
    if (entry.kind == EntryKind::kMark) {
      if (enabled(Rule::kWriteThroughNoMark)) return;
    } else if (entry.kind != EntryKind::kIntent && (objects_of(entry.writer) & covering_objects()) != 0) {
      if (enabled(Rule::kWriteThroughAlone)) return;
    }
  }
  store(s, writer.epoch, log.head, writer.version);
}

void LogModel::move_to_new_epoch(const State& from, int w) {
  const EpochRecord& record = from.record;
  if (record.pending || record.epoch == from.writers[w].epoch) return;
  State& s = step(from, "writer {}: moves to epoch {} with log {}", w, record.epoch, record.log);
  Writer& writer = s.writers[w];
  writer.epoch = record.epoch;
  writer.log = record.log;
  writer.intent_at = 0;
  writer.pc = record.log == kNoLog ? WritePc::kCheckEpoch : WritePc::kCommit;
}

// The node never sees the log entries of a foreign writer, so they are omitted. Its presence lock lasts until kDone.
void LogModel::foreign_writer(const State& from, int w) {
  switch (from.writers[w].pc) {
    case WritePc::kIdle: step(from, "writer {}: takes its presence lock", w).writers[w].pc = WritePc::kProbe; return;
    case WritePc::kProbe: {
      const bool waits = from.node.presence.locked && enabled(Rule::kForeignWriterWaits);
      State& s = step(from, "writer {}: probes for caching processes and {}", w, waits ? "waits" : "continues");
      s.writers[w].pc = waits ? WritePc::kDelay : WritePc::kBackend;
      if (waits) begin_wait(s, w);
      return;
    }
    case WritePc::kDelay: {
      State& s = step(from, "writer {}: ends its wait", w);
      end_wait(s, w);
      s.writers[w].pc = WritePc::kBackend;
      return;
    }
    case WritePc::kBackend: return write_backend(from, w, WritePc::kWait);
    case WritePc::kWait: return acknowledge(step(from, "writer {}: returns and exits", w), w);
    default: return;
  }
}

void LogModel::outside_writer(const State& from, int w) {
  if (from.writers[w].pc == WritePc::kIdle) return write_backend(from, w, WritePc::kWait);
  if (from.writers[w].pc != WritePc::kWait || from.node.poll.in_flight || !from.node.view.joined) return;
  State& s = step(from, "node: handles the inotify event of writer {}", w);
  const Byte position = take_fresh_position(s);
  for (int object = 0; object < kObjects; ++object) {
    if ((objects_of(w) >> object & 1) != 0) s.node.view.records[object] = position;
  }
  acknowledge(s, w);
}

// A wait lasts as long as a lease, so it outlasts exactly the leases that have been requested so far.
void LogModel::begin_wait(State& s, int w) const {
  Node& node = s.node;
  const bool foreign = scenario_.mutations[w].route == Route::kForeign;
  if (!foreign && !enabled(Rule::kCommitWait)) return;
  for (Lease* lease : foreign ? std::array{&node.presence.lease, &node.presence.next}
                              : std::array{&node.read_lease, &node.poll.lease}) {
    if (lease->valid) lease->outlasted_by |= bit_of(w);
  }
}

void LogModel::end_wait(State& s, int w) const {
  Node& node = s.node;
  for (Lease* lease : {&node.read_lease, &node.poll.lease, &node.presence.lease, &node.presence.next}) {
    if ((lease->outlasted_by & bit_of(w)) != 0) *lease = {};
  }
}

void LogModel::acknowledge(State& s, int w) {
  s.min_version = std::max(s.min_version, s.writers[w].version);
  s.writers[w] = {.pc = WritePc::kDone};
}

}  // namespace ragfs::model::multi_writer
