#include "ragfs/cache/coherence/mutation_table.h"

#include <algorithm>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

constexpr unsigned kWordClockBits = 48;
constexpr uint64_t kWordClockMask = (uint64_t{1} << kWordClockBits) - 1;
constexpr uint64_t kWordRunning = uint64_t{1} << kWordClockBits;

// The number of trail IDs in the first `prefix_bytes` of `path`: one for the root and one per component.
size_t count_ids(PathView path, size_t prefix_bytes) {
  const std::string_view prefix = path.text().substr(0, prefix_bytes);
  return prefix.size() <= 1 ? 1 : 1 + static_cast<size_t>(std::count(prefix.begin(), prefix.end(), '/'));
}

}  // namespace

RecordPath::RecordPath(const PathSeeds& seeds, PathView path)
    : trail(seeds, path), scope_size(count_ids(path, scope_length(path))) {}

MutationTable::MutationTable(MutationTableLimits limits)
    : limits_(limits),
      shards_(std::make_unique<std::atomic<uint64_t>[]>(kShards)),
      objects_(std::make_unique<std::atomic<uint64_t>[]>(kObjectWords)),
      paths_(total_records_),
      subtrees_(total_records_) {}

std::atomic<uint64_t>& MutationTable::word_of(const RecordPath& path, ObjectKind kind) noexcept {
  // This hash equals KeySpace::key_hash(), with which last_mutation() selects the word.
  if (kind != ObjectKind::subtree) return objects_[hash_of_kind(path.trail.text_hash(), kind) % kObjectWords];
  return path.trail.size() - 1 < kShardDepth ? above_shards_ : shards_[shard_id(path.trail) % kShards];
}

void MutationTable::begin_word(std::atomic<uint64_t>& word) noexcept {
  word.fetch_add(kWordRunning, std::memory_order_seq_cst);
}

void MutationTable::end_word(std::atomic<uint64_t>& word, uint64_t value) noexcept {
  uint64_t current = word.load(std::memory_order_relaxed);
  uint64_t next = 0;
  do {
    next = (current & ~kWordClockMask) - kWordRunning + std::max(current & kWordClockMask, value);
  } while (!word.compare_exchange_weak(current, next, std::memory_order_seq_cst));
}

void MutationTable::begin_summaries(const RecordPath& path, ObjectKind kind) noexcept {
  begin_word(word_of(path, kind));
  if (kind == ObjectKind::subtree) begin_word(last_subtree_mutation_);
}

void MutationTable::end_summaries(const RecordPath& path, ObjectKind kind, uint64_t value) noexcept {
  end_word(word_of(path, kind), value);
  if (kind == ObjectKind::subtree) end_word(last_subtree_mutation_, value);
}

uint64_t MutationTable::last_mutation_in_shard(uint64_t root_id, PathView path, uint64_t key_hash) const noexcept {
  const uint64_t shard_id = PathTrail::id_at(root_id, path, kShardDepth);
  return std::max({objects_[key_hash % kObjectWords].load(std::memory_order_acquire),
                   shards_[shard_id % kShards].load(std::memory_order_acquire),
                   above_shards_.load(std::memory_order_acquire)});
}

Observation MutationTable::observe(const PathTrail& trail, ObjectKind kind) const noexcept {
  Observation records;
  records.clock = clock();
  if (empty()) return Observation::no_records(records.clock);
  records.own = paths_.bucket(record_id(trail, kind));
  if (!rule_enabled(Rule::kSubtreeCheck)) return records;
  for (size_t i = trail.size(); i-- > 0;) records.above.include(subtrees_.bucket(trail[i]));
  return records;
}

Observation MutationTable::observe_exactly(const PathTrail& trail, ObjectKind kind) const {
  Observation records;
  records.exact = true;
  records.clock = clock();
  records.own = paths_.exact(record_id(trail, kind));
  if (!rule_enabled(Rule::kSubtreeCheck)) return records;
  for (size_t i = trail.size(); i-- > 0;) {
    if (i + 2 == trail.size()) RAGFS_PAUSE_POINT("observe.between_leaf_and_root");
    records.above.include(subtrees_.exact(trail[i]));
  }
  return records;
}

