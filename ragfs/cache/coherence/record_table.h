// RecordTable: a hash table of invalidation records. MutationTable has one table for paths and one for subtrees.
//
// A record holds the sequence number of a path's last mutation (its value) and the number of running mutations. It is
// "marked" if a put of the path's entry had an unknown outcome. This unknown-put mark prevents dropping the record,
// which must still invalidate the entry if the put takes effect late. To "fold" a record is to merge it into the
// subtree record of its parent directory, which saves memory but invalidates more entries.
//
// Each of the 65,536 buckets has a chain of records, guarded by one of 256 striped mutexes, and an atomic word {running
// mutations : 16 | highest value : 48} that summarizes the chain. Lock-free readers load only the word. Because it
// covers the whole chain, it may reject a valid entry, but it never accepts a stale one. exact() reads a single record.
//
// Writers change the chain and then store the word (sequentially consistent) while holding the mutex. A reader that
// sees a record as dropped therefore also sees the provider delete that allowed the drop.
// Bounds: MutationTable limits the number of records.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/domain_state.h"

namespace ragfs {

// Entries with a sequence number below `value` are stale. While `running` is set, no entry may be served.
struct RecordBound {
  uint64_t value = 0;
  bool running = false;

  void include(RecordBound other) {
    if (other.value > value) value = other.value;
    running = running || other.running;
  }
};

// Identifies a record. An ID is the hash of a path (path_trail.h). `ancestors` are the IDs of the directories that the
// record may be folded into, outermost first.
struct RecordName {
  uint64_t id = 0;
  std::span<const uint64_t> ancestors;
};

class RecordTable {
 public:
  // `total_records` is a counter shared between tables, updated on each insert and removal. It must outlive the table.
  explicit RecordTable(std::atomic<uint64_t>& total_records);
  ~RecordTable();
  RecordTable(const RecordTable&) = delete;
  RecordTable& operator=(const RecordTable&) = delete;

  // Returns the combined bound of all records in the bucket of `id`. Lock-free, and at least as strict as exact().
  RecordBound bucket(uint64_t id) const noexcept {
    const uint64_t word = buckets_[index_of(id)].word.load(std::memory_order_acquire);
    return {word & kValueMask, (word >> kValueBits) != 0};
  }
  // Returns the bound of this record alone. Takes a mutex.
  RecordBound exact(uint64_t id) const;

  void begin(const RecordName& name);  // adds a running mutation
  // Raises the record to `value` and removes one running mutation. Readers see both changes together.
  void end(const RecordName& name, uint64_t value);
  // Removes one running mutation without changing the value.
  void abandon(uint64_t id);
  // Raises the record to `value` without changing the running count.
  void set(const RecordName& name, uint64_t value);

  // Marks the record after a put, issued in `epoch`, had an unknown outcome. Creates the record if necessary. The mark
  // lasts until the monotonic time `until_ns`, or until drop_marks_except() is called with another epoch.
  void mark(const RecordName& name, int64_t until_ns, uint64_t epoch);
  // Removes the marks that end at or before `now_ns`. Returns the number of remaining marks.
  size_t expire_marks(int64_t now_ns);
  void drop_marks_except(uint64_t epoch);

  // Drops the record if it still has `value` and is neither running nor marked. Returns true if it did.
  bool drop(uint64_t id, uint64_t value);
  // Drops all records with a value up to `through` that are neither running nor marked. Returns their number.
  size_t drop_through(uint64_t through);
  // Folds up to `limit` records that have an ancestor and are neither running nor marked. For each one, calls `fold`
  // without a lock to raise the parent's record, then drops the record unless it has changed.
  // Returns the number dropped.
  size_t fold(size_t limit, const std::function<void(const RecordName& parent, uint64_t value)>& fold);

  // Returns nullopt if a mutation is running or there are more than `max_records`.
  std::optional<std::vector<RecordSnapshot>> snapshot(size_t max_records) const;
  // Restores a record of the previous run. Its mark, if any, is assigned to `epoch`.
  void restore(const RecordSnapshot& record, uint64_t epoch);

  size_t size() const noexcept { return size_.load(std::memory_order_relaxed); }
  size_t marked() const noexcept { return marked_.load(std::memory_order_relaxed); }

 private:
  static constexpr unsigned kBucketBits = 16;
  static constexpr size_t kBuckets = size_t{1} << kBucketBits;
  static constexpr size_t kStripes = 256;
  static constexpr unsigned kValueBits = 48;  // enough for 2.8e14 mutations
  static constexpr uint64_t kValueMask = (uint64_t{1} << kValueBits) - 1;

  struct Record {
    uint64_t id = 0;
    uint64_t value = 0;
    int64_t marked_until_ns = 0;  // 0 = not marked
    uint64_t marked_epoch = 0;    // the epoch of the latest mark
    uint32_t running = 0;
    std::vector<uint64_t> ancestors;
    std::unique_ptr<Record> next;
  };
  struct Bucket {
    std::atomic<uint64_t> word{0};
    std::unique_ptr<Record> head;  // guarded by the stripe of the bucket
  };

  static size_t index_of(uint64_t id) noexcept { return id & (kBuckets - 1); }
  Mutex& stripe_of(uint64_t id) const { return stripes_[index_of(id) % kStripes]; }
  static Record* find(const Bucket& bucket, uint64_t id);
  Record& find_or_add(Bucket& bucket, const RecordName& name);
  bool droppable(const Record& record) const;
  // Recomputes the bucket's word from its chain.
  static void publish(Bucket& bucket);
  size_t clear_marks_if(const std::function<bool(const Record&)>& should_clear);  // returns the remaining marks
  // The caller holds the bucket's mutex. Returns the number of removed records.
  size_t remove_if(Bucket& bucket, const std::function<bool(const Record&)>& should_remove);

  std::atomic<uint64_t>& total_records_;
  std::atomic<size_t> size_{0};
  std::atomic<size_t> marked_{0};
  std::atomic<size_t> fold_cursor_{0};  // modulo kStripes, the stripe that fold() scans next
  std::unique_ptr<Bucket[]> buckets_;
  mutable std::array<Mutex, kStripes> stripes_;
};

}  // namespace ragfs
