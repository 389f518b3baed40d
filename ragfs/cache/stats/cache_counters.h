// CacheCounters: the event counters of the cache. Each mount and each CacheCore has one instance. A mount counts the
// events up to and including kLastMountCounter, in the order of the enum. The CacheCore counts the later ones.
//
// The names follow the cache RFC; /metrics adds the prefix "ragfs_cache_" (docs/reference/metrics.md).
// Thread-safety: all methods may be called from any thread. add() is one uncontended atomic addition.
#pragma once

#include <array>
#include <string_view>

#include "ragfs/base/striped_counters.h"

namespace ragfs {

enum class CacheCounter : uint8_t {
  file_hit,
  file_miss,
  directory_hit,
  directory_miss,
  stat_hit,
  stat_miss,
  negative_hit,
  bytes_from_cache,
  bytes_from_backend,
  prefetch_triggered,  // accesses, such as reads or listings, that started a prefetch
  prefetch_filled,     // entries that were prefetched
  prefetch_hit,        // prefetched entries that were then read
  prefetch_hit_bytes,  // the part of bytes_from_cache that those first reads returned
  prefetch_waste,      // prefetched entries that were evicted or changed before any read, or unread for too long
  prefetch_dropped,    // prefetch tasks dropped because of a full queue, an exhausted byte budget or a shutdown
  prefetch_cooldown,   // prefetches skipped because the same access had started one shortly before
  prefetch_throttled,  // prefetches skipped because the read rate was high
  prefetch_low_yield,  // prefetches skipped because earlier prefetches of the same kind were rarely read
  prefetch_failed,     // backend reads that failed during a prefetch
  scan_requests,       // listing requests that scans have sent
  background_check,    // entries that were compared with the backend after they had been served
  content_check,       // calls that asked the backend because of `content_revalidate_ms`, and found no change
  early_check,         // checks that were sent before the request asked for their files
  early_check_used,    // those of them that a call of the request has then used
  outside_change,      // changes by other programs that were found in an exclusive mount
  bypass,              // calls that skipped the cache: by policy, on request, or because the cache is off
  stale_record,        // entries rejected because the log has a later commit of their own path
  stale_generation,    // entries rejected because the log has a later commit of a subtree that contains them
  stale_epoch,         // entries that the log could not prove current, such as those of an earlier run
  expired,             // entries past their expiry time
  mutation_running,    // entries rejected because a mutation was running
  damaged,             // entries dropped because they were corrupt or belonged to another path
  fill,                // entries stored after a miss
  // Fills that stored nothing, because a mutation that affects the entry has overlapped the fill.
  inflight_fill_aborted_by_mutation,
  fill_failed,    // fills that the provider did not store
  set,            // entries that a write has stored in the provider (write-through)
  set_failed,     // entries that a write has failed to store in the provider
  invalidation,   // entries invalidated by mutations
  delete_,        // deletes of entries that the provider completed at the first attempt
  delete_failed,  // deletes of entries that failed, and were queued for a retry
  // Commits of mutations of a whole subtree. The name comes from OpenViking's RFC for a distributed cache, which
  // increments a "generation" number for such a mutation.
  subtree_generation_bump,
  subtree_generation_bump_failed,
  new_epoch,
  revalidated,        // entries whose version the backend confirmed
  revalidate_failed,  // entries whose version differed or was unknown
  // Reads that could not share another caller's backend read (single-flight), and timed out while they waited for one
  // of the `max_direct_reads` places for such reads.
  direct_read_timeout,
  // Failed deletes that did not fit in the InvalidationWorker's retry queue. Their entries stay in the provider, but
  // are not served, because lookups validate every entry.
  retry_queue_overflow,
  // Mutations that changed the backend but returned ErrorCode::cache_not_updated, because the cache could not be
  // updated and is configured to report that (strict mode).
  cache_not_updated,
};
inline constexpr size_t kCacheCounterCount = static_cast<size_t>(CacheCounter::cache_not_updated) + 1;
inline constexpr CacheCounter kLastMountCounter = CacheCounter::bypass;

// The names of the counters, in the order of the enum CacheCounter.
inline constexpr std::array<std::string_view, kCacheCounterCount> kCacheCounterNames = {
    "file_hit",
    "file_miss",
    "directory_hit",
    "directory_miss",
    "stat_hit",
    "stat_miss",
    "negative_hit",
    "bytes_from_cache",
    "bytes_from_backend",
    "prefetch_triggered",
    "prefetch_filled",
    "prefetch_hit",
    "prefetch_hit_bytes",
    "prefetch_waste",
    "prefetch_dropped",
    "prefetch_cooldown",
    "prefetch_throttled",
    "prefetch_low_yield",
    "prefetch_failed",
    "scan_requests",
    "background_check",
    "content_check",
    "early_check",
    "early_check_used",
    "outside_change",
    "bypass",
    "stale_record",
    "stale_generation",
    "stale_epoch",
    "expired",
    "mutation_running",
    "damaged",
    "fill",
    "inflight_fill_aborted_by_mutation",
    "fill_failed",
    "set",
    "set_failed",
    "invalidation",
    "delete",
    "delete_failed",
    "subtree_generation_bump",
    "subtree_generation_bump_failed",
    "new_epoch",
    "revalidated",
    "revalidate_failed",
    "direct_read_timeout",
    "retry_queue_overflow",
    "cache_not_updated"};

class CacheCounters {
 public:
  void add(CacheCounter counter, uint64_t by = 1) noexcept { counters_.add(static_cast<size_t>(counter), by); }
  uint64_t read(CacheCounter counter) const noexcept { return counters_.read(static_cast<size_t>(counter)); }

 private:
  StripedCounters<kCacheCounterCount> counters_;
};

}  // namespace ragfs