namespace {

// Includes only the ancestors within the scope, because folding must not leave it.
RecordName name_of(const RecordPath& path, uint64_t id) {
  const size_t size = path.trail.size();
  if (size <= path.scope_size) return {id, {}};
  return {id, {path.trail.ids() + path.scope_size - 1, size - path.scope_size}};
}

}  // namespace

void MutationTable::begin(const RecordPath& path, ObjectKind kind) {
  table(kind).begin(name_of(path, record_id(path.trail, kind)));
  begin_summaries(path, kind);
}

void MutationTable::end(const RecordPath& path, ObjectKind kind, uint64_t value) {
  table(kind).end(name_of(path, record_id(path.trail, kind)), value);
  end_summaries(path, kind, value);
}

void MutationTable::abandon(const RecordPath& path, ObjectKind kind) {
  table(kind).abandon(record_id(path.trail, kind));
  end_summaries(path, kind, 0);
}

void MutationTable::record(const RecordPath& path, ObjectKind kind, uint64_t value) {
  table(kind).set(name_of(path, record_id(path.trail, kind)), value);
  begin_summaries(path, kind);
  // Not `value`: an entry may have been validated at a later clock value, before this record existed.
  end_summaries(path, kind, advance_clock());
}

void MutationTable::mark(const RecordPath& path, ObjectKind kind, int64_t until_ns, uint64_t epoch) {
  table(kind).mark(name_of(path, record_id(path.trail, kind)), until_ns, epoch);
}

size_t MutationTable::expire_marks(int64_t now_ns) {
  return paths_.expire_marks(now_ns) + subtrees_.expire_marks(now_ns);
}

bool MutationTable::drop(const PathTrail& trail, ObjectKind kind, uint64_t value) {
  return table(kind).drop(record_id(trail, kind), value);
}

void MutationTable::drop_all_through(uint64_t through) {
  uint64_t current = dropped_through_.load(std::memory_order_relaxed);
  while (current < through && !dropped_through_.compare_exchange_weak(current, through, std::memory_order_seq_cst)) {
  }
  paths_.drop_through(through);
  subtrees_.drop_through(through);
}

void MutationTable::enforce_limits() {
  // Folding needs no summary word update: each folded mutation has already updated its own word.
  const auto into_subtree = [this](const RecordName& parent, uint64_t value) { subtrees_.set(parent, value); };
  // Fold a sixteenth of the limit, so that the next mutation need not fold again.
  if (paths_.size() > limits_.max_path_records) paths_.fold(limits_.max_path_records / 16 + 1, into_subtree);
  if (subtrees_.size() > limits_.max_subtree_records)
    subtrees_.fold(limits_.max_subtree_records / 16 + 1, into_subtree);
}

bool MutationTable::overflowed() const noexcept {
  // At twice the limit, folding has evidently failed. Marked records are never folded.
  return paths_.size() > 2 * limits_.max_path_records || subtrees_.size() > 2 * limits_.max_subtree_records ||
         paths_.marked() > limits_.max_marked_keys;
}

bool MutationTable::save(DomainState& state, size_t max_records) const {
  std::optional<std::vector<RecordSnapshot>> paths = paths_.snapshot(max_records);
  std::optional<std::vector<RecordSnapshot>> subtrees = subtrees_.snapshot(max_records);
  if (!paths || !subtrees) return false;
  state.paths = *std::move(paths);
  state.subtrees = *std::move(subtrees);
  state.clock = clock();
  return true;
}

void MutationTable::resume(const DomainState& state) {
  // Add 1, so that this run's entries are newer than all entries of earlier runs.
  if (rule_enabled(Rule::kMarkerClock)) clock_.store(state.clock + 1);
  // Restored records update no summary word. These two words cover every entry, so raising them keeps the results of
  // last_mutation() and last_mutation_in_shard() upper bounds.
  last_subtree_mutation_.store(clock());
  above_shards_.store(clock());
  if (rule_enabled(Rule::kMarkerRecords)) {
    for (const RecordSnapshot& record : state.paths) paths_.restore(record, state.epoch);
    for (const RecordSnapshot& record : state.subtrees) subtrees_.restore(record, state.epoch);
  }
}

void MutationTable::reset(uint64_t through, uint64_t epoch) {
  paths_.drop_marks_except(epoch);
  subtrees_.drop_marks_except(epoch);
  drop_all_through(through);
}

}  // namespace ragfs
