#include "tests/model/log_model.h"

#include <algorithm>

namespace ragfs::model::multi_writer {

LogModel::LogModel(const Scenario& scenario, std::optional<Rule> disabled)
    : scenario_(scenario),
      disabled_(disabled),
      has_foreign_writer_(std::ranges::count(scenario.mutations, Route::kForeign, &Mutation::route) > 0) {}

std::vector<State> LogModel::initial_states() const {
  State s{};
  s.servers[0].id = 1;
  const Byte log = scenario_.start == Start::kWithLog ? s.servers[0].id : kNoLog;
  s.record = {.exists = scenario_.start != Start::kWithoutRecord, .epoch = 1, .pending = 0, .log = log};
  s.epoch_logs[0] = log;
  s.node.epoch = 1;
  s.node.log = log;
  s.node.view.joined = log != kNoLog;
  s.budget = scenario_.budget;
  for (int w = writer_count(); w < kMaxWriters; ++w) s.writers[w].pc = WritePc::kDone;
  return {s};
}

void LogModel::expand(const State& from, SuccessorList<State>& out) {
  out.clear();
  out_ = &out;
  // A further entry never disables a step, so peers store as soon as they can.
  fill_by_peer(from);
  if (!out.states.empty()) return;
  switch (from.read.pc) {
    case ReadPc::kNotStarted: start_reads(from); break;
    case ReadPc::kAwaitPoll: break;
    case ReadPc::kObserve: observe(from); break;
    case ReadPc::kGet: get(from); break;
  }
  // The view no longer matters once the checked read has its records.
  if (from.read.pc != ReadPc::kGet) {
    renew_epoch(from);
    for (int server = 0; server < 2; ++server) send_poll(from, server);
    receive_poll(from);
    renew_presence(from);
    for (int l = 0; l < scenario_.lock_sets; ++l) {
      acquire_lock_set(from, l);
      end_lock_set(from, l);
    }
    read_under_lock(from);
  }
  fill(from);
  for (int w = 0; w < writer_count(); ++w) {
    switch (scenario_.mutations[w].route) {
      case Route::kLog: log_writer(from, w); break;
      case Route::kForeign: foreign_writer(from, w); break;
      case Route::kOutside: outside_writer(from, w); break;
      case Route::kHolder: unannounced_holder(from, w); break;
    }
  }
  for (int server = 0; server < 2; ++server) {
    for (int w = 0; w < writer_count(); ++w) expire_intent(from, w, server);
  }
  lose_log(from);
  change_epoch(from);
  restart_node(from);
}

// --- Objects and keys ---

Byte LogModel::objects_of(int w) const {
  const Byte parent = enabled(Rule::kParentListing) ? kListingD : 0;
  switch (scenario_.mutations[w].operation) {
    case Operation::kWriteP: return kFileP | parent;
    case Operation::kWriteQ: return parent;
    case Operation::kWriteBelowP: return kListingP | parent;
    case Operation::kRemoveD: return kSubtreeD | kListingD;
  }
  return 0;
}

bool LogModel::changes_key(int w) const {
  switch (scenario_.mutations[w].operation) {
    case Operation::kWriteQ: return scenario_.key == Key::kListing;
    case Operation::kWriteBelowP: return scenario_.key != Key::kFile;
    default: return true;
  }
}

Byte LogModel::covering_objects() const {
  const Byte subtree = enabled(Rule::kSubtreeCheck) ? kSubtreeD : 0;
  switch (scenario_.key) {
    case Key::kFile: return kFileP | subtree;
    case Key::kListing: return kListingD | subtree;
    case Key::kAbsence: return kFileP | (enabled(Rule::kBothRecords) ? kListingP : 0) | subtree;
  }
  return 0;
}

// The entry is available at once and forever, which includes every delay of its put.
void LogModel::store(State& s, Byte epoch, Byte stamp, Byte version) {
  Byte& highest = s.stored.at(epoch - 1)[version];
  highest = std::max(highest, static_cast<Byte>(stamp + 1));
}

// --- Views ---

void LogModel::apply_entries(View& view, const Log& log) const {
  while (view.position < log.head) {
    const LogEntry entry = log.entries[view.position++];
    if (entry.kind == EntryKind::kMark) continue;
    if (entry.kind == EntryKind::kIntent) {
      view.open |= bit_of(entry.writer);
      continue;
    }
    remove_bit(view.open, entry.writer);
    if (entry.kind == EntryKind::kExpiry && !enabled(Rule::kExpiryInvalidates)) continue;
    for (int object = 0; object < kObjects; ++object) {
      if ((objects_of(entry.writer) >> object & 1) != 0) view.records[object] = view.position;
    }
  }
}

// For a node that joins, or whose next entries are no longer in the log.
void LogModel::skip_entries(View& view, const Log& log) const {
  view.joined = 1;
  view.position = log.head;
  if (enabled(Rule::kGapLearnsIntents)) view.open = log.open;
  if (!enabled(Rule::kGapRaisesFloor)) return;
  view.floor = log.head;
  view.records = {};
}

// Returns a position above the stamp of every fill that has begun. Requires a ring and no poll in flight.
Byte LogModel::take_fresh_position(State& s) const {
  Log& ring = s.servers[0];
  if (enabled(Rule::kFreshPosition)) ring.append(EntryKind::kMark, 0);
  apply_entries(s.node.view, ring);
  return ring.head;
}

}  // namespace ragfs::model::multi_writer
