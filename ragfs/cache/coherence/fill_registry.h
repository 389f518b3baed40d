// FillRegistry: tracks the running fills, so that a record is not dropped while an older fill can still store data.
//
// A fill is anything that stores data that it has read: a miss, a prefetch or a copy to the near cache. It registers
// before it takes its sequence number and deregisters after its put has returned.
//
// Fills are numbered consecutively. After setting a record, a mutation reads the last number issued (the watermark).
// Every fill that is older than the record has a number at or below the watermark. Once all_ended_through(watermark) is
// true, no fill can store older data. A delete that is issued after that point is therefore not undone by a late put.
//
// Bounds: at most `max_fills` running fills, and at most kMaxNumbers started since the oldest running one, so that a
// hung fill cannot grow the table without limit.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/mutation_table.h"

namespace ragfs {

class FillRegistry {
 public:
  struct Fill {
    uint64_t number = 0;  // position in the order of begin() calls; not a sequence number
    uint64_t start = 0;   // sequence number at registration; the stored entry carries it
  };

  FillRegistry(const MutationTable& table, size_t max_fills) : table_(table), max_fills_(max_fills) {}

  // Empty after stop() or at a bound. The caller then reads without storing the result.
  std::optional<Fill> begin();
  void end(const Fill& fill);

  void stop();  // rejects all further fills
  // Call it after stop(). Returns false if fills are still running at the deadline.
  bool wait_until_idle(Deadline deadline) const;

  uint64_t last_issued() const;
  // True when every fill with a number at or below `number` has ended.
  bool all_ended_through(uint64_t number) const;
  size_t running() const;

 private:
  static constexpr size_t kMaxNumbers = 1 << 20;
  const MutationTable& table_;
  const size_t max_fills_;
  mutable Mutex mutex_;
  mutable CondVar idle_;
  bool stopped_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t first_ RAGFS_GUARDED_BY(mutex_) = 1;        // number of running_.front()
  std::deque<bool> running_ RAGFS_GUARDED_BY(mutex_);  // indexed by number - first_; the front is always true
  size_t count_ RAGFS_GUARDED_BY(mutex_) = 0;
};

// The numbers of the last fill and the last near copy that had begun at some moment.
struct FillWatermark {
  uint64_t fills = 0;
  uint64_t near_copies = 0;
};

// If a mutation overlaps an older fill, the InvalidationWorker repeats the mutation's delete after that fill has ended.
// Near copies are tracked separately because they do not store into the provider, so they need no second delete there.
struct RunningFills {
  RunningFills(const MutationTable& table, size_t max_fills) : fills(table, max_fills), near_copies(table, max_fills) {}

  FillWatermark watermark() const { return {fills.last_issued(), near_copies.last_issued()}; }
  bool all_ended_through(const FillWatermark& watermark) const {
    return fills.all_ended_through(watermark.fills) && near_copies.all_ended_through(watermark.near_copies);
  }

  FillRegistry fills;
  FillRegistry near_copies;
};

}  // namespace ragfs
