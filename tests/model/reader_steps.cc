// Steps of a reader: the lookup (design 3.3), the fill after a miss (3.4), the near cache (3.7) and single-flight (5).
#include <fmt/format.h>

#include "tests/model/steps.h"

namespace ragfs::model {
namespace {

std::string describe_entry(const Entry& entry) {
  if (entry.present == 0) return "nothing";
  return fmt::format("v{} (stamp {}, epoch {}, filled at tick {})", entry.version, entry.stamp, entry.epoch,
                     entry.filled_at);
}

// Moves the reader to `pc` and clears everything except its request and min_version.
void restart_at(Reader& reader, ReadPc pc) {
  const Reader old = reader;
  reader = Reader{};
  reader.pc = pc;
  reader.key = old.key;
  reader.stat = old.stat;
  reader.min_version = old.min_version;
}

}  // namespace

void Steps::read(int i) {
  switch (current_->readers[i].pc) {
    case ReadPc::kIdle:
      if (!is_serving(*current_)) return;
      if (scenario_.requests[i] == Request::kStat) return start_read(i, 1, true);
      if (scenario_.requests[i] == Request::kList || scenario_.requests[i] == Request::kSecond)
        return start_read(i, 1, false);
      if (scenario_.requests[i] == Request::kFirst) return start_read(i, 0, false);
      for (int k = 0; k < scenario_.keys; ++k) start_read(i, k, false);
      return;
    case ReadPc::kLookUpRoot: {
      State& s = add();
      look_up_records(s, s.readers[i], !enabled(Rule::kLeafBeforeRoot), enabled(Rule::kLeafBeforeRoot));
      after_lookup(s.readers[i]);
      out_->describe([&] { return fmt::format("reader {}: looks up the other level", i + 1); });
      return;
    }
    case ReadPc::kNear: return near_lookup(i);
    case ReadPc::kGet: return provider_get(i);
    case ReadPc::kCheck: {
      State& s = add();
      Reader& reader = s.readers[i];
      if (!enabled(Rule::kRecordsBeforeGet)) look_up_records(s, reader, /*leaf=*/true, /*root=*/true);
      decide(s, i);
      return;
    }
    case ReadPc::kVerify: return verify(i);
    case ReadPc::kMiss: return miss(i);
    case ReadPc::kVersion:
    case ReadPc::kVersionLate: {
      State& s = add();
      Reader& reader = s.readers[i];
      reader.entry.metadata = s.keys[reader.key].version;
      reader.pc = reader.pc == ReadPc::kVersion ? ReadPc::kBackend : ReadPc::kFillCheck;
      out_->describe(
          [&] { return fmt::format("reader {}: reads the backend's version: {}", i + 1, reader.entry.metadata); });
      return;
    }
    case ReadPc::kBackend: return backend_read(i);
    case ReadPc::kFillCheck: return fill_check(i);
    case ReadPc::kNearPut: return near_put(i);
    case ReadPc::kPut: return fill_put(i);
    case ReadPc::kFollow: return;
    case ReadPc::kFollowReady: return follower(i);
  }
}

void Steps::start_read(int i, int key, bool stat) {
  State& s = add();
  Reader& reader = s.readers[i];
  reader.key = static_cast<Byte>(key);
  reader.stat = stat ? 1 : 0;
  reader.min_version = s.keys[stat ? 0 : key].min_version;
  if (!enabled(Rule::kEpochAfterGet)) reader.captured_epoch = s.epoch;
  const bool is_negative = scenario_.kinds[key] == KeyKind::kNegative;
  if (scenario_.near && !is_negative && enabled(Rule::kNearRegisteredBeforeGet)) {
    reader.registered = 1;
    reader.start = s.clock;
  }
  if (!enabled(Rule::kRecordsBeforeGet)) {
    after_lookup(reader);
  } else if (scenario_.split_lookup) {
    look_up_records(s, reader, enabled(Rule::kLeafBeforeRoot), !enabled(Rule::kLeafBeforeRoot));
    reader.pc = ReadPc::kLookUpRoot;
  } else {
    look_up_records(s, reader, /*leaf=*/true, /*root=*/true);
    after_lookup(reader);
  }
  out_->describe([&] {
    return fmt::format("reader {}: a {} of key {} starts, must return at least v{}; newest record: {}{}", i + 1,
                       stat ? "stat" : "read", key, reader.min_version, reader.min_stamp,
                       reader.blocked != 0 ? ", a mutation is running" : "");
  });
}

// Captures the newest record and whether a mutation is running. `leaf` selects the path and its directory, and `root`
// the directory above.
void Steps::look_up_records(const State& s, Reader& reader, bool leaf, bool root) const {
  if (scenario_.kinds[reader.key] == KeyKind::kNegative && !enabled(Rule::kNegativeRecord)) return;
  const Key& key = s.keys[reader.stat != 0 && !enabled(Rule::kStatListingRecord) ? 0 : reader.key];
  if (leaf) {
    if (key.running != 0) reader.blocked = 1;
    if (enabled(Rule::kStampCheck) && key.has_record != 0) reader.min_stamp = max_of(reader.min_stamp, key.record);
  }
  if (!enabled(Rule::kSubtreeCheck)) return;
  for (size_t level = 0; level < 2; ++level) {
    const Subtree& subtree = s.subtrees[level];
    if (level == 0 ? !leaf : !root) continue;
    if (subtree.running != 0) reader.blocked = 1;
    if (subtree.has_record != 0) reader.min_stamp = max_of(reader.min_stamp, subtree.record);
  }
}

void Steps::after_lookup(Reader& reader) const {
  const bool is_negative = scenario_.kinds[reader.key] == KeyKind::kNegative;
  const bool needs_backend = reader.stat != 0 && scenario_.stat_of_symlink && enabled(Rule::kStatPlainEntries);
  if (reader.blocked != 0 || needs_backend) {
    restart_at(reader, ReadPc::kMiss);
    return;
  }
  reader.pc = scenario_.near || is_negative ? ReadPc::kNear : ReadPc::kGet;
}

void Steps::near_lookup(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  const Entry& near = s.keys[reader.key].near;
  out_->describe([&] { return fmt::format("reader {}: near lookup finds {}", i + 1, describe_entry(near)); });
  if (near.present == 0) {
    reader.pc = scenario_.kinds[reader.key] == KeyKind::kNegative ? ReadPc::kMiss : ReadPc::kGet;
    return;
  }
  reader.entry = near;
  reader.from_near = 1;
  check_entry(s, i);
}

void Steps::provider_get(int i) {
  if (current_->failover_pending != 0) return;
  const Entry& stored = current_->keys[current_->readers[i].key].stored;
  auto add_miss = [&](std::string_view how) {
    State& s = add();
    restart_at(s.readers[i], ReadPc::kMiss);
    out_->describe([&] { return fmt::format("reader {}: provider get {}", i + 1, how); });
  };
  if (stored.present == 0) return add_miss("finds nothing");
  State& s = add();
  s.readers[i].entry = stored;
  out_->describe([&] { return fmt::format("reader {}: provider get finds {}", i + 1, describe_entry(stored)); });
  check_entry(s, i);
  add_miss("fails");
}

// Validates the fetched entry in the same step if no input to that decision can still change, and otherwise in a
// separate step.
void Steps::check_entry(State& s, int i) {
  if (enabled(Rule::kRecordsBeforeGet) && !scenario_.epoch_can_change()) return decide(s, i);
  s.readers[i].pc = ReadPc::kCheck;
}

bool Steps::needs_revalidation(const State& s, const Entry& entry) const {
  if (!enabled(Rule::kRevalidate)) return false;
  if (scenario_.verify_inherited && entry.epoch != s.epoch && s.epoch != 0) return true;
  return scenario_.revalidate > 0 && s.now >= entry.filled_at + scenario_.revalidate;
}

// After a rejected near-cache entry, the reader tries the provider with the records it already captured. Any other
// rejection is a miss.
void Steps::reject(Reader& reader) const {
  const Reader old = reader;
  if (reader.from_near == 0 || scenario_.kinds[reader.key] == KeyKind::kNegative)
    return restart_at(reader, ReadPc::kMiss);
  restart_at(reader, ReadPc::kGet);
  reader.min_stamp = old.min_stamp;
  reader.captured_epoch = old.captured_epoch;
  reader.registered = old.registered;
  reader.start = old.start;
}

void Steps::decide(State& s, int i) {
  Reader& reader = s.readers[i];
  const Byte epoch = enabled(Rule::kEpochAfterGet) ? s.epoch : reader.captured_epoch;
  const bool is_negative = scenario_.kinds[reader.key] == KeyKind::kNegative;
  const bool checks_epoch = is_negative ? enabled(Rule::kNegativeEpoch) : enabled(Rule::kEpochOnHit);
  const bool inherited = checks_epoch && (reader.entry.epoch != epoch || epoch == 0);
  const bool revalidatable = inherited && scenario_.verify_inherited && s.epoch != 0;
  const bool rejected = reader.blocked != 0 || expired(s, reader.entry) || (inherited && !revalidatable) ||
                        (!inherited && reader.entry.stamp < reader.min_stamp);
  if (rejected) {
    out_->describe([&] { return fmt::format("reader {}: rejects v{}", i + 1, reader.entry.version); });
    return reject(reader);
  }
  reader.min_stamp = reader.blocked = reader.captured_epoch = 0;
  if (needs_revalidation(s, reader.entry)) {
    reader.registered = enabled(Rule::kRestampIsFill) ? 1 : 0;
    reader.start = reader.registered != 0 ? s.clock : 0;
    reader.epoch = s.epoch;
    reader.start_tick = s.now;
    reader.from_near = 0;
    reader.pc = ReadPc::kVerify;
    out_->describe([&] {
      return fmt::format("reader {}: v{} needs revalidation, start {}", i + 1, reader.entry.version, reader.start);
    });
    return;
  }
  out_->describe([&] { return fmt::format("reader {}: hit, delivers {}", i + 1, describe_entry(reader.entry)); });
  deliver(reader, reader.stat != 0 ? reader.entry.metadata : reader.entry.version);
  if (!enabled(Rule::kExpiryNotRearmed) && s.keys[reader.key].stored.present != 0)
    s.keys[reader.key].stored.filled_at = s.now;
  if (!scenario_.near || reader.from_near != 0 || scenario_.kinds[reader.key] == KeyKind::kNegative)
    return finish_read(s, i);
  reader.hit = 1;
  reader.pc = ReadPc::kNearPut;
  if (enabled(Rule::kNearRegisteredBeforeGet)) return;
  reader.registered = 1;
  reader.start = s.clock;
}

void Steps::verify(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  const Byte version = s.keys[reader.key].version;
  if (version == reader.entry.metadata) {
    out_->describe([&] {
      return fmt::format("reader {}: backend version {} matches the entry, delivers v{}", i + 1, version,
                         reader.entry.version);
    });
    reader.pc = ReadPc::kFillCheck;
    deliver(reader, reader.entry.version);
    return;
  }
  out_->describe([&] { return fmt::format("reader {}: backend version {} differs from the entry's", i + 1, version); });
  restart_at(reader, ReadPc::kMiss);
}

bool Steps::joinable(const State& s, int i) const {
  const Reader& reader = s.readers[i];
  const Byte leader = s.keys[reader.key].leader;
  if (!scenario_.flights || leader == 0 || leader == i + 1) return false;
  const Reader& leading = s.readers[leader - 1];
  if (enabled(Rule::kFlightRecords) && covered_since(s, reader.key, leading.start)) return false;
  return !enabled(Rule::kNoJoinWhileRunning) || !running(s, reader.key) || leading.pc == ReadPc::kBackend;
}

void Steps::miss(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  if (reader.stat != 0) {
    out_->describe([&] { return fmt::format("reader {}: stat reads the backend", i + 1); });
    deliver(reader, s.keys[0].version);
    return finish_read(s, i);
  }
  if (joinable(s, i)) {
    const Reader leading = s.readers[s.keys[reader.key].leader - 1];
    out_->describe(
        [&] { return fmt::format("reader {}: joins the flight of reader {}", i + 1, s.keys[reader.key].leader); });
    if (leading.pc == ReadPc::kBackend) {
      reader.pc = ReadPc::kFollow;
    } else if (enabled(Rule::kFollowerRecheck)) {
      reader.pc = ReadPc::kFollowReady;
      reader.entry.version = leading.entry.version;
      reader.start = leading.start;
    } else {
      deliver(reader, leading.entry.version);
      finish_read(s, i);
    }
    return;
  }
  reader.registered = 1;
  reader.start = s.clock;
  reader.epoch = s.epoch;
  reader.start_tick = s.now;
  reader.pc = scenario_.versioned() && enabled(Rule::kVersionBeforeBytes) ? ReadPc::kVersion : ReadPc::kBackend;
  if (scenario_.flights && s.keys[reader.key].leader == 0) s.keys[reader.key].leader = static_cast<Byte>(i + 1);
  out_->describe([&] { return fmt::format("reader {}: miss, registers a fill with start {}", i + 1, reader.start); });
}

void Steps::backend_read(int i) {
  const bool is_negative = scenario_.kinds[current_->readers[i].key] == KeyKind::kNegative;
  State& s = add();
  Reader& reader = s.readers[i];
  reader.entry.version = s.keys[reader.key].version;
  if (scenario_.requests[i] == Request::kList) reader.entry.metadata = s.keys[0].version;
  reader.pc = scenario_.versioned() && !enabled(Rule::kVersionBeforeBytes) ? ReadPc::kVersionLate : ReadPc::kFillCheck;
  out_->describe(
      [&] { return fmt::format("reader {}: backend read gives v{}, delivered", i + 1, reader.entry.version); });
  deliver(reader, reader.entry.version);
  for (int other = 0; other < kReaders; ++other) {
    Reader& waiting = s.readers[other];
    if (waiting.pc != ReadPc::kFollow || waiting.key != reader.key) continue;
    if (enabled(Rule::kFollowerRecheck)) {
      waiting.pc = ReadPc::kFollowReady;
      waiting.entry.version = reader.entry.version;
      waiting.start = reader.start;
      continue;
    }
    deliver(waiting, reader.entry.version);
    finish_read(s, other);
  }
  if (!is_negative) return;
  if (reader.entry.version % 2 == 1) finish_read(s, i);  // the path exists: no negative entry
  if (enabled(Rule::kNegativeTrueNotFound)) return;
  State& failed = add();
  failed.readers[i].entry.version = 0;  // "not found", although the path exists
  failed.readers[i].pc = ReadPc::kFillCheck;
  out_->describe([&] { return fmt::format("reader {}: the backend reports an error, treated as `not found`", i + 1); });
}

void Steps::follower(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  if (!running(s, reader.key) && !covered_since(s, reader.key, reader.start)) {
    out_->describe([&] { return fmt::format("reader {}: follower delivers v{}", i + 1, reader.entry.version); });
    deliver(reader, reader.entry.version);
    return finish_read(s, i);
  }
  out_->describe([&] { return fmt::format("reader {}: follower rejects v{}", i + 1, reader.entry.version); });
  reader.entry = Entry{};
  reader.start = 0;
  reader.pc = ReadPc::kMiss;
}

void Steps::fill_check(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  if (reader.registered == 0 && !enabled(Rule::kRestampIsFill)) reader.start = s.clock;
  const bool passes =
      !enabled(Rule::kFillCheck) || (!running(s, reader.key) && !covered_since(s, reader.key, reader.start));
  const Byte epoch = enabled(Rule::kFillEpochAtStart) ? reader.epoch : s.epoch;
  if (!passes || epoch == 0) {
    finish_read(s, i);
    out_->describe([&] { return fmt::format("reader {}: the fill is not stored and ends", i + 1); });
    return;
  }
  reader.entry.present = 1;
  reader.entry.stamp = reader.start;
  reader.entry.epoch = epoch;
  reader.entry.filled_at = enabled(Rule::kFilledAtBeforeBackend) ? reader.start_tick : s.now;
  reader.pc = scenario_.near || scenario_.kinds[reader.key] == KeyKind::kNegative ? ReadPc::kNearPut : ReadPc::kPut;
  out_->describe(
      [&] { return fmt::format("reader {}: fill check passes for {}", i + 1, describe_entry(reader.entry)); });
}

void Steps::near_put(int i) {
  State& s = add();
  Reader& reader = s.readers[i];
  s.keys[reader.key].near = reader.entry;
  out_->describe(
      [&] { return fmt::format("reader {}: stores {} in the process", i + 1, describe_entry(reader.entry)); });
  if (reader.hit != 0 || scenario_.kinds[reader.key] == KeyKind::kNegative) return finish_read(s, i);
  reader.pc = ReadPc::kPut;
}

void Steps::fill_put(int i) {
  if (current_->failover_pending != 0) return;
  const int key = current_->readers[i].key;
  const Entry entry = current_->readers[i].entry;
  auto delayed = [&](State& s) {
    if (!has_delay_slot(s)) return false;
    add_delayed(s, {DelayedKind::kPut, static_cast<Byte>(key), entry});
    return true;
  };
  call([&] { return fmt::format("reader {}: put of {}", i + 1, describe_entry(entry)); },
       [&](State& s) { store(s, key, entry); }, delayed,
       [&](State& s, Outcome outcome) {
         if (outcome == Outcome::kUnknown) mark_unknown(s, key, entry);
         finish_read(s, i);
       });
}

void Steps::deliver(Reader& reader, Byte version) {
  if (version < reader.min_version) out_->mark_stale();
  reader.min_version = 0;
}

void Steps::finish_read(State& s, int i) const {
  Byte& leader = s.keys[s.readers[i].key].leader;
  if (leader == i + 1) leader = 0;
  s.readers[i] = Reader{};
}

}  // namespace ragfs::model
