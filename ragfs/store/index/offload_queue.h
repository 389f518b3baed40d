// OffloadQueue: what waits to be written to one disk directory, and what is being written: the open tasks of its lane.
//
// A task is known by hash and generation, and belongs to the disk whose queue it is in. It ends in exactly one of:
// complete (its copy is readable), nack (the write was given up), remove (its key was changed: nobody waits for a
// task), expire (its deadline passed: a disk that hangs holds no memory for ever) or release (all of them at once).
// Whatever comes later for a task that ended changes nothing. An object is here from the moment the memory tier evicted
// it until its bucket is readable, so it can be read from here all the time; it pins nothing in memory. One object a
// hash; bounded by bytes and count: a full queue sheds. Removing an object whose bucket is being written keeps it from
// becoming readable (alive()). Not for: deciding what is worth writing. Thread-safety: all methods may be called from
// any thread; nothing blocks but take() and wait_empty().
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/base/sync.h"
#include "ragfs/store/index/change_marks.h"
#include "ragfs/store/index/disk_copies.h"
#include "ragfs/store/index/disk_record.h"

namespace ragfs {

class OffloadQueue {
 public:
  // `clock`, for the age of tasks, must outlive it.
  OffloadQueue(uint64_t most_bytes, size_t most_records, const Clock& clock = Clock::system())
      : most_bytes_(most_bytes), most_records_(most_records), clock_(clock) {}

  // Cheap, before a value is copied; offer() decides.
  bool has_room(uint64_t bytes) const;

  enum class Offer : uint8_t { queued, full, changed, there };
  // Takes the record and gives it its generation, unless its key was changed since the ticket, or is here already.
  Offer offer(DiskRecord record, DiskCopies& copies, const ChangeMarks& marks, uint64_t ticket);
  // The object that waits or is being written.
  std::optional<DiskRecord> find(std::string_view key, uint64_t hash) const;
  void remove(uint64_t hash);
  // Every object whose key begins with one of these; how many.
  size_t remove_prefixes(std::span<const std::string> prefixes);
  // True while the record, which was taken, has not been removed.
  bool alive(const DiskRecord& record) const;

  // What to write next, oldest first, up to `most_bytes` of records: when that much waits, when the oldest has waited
  // for `patience_ms`, or at once after hurry(). Empty after stop(), or when `until` came first.
  std::vector<DiskRecord> take(uint64_t most_bytes, int64_t patience_ms, Deadline until);
  // They were written.
  void complete(const std::vector<DiskRecord>& batch) { end(batch); }
  // They will not be; how many had not ended otherwise.
  size_t nack(const std::vector<DiskRecord>& batch) { return end(batch); }
  // Ends every task that is older than this, taken or not; how many. Looks at no other ones.
  size_t expire(int64_t older_than_ms);
  // They are to be written later: back to the head of the queue.
  void put_back(const std::vector<DiskRecord>& batch);
  void hurry();
  // Ends every task, and takes no more; how many. An offer that looked at the disk before its fence and comes after
  // this is refused here.
  size_t release();
  // Waits until nothing waits or is written; false when the deadline came first.
  bool wait_empty(Deadline deadline);
  // take() answers at once from now on.
  void stop();

  size_t records() const;
  uint64_t bytes() const;

 private:
  size_t end(const std::vector<DiskRecord>& batch);
  struct Item {
    DiskRecord record;
    int64_t since_ns = 0;
    bool taken = false;
  };
  using Place = std::pair<uint64_t, uint64_t>;  // hash and generation
  bool due(uint64_t most_bytes, int64_t patience_ms) RAGFS_REQUIRES(mutex_);
  void forget(std::unordered_map<uint64_t, Item>::iterator item) RAGFS_REQUIRES(mutex_);
  // Its item, unless the task has ended.
  Item* item_at(const Place& place) RAGFS_REQUIRES(mutex_);

  const uint64_t most_bytes_;
  const size_t most_records_;
  const Clock& clock_;
  mutable Mutex mutex_;
  CondVar changed_;
  std::unordered_map<uint64_t, Item> items_ RAGFS_GUARDED_BY(mutex_);
  // The same tasks by hash and generation, and some that have ended.
  std::deque<Place> order_ RAGFS_GUARDED_BY(mutex_);     // what waits, next first
  std::deque<Place> by_age_ RAGFS_GUARDED_BY(mutex_);    // all, oldest first
  uint64_t bytes_ RAGFS_GUARDED_BY(mutex_) = 0;          // of all items
  uint64_t waiting_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;  // of those not taken
  uint64_t wanted_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;   // what take() waits for
  bool hurried_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stopped_ RAGFS_GUARDED_BY(mutex_) = false;
  bool released_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs
