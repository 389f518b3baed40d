// OffloadQueue: the objects that are waiting for, or being written to, one disk. An object is passed as a DiskRecord
// ("record"). Its stay in the queue is called a task.
//
// An object stays here, and is readable, from its eviction from memory until its bucket is in the index. The queue owns
// a copy of the value. It holds one task per hash and is limited in bytes and in records.
//
// A task is identified by hash and generation. It ends exactly once, and later calls for it have no effect:
//   complete()  it was written, or the write failed
//   remove()    its key was put or erased
//   expire()    it timed out, so a hung disk cannot hold memory indefinitely
//   release()   the disk was fenced or closed
//
// Thread-safety: all methods may be called from any thread. Only take() and wait_empty() block.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/store/index/change_tracker.h"
#include "ragfs/store/index/disk_index.h"
#include "ragfs/store/index/disk_record.h"

namespace ragfs {

class OffloadQueue {
 public:
  // `clock` measures the age of tasks and must outlive the queue.
  OffloadQueue(uint64_t max_bytes, size_t max_records, const Clock& clock = Clock::system())
      : max_bytes_(max_bytes), max_records_(max_records), clock_(clock) {}

  // A cheap check before copying a value. offer() may still return `full`.
  bool has_space(uint64_t bytes) const;

  enum class Offer : uint8_t { queued, full, changed, already_present };
  // Queues the record and assigns its generation, unless its key is already present or was put or erased since
  // `ticket`. The ticket is the value of changes.now() from before the record's value was read.
  Offer offer(DiskRecord record, DiskIndex& index, const ChangeTracker& changes, uint64_t ticket);
  // Returns the record if it is waiting or being written.
  std::optional<DiskRecord> find(std::string_view key, uint64_t hash) const;
  void remove(uint64_t hash);
  // Removes the waiting records whose keys start with one of `prefixes`. Returns their number.
  size_t remove_prefixes(std::span<const std::string> prefixes);
  bool is_live(const DiskRecord& record) const;  // true if the record's task has not ended

  // Returns the oldest records, up to `max_bytes`. Waits until that many bytes are queued, the oldest record has waited
  // `max_delay_ms`, or request_flush() or stop() is called. Returns an empty batch if `until` passes first.
  std::vector<DiskRecord> take(uint64_t max_bytes, int64_t max_delay_ms, Deadline until);
  // Ends the tasks of a taken batch. Returns how many had not already ended. After a successful write, insert the
  // records into the index first, so that they stay readable throughout.
  size_t complete(const std::vector<DiskRecord>& batch);
  // Ends all tasks older than `older_than_ms`, including taken ones. Returns their number.
  size_t expire(int64_t older_than_ms);
  // Returns a taken batch to the front of the queue. Used to retry a write that failed because the disk hangs.
  void requeue(const std::vector<DiskRecord>& batch);
  // Makes take() return the queued records without waiting for a full batch.
  void request_flush();
  // Ends all tasks and returns their number. Later offers are rejected, including one that raced with a fence.
  size_t release();
  // Waits until all tasks have ended. Returns false on timeout.
  bool wait_empty(Deadline deadline);
  // Rejects further offers, and makes take() return without waiting.
  void stop();

  size_t records() const;
  uint64_t bytes() const;

 private:
  // The state of one task.
  struct Item {
    DiskRecord record;
    int64_t queued_at_ns = 0;
    bool taken = false;
  };
  using TaskId = std::pair<uint64_t, uint64_t>;  // hash and generation
  bool batch_ready(uint64_t max_bytes, int64_t max_delay_ms) RAGFS_REQUIRES(mutex_);
  void erase_item(std::unordered_map<uint64_t, Item>::iterator item) RAGFS_REQUIRES(mutex_);
  Item* find_task(const TaskId& id) RAGFS_REQUIRES(mutex_);  // nullptr if the task has ended

  const uint64_t max_bytes_;
  const size_t max_records_;
  const Clock& clock_;
  mutable Mutex mutex_;
  CondVar changed_;
  std::unordered_map<uint64_t, Item> items_ RAGFS_GUARDED_BY(mutex_);
  // These two may also contain the IDs of ended tasks.
  std::deque<TaskId> order_ RAGFS_GUARDED_BY(mutex_);    // waiting tasks, in write order
  std::deque<TaskId> by_age_ RAGFS_GUARDED_BY(mutex_);   // all tasks, oldest first
  uint64_t bytes_ RAGFS_GUARDED_BY(mutex_) = 0;          // of all items
  uint64_t waiting_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the items not yet taken
  uint64_t batch_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;    // the batch size that take() waits for
  bool flush_requested_ RAGFS_GUARDED_BY(mutex_) = false;
  bool stopped_ RAGFS_GUARDED_BY(mutex_) = false;
  bool released_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs
