// MutationTable: the mutation clock, the records, and what a reader has to compare a stamp with.
//
// Invariant: an object may be served only if its stamp is not below any record that covers its path and nothing that
// covers it was running, both as seen before the object was fetched. A mutation advances the clock after its backend
// call and sets its records to the new value; so bytes read from the backend before the mutation carry a smaller stamp.
//
// A reader's look-up (observe) costs one acquire load while no record exists; else one load for the object and one for
// each ancestor, leaf to root, so that a fold from child to parent (parent set first) is not missed. Buckets are shared
// by unrelated paths, so a bound may be too strict: then `observe_exactly` decides.
//
// An object that passed carries a note: the clock of before its records were looked at. A mutation whose value is not
// above the note had its running mark by then, so the look saw it; one that came later has a value above the note. So
// each mutation leaves its value, the greatest wins, in words that hits compare with the note: one of the object (and
// of a few others that hash to it), or for subtrees one of all, and one of the shard that it lies in.
//
// Bounds: at most `max_path_records` and `max_subtree_records`; beyond them, siblings fold into their parent's subtree
// record, inside their scope. What cannot fold makes overflowed() true: the owner starts a new epoch and calls reset().
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string_view>

#include "ragfs/cache/coherence/path_trail.h"
#include "ragfs/cache/coherence/record_table.h"
#include "ragfs/cache/format/key_space.h"

namespace ragfs {

struct MutationTableLimits {
  size_t max_path_records = 1'048'576;
  size_t max_subtree_records = 65'536;
  size_t max_marked_keys = 65'536;
};

// A path in a backend's identity, with its ids and where its scope ends.
struct RecordPath {
  PathTrail trail;
  size_t scope_size = 1;  // number of trail ids up to and including the scope's root

  RecordPath(const PathSeeds& seeds, PathView path);
};

// What a reader saw before its get.
struct Observation {
  RecordBound own;     // of the object itself
  RecordBound above;   // of the subtrees at or above it
  uint64_t clock = 0;  // of before the look: the note of an object that passes
  bool exact = false;  // the bounds are of the path itself, not of buckets that it shares

  // While no record exists; `clock` was read before that was found.
  static Observation of_nothing(uint64_t clock) { return {.own = {}, .above = {}, .clock = clock, .exact = true}; }
  bool running() const { return own.running || above.running; }
  uint64_t newest() const { return own.value > above.value ? own.value : above.value; }
  bool changed_since(uint64_t sequence) const { return running() || newest() > sequence; }
};

class MutationTable {
 public:
  explicit MutationTable(MutationTableLimits limits = {});

  uint64_t clock() const noexcept { return clock_.load(std::memory_order_seq_cst); }
  uint64_t advance_clock() noexcept { return clock_.fetch_add(1, std::memory_order_seq_cst) + 1; }

  // No record exists: nothing is refused. One acquire load.
  bool empty() const noexcept { return population_.load(std::memory_order_acquire) == 0; }
  // At least the value of the newest mutation that covers the object with this KeySpace::key_hash(); above all of them
  // while one runs. An object whose note is not below it, whenever that was read, still passes. Never 0. Two loads.
  uint64_t newest_touch(uint64_t key_hash) const noexcept {
    return std::max(objects_[key_hash % kObjectWords].load(std::memory_order_acquire),
                    newest_subtree_.load(std::memory_order_acquire));
  }
  // The same without the subtree mutations of other shards. One hash and three loads.
  uint64_t newest_touch_in_shard(uint64_t root_id, PathView path, uint64_t key_hash) const noexcept;
  Observation observe(const PathTrail& trail, ObjectKind kind) const noexcept;
  Observation observe_exactly(const PathTrail& trail, ObjectKind kind) const;

