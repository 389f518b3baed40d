// LogView: one node's knowledge of an invalidation log, against which it validates cache entries.
//
// It holds a record per object with the position of its last commit, the open intents, and a floor: the position before
// which the node may have missed changes. The table of records has a fixed size. After about a million objects have
// changed, it evicts the oldest records, and entries from before those need a revalidation.
// Thread safety: the noexcept methods take no lock and may be called from any thread. The caller
// serializes all other methods.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <span>
#include <unordered_map>
#include <vector>

#include "ragfs/coordination/invalidation_log.h"
#include "ragfs/coordination/listing_history.h"
#include "ragfs/coordination/validity.h"

namespace ragfs {

// The content of an entry with this stamp includes every commit up to `position`.
struct Stamp {
  uint64_t epoch = 0;  // 0 = no log; never valid
  uint64_t position = 0;
  bool operator==(const Stamp&) const = default;
};

class LogView {
 public:
  LogView();
  ~LogView();
  LogView(const LogView&) = delete;
  LogView& operator=(const LogView&) = delete;

  // The stamp for a fill that starts now. It is published after the records up to its position.
  Stamp now() const noexcept;
  // Checks the epoch, the floor and the record of one object. Returns `unconfirmed` if it races with reset().
  Validity check(ObjectId object, Stamp stamp) const noexcept;
  // False if check() would return `valid` for every subtree. It lets a hit skip the ancestors of its path.
  bool subtrees_changed_since(Stamp stamp) const noexcept;
  // The position of the last applied entry, or 0 after reset().
  uint64_t position() const noexcept { return position_.load(std::memory_order_acquire); }
  // False if at most one entry after `position` has changed the record of `object`. A collision may also yield true.
  // The caller checks the epoch and the floor afterwards.
  bool changed_twice_since(ObjectId object, uint64_t position) const noexcept {
    return last_changes_[object / 2 % kLastChanges].previous.load(std::memory_order_acquire) > position;
  }
  // The position of the last gap, or of the last mark of another node. Some node may doubt the entries below it,
  // although check() accepts them here.
  uint64_t last_gap_or_foreign_mark() const noexcept { return gap_or_foreign_mark_.load(std::memory_order_acquire); }
  // True if the view has applied every entry after `stamp`, and none has changed the record of `object`. It ignores the
  // floor and open intents, so it must not be used to serve an entry.
  bool shows_no_change(ObjectId object, Stamp stamp) const noexcept;
  // Includes all entries up to now().
  const ListingHistory& listing_history() const noexcept { return listing_history_; }
  bool has_open_intents() const { return !open_intents_.empty(); }
  const std::unordered_map<uint64_t, std::vector<ObjectId>>& open_intents() const { return open_intents_; }  // by ID

  // Forgets everything. Nothing is valid before the next apply().
  void reset(uint64_t epoch);
  // Skips entries that are already applied, and replies whose head is not newer. A gap raises the floor before it
  // replaces the open intents. The marks of other nodes affect check() only if they report an outside change.
  void apply(const LogReply& reply);
  // Until forget_mark(), the mark `id` is this node's own. Older stamps of its objects then need revalidation, or all
  // older stamps if it `raises_floor`. That takes effect before now() shows the mark, in whichever reply it arrives.
  void expect_mark(uint64_t id, bool raises_floor) { own_marks_[id] = raises_floor; }
  void forget_mark(uint64_t id) { own_marks_.erase(id); }

  // An overlap check tells a writer whether it may cache what it wrote. end_overlap_check() returns false after a gap,
  // a reset, or a commit, expiry or mark that names an object in `covering`. The commit of `intent_id` does not count,
  // nor do the entries before that intent.
  void begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering);
  bool end_overlap_check(uint64_t intent_id);

 private:
  static constexpr uint64_t kNoPosition = UINT64_MAX;  // above every stamp

  // A bound for all records of one kind of object: files and listings, or subtrees.
  struct Summary {
    uint64_t highest_record = 0;
    size_t open_objects = 0;
  };
  // The positions of the last two entries that changed one of the objects which share this slot.
  struct LastChanges {
    uint64_t latest = 0;
    std::atomic<uint64_t> previous{0};
  };
  static constexpr size_t kLastChanges = 4'096;
  struct OverlapCheck {
    uint64_t intent_id;
    std::vector<ObjectId> covering;  // sorted
    bool found;
  };

  bool is_unchanged_since(size_t kind, Stamp stamp) const noexcept;
  void apply_entry(const LogEntry& entry);
  void apply_mark(const LogEntry& mark);
  void apply_gap(const LogReply& reply);
  // Returns the object's record, or an upper bound if that may have been evicted, or 0.
  uint64_t find_record(ObjectId object) const noexcept;
  // Returns the word for the object's next record.
  std::atomic<uint64_t>& claim_record(ObjectId object);
  void raise_record(ObjectId object, uint64_t position, uint64_t flags);
  void open_intent(const LogEntry& intent);
  void close_objects(std::span<const ObjectId> objects);
  void note_overlaps(const LogEntry& entry);
  void publish_summaries();

  // Read by lookups.
  std::atomic<uint64_t>* const records_;
  std::atomic<uint64_t> resets_{0};  // a sequence lock: odd during reset()
  std::atomic<uint64_t> epoch_{0};
  std::atomic<uint64_t> position_{0};
  std::atomic<uint64_t> floor_{kNoPosition};
  std::atomic<uint64_t> gap_or_foreign_mark_{kNoPosition};
  std::array<std::atomic<uint64_t>, 2> unchanged_from_{kNoPosition, kNoPosition};  // by kind: the lowest safe stamp

  std::atomic<uint64_t> last_gap_{kNoPosition};
  std::array<LastChanges, kLastChanges> last_changes_;
  std::array<Summary, 2> summaries_;
  ListingHistory listing_history_;
  std::unordered_map<uint64_t, std::vector<ObjectId>> open_intents_;  // by ID; the log expires them
  std::unordered_map<size_t, uint32_t> open_counts_;                  // by index in records_
  std::unordered_map<uint64_t, bool> own_marks_;                      // by ID: whether it raises the floor
  std::vector<OverlapCheck> overlap_checks_;                          // one for each running write
};

}  // namespace ragfs
