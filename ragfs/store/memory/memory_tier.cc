#include "ragfs/store/memory/memory_tier.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdlib>
#include <cstring>
#include <thread>

#include "ragfs/base/result_macros.h"

namespace ragfs {

namespace {

constexpr uint64_t kMaxExpiryMs = (uint64_t{1} << 40) - 1;
constexpr uint64_t kMinShardPages = 512;  // in smaller shards, eviction would be nearly random, and the index too large
constexpr uint64_t kMinShardObjects = 64;
constexpr uint64_t kMinEntryBytes = 96;    // assumed entry size, to estimate the maximum size of a hash table
constexpr uint64_t kFragmentedShare = 16;  // drain slabs when more than 1/16 of the capacity is fragmented
constexpr uint64_t kBlockShare = 8;        // blocks are evicted first while they exceed 1/8 of the capacity
constexpr size_t kMaxVictims = 8;          // per acquisition of a shard's lock
constexpr size_t kMaxShardsTried = 8;      // in the search for a surplus, or for the objects of one owner
constexpr size_t kMaxScans = 64;           // of one shard

uint32_t pick_shards(const MemoryTierConfig& config) {
  if (config.shards != 0) return config.shards;
  const uint64_t for_cpus = std::bit_ceil(std::max(4U * std::thread::hardware_concurrency(), 4U));
  uint64_t limit = std::max<uint64_t>(config.capacity_bytes / (kMinShardPages * page_bytes()), 1);
  if (config.max_objects != 0) limit = std::min(limit, std::max<uint64_t>(config.max_objects / kMinShardObjects, 1));
  return static_cast<uint32_t>(std::min({for_cpus, std::bit_floor(limit), uint64_t{MemoryTierConfig::kMaxShards}}));
}

void copy_value(Entry* entry, const MemoryTier::Item& item) {
  if (!item.head.empty()) std::memcpy(entry->value(), item.head.data(), item.head.size());
  if (!item.tail.empty()) std::memcpy(entry->value() + item.head.size(), item.tail.data(), item.tail.size());
}

}  // namespace

// --- configuration and construction ---

Result<void> MemoryTierConfig::validate() const {
  if (capacity_bytes < kMinCapacityBytes || capacity_bytes > kMaxCapacityBytes) {
    return fail(ErrorCode::config, fmt::format("capacity_bytes is {}; allowed: {} to {}", capacity_bytes,
                                               kMinCapacityBytes, kMaxCapacityBytes));
  }
  if (max_object_bytes == 0 || max_object_bytes > kMaxObjectBytes) {
    return fail(ErrorCode::config,
                fmt::format("max_object_bytes is {}; allowed: 1 to {}", max_object_bytes, kMaxObjectBytes));
  }
  if (shards > kMaxShards || (shards != 0 && !std::has_single_bit(shards))) {
    return fail(ErrorCode::config,
                fmt::format("shards is {}; allowed: 0 (automatic) or a power of two up to {}", shards, kMaxShards));
  }
  // The index of a shard takes at least two pages. Half of the capacity must remain for objects.
  if (const uint64_t needed_bytes = 4 * page_bytes() * shards; capacity_bytes < needed_bytes) {
    return fail(
        ErrorCode::config,
        fmt::format("shards is {}, which needs at least {} bytes of memory; use 0 (automatic)", shards, needed_bytes));
  }
  if (owner_share_percent < 1 || owner_share_percent > 100) {
    return fail(ErrorCode::config, fmt::format("owner_share_percent is {}; allowed: 1 to 100", owner_share_percent));
  }
  if (clock == nullptr) return fail(ErrorCode::config, "clock is not set");
  return {};
}

Result<std::unique_ptr<MemoryTier>> MemoryTier::create(const MemoryTierConfig& config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  const uint64_t max_object = std::min(config.max_object_bytes, config.capacity_bytes / 8);
  RAGFS_ASSIGN_OR_RETURN(SlabHeap::Ref heap, SlabHeap::create(config.capacity_bytes, max_object + sizeof(Entry)));
  auto tier = std::unique_ptr<MemoryTier>(new MemoryTier(config, std::move(heap)));
  tier->max_object_bytes_ = max_object;
  const uint32_t shards = pick_shards(config);
  size_t index_bytes = tier->shares_.enabled() ? OwnerShare::memory_bytes() : 0;
  for (uint32_t i = 0; i < shards; ++i) {
    // Twice the average, because the shards do not fill evenly.
    RAGFS_ASSIGN_OR_RETURN(EntryTable table, EntryTable::create(2 * config.capacity_bytes / kMinEntryBytes / shards));
    index_bytes += table.memory_bytes();
    tier->shards_.push_back(std::make_unique<MemoryShard>(std::move(table)));
  }
  tier->heap_->charge_external(static_cast<int64_t>(index_bytes));  // counts the tables against the capacity
  tier->index_bytes_ = static_cast<int64_t>(index_bytes);
  return tier;
}

MemoryTier::MemoryTier(const MemoryTierConfig& config, SlabHeap::Ref heap)
    : config_(config),
      start_ns_(config.clock->monotonic_ns()),
      heap_(std::move(heap)),
      shares_(config.owner_share_percent < 100 ? config.owner_of : nullptr,
              config.capacity_bytes / 100 * config.owner_share_percent) {}

MemoryTier::~MemoryTier() { clear(); }

void MemoryTier::set_capacity(uint64_t bytes) noexcept {
  bytes = std::min(bytes, config_.capacity_bytes);
  heap_->set_budget(bytes);
  shares_.set_share(bytes / 100 * config_.owner_share_percent);
}

// --- time: milliseconds since the tier's start, plus 1. An entry stores 40 bits, and 0 means "never". ---

uint64_t MemoryTier::now_ms() const noexcept {
  return static_cast<uint64_t>(config_.clock->monotonic_ns() - start_ns_) / 1'000'000 + 1;
}

uint64_t MemoryTier::expiry_ms(int64_t expires_at_ns) const noexcept {
  if (expires_at_ns == 0) return 0;
  if (expires_at_ns <= start_ns_) return 1;
  return std::min(static_cast<uint64_t>(expires_at_ns - start_ns_) / 1'000'000 + 1, kMaxExpiryMs);
}

bool MemoryTier::is_expired(const Entry* entry) const noexcept {
  return entry->expires_ms() != 0 && entry->expires_ms() <= now_ms();
}

// --- reading ---

std::optional<Bytes> MemoryTier::get(std::string_view key, uint64_t hash) {
  MemoryShard& shard = shard_for(hash);
  Entry* entry = shard.find(key, hash);
  if (entry == nullptr) {
    counters_.add(kMisses);
    return std::nullopt;
  }
  if (is_expired(entry)) {
    if (shard.unlink_exact(entry)) release_unlinked(entry);
    entry->drop_ref();
    counters_.add(kExpired);
    counters_.add(kMisses);
    return std::nullopt;
  }
  entry->count_hit();
  counters_.add(kHits);
  return Bytes::adopt(entry->value(), entry->value_size(), entry);
}

Bytes MemoryTier::get_by_hash(uint64_t hash) noexcept {
  Entry* entry = shard_for(hash).find_by_hash(hash);
  if (entry == nullptr) return {};
  if (is_expired(entry)) {
    entry->drop_ref();
    return {};
  }
  entry->count_hit();
  counters_.add(kHits);
  return Bytes::adopt(entry->value(), entry->value_size(), entry);
}

bool MemoryTier::is_absent(uint64_t hash) noexcept {
  if (!shard_for(hash).is_absent(hash)) return false;
  counters_.add(kMisses);
  return true;
}

std::optional<Bytes> MemoryTier::peek(std::string_view key, uint64_t hash) {
  Entry* entry = shard_for(hash).find(key, hash);
  if (entry == nullptr) return std::nullopt;
  if (is_expired(entry)) {
    entry->drop_ref();
    return std::nullopt;
  }
  return Bytes::adopt(entry->value(), entry->value_size(), entry);
}

// --- writing ---

Result<void> MemoryTier::check(const Item& item) {
  if (item.key.empty() || item.key.size() > Entry::kMaxKeyBytes) {
    return fail(ErrorCode::invalid_argument,
                fmt::format("key length is {} bytes; allowed: 1 to {}", item.key.size(), Entry::kMaxKeyBytes));
  }
  // Check each part first so that the sum cannot overflow.
  const uint64_t limit = max_object_bytes_;
  if (item.head.size() > limit || item.tail.size() > limit ||
      item.key.size() + item.head.size() + item.tail.size() > limit) {
    return reject(item, ErrorCode::too_large);
  }
  return {};
}

Result<void> MemoryTier::reject(const Item& item, ErrorCode code) {
  // An old value must not survive a failed put.
  erase(item.key, item.hash);
  if (code == ErrorCode::too_large) {
    counters_.add(kRejectedTooLarge);
    return fail(code, fmt::format("object of {} + {} + {} bytes exceeds the limit of {}", item.key.size(),
                                  item.head.size(), item.tail.size(), max_object_bytes_));
  }
  counters_.add(kRejectedFull);
  return fail(code, fmt::format("no memory for {} bytes: readers have pinned {} of {}",
                                item.head.size() + item.tail.size(), heap_->detached_bytes(), capacity_bytes()));
}

void* MemoryTier::allocate(size_t bytes, std::string_view key) {
  // The index has grown in a full tier. Reusing the cells of victims would never return that memory.
  if (heap_->resident_bytes() > capacity_bytes()) {
    if (!drain_one_slab()) evict_some(bytes, key);
    heap_->purge_empty();
  }
  void* cell = heap_->allocate(bytes);
  // Freed cells of another size help only once their whole slab is empty. This limit allows for that even if the
  // victims are spread over many slabs. If it is reached, entries that readers pin are keeping the slabs in use.
  const uint64_t max_evicted = 4 * bytes + capacity_bytes() / 4;
  for (uint64_t evicted = 0; cell == nullptr && evicted <= max_evicted;) {
    const bool fragmented = heap_->fragmented_bytes() > capacity_bytes() / kFragmentedShare;
    if (!fragmented || !drain_one_slab()) {
      const size_t freed = evict_some(bytes, key);
      if (freed == 0 && !drain_one_slab()) return heap_->allocate(bytes);
      evicted += freed;
    }
    cell = heap_->allocate(bytes);
  }
  return cell;
}

Entry* MemoryTier::make_entry(const Item& item) {
  const size_t value_bytes = item.head.size() + item.tail.size();
  void* cell = allocate(Entry::bytes_for(item.key.size(), value_bytes), item.key);
  if (cell == nullptr) return nullptr;
  Entry* entry = Entry::initialize(cell, heap_.get(), item.key, item.hash, value_bytes,
                                   expiry_ms(item.options.expires_at_ns), &SlabHeap::release_entry);
  entry->set_state((item.options.preferred ? Entry::kPreferred : 0) |
                   (item.options.prefetched ? Entry::kProbation : 0));
  entry->user_data().store(0, std::memory_order_relaxed);
  copy_value(entry, item);
  return entry;
}

Result<void> MemoryTier::put(const Item& item) {
  RAGFS_RETURN_IF_ERROR(check(item));
  enforce_object_limit(item.key);
  Entry* entry = make_entry(item);
  if (entry == nullptr) return reject(item, ErrorCode::full);
  const size_t bytes = entry->bytes();
  auto done = finish_link(shard_for(item.hash).link(entry), entry, item.key, bytes);
  if (!done) return reject(item, ErrorCode::full);
  heap_->trim();
  return {};
}

Result<MemoryTier::Promotion> MemoryTier::put_unless_changed(const Item& item, const ChangeTracker& changes,
                                                             uint64_t ticket) {
  if (changes.changed_since(item.hash, ticket)) return Promotion::rejected;
  if (item.key.size() + item.head.size() + item.tail.size() > max_object_bytes_) {
    return fail(ErrorCode::too_large, "the object exceeds the memory tier's size limit");
  }
  enforce_object_limit(item.key);
  Entry* entry = make_entry(item);
  if (entry == nullptr) return fail(ErrorCode::full, "readers have pinned too much memory");
  const size_t bytes = entry->bytes();
  MemoryShard& shard = shard_for(item.hash);
  MemoryShard::Linked linked;
  {
    const SpinLockGuard guard(shard.lock());
    // The first check only saves work. This check and the link are atomic with respect to a put or erase of the key.
    if (!changes.changed_since(item.hash, ticket)) linked = shard.link_locked(entry);
  }
  const bool stored = finish_link(linked, entry, item.key, bytes).has_value();
  heap_->trim();
  return stored ? Promotion::stored : Promotion::rejected;
}

Result<void> MemoryTier::finish_link(const MemoryShard::Linked& linked, Entry* entry, std::string_view key,
                                     size_t bytes) {
  if (linked.index_bytes != 0) {
    heap_->charge_external(linked.index_bytes);
    index_bytes_.fetch_add(linked.index_bytes, std::memory_order_relaxed);
  }
  if (!linked.done) {
    entry->drop_ref();
    return fail(ErrorCode::full, "out of memory for the index");
  }
  count_bytes(key, static_cast<int64_t>(bytes));
  if (linked.replaced != nullptr) {
    count_bytes(key, -static_cast<int64_t>(linked.replaced->bytes()));
    heap_->detach(linked.replaced);  // drops the index's reference
    counters_.add(kUpdates);
  } else {
    objects_.fetch_add(1, std::memory_order_relaxed);
    counters_.add(kInserts);
  }
  return {};
}

void MemoryTier::count_bytes(std::string_view key, int64_t bytes) noexcept {
  shares_.add(key, bytes);
  cached_bytes_.fetch_add(bytes, std::memory_order_relaxed);
  if (pool_of(key, static_cast<size_t>(std::abs(bytes))) == EvictionPool::blocks) block_bytes_ += bytes;
}

void MemoryTier::release_unlinked(Entry* entry) noexcept {
  objects_.fetch_sub(1, std::memory_order_relaxed);
  count_bytes(entry->key(), -static_cast<int64_t>(entry->bytes()));
  heap_->detach(entry);
}

bool MemoryTier::erase(std::string_view key, uint64_t hash) {
  Entry* entry = shard_for(hash).unlink(key, hash);
  if (entry == nullptr) return false;
  release_unlinked(entry);
  counters_.add(kErases);
  heap_->trim();
  return true;
}

// --- operations on several objects ---

Result<void> MemoryTier::put_atomic(std::span<const Item> items) {
  Result<void> result;
  if (items.size() > kMaxAtomicItems) {
    result = fail(ErrorCode::too_large, fmt::format("{} items exceed the limit of {}", items.size(), kMaxAtomicItems));
  }
  std::array<Entry*, kMaxAtomicItems> entries{};
  size_t made = 0;
  for (size_t i = 0; i < items.size() && result.has_value(); ++i) {
    const auto same_key = [&](const Item& later) { return later.key == items[i].key; };
    result = check(items[i]);
    if (!result || std::any_of(items.begin() + static_cast<std::ptrdiff_t>(i) + 1, items.end(), same_key)) continue;
    enforce_object_limit(items[i].key);
    entries[made] = make_entry(items[i]);
    if (entries[made] == nullptr) {
      result = reject(items[i], ErrorCode::full);
    } else {
      ++made;
    }
  }
  if (result.has_value()) {
    result = link_all(std::span(entries).first(made));
  } else {
    for (size_t i = 0; i < made; ++i) entries[i]->drop_ref();
  }
  if (!result) {
    for (const Item& item : items) erase(item.key, item.hash);
  }
  return result;
}

// Locks the affected shards in address order, and removes all old values before it inserts the first new one. A reader
// that has seen a new value then finds each other key either new or absent. It retries an absent key under the lock.
Result<void> MemoryTier::link_all(std::span<Entry* const> entries) RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  std::array<MemoryShard*, kMaxAtomicItems> shards{};
  for (size_t i = 0; i < entries.size(); ++i) shards[i] = &shard_for(entries[i]->hash());
  const auto shards_end = shards.begin() + static_cast<std::ptrdiff_t>(entries.size());
  std::sort(shards.begin(), shards_end);
  const auto distinct_end = std::unique(shards.begin(), shards_end);

