// MemoryTier: an in-process cache of byte strings with a hard memory limit.
//
// The embedded provider and the near cache use it. A hit costs one table probe and one reference count increment, with
// no lock, copy or system call. Eviction (s3_fifo.h) is resistant to scans and loops. The limit covers the
// tables, fragmentation, and objects that readers still hold (slab_heap.h). Any object may be evicted at any time.
//
// Callers pass each key together with a well-mixed 64-bit hash of it.
//
// Thread-safety: all methods may be called from any thread. Returned Bytes may outlive the tier.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "ragfs/base/striped_counters.h"
#include "ragfs/bytes.h"
#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/store/index/change_tracker.h"
#include "ragfs/store/memory/eviction_sink.h"
#include "ragfs/store/memory/memory_shard.h"
#include "ragfs/store/memory/owner_share.h"
#include "ragfs/store/memory/slab_heap.h"

namespace ragfs {

struct MemoryTierConfig {
  static constexpr uint64_t kMinCapacityBytes = uint64_t{1} << 20;
  static constexpr uint64_t kMaxCapacityBytes = uint64_t{512} << 30;
  static constexpr uint64_t kMaxObjectBytes = uint64_t{1} << 30;
  static constexpr uint32_t kMaxShards = 256;

  uint64_t capacity_bytes = uint64_t{256} << 20;   // resident memory, tables included; 1 MiB to 512 GiB
  uint64_t max_objects = 0;                        // 0 = limited only by capacity_bytes
  uint64_t max_object_bytes = uint64_t{16} << 20;  // key plus value; up to 1 GiB, capped at capacity_bytes / 8
  uint32_t shards = 0;                             // a power of two up to 256; 0 = automatic
  const Clock* clock = &Clock::system();           // for expiry; must outlive the tier
  EvictionSink* sink = nullptr;                    // receives evicted objects; must outlive the tier
  OwnerOf owner_of = nullptr;                      // maps a key to its tenant; nullptr disables shares
  uint32_t owner_share_percent = 100;              // 1 to 100; see owner_share.h

  // Errors: config; the message names the field, its value and the allowed range.
  Result<void> validate() const;
};

struct MemoryTierStats {
  uint64_t hits = 0;
  uint64_t misses = 0;   // includes `expired`
  uint64_t expired = 0;  // misses that found an expired object
  uint64_t inserts = 0;  // puts of absent keys
  uint64_t updates = 0;  // puts of existing keys
  uint64_t erases = 0;   // erases of existing keys
  uint64_t evictions = 0;
  uint64_t share_evictions = 0;  // evictions of an owner's own objects because it exceeded its share
  uint64_t rejected_too_large = 0;
  uint64_t rejected_full = 0;  // puts that failed because readers had pinned too much memory
  uint64_t relocations = 0;    // entries moved to free a slab
  uint64_t objects = 0;
  uint64_t capacity_bytes = 0;
  uint64_t resident_bytes = 0;  // all memory; exceeds the capacity only by index growth
  uint64_t cached_bytes = 0;    // the part of resident_bytes in the objects, with their keys and headers
  uint64_t index_bytes = 0;     // the part of resident_bytes in hash tables and ghost tables (s3_fifo.h)
  uint64_t detached_bytes = 0;  // the part in removed or replaced objects that readers still hold
};

class MemoryTier {
 public:
  struct PutOptions {
    int64_t expires_at_ns = 0;  // monotonic time, 1 ms resolution; not extended by hits; 0 = never
    bool preferred = false;     // evicted later than other objects
    bool prefetched = false;    // evicted early unless it gets a hit (probation; see s3_fifo.h)
  };
  // The views need to be valid only during the call. The value is `head` followed by `tail`.
  struct Item {
    std::string_view key;
    uint64_t hash = 0;
    std::string_view head;
    std::string_view tail;
    PutOptions options = {};
  };

