// Entry::kIndexed is set while an entry is in table_ and fifo_. Lookups do not read it. MemoryTier reads it without the
// lock when it empties a slab, to select the entries to move; relocate() then checks the index under the lock.
//
// S3Fifo finds an entry's queue from its state bits, so a removal clears the state only after the call to fifo_. Under
// the lock, table_ and fifo_ may be updated in either order, because lock-free readers use only table_.
#include "ragfs/store/memory/memory_shard.h"

namespace ragfs {

namespace {
constexpr size_t kMaxCollected = 64;  // entries pinned per collect() call
constexpr size_t kMaxBuckets = 64;    // buckets scanned per collect() call
}  // namespace

// The key of a block ends in "-INDEX" (docs/internals/formats.md). The short last block of a file is harmless.
EvictionPool pool_of(std::string_view key, size_t entry_bytes) noexcept {
  constexpr size_t kMinBlockBytes = 16 << 10;
  const bool is_block = entry_bytes >= kMinBlockBytes && key.find('-', key.rfind(':')) != std::string_view::npos;
  return is_block ? EvictionPool::blocks : EvictionPool::general;
}

S3Fifo& MemoryShard::fifo_of(const Entry* entry) {
  return pool_of(entry->key(), entry->bytes()) == EvictionPool::blocks ? block_fifo_ : fifo_;
}

Entry* MemoryShard::find_locked(std::string_view key, uint64_t hash) {
  const SpinLockGuard guard(lock_);
  Entry* entry = table_.find(key, hash);
  if (entry != nullptr) entry->add_ref();
  return entry;
}

MemoryShard::Linked MemoryShard::link(Entry* entry) {
  table_.prefetch(entry->hash());
  const SpinLockGuard guard(lock_);
  return link_locked(entry);
}

MemoryShard::Linked MemoryShard::link_locked(Entry* entry) {
  Linked result;
  result.replaced = table_.find(entry->key(), entry->hash());
  // Keeps kPreferred and kProbation, which the caller sets from the options of the put.
  entry->set_state(entry->state() | Entry::kIndexed);
  if (result.replaced != nullptr) {
    table_.replace(result.replaced, entry);
    if (&fifo_of(entry) == &fifo_of(result.replaced)) {
      fifo_of(entry).renew(result.replaced, entry);  // the new entry joins the head of a queue
    } else {
      fifo_of(result.replaced).remove(result.replaced);
      fifo_of(entry).insert(entry);
    }
    result.replaced->set_state(0);
    result.done = true;
    return result;
  }
  result.done = table_.insert(entry);
  if (result.done) {
    fifo_of(entry).insert(entry);
  } else {
    entry->set_state(0);
  }
  const size_t memory_bytes = table_.memory_bytes() + fifo_.ghost_memory_bytes() + block_fifo_.ghost_memory_bytes();
  result.index_bytes = static_cast<int64_t>(memory_bytes) - static_cast<int64_t>(reported_bytes_);
  reported_bytes_ = memory_bytes;
  return result;
}

Entry* MemoryShard::unlink(std::string_view key, uint64_t hash) {
  const SpinLockGuard guard(lock_);
  return unlink_locked(key, hash);
}

Entry* MemoryShard::unlink_locked(std::string_view key, uint64_t hash) {
  Entry* entry = table_.find(key, hash);
  if (entry == nullptr) return nullptr;
  table_.remove(entry);
  fifo_of(entry).remove(entry);
  entry->set_state(0);
  return entry;
}

bool MemoryShard::unlink_exact(Entry* entry) {
  const SpinLockGuard guard(lock_);
  if (!table_.remove(entry)) return false;
  fifo_of(entry).remove(entry);
  entry->set_state(0);
  return true;
}

bool MemoryShard::relocate(Entry* from, Entry* to) {
  const SpinLockGuard guard(lock_);
  if (!table_.contains(from)) return false;
  fifo_of(from).replace(from, to);  // `to` takes over the queue position and the state, including kIndexed
  table_.replace(from, to);
  from->set_state(0);
  return true;
}

size_t MemoryShard::evict(EvictionPool pool, uint64_t now_ms, uint64_t want_bytes, S3Fifo::Effort effort,
                          const EvictionScope& scope, std::span<Entry*> out) {
  const SpinLockGuard guard(lock_);
  S3Fifo& fifo = pool == EvictionPool::blocks ? block_fifo_ : fifo_;
  if (fifo.size() == 0) return 0;
  size_t count = 0;
  for (uint64_t bytes = 0; count < out.size() && bytes < want_bytes; bytes += out[count++]->bytes()) {
    Entry* victim = fifo.evict(now_ms, effort, scope);
    if (victim == nullptr) break;
    table_.remove(victim);
    victim->set_state(victim->state() & ~Entry::kIndexed);  // the other bits decide whether it is written to disk
    out[count] = victim;
  }
  return count;
}

bool MemoryShard::collect(size_t& bucket, std::vector<Entry*>& out) {
  const SpinLockGuard guard(lock_);
  const size_t buckets = table_.bucket_count();
  for (size_t scanned = 0; bucket < buckets && scanned < kMaxBuckets && out.size() < kMaxCollected; ++scanned) {
    table_.collect(bucket++, out);
  }
  for (Entry* entry : out) entry->add_ref();
  return bucket < buckets || !out.empty();
}

}  // namespace ragfs
