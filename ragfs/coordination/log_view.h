// LogView: one node's knowledge of an invalidation log, against which it validates cache entries.
//
// The view holds four things:
// - For each changed object, a "record" with the log position of the object's last commit.
// - The open intents, which are the mutations that have begun but not ended.
// - The "floor", which is the position before which the node may have missed changes.
// - The marks of the locks that the node holds. Unlike other marks, they can end (lock_mark.h).
// The table of records has a fixed size. After about a million objects have changed, it evicts the oldest records.
// Cache entries that are older than an evicted record may then need a revalidation.
// Thread safety: the noexcept methods may be called from any thread. They take a mutex only for an object that the mark
// of a lock may name. The caller serializes all other methods.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <span>
#include <unordered_map>
#include <vector>

#include "ragfs/coordination/invalidation_log.h"
#include "ragfs/coordination/listing_history.h"
#include "ragfs/coordination/lock_mark_table.h"
#include "ragfs/coordination/validity.h"

namespace ragfs {

// Says how recent a cache entry is: its content includes every commit up to `position` in the log of `epoch`.
struct Stamp {
  uint64_t epoch = 0;  // 0 means that there was no log. Such a stamp is never valid.
  uint64_t position = 0;
  bool operator==(const Stamp&) const = default;
};

// What a mark of this node makes it revalidate.
enum class MarkScope : uint8_t {
  everything,  // The mark raises the floor.
  objects,
  locked_objects,  // Like `objects`, but only until LogView::end_lock_mark().
};

class LogView {
 public:
  LogView();
  ~LogView();
  LogView(const LogView&) = delete;
  LogView& operator=(const LogView&) = delete;

  // Returns the stamp for a fill that starts now. When a thread sees this stamp, the records already reflect all log
  // entries up to its position.
  Stamp now() const noexcept;
  // Decides whether a cache entry with `stamp` is still valid as far as `object` is concerned. Checks the open intents,
  // the epoch, the object's record, the floor and the marks of locks. Returns `unconfirmed` if reset() runs at the same
  // time.
  // `entry` is the file or listing that the caller validates. If the mark of a lock rejects it, that mark stays in
  // effect for `entry` after the lock has ended. The caller must check `entry` itself after the subtrees above it, or
  // it could miss a mark that ends between the two checks.
  Validity check(ObjectId object, Stamp stamp, ObjectId entry = LockMarkTable::kNoEntry) const noexcept;
  // Like check(), but as if this node had taken no lock.
  Validity check_ignoring_locks(ObjectId object, Stamp stamp) const noexcept;
  // If this returns false, check() would return `valid` for every subtree, so a hit need not check the ancestors of its
  // path.
  bool subtrees_changed_since(Stamp stamp) const noexcept;
  // The position of the last log entry that was applied, or 0 after reset().
  uint64_t position() const noexcept { return position_.load(std::memory_order_acquire); }
  // Returns true if two or more log entries after `position` have changed `object`. A mark of this process that names
  // `object` counts as a change. The view tracks this for groups of objects, so the result can also be true because of
  // other objects; only false is certain. This method ignores the epoch and the floor, so the caller must check them
  // afterwards.
  bool changed_twice_since(ObjectId object, uint64_t position) const noexcept {
    return last_changes_[object / 2 % kLastChanges].previous.load(std::memory_order_acquire) > position;
  }
  // Another node may have to revalidate a cache entry whose stamp is below this position, even if check() accepts the
  // entry in this node. The position is that of the last mark of another node. If the view has skipped log entries
  // since then (a gap), it is the position of that gap, because the skipped entries may include such a mark.
  uint64_t last_gap_or_foreign_mark() const noexcept { return gap_or_foreign_mark_.load(std::memory_order_acquire); }
  // True if the view has applied every log entry after `stamp`, and none of them has changed or marked `object`.
  // This method ignores the floor and the open intents, so it must not be used to decide whether to serve a cache
  // entry.
  bool shows_no_change(ObjectId object, Stamp stamp) const noexcept;
  // Returns the recent log entries that tell which children of a listing have changed. The history includes all log
  // entries up to the position of now().
  const ListingHistory& listing_history() const noexcept { return listing_history_; }
  bool has_open_intents() const { return !open_intents_.empty(); }
  // Returns the objects of each open intent, by the intent's ID.
  const std::unordered_map<uint64_t, std::vector<ObjectId>>& open_intents() const { return open_intents_; }