  void begin(const RecordPath& path, ObjectKind kind);
  void end(const RecordPath& path, ObjectKind kind, uint64_t value);
  // Ends a mutation that never reached the backend: no record.
  void abandon(const RecordPath& path, ObjectKind kind);
  // A mutation that is known of only afterwards. Marked before it takes its value, so that whoever finds that on the
  // clock finds a mark or the record as well.
  void record_now(const RecordPath& path, ObjectKind kind) {
    begin(path, kind);
    end(path, kind, advance_clock());
  }
  // Sets the record and leaves the running marks as they are.
  void record(const RecordPath& path, ObjectKind kind, uint64_t value);

  // `epoch`: of the object whose put has an unknown outcome.
  void mark(const RecordPath& path, ObjectKind kind, int64_t until_ns, uint64_t epoch);
  size_t expire_marks(int64_t now_ns);
  size_t marked() const { return paths_.marked() + subtrees_.marked(); }

  // Lets a settled record go. See RecordTable::drop.
  bool drop(const PathTrail& trail, ObjectKind kind, uint64_t value);

  // Drops every record up to `through` that neither runs nor is marked: all objects that they refuse are gone.
  void drop_all_through(uint64_t through);
  // The greatest `through` so far, raised before the records go: who looked for a record of a later value and found
  // none asks this afterwards.
  uint64_t dropped_through() const noexcept { return dropped_through_.load(std::memory_order_seq_cst); }

  // Folds while a table is over its limit.
  void enforce_limits();
  bool overflowed() const noexcept;
  // After a new epoch: every older object is refused by its epoch, so marks of other epochs may go, and records up to
  // `through`, the clock from before `epoch` became the current one.
  void reset(uint64_t through, uint64_t epoch);

  // The unsettled records and marks, and the clock; false when a mutation runs or there are more than `most` of either.
  bool save(DomainState& state, size_t most) const;
  // Goes on where an earlier life stopped. Before anything else is called.
  void resume(const DomainState& state);

  size_t path_records() const { return paths_.size(); }
  size_t subtree_records() const { return subtrees_.size(); }

 private:
  static constexpr size_t kShards = 4096;
  static constexpr size_t kShardDepth = 3;  // ids below the root that name a shard: /{account}/{kind}/{name}
  static constexpr size_t kObjectWords = 65'536;
  // A file object and a listing of one path have records and words of their own: each is settled by the erase of its
  // own key.
  static uint64_t record_id(const PathTrail& trail, ObjectKind kind) noexcept {
    return kind == ObjectKind::subtree ? trail.self() : hash_of_kind(trail.self(), kind);
  }
  static uint64_t shard_id(const PathTrail& trail) noexcept {
    return trail[trail.size() - 1 < kShardDepth ? trail.size() - 1 : kShardDepth];
  }
  // The word of the object or of the shard; subtree mutations change newest_subtree_ besides.
  std::atomic<uint64_t>& word_of(const RecordPath& path, ObjectKind kind) noexcept;
  void begin_touch(const RecordPath& path, ObjectKind kind) noexcept;
  void end_touch(const RecordPath& path, ObjectKind kind, uint64_t value) noexcept;
  RecordTable& table(ObjectKind kind) { return kind == ObjectKind::subtree ? subtrees_ : paths_; }

  // Words are {running : 16 | clock : 48}, changed by compare-and-swap.
  static void begin_word(std::atomic<uint64_t>& word) noexcept;
  static void end_word(std::atomic<uint64_t>& word, uint64_t value) noexcept;

  const MutationTableLimits limits_;
  // A life starts above 0, so that stamp 0 is always older than any record and note 0 below every word.
  std::atomic<uint64_t> clock_{1};
  std::atomic<uint64_t> population_{0};  // records in both tables
  std::atomic<uint64_t> dropped_through_{0};
  std::atomic<uint64_t> newest_subtree_{1};
  std::atomic<uint64_t> above_shards_{1};  // subtree mutations that cover whole shards
  std::unique_ptr<std::atomic<uint64_t>[]> shards_;
  std::unique_ptr<std::atomic<uint64_t>[]> objects_;
  RecordTable paths_;
  RecordTable subtrees_;
};

}  // namespace ragfs