  std::array<MemoryShard::Linked, kMaxAtomicItems> linked{};
  for (Entry* entry : entries) entry->add_ref();  // the key is used after the link
  for (auto shard = shards.begin(); shard != distinct_end; ++shard) (*shard)->lock().lock();
  for (size_t i = 0; i < entries.size(); ++i) {
    Entry* entry = entries[i];
    Entry* old_entry = shard_for(entry->hash()).unlink_locked(entry->key(), entry->hash());
    linked[i].replaced = old_entry;
    if (old_entry != nullptr) entry->set_frequency(old_entry->frequency());
  }
  for (size_t i = 0; i < entries.size(); ++i) {
    const MemoryShard::Linked now = shard_for(entries[i]->hash()).link_locked(entries[i]);
    linked[i].done = now.done;
    linked[i].index_bytes = now.index_bytes;
  }
  for (auto shard = shards.begin(); shard != distinct_end; ++shard) (*shard)->lock().unlock();

  Result<void> result;
  for (size_t i = 0; i < entries.size(); ++i) {
    const bool lost_old = !linked[i].done && linked[i].replaced != nullptr;
    if (lost_old) release_unlinked(linked[i].replaced);
    if (auto done = finish_link(linked[i], entries[i], entries[i]->key(), entries[i]->bytes()); !done) result = done;
    entries[i]->drop_ref();
  }
  return result;
}

// drain_one_slab() may have replaced `entry` with a copy since it was collected, even though it is pinned. If the
// unlink fails, check the key's current entry.
bool MemoryTier::erase_if_matches(MemoryShard& shard, Entry* entry, const ErasePredicate& predicate) {
  bool erased = false;
  while (entry != nullptr && !erased && predicate(entry->key(), entry->value_view())) {
    erased = shard.unlink_exact(entry);
    if (erased) release_unlinked(entry);
    Entry* const current = erased ? nullptr : shard.find(entry->key(), entry->hash());
    entry->drop_ref();
    entry = current;
  }
  if (entry != nullptr) entry->drop_ref();
  return erased;
}

Result<uint64_t> MemoryTier::erase_if(const ErasePredicate& predicate, Deadline deadline) {
  uint64_t erased = 0;
  std::vector<Entry*> pinned;
  for (const auto& shard : shards_) {
    size_t bucket = 0;
    while (shard->collect(bucket, pinned)) {
      for (Entry* entry : pinned) erased += erase_if_matches(*shard, entry, predicate) ? 1 : 0;
      pinned.clear();
      if (deadline.expired()) {
        counters_.add(kErases, erased);
        return fail(ErrorCode::timeout, fmt::format("the sweep timed out after erasing {} objects", erased));
      }
    }
  }
  counters_.add(kErases, erased);
  heap_->trim();
  return erased;
}

