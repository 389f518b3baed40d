// The environment: the log servers, the epoch record, other nodes and restarts.
#include "tests/model/log_model.h"

namespace ragfs::model::multi_writer {

// An intent may expire at any time, so safety depends neither on its lifetime nor on the server's clock.
void LogModel::expire_intent(const State& from, int w, int server) {
  if (from.budget.expiries == 0 || (from.servers[server].open & bit_of(w)) == 0) return;
  if (!enabled(Rule::kExpiryInLog)) {
    if ((from.node.view.open & bit_of(w)) == 0) return;
    State& s = step(from, "node: closes the intent of writer {} by its own timer", w);
    --s.budget.expiries;
    remove_bit(s.node.view.open, w);
    s.node.view.floor = s.node.view.position;
    return;
  }
  if (scenario_.ring && from.budget.crashes > 0) {
    State& s = step(from, "a process is killed after publishing the expiry of writer {}, before it frees the slot", w);
    --s.budget.crashes;
    s.servers[server].append(EntryKind::kExpiry, w);
  }
  State& s = step(from, "server {}: the intent of writer {} expires", server, w);
  --s.budget.expiries;
  s.servers[server].append(EntryKind::kExpiry, w);
  remove_bit(s.servers[server].open, w);
  // The write of a dead writer must now become visible, unless the epoch has ended.
  if (from.writers[w].pc == WritePc::kDead && has_epoch_lease(from, from.writers[w].epoch)) {
    begin_wait(s, w);
    s.writers[w].pc = WritePc::kWait;
  }
}

// Each call may reach either server, so clients can disagree about the primary for any length of time.
void LogModel::lose_log(const State& from) {
  const Log& first = from.servers[0];
  if (from.budget.flushes > 0) {
    State& s = step(from, "server 0: loses its log");
    --s.budget.flushes;
    s.servers[0] = {.id = enabled(Rule::kLogId) ? Byte{3} : first.id};
  }
  if (from.budget.failovers == 0) return;
  if (enabled(Rule::kLogIncarnation)) {
    // The replica's copy names another incarnation, so the script refuses it and a new log must be created.
    State& s = step(from, "server 1: is promoted and gets a new log");
    --s.budget.failovers;
    s.servers[1].id = 2;
    return;
  }
  for (Byte length = 0; length <= first.head; ++length) {
    State& s = step(from, "server 1: is promoted and continues the log from position {}", length);
    --s.budget.failovers;
    Log& copy = s.servers[1];
    copy.id = first.id;
    for (int index = 0; index < length; ++index) copy.append(first.entries[index].kind, first.entries[index].writer);
    View replayed{};
    apply_entries(replayed, copy);
    copy.open = replayed.open;
  }
}

// Any change is allowed at any time, so safety does not depend on the policy that chooses the next log.
void LogModel::change_epoch(const State& from) {
  const EpochRecord& record = from.record;
  if (record.pending) {
    State& s = step(from, "epoch record: epoch {} becomes active", record.epoch);
    s.record.pending = 0;
    s.epoch_logs.at(record.epoch - 1) = record.log;
    if (enabled(Rule::kEpochWait)) s.expired_epoch = static_cast<Byte>(record.epoch - 1);
  }
  if (from.budget.changes == 0) return;
  const auto propose = [&](Byte log) {
    const Byte epoch = static_cast<Byte>(record.epoch + 1);
    State& s = step(from, "epoch record: {} epoch {} with log {}", record.exists ? "proposes" : "starts", epoch, log);
    --s.budget.changes;
    s.record = {.exists = 1, .epoch = epoch, .pending = record.exists, .log = log};
    if (record.exists) return;
    // The first record is active at once, because reading a missing record grants no lease.
    s.epoch_logs.at(epoch - 1) = log;
    if (enabled(Rule::kNoLeaseWithoutRecord)) s.expired_epoch = record.epoch;
  };
  propose(kNoLog);
  for (const Log& log : from.servers) {
    if (log.id != kNoLog) propose(log.id);
  }
}

// Stands for any number of nodes, in any epoch that has been active. A peer that lags or pauses would store a lower
// stamp or a newer version, and neither can make a read stale if this entry does not.
void LogModel::fill_by_peer(const State& from) {
  if (!scenario_.peer_fills || from.read.pc != ReadPc::kNotStarted) return;
  for (Byte epoch = 1; epoch <= kMaxEpochs; ++epoch) {
    for (int server = 0; server < 2; ++server) {
      const Byte head = from.servers[server].head;
      if (!serves(from, server, from.epoch_logs[epoch - 1]) || from.stored[epoch - 1][from.version] > head) continue;
      store(step(from, "peer: stores v{} with epoch {} and stamp {}", from.version, epoch, head), epoch, head,
            from.version);
    }
  }
}

// Also a late joiner that finds the entries of other nodes, and a child of fork().
void LogModel::restart_node(const State& from) {
  if (from.budget.restarts == 0 || from.read.pc != ReadPc::kNotStarted) return;
  State& s = step(from, "node: restarts");
  --s.budget.restarts;
  s.node = {};
}

}  // namespace ragfs::model::multi_writer
