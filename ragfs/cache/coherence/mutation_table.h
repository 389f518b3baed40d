// MutationTable: the mutation clock, which issues sequence numbers, and the records that invalidate cache entries.
//
// A mutation marks its paths as running, calls the backend, takes the next sequence number and stores that number in
// the records of its paths. Data read before the mutation therefore has a lower sequence number. An entry may be served
// only if no record that covers its path is running or newer than the entry (validation.h).
//
// A reader has three ways to check an entry, from the cheapest to the most precise:
// - last_mutation(): an entry in memory keeps the clock value from just before its last validation. That validation saw
//   the record or running mark of every mutation up to that value. Each mutation also leaves its sequence number in a
//   summary word, an atomic that many paths share. A path mutation uses the word chosen by the key's hash. A subtree
//   mutation uses a global word and the word of its shard, the enclosing directory at depth 3. Subtrees whose
//   root has a depth below 3 span several shards, and use the word `above_shards_` instead of a shard's word. If none
//   of an entry's words exceeds its clock value, the entry is still valid.
// - observe(): one lock-free load for the path and one for each ancestor. Unrelated paths share the hash buckets of
//   RecordTable, so the result may be too strict.
// - observe_exactly(): reads the records themselves, under their locks.
// The last two read from the leaf to the root. Folding sets the parent's record first, so they cannot miss a record.
//
// In the names below, "mark" always means an unknown-put mark (record_table.h), never the running mark.
//
// Bounds: beyond `max_path_records` or `max_subtree_records`, records are folded (merged) into their parent's subtree
// record, but never above their scope (key_space.h). If that is not enough, overflowed() becomes true, and the owner
// starts a new epoch and calls reset().
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>

#include "ragfs/cache/coherence/path_trail.h"
#include "ragfs/cache/coherence/record_table.h"
#include "ragfs/cache/format/key_space.h"

namespace ragfs {

struct MutationTableLimits {
  size_t max_path_records = 1'048'576;
  size_t max_subtree_records = 65'536;
  size_t max_marked_keys = 65'536;
};

// The IDs (hashes) of a path and its ancestors, and the depth of its scope.
struct RecordPath {
  PathTrail trail;
  size_t scope_size = 1;  // number of trail IDs up to and including the scope's root

  RecordPath(const PathSeeds& seeds, PathView path);
};

// The state of the records that cover one entry.
struct Observation {
  RecordBound own;     // the record of the entry's own path
  RecordBound above;   // the subtree records at or above that path
  uint64_t clock = 0;  // the clock before the records were read
  bool exact = false;  // false if the bounds come from shared buckets

  // For an empty table. `clock` must have been read before empty().
  static Observation no_records(uint64_t clock) { return {.own = {}, .above = {}, .clock = clock, .exact = true}; }
  bool running() const { return own.running || above.running; }
  uint64_t newest() const { return own.value > above.value ? own.value : above.value; }
  bool changed_since(uint64_t sequence) const { return running() || newest() > sequence; }
};

class MutationTable {
 public:
  explicit MutationTable(MutationTableLimits limits = {});

  uint64_t clock() const noexcept { return clock_.load(std::memory_order_seq_cst); }
  uint64_t advance_clock() noexcept { return clock_.fetch_add(1, std::memory_order_seq_cst) + 1; }

  // True if there are no records. One acquire load.
  bool empty() const noexcept { return total_records_.load(std::memory_order_acquire) == 0; }
  // An upper bound of the sequence numbers of the mutations that cover the entry with this KeySpace::key_hash(). While
  // such a mutation is running, it exceeds every sequence number. Never 0. Two loads.
  uint64_t last_mutation(uint64_t key_hash) const noexcept {
    return std::max(objects_[key_hash % kObjectWords].load(std::memory_order_acquire),
                    last_subtree_mutation_.load(std::memory_order_acquire));
  }
  // The same, but ignores the subtree mutations of other shards. One hash and three loads.
  // `root_id` is the PathSeeds::root_id of the entry's backend identity.
  uint64_t last_mutation_in_shard(uint64_t root_id, PathView path, uint64_t key_hash) const noexcept;
  Observation observe(const PathTrail& trail, ObjectKind kind) const noexcept;
  Observation observe_exactly(const PathTrail& trail, ObjectKind kind) const;