EvictedObject MemoryTier::describe(const Entry& entry) const noexcept {
  const auto expires_ms = static_cast<int64_t>(entry.expires_ms());
  return {.key = entry.key(),
          .hash = entry.hash(),
          .value = entry.value_view(),
          .expires_at_ns = expires_ms == 0 ? 0 : start_ns_ + expires_ms * 1'000'000,
          .preferred = entry.has(Entry::kPreferred)};
}

void MemoryTier::visit(const std::function<bool(const EvictedObject&)>& visit) {
  std::vector<Entry*> pinned;
  bool keep_going = true;
  for (const auto& shard : shards_) {
    size_t bucket = 0;
    while (keep_going && shard->collect(bucket, pinned)) {
      for (Entry* entry : pinned) {
        if (keep_going && !is_expired(entry)) keep_going = visit(describe(*entry));
        entry->drop_ref();
      }
      pinned.clear();
    }
  }
}

void MemoryTier::visit_one(std::string_view key, uint64_t hash,
                           const std::function<void(const EvictedObject&)>& visit) {
  Entry* entry = shard_for(hash).find(key, hash);
  if (entry == nullptr) return;
  if (!is_expired(entry)) visit(describe(*entry));
  entry->drop_ref();
}

void MemoryTier::clear() {
  const auto all = [](std::string_view, std::string_view) { return true; };
  (void)erase_if(all, Deadline::never());  // fails only on timeout
  heap_->purge_empty();
}