  // Errors: config (see validate()), full (out of address space or memory).
  static Result<std::unique_ptr<MemoryTier>> create(const MemoryTierConfig& config);
  ~MemoryTier();
  MemoryTier(const MemoryTier&) = delete;
  MemoryTier& operator=(const MemoryTier&) = delete;

  // Returns nullopt for a miss. The value stays valid, and counts against the capacity, until its last Bytes is gone.
  std::optional<Bytes> get(std::string_view key, uint64_t hash);
  // Looks up by hash alone, without comparing keys. Returns an empty Bytes if nothing is found. Counts only hits.
  // Hashes can collide, so the caller must verify the object.
  Bytes get_by_hash(uint64_t hash) noexcept;
  // True only if get() would miss for every key with this hash. A true result counts as a miss.
  bool is_absent(uint64_t hash) noexcept;
  // Prefetches the memory that get() reads first. Useful a few hundred nanoseconds in advance, as in a batch.
  void prefetch(uint64_t hash) const noexcept { shard_for(hash).prefetch(hash); }
  // Like get(), but does not affect eviction or statistics.
  std::optional<Bytes> peek(std::string_view key, uint64_t hash);
  // A cheap lock-free hint that is occasionally wrong in either direction. Does not affect eviction or statistics.
  bool may_hold(uint64_t hash) const noexcept { return shard_for(hash).may_hold(hash); }
  // True if get() would hit. Does not affect eviction or statistics.
  bool contains(std::string_view key, uint64_t hash) { return peek(key, hash).has_value(); }
  // Inserts or overwrites. After a failure the key is absent, so an old value never survives a put.
  // Errors: invalid_argument (key empty or over 255 bytes), too_large, full (readers have pinned too much memory).
  Result<void> put(const Item& item);
  enum class Promotion : uint8_t { stored, rejected };
  // Stores a value from another tier unless its key has changed since `ticket` (change_tracker.h).
  // Errors: as for put(), but an existing value is kept.
  Result<Promotion> put_unless_changed(const Item& item, const ChangeTracker& changes, uint64_t ticket);
  // Stores all items or none. A reader that has seen one new value never sees an old value of the other keys. If a key
  // appears twice, the later value wins. After a failure all the keys are absent.
  // Errors: as for put(); also too_large for more than kMaxAtomicItems items.
  static constexpr size_t kMaxAtomicItems = 8;
  Result<void> put_atomic(std::span<const Item> items);
  // Returns true if the key was present, even if expired.
  bool erase(std::string_view key, uint64_t hash);
  using ErasePredicate = std::function<bool(std::string_view key, std::string_view value)>;
  // Erases the objects that match `predicate`, and returns their number. `predicate` runs with no lock held.
  // Objects that are put during the call may be skipped. Errors: timeout (some objects may have been erased).
  Result<uint64_t> erase_if(const ErasePredicate& predicate, Deadline deadline);
  // Calls `visit` for each object, with no lock held, until it returns false. Objects that are put or erased during the
  // call may be skipped.
  void visit(const std::function<bool(const EvictedObject&)>& visit);
  // Calls `visit` for the key's object, if present, with no lock held. Does not affect eviction or statistics.
  void visit_one(std::string_view key, uint64_t hash, const std::function<void(const EvictedObject&)>& visit);
  // Erases everything and frees all memory except the objects that readers still hold.
  void clear();

  // Uses only `bytes` of the configured capacity, or again all of it. Later puts evict whatever exceeds the new limit.
  void set_capacity(uint64_t bytes) noexcept;
  uint64_t capacity_bytes() const noexcept { return heap_->budget_bytes(); }
  // The largest key plus value that put() accepts.
  uint64_t max_object_bytes() const noexcept { return max_object_bytes_; }
  MemoryTierStats stats() const;