  // Forgets everything. check() accepts no stamp until the next apply().
  void reset(uint64_t epoch);
  // Applies a reply of the log. Skips the entries that are already applied, and the whole reply if its latest position
  // is not newer than the view. If the reply reports missed entries (a gap), the floor is raised first, and the open
  // intents are replaced afterwards. A mark of another node affects check() only if it reports an outside change.
  void apply(const LogReply& reply);
  // Declares that this node is about to append the mark `id`, so that apply() recognizes the mark as its own. From that
  // mark on, the older cache entries in `scope` need revalidation. Call this before the append, because another
  // thread's request may fetch the mark first, and the mark must take effect before any fill gets a stamp at its
  // position. Call forget_mark() after the append.
  void expect_mark(uint64_t id, MarkScope scope) { own_marks_[id] = scope; }
  void forget_mark(uint64_t id) { own_marks_.erase(id); }
  // Ends the mark `id` of a lock, except for the entries in `kept`. Does nothing if the view does not have that mark,
  // as after a gap or a reset(), which have raised the floor instead. The mark stays in listing_history(), so that no
  // listing that it has rejected can pass a recheck.
  void end_lock_mark(uint64_t id, KeptEntries kept);

  // An overlap check tells a writer whether it may cache what it wrote, which is unsafe if another change overlapped
  // the write. end_overlap_check() returns true if there was no overlap. It returns false after a gap, a reset(), or a
  // commit, expiry or mark that names an object in `covering`. The writer's own commit (that of `intent_id`) is
  // ignored, and so are the log entries before the writer's intent.
  void begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering);
  bool end_overlap_check(uint64_t intent_id);

 private:
  static constexpr uint64_t kNoPosition = UINT64_MAX;  // Greater than the position of every stamp.

  // Summarizes all objects of one kind, so that most lookups need not read the table of records. Files and listings
  // are one kind, and subtrees are the other.
  struct Summary {
    uint64_t highest_record = 0;
    size_t open_objects = 0;
  };
  // Several objects share one LastChanges. It holds the positions of the last two log entries that changed any of them.
  struct LastChanges {
    uint64_t latest = 0;
    std::atomic<uint64_t> previous{0};
  };
  static constexpr size_t kLastChanges = 4'096;
  struct OverlapCheck {
    uint64_t intent_id;
    std::vector<ObjectId> covering;  // The objects whose change would overlap the write, sorted.
    bool found;
  };

  bool is_unchanged_since(size_t kind, Stamp stamp) const noexcept;
  // True if the mark of a lock after `position` is in effect for `object`. `entry` is as in check().
  bool has_lock_mark(ObjectId object, uint64_t position, ObjectId entry) const noexcept;
  void apply_entry(const LogEntry& entry);
  void apply_mark(const LogEntry& mark);
  void apply_lock_mark(const LogEntry& mark);
  // Makes the mark of a lock at `position` permanent for `object`.
  void keep_lock_mark(ObjectId object, uint64_t position);
  void apply_gap(const LogReply& reply);
  // Returns the object's record, which has the log position of its last change, or 0 if the object has not changed. If
  // the record may have been evicted, returns a record whose position is an upper bound for the evicted one.
  uint64_t find_record(ObjectId object) const noexcept;
  // Returns the word of the table in which to store the object's record. Evicts another record if there is no room.
  std::atomic<uint64_t>& claim_record(ObjectId object);
  void raise_record(ObjectId object, uint64_t position, uint64_t flags);
  void note_change(ObjectId object, uint64_t position);
  void open_intent(const LogEntry& intent);
  void close_objects(std::span<const ObjectId> objects);
  void note_overlaps(const LogEntry& entry);
  void publish_summaries();

  // Lookups read the members of this group without a lock.
  std::atomic<uint64_t>* const records_;
  std::atomic<uint64_t> resets_{0};  // A sequence lock: the value is odd during reset().
  std::atomic<uint64_t> epoch_{0};
  std::atomic<uint64_t> position_{0};
  std::atomic<uint64_t> floor_{kNoPosition};
  std::atomic<uint64_t> gap_or_foreign_mark_{kNoPosition};
  // A cache entry of the current epoch whose stamp is at or above this position is valid without a look at records_.
  // There is one position for files and listings, and one for subtrees. It is kNoPosition while an open intent names an
  // object of that kind.
  std::array<std::atomic<uint64_t>, 2> unchanged_from_{kNoPosition, kNoPosition};
  std::atomic<uint64_t> highest_kept_mark_{0};  // The highest position that keep_lock_mark() has got.

  std::atomic<uint64_t> last_gap_{kNoPosition};
  std::array<LastChanges, kLastChanges> last_changes_;
  std::array<Summary, 2> summaries_;
  ListingHistory listing_history_;
  mutable LockMarkTable lock_marks_;  // check() records in it which entries the marks have rejected.
  // The objects of each open intent, by the intent's ID. The view has no timer for these intents; it waits for the log
  // to expire them.
  std::unordered_map<uint64_t, std::vector<ObjectId>> open_intents_;
  // Counts how often open intents name an object of each set, which is a group of words in records_ that several
  // objects share. The key is the index of the set's first word.
  std::unordered_map<size_t, uint32_t> open_counts_;
  // The marks that this process is appending (expect_mark()), by ID.
  std::unordered_map<uint64_t, MarkScope> own_marks_;
  std::vector<OverlapCheck> overlap_checks_;  // One for each running write that wants to cache its content.
};

}  // namespace ragfs