// --- eviction and defragmentation ---

size_t MemoryTier::take_victims(EvictionPool pool, const EvictionScope& scope, uint64_t want_bytes,
                                std::span<Entry*> victims) {
  const uint64_t now = now_ms();
  const auto next_shard = [&] { return next_victim_.fetch_add(1, std::memory_order_relaxed); };
  const auto evict = [&](uint64_t shard, S3Fifo::Effort effort) {
    return shards_[shard & (shards_.size() - 1)]->evict(pool, now, want_bytes, effort, scope, victims);
  };
  // The shards receive new objects unevenly. Shrinking a main queue can evict a used entry, so first look for a
  // surplus.
  size_t count = 0;
  for (size_t tries = 0; count == 0 && tries < std::min(shards_.size(), kMaxShardsTried); ++tries) {
    count = evict(next_shard(), S3Fifo::Effort::surplus);
  }
  // A scan that finds no victim moves pinned entries, and those of other owners, to the head of the main queue. The
  // next scans start behind them, so the amortized cost per put is small.
  const size_t max_shards = scope.key.empty() ? shards_.size() : kMaxShardsTried;
  // An owner may have no blocks at all. Each of its puts then repeats this search in vain, so it must be short.
  const size_t max_scans = pool == EvictionPool::blocks && !scope.key.empty() ? 2 : kMaxScans;
  for (size_t tries = 0; count == 0 && tries < max_shards; ++tries) {
    const uint64_t shard = next_shard();
    for (size_t scans = 0; count == 0 && scans < max_scans; ++scans) {
      count = evict(shard, scans < max_scans / 2 ? S3Fifo::Effort::main : S3Fifo::Effort::any);
    }
  }
  return count;
}