 private:
  // Indexes into counters_; MemoryTierStats explains them.
  enum Counter : uint8_t {
    kHits,
    kMisses,
    kExpired,
    kInserts,
    kUpdates,
    kErases,
    kEvictions,
    kShareEvictions,
    kRejectedTooLarge,
    kRejectedFull,
    kRelocations,
    kCounterCount
  };

  MemoryTier(const MemoryTierConfig& config, SlabHeap::Ref heap);

  MemoryShard& shard_for(uint64_t hash) const noexcept { return *shards_[hash >> 56 & (shards_.size() - 1)]; }
  uint64_t now_ms() const noexcept;
  uint64_t expiry_ms(int64_t expires_at_ns) const noexcept;
  bool is_expired(const Entry* entry) const noexcept;

  // An Entry (entry.h) is the stored form of one object. The index is the set of the shards' hash tables.
  EvictedObject describe(const Entry& entry) const noexcept;
  // Validates the sizes of the key and the value. Calls reject() for an object that is too large.
  Result<void> check(const Item& item);
  // Returns an initialized entry with one reference, or nullptr if no memory could be freed.
  Entry* make_entry(const Item& item);
  // Allocates a cell for `key`, evicting and defragmenting as needed. Returns nullptr if that frees too little memory.
  void* allocate(size_t bytes, std::string_view key);
  // Updates the accounting after a link (an insertion into a shard) and releases the replaced entry. After a successful
  // link it must not access `entry`, which another thread may already have evicted.
  Result<void> finish_link(const MemoryShard::Linked& linked, Entry* entry, std::string_view key, size_t bytes);
  // Erases the entry's key if `predicate` matches it. Consumes the caller's reference.
  bool erase_if_matches(MemoryShard& shard, Entry* entry, const ErasePredicate& predicate);
  // Updates the accounting for an entry that was removed from the index, and drops the index's reference.
  void release_unlinked(Entry* entry) noexcept;
  // Fails a put with too_large or full: erases the key's old value, counts the rejection and returns the error.
  Result<void> reject(const Item& item, ErrorCode code);
  // Removes up to about `want_bytes` of entries from the next shard that yields any. Returns their number.
  size_t take_victims(EvictionPool pool, const EvictionScope& scope, uint64_t want_bytes, std::span<Entry*> victims);
  // Adds an entry to the totals of its owner and its pool, or subtracts it if `bytes` is negative.
  void count_bytes(std::string_view key, int64_t bytes) noexcept;
  // Evicts up to about `want_bytes` to make space for `key`. Returns the bytes freed, or 0 if nothing can be evicted.
  size_t evict_some(uint64_t want_bytes, std::string_view key);
  void enforce_object_limit(std::string_view key);
  // Defragments: moves the entries out of a sparsely used slab (a block of equal cells). Returns true if it is empty.
  bool drain_one_slab();
  void relocate_entry(Entry* entry);
  // For put_atomic(): locks the shards of all entries, removes all old values, and only then inserts the new ones.
  Result<void> link_all(std::span<Entry* const> entries);

  const MemoryTierConfig config_;
  const int64_t start_ns_;
  const SlabHeap::Ref heap_;
  uint64_t max_object_bytes_ = 0;
  std::vector<std::unique_ptr<MemoryShard>> shards_;
  StripedCounters<kCounterCount> counters_;
  OwnerShare shares_;
  alignas(64) std::atomic<int64_t> objects_{0};  // briefly negative if an erase is counted before its put
  std::atomic<int64_t> cached_bytes_{0};         // likewise
  std::atomic<int64_t> block_bytes_{0};          // of EvictionPool::blocks
  std::atomic<uint64_t> next_victim_{0};
  std::atomic<int64_t> index_bytes_{0};
  std::atomic<bool> draining_{false};             // a thread is in drain_one_slab(); unrelated to draining a disk
  std::atomic<size_t> drain_retry_threshold_{0};  // fragmented bytes needed to retry a failed drain_one_slab()
};

}  // namespace ragfs
