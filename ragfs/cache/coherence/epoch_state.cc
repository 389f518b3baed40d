#include "ragfs/cache/coherence/epoch_state.h"

#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"

namespace ragfs {
namespace {

constexpr uint64_t kFirstBypassedEpoch = 2;  // even, so not active

}  // namespace

EpochState::EpochState(EpochSource* source, std::optional<uint64_t> first, CacheTiers& tiers, MutationTable& table,
                       NegativeCache& negatives, CacheCounters& counters)
    : source_(source),
      tiers_(tiers),
      table_(table),
      negatives_(negatives),
      counters_(counters),
      epoch_(first.value_or(random_u64() | 1)) {}

void EpochState::renew() {
  if (source_ != nullptr) {
    leave();
    const uint64_t count = leave_count();
    const uint64_t next = source_->next_epoch();
    // 0 means that the next epoch needs I/O; the source then calls begin() later. If begin() fails, another thread has
    // called leave() meanwhile, and the cache stays bypassed until the begin() that follows that call.
    if (next != 0) (void)begin(next, count, tiers_.provider().incarnation());
    return;
  }
  counters_.add(CacheCounter::new_epoch);
  uint64_t next = random_u64() | 1;
  {
    MutexLock lock(mutex_);
    while (next == current()) next = random_u64() | 1;
    switch_to(next);
  }
  tiers_.clear_near();
}

void EpochState::leave() {
  {
    MutexLock lock(mutex_);
    const uint64_t count = leave_count_.fetch_add(1, std::memory_order_seq_cst) + 1;
    tiers_.detach();
    // Each bypassed period has its own number, so that flights and negative entries do not outlive it.
    switch_to(kFirstBypassedEpoch + 2 * count);
  }
  // Only frees memory, because validation rejects the old entries. It scans the near cache, so it runs unlocked.
  tiers_.clear_near();
}

bool EpochState::begin(uint64_t epoch, uint64_t leave_count, const std::string& incarnation) {
  MutexLock lock(mutex_);
  if (leave_count_.load(std::memory_order_seq_cst) != leave_count || in_child()) return false;
  counters_.add(CacheCounter::new_epoch);
  // Switch first, so that the tiers accept calls only while the epoch is active. leave() uses the reverse order.
  switch_to(epoch);
  tiers_.attach(incarnation);
  return true;
}

void EpochState::leave_in_child() noexcept {
  in_child_.store(true);
  leave_count_.fetch_add(1);
  epoch_.store(kFirstBypassedEpoch);
  tiers_.detach();
}

// Drops only the records that predate the switch: fills and mutations of the new epoch may already be running.
void EpochState::switch_to(uint64_t next) {
  const uint64_t through = table_.clock();  // the last sequence number issued before the switch
  epoch_.store(next, std::memory_order_seq_cst);
  RAGFS_PAUSE_POINT("epoch.before_reset");
  table_.reset(through, next);
  negatives_.clear();
}

}  // namespace ragfs
