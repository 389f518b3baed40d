// InvalidationWorker: garbage-collects mutation records and retries failed deletes, on one background thread.
//
// A record with sequence number r may be dropped only when no older entry is in the cache or can appear there. That
// requires a confirmed delete (or overwrite) that was issued after every fill with a sequence number below r had ended.
// Older near copies must have ended too, because they can store the old entry in the near cache.
// A mutation that overlaps neither drops its own records. The others wait here (docs/design.md 3.5).
//
// FillRegistry numbers fills and near copies in the order in which they begin; these are not sequence numbers.
// A mutation's watermark holds the last numbers issued at its commit, and so identifies the older fills and copies.
//
// With a provider that can undo deletes (`may_resurrect`), no delete allows a record to be dropped. Instead, the worker
// takes a Checkpoint every second, and drops the records up to it once all older entries have expired. Without a TTL,
// it drops none.
//
// The worker also sweeps providers that can enumerate their entries, and expires the marks of puts with an unknown
// outcome. A mutation whose backend call timed out stays running while the backend may still apply it; the worker
// commits it after that time.
// Bounds: at most `max_pending` queued records. Beyond that, add() does nothing. The record then stays in the
// MutationTable and keeps invalidating the entry, until it is replaced, folded, or dropped in bulk, as by sweep().
// Thread-safety: all methods may be called from any thread. No lock is held across a provider call.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/cache_counters.h"
#include "ragfs/cache/coherence/backend_registry.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/coherence_config.h"
#include "ragfs/cache/coherence/domain_clock.h"
#include "ragfs/cache/coherence/fill_registry.h"
#include "ragfs/cache/coherence/mutation_plan.h"

namespace ragfs {

// The progress of deleting (or overwriting) a stale entry in the provider.
enum class DeleteState : uint8_t {
  needed,       // not confirmed
  provisional,  // confirmed while an older fill was running, which may store the entry again
  final,        // confirmed after all older fills; the record is still needed until older near copies have ended
};

class InvalidationWorker {
 public:
  InvalidationWorker(const CoherenceConfig& config, const DomainClock& clock, MutationTable& table, CacheTiers& tiers,
                     NegativeCache& negatives, const RunningFills& running, const BackendRegistry& backends,
                     CacheCounters& counters);
  // Stops the thread and discards pending work.
  ~InvalidationWorker();
  InvalidationWorker(const InvalidationWorker&) = delete;
  InvalidationWorker& operator=(const InvalidationWorker&) = delete;

  void start();  // call it once, before all other methods

  // Queues the record of `object` that has the sequence number `sequence`. The worker drops it once the delete is final
  // and the fills and near copies up to `watermark` have ended. It retries or repeats the delete as `state` requires.
  void add(const AffectedObject& object, uint64_t sequence, const FillWatermark& watermark, DeleteState state);
  // Drops the record now, unless deletes_may_be_undone(). The delete must be final, and the near cache's entry must
  // have been erased after all older near copies had ended.
  void drop_record(const AffectedObject& object, uint64_t sequence);
  // True if the provider can bring deleted entries back. Records then stay until those entries have expired.
  bool deletes_may_be_undone() const;
  // Ends a mutation that the backend may still apply, at the monotonic time `due_ns`.
  void commit_later(std::span<const AffectedObject> objects, int64_t due_ns);
  // Wakes the thread if records are waiting for fills.
  void on_fill_ended();

  // Waits until nothing is pending. Returns false at the deadline.
  bool drain(Deadline deadline);
  // Deletes all entries that records invalidate, drops those records, and returns the number of entries.
  // Errors: would_block (fills are running), not_supported, the provider's.
  Result<uint64_t> sweep();
  size_t pending() const { return pending_count_.load(std::memory_order_relaxed); }

  // For a child of fork(), in which the thread does not exist.
  void abandon_in_child() noexcept { in_child_.store(true); }

 private:
  struct PendingRecord {
    AffectedObject object;
    uint64_t sequence;
    FillWatermark watermark;
    DeleteState state;
    int64_t due_ns;      // of the next retry
    int64_t backoff_ms;  // before the retry after that
  };
  struct LateMutation {
    std::vector<AffectedObject> objects;
    int64_t due_ns;
  };
  // For providers that can undo deletes: all entries older than `sequence` have expired one TTL after `ended_ns`.
  struct Checkpoint {
    uint64_t sequence;   // the current sequence number when the checkpoint was taken
    uint64_t last_fill;  // FillRegistry's number of the last fill begun by then
    int64_t ended_ns;    // when all fills up to `last_fill` were seen to have ended; 0 = not yet
  };

  void run();
  // The next record whose fills have ended or whose retry is due.
  std::optional<PendingRecord> take_due(int64_t now_ns);
  int64_t next_due_ns(int64_t now_ns) RAGFS_REQUIRES(mutex_);
  // Deletes the stale entry and drops the record. Queues it again if the delete fails or older fills are running.
  void retire(PendingRecord record);
  // Deletes the entry unless that is known to be unnecessary. Returns false if the delete failed.
  bool ensure_deleted(const PendingRecord& record);
  // True if a get shows that the entry is absent or up to date, so that a provisional delete need not be repeated.
  bool holds_nothing_older(const PendingRecord& record);
  void commit_late_mutations(int64_t now_ns);
  // Removes expired unknown-put marks, and drops the records of checkpoints whose entries have expired.
  void expire(int64_t now_ns);
  void sweep_if_due(int64_t now_ns);

  const CoherenceConfig& config_;
  const DomainClock& clock_;
  MutationTable& table_;
  CacheTiers& tiers_;
  NegativeCache& negatives_;
  const RunningFills& running_;
  const BackendRegistry& backends_;
  CacheCounters& counters_;

  std::atomic<size_t> pending_count_{0};
  std::atomic<bool> in_child_{false};
  mutable Mutex mutex_;
  CondVar wake_;
  CondVar idle_;
  bool stop_ RAGFS_GUARDED_BY(mutex_) = false;
  bool woken_ RAGFS_GUARDED_BY(mutex_) = false;
  std::deque<PendingRecord> waiting_ RAGFS_GUARDED_BY(mutex_);  // for fills, in watermark order
  std::deque<PendingRecord> retries_ RAGFS_GUARDED_BY(mutex_);
  std::deque<LateMutation> late_ RAGFS_GUARDED_BY(mutex_);
  // Used only by the thread.
  int64_t next_sweep_ns_;
  int64_t next_expiry_ns_;
  std::deque<Checkpoint> checkpoints_;
  Thread thread_;
};

}  // namespace ragfs
