// Garbage collection of invalidation records (design 3.5): the invalidation worker's erases, expiry of marks, folding
// and sweeping.
#include <algorithm>

#include <fmt/format.h>

#include "tests/model/steps.h"

namespace ragfs::model {

// True if a fill of `key` that began before clock value `value` is still running, and so may put old data.
bool Steps::has_older_fill(const State& s, int key, Byte value) {
  for (const Reader& reader : s.readers) {
    if (reader.registered != 0 && reader.key == key && reader.start < value) return true;
  }
  return false;
}

void Steps::drop_record(Key& key) { key.has_record = key.record = key.record_at = 0; }

void Steps::mark_unknown(State& s, int key, const Entry& entry) const {
  if (!enabled(Rule::kUnknownPutMarks)) return;
  const Byte expiry = scenario_.ttl > 0 ? static_cast<Byte>(1 + entry.filled_at + scenario_.ttl) : kMarkForever;
  s.keys[key].mark = max_of(s.keys[key].mark, expiry);
  if (scenario_.restarts) s.keys[key].mark_epoch = max_of(s.keys[key].mark_epoch, entry.epoch);
}

bool Steps::may_drop_record(const State& s, int k, Byte value) const {
  const Key& key = s.keys[k];
  if (scenario_.resurrects && enabled(Rule::kResurrectKeepsRecords)) return false;
  if (key.mark != 0 && enabled(Rule::kDropOnlyUnmarked) && enabled(Rule::kMarkUntilExpiry)) return false;
  return !enabled(Rule::kSecondErase) || !has_older_fill(s, k, value);
}

void Steps::invalidation_worker() {
  if (!is_serving(*current_)) return;
  if (current_->dropping != 0) drop_older();
  drop_expired();
  fold();
  if (current_->failover_pending != 0) return;
  sweep();
  if (current_->erasing_key != 0) return finish_erase();
  for (int k = 0; k < scenario_.keys; ++k) erase_key(k);
}

void Steps::erase_key(int k) {
  const Key& key = current_->keys[k];
  if (key.has_record == 0 || !may_drop_record(*current_, k, key.record)) return;
  const bool split = scenario_.near || !enabled(Rule::kEraseDropsOwnRecord);
  State& s = add();
  if (enabled(Rule::kNearErase)) s.keys[k].near = Entry{};
  if (split) {
    s.erasing_key = static_cast<Byte>(k + 1);
    s.erasing_record = key.record;
    out_->describe(
        [&] { return fmt::format("invalidation worker: erase of key {} issued for record {}", k, s.erasing_record); });
    return;
  }
  store(s, k, Entry{});
  drop_record(s.keys[k]);
  if (!enabled(Rule::kMarkUntilExpiry)) s.keys[k].mark = s.keys[k].mark_epoch = 0;
  out_->describe(
      [&] { return fmt::format("invalidation worker: erase of key {} confirmed, record {} dropped", k, key.record); });
  if (enabled(Rule::kRecordsSurviveFailedErase)) return;
  State& failed = add();
  drop_record(failed.keys[k]);
  out_->describe(
      [&] { return fmt::format("invalidation worker: erase of key {} fails, record {} dropped", k, key.record); });
}

void Steps::finish_erase() {
  const int k = current_->erasing_key - 1;
  State& s = add();
  Key& key = s.keys[k];
  store(s, k, Entry{});
  const bool same_record = key.record == s.erasing_record || !enabled(Rule::kEraseDropsOwnRecord);
  const bool marked = key.mark != 0 && enabled(Rule::kDropOnlyUnmarked) && enabled(Rule::kMarkUntilExpiry);
  const bool drops = key.has_record != 0 && same_record && !marked;
  if (drops) drop_record(key);
  s.erasing_key = s.erasing_record = 0;
  out_->describe([&] {
    return fmt::format("invalidation worker: erase of key {} confirmed{}", k, drops ? ", record dropped" : "");
  });
  State& failed = add();
  failed.erasing_key = failed.erasing_record = 0;
  out_->describe([&] { return fmt::format("invalidation worker: erase of key {} fails", k); });
}

// Drops a mark once all entries that it protects against have expired. Does the same for records if the provider may
// resurrect entries.
void Steps::drop_expired() {
  if (scenario_.ttl == 0) return;
  for (int k = 0; k < scenario_.keys; ++k) {
    const Key& key = current_->keys[k];
    if (key.mark != 0 && key.mark != kMarkForever && current_->now + 1 >= key.mark) {
      State& s = add();
      s.keys[k].mark = s.keys[k].mark_epoch = 0;
      out_->describe(
          [&] { return fmt::format("the mark of key {} ends: the entry of the timed-out put has expired", k); });
    }
    if (scenario_.resurrects && key.has_record != 0 && current_->now >= key.record_at + scenario_.ttl) {
      drop_record(add().keys[k]);
      out_->describe([&] { return fmt::format("the record of key {} is dropped: all older entries have expired", k); });
    }
  }
}

// Folding replaces a record by one for its parent. It takes two steps: set the parent's record, then drop the child's.
void Steps::fold() {
  if (current_->folding != 0) return finish_fold();
  if (current_->folds == 0) return;
  const Key& key = current_->keys[0];
  if (key.has_record != 0 && key.mark == 0 && key.running == 0 && current_->erasing_key == 0) begin_fold(1);
  if (current_->subtrees[0].has_record != 0 && current_->subtrees[0].running == 0) begin_fold(2);
}

void Steps::begin_fold(int kind) {
  State& s = add();
  --s.folds;
  s.folding = static_cast<Byte>(kind);
  s.fold_value = kind == 1 ? s.keys[0].record : s.subtrees[0].record;
  if (enabled(Rule::kFoldParentFirst)) {
    Subtree& parent = s.subtrees[kind - 1];
    parent.record = max_of(parent.record, s.fold_value);
    parent.has_record = 1;
    out_->describe([&] { return fmt::format("fold: the parent's record is set to {}", parent.record); });
    return;
  }
  if (kind == 1) drop_record(s.keys[0]);
  if (kind == 2) s.subtrees[0].has_record = s.subtrees[0].record = 0;
  out_->describe([&] { return fmt::format("fold: the child's record {} is dropped", s.fold_value); });
}

void Steps::finish_fold() {
  State& s = add();
  const int kind = s.folding;
  const Byte value = s.fold_value;
  s.folding = s.fold_value = 0;
  if (enabled(Rule::kFoldParentFirst)) {
    if (kind == 1 && s.keys[0].record <= value && s.keys[0].mark == 0) drop_record(s.keys[0]);
    if (kind == 2 && s.subtrees[0].record <= value) s.subtrees[0].has_record = s.subtrees[0].record = 0;
    out_->describe([&] { return fmt::format("fold: the child's record is dropped"); });
    return;
  }
  Subtree& parent = s.subtrees[kind - 1];
  parent.record = max_of(parent.record, value);
  parent.has_record = 1;
  out_->describe([&] { return fmt::format("fold: the parent's record is set to {}", parent.record); });
}

// A sweep erases all entries that records cover, after which the records can be dropped. These are two steps. Between
// them, a mutation may set a record with a clock value that it took before the sweep.
void Steps::sweep() {
  if (!scenario_.sweeps || current_->folding != 0) return;
  if (current_->sweeping != 0) return finish_sweep();
  const auto is_due = [](const Subtree& subtree) { return subtree.has_record != 0 || subtree.running != 0; };
  if (std::ranges::none_of(current_->subtrees, is_due)) return;
  const auto is_filling = [](const Reader& reader) { return reader.registered != 0; };
  if (enabled(Rule::kSweepAfterFills) && std::ranges::any_of(current_->readers, is_filling)) return;
  State& s = add();
  for (int k = 0; k < scenario_.keys; ++k) {
    const auto covered = [&](const Entry& entry) {
      return covered_since(s, k, entry.stamp) || (running(s, k) && enabled(Rule::kSweepSeesRunning));
    };
    if (covered(s.keys[k].stored)) store(s, k, Entry{});
    if (covered(s.keys[k].near)) s.keys[k].near = Entry{};
  }
  s.sweeping = static_cast<Byte>(1 + s.clock);
  out_->describe(
      [&] { return fmt::format("sweep: covered entries are erased; records up to {} can be dropped", s.clock); });
}

void Steps::finish_sweep() {
  State& s = add();
  const int through = s.sweeping - 1;
  s.sweeping = 0;
  const bool marked = std::ranges::any_of(s.keys, [](const Key& key) { return key.mark != 0; });
  if (!marked) {
    for (Subtree& subtree : s.subtrees) {
      if (subtree.running == 0 && subtree.record <= through) subtree.has_record = subtree.record = 0;
    }
    for (Key& key : s.keys) {
      if (key.running == 0 && key.record <= through) drop_record(key);
    }
  }
  out_->describe([&] { return fmt::format("sweep: records up to {} are {}", through, marked ? "kept" : "dropped"); });
}

}  // namespace ragfs::model