  // begin() sets the running mark. end() removes it and raises the record to the sequence number `value`.
  void begin(const RecordPath& path, ObjectKind kind);
  void end(const RecordPath& path, ObjectKind kind, uint64_t value);
  // Removes the running mark of a mutation that did not reach the backend.
  void abandon(const RecordPath& path, ObjectKind kind);
  // Records a change that has already happened. The running mark comes first, so that a reader who sees the new
  // sequence number also sees the mark or the record.
  void record_now(const RecordPath& path, ObjectKind kind) {
    begin(path, kind);
    end(path, kind, advance_clock());
  }
  // Raises the record without removing a running mark.
  void record(const RecordPath& path, ObjectKind kind, uint64_t value);

  // Sets an unknown-put mark, which keeps the record until the monotonic time `until_ns` or the end of `epoch`.
  void mark(const RecordPath& path, ObjectKind kind, int64_t until_ns, uint64_t epoch);
  size_t expire_marks(int64_t now_ns);
  size_t marked() const { return paths_.marked() + subtrees_.marked(); }

  // Drops the record if it still has `value` and is neither running nor marked. Returns true if it did.
  bool drop(const PathTrail& trail, ObjectKind kind, uint64_t value);

  // Drops all records up to `through` that are neither running nor marked. The entries that they invalidate must be
  // gone or of an older epoch.
  void drop_all_through(uint64_t through);
  // The highest `through` so far. It is raised before the records are dropped, so a caller that found no record can
  // check afterwards whether one may have been dropped.
  uint64_t dropped_through() const noexcept { return dropped_through_.load(std::memory_order_seq_cst); }

  // Folds some records of each table that is over its limit.
  void enforce_limits();
  bool overflowed() const noexcept;
  // Called after a switch to `epoch`, which invalidates all older entries. Drops the marks of other epochs, and the
  // records up to `through`, the clock value before the switch.
  void reset(uint64_t through, uint64_t epoch);

  // Saves the records, marks and clock. Returns false if a mutation is running or a table exceeds `max_records`.
  bool save(DomainState& state, size_t max_records) const;
  // Restores the state of the previous run. Call it before all other methods.
  void resume(const DomainState& state);

  size_t path_records() const { return paths_.size(); }
  size_t subtree_records() const { return subtrees_.size(); }

 private:
  static constexpr size_t kShards = 4096;
  static constexpr size_t kShardDepth = 3;  // a shard is a subtree of the form /{account}/{kind}/{name}
  static constexpr size_t kObjectWords = 65'536;
  // The file entry and the listing of one path have separate records, because each is deleted under its own key.
  static uint64_t record_id(const PathTrail& trail, ObjectKind kind) noexcept {
    return kind == ObjectKind::subtree ? trail.self() : hash_of_kind(trail.self(), kind);
  }
  static uint64_t shard_id(const PathTrail& trail) noexcept {
    return trail[trail.size() - 1 < kShardDepth ? trail.size() - 1 : kShardDepth];
  }
  // The summary word of the entry or shard. Subtree mutations also update last_subtree_mutation_.
  std::atomic<uint64_t>& word_of(const RecordPath& path, ObjectKind kind) noexcept;
  void begin_summaries(const RecordPath& path, ObjectKind kind) noexcept;
  void end_summaries(const RecordPath& path, ObjectKind kind, uint64_t value) noexcept;
  RecordTable& table(ObjectKind kind) { return kind == ObjectKind::subtree ? subtrees_ : paths_; }

  // A summary word is {running mutations : 16 | highest sequence number : 48}.
  static void begin_word(std::atomic<uint64_t>& word) noexcept;
  static void end_word(std::atomic<uint64_t>& word, uint64_t value) noexcept;

  const MutationTableLimits limits_;
  // Starts at 1, so that 0 is below every record and can mean "never validated".
  std::atomic<uint64_t> clock_{1};
  std::atomic<uint64_t> total_records_{0};  // records in both tables
  std::atomic<uint64_t> dropped_through_{0};
  std::atomic<uint64_t> last_subtree_mutation_{1};
  std::atomic<uint64_t> above_shards_{1};  // summary word of the subtree mutations that cover whole shards
  std::unique_ptr<std::atomic<uint64_t>[]> shards_;
  std::unique_ptr<std::atomic<uint64_t>[]> objects_;
  RecordTable paths_;
  RecordTable subtrees_;
};

}  // namespace ragfs