size_t MemoryTier::evict_some(uint64_t want_bytes, std::string_view key) {
  // Taken before the victims are unlinked, so that the sink can discard a victim whose key is put or erased meanwhile.
  const uint64_t ticket = config_.sink == nullptr ? 0 : config_.sink->before_eviction();
  std::array<Entry*, kMaxVictims> victims;
  const auto take = [&](const EvictionScope& scope) {
    const auto from = [&](EvictionPool pool) { return take_victims(pool, scope, want_bytes, victims); };
    if (block_bytes_ > static_cast<int64_t>(capacity_bytes() / kBlockShare)) {
      const size_t taken = from(EvictionPool::blocks);
      // If readers have pinned all blocks, a further block is rejected.
      return taken != 0 || pool_of(key, want_bytes) == EvictionPool::blocks ? taken : from(EvictionPool::general);
    }
    const size_t taken = from(EvictionPool::general);
    return taken != 0 || block_bytes_ == 0 ? taken : from(EvictionPool::blocks);
  };
  size_t count = 0;
  if (shares_.exceeds_share(key)) {
    count = take({shares_, key});
    counters_.add(kShareEvictions, count);
  }
  // Also the fallback if the bounded search found none of the owner's objects.
  if (count == 0) count = take({shares_, {}});
  size_t bytes = 0;
  for (Entry* victim : std::span(victims).first(count)) {
    bytes += victim->bytes();
    const bool is_useful = !is_expired(victim) && !victim->has(Entry::kProbation);
    if (config_.sink != nullptr && is_useful) config_.sink->evicted(describe(*victim), ticket);
    release_unlinked(victim);
  }
  counters_.add(kEvictions, count);
  return bytes;
}

