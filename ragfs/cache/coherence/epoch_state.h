// EpochState: the current epoch and its transitions (docs/design.md 3.6).
//
// Every entry carries the epoch in which it was stored, so a new epoch invalidates all entries at once. Active epochs
// are odd. Between leave() and begin() the epoch is even and the cache is bypassed: reads and mutations use only the
// backends. An EpochSource chooses the next epoch; without one, it is random.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/cache/cache_counters.h"
#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/coherence/epoch_source.h"
#include "ragfs/cache/coherence/mutation_table.h"
#include "ragfs/cache/negative_cache.h"

namespace ragfs {

class EpochState {
 public:
  // `source` may be nullptr. Without `first`, the first epoch is random.
  EpochState(EpochSource* source, std::optional<uint64_t> first, CacheTiers& tiers, MutationTable& table,
             NegativeCache& negatives, CacheCounters& counters);

  static bool is_active(uint64_t epoch) { return (epoch & 1) != 0; }
  uint64_t current() const { return epoch_.load(std::memory_order_acquire); }
  bool is_bypassed() const { return !is_active(current()); }

  // Invalidates every entry. With an EpochSource, the cache is bypassed until the source supplies the next epoch, which
  // may be after this call returns. Without a source, a random epoch begins immediately.
  void renew();
  // Stops serving and storing entries until begin().
  void leave();
  uint64_t leave_count() const { return leave_count_.load(std::memory_order_seq_cst); }
  // Activates `epoch` for this incarnation of the provider. Does nothing and returns false if leave() was called after
  // the caller read `leave_count`.
  bool begin(uint64_t epoch, uint64_t leave_count, const std::string& incarnation);

  // Leaves the epoch permanently in a child of fork(). Takes no lock.
  void leave_in_child() noexcept;
  bool in_child() const { return in_child_.load(std::memory_order_relaxed); }

 private:
  // Makes `next` current, and drops the records and negative entries of the previous epoch.
  void switch_to(uint64_t next) RAGFS_REQUIRES(mutex_);

  EpochSource* const source_;
  CacheTiers& tiers_;
  MutationTable& table_;
  NegativeCache& negatives_;
  CacheCounters& counters_;
  std::atomic<uint64_t> epoch_;
  std::atomic<uint64_t> leave_count_{0};
  std::atomic<bool> in_child_{false};
  Mutex mutex_;  // serializes transitions
};

}  // namespace ragfs