void MemoryTier::enforce_object_limit(std::string_view key) {
  if (config_.max_objects == 0) return;
  const auto limit = static_cast<int64_t>(config_.max_objects);
  while (objects_.load(std::memory_order_relaxed) >= limit && evict_some(1, key) != 0) {
  }
}

bool MemoryTier::drain_one_slab() {
  if (heap_->fragmented_bytes() < drain_retry_threshold_.load(std::memory_order_relaxed)) return false;
  if (draining_.exchange(true, std::memory_order_acquire)) return false;
  bool emptied = false;
  if (const auto drain = heap_->begin_drain(); drain.has_value()) {
    for (uint32_t i = 0; i < drain->cells; ++i) {
      auto* entry = reinterpret_cast<Entry*>(drain->first_cell + i * drain->cell_bytes);
      if (!entry->try_add_ref()) continue;  // a free cell
      // An entry that is not indexed is still being filled by a put, or is held only by readers.
      if ((entry->state() & Entry::kIndexed) != 0) relocate_entry(entry);
      entry->drop_ref();
    }
    emptied = heap_->end_drain(*drain);
  }
  // If readers pin part of the slab, or no slab qualified, wait for more fragmentation before trying again.
  drain_retry_threshold_ = emptied ? 0 : heap_->fragmented_bytes() + heap_->slab_bytes();
  draining_.store(false, std::memory_order_release);
  return emptied;
}

void MemoryTier::relocate_entry(Entry* entry) {
  void* cell = heap_->allocate(entry->bytes());
  if (cell == nullptr) return;
  Entry* copy = Entry::initialize(cell, heap_.get(), entry->key(), entry->hash(), entry->value_size(),
                                  entry->expires_ms(), &SlabHeap::release_entry);
  std::memcpy(copy->value(), entry->value(), entry->value_size());
  copy->user_data().store(entry->user_data().load(std::memory_order_relaxed), std::memory_order_relaxed);
  if (!shard_for(entry->hash()).relocate(entry, copy)) {
    copy->drop_ref();
    return;
  }
  heap_->detach(entry);
  counters_.add(kRelocations);
}

// --- statistics ---

MemoryTierStats MemoryTier::stats() const {
  MemoryTierStats stats;
  stats.hits = counters_.read(kHits);
  stats.misses = counters_.read(kMisses);
  stats.expired = counters_.read(kExpired);
  stats.inserts = counters_.read(kInserts);
  stats.updates = counters_.read(kUpdates);
  stats.erases = counters_.read(kErases);
  stats.evictions = counters_.read(kEvictions);
  stats.share_evictions = counters_.read(kShareEvictions);
  stats.rejected_too_large = counters_.read(kRejectedTooLarge);
  stats.rejected_full = counters_.read(kRejectedFull);
  stats.relocations = counters_.read(kRelocations);
  stats.objects = static_cast<uint64_t>(std::max<int64_t>(objects_.load(std::memory_order_relaxed), 0));
  stats.capacity_bytes = capacity_bytes();
  stats.resident_bytes = heap_->resident_bytes();
  stats.cached_bytes = static_cast<uint64_t>(std::max<int64_t>(cached_bytes_.load(std::memory_order_relaxed), 0));
  stats.index_bytes = static_cast<uint64_t>(index_bytes_.load(std::memory_order_relaxed));
  stats.detached_bytes = heap_->detached_bytes();
  return stats;
}

}  // namespace ragfs
