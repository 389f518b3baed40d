#include "ragfs/store/memory/entry_table.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {

namespace {

// Tables of at least this size use huge pages. Smaller ones use small pages, which waste less memory.
constexpr size_t kMinHugePageTableBytes = 4 * kHugePageBytes;

// Grows `committed` so that at least `needed` bytes of the range are usable. Returns false if the range is exhausted or
// the commit fails. Takes one step, which is enough because callers add one bucket at a time. The step is at most 1/16
// of the committed size but at least a page. With huge pages, it extends to the next huge page boundary instead.
bool commit_to(VirtualRange& range, size_t& committed, size_t needed) {
  if (needed <= committed) return true;
  size_t step = std::max(std::bit_floor(committed / 16), page_bytes());
  if (committed >= kMinHugePageTableBytes) step = kHugePageBytes - committed % kHugePageBytes;
  step = std::min(step, range.reserved_bytes() - committed);
  if (committed + step < needed || !range.commit(committed, step)) return false;
  committed += step;
  if (committed >= kMinHugePageTableBytes && committed % kHugePageBytes == 0) {
    range.advise(0, committed, PageSize::huge);
  }
  return true;
}

}  // namespace

Result<EntryTable> EntryTable::create(size_t max_entries) {
  EntryTable table;
  table.bucket_limit_ = std::max<size_t>(max_entries / kEntriesPerBucket, 64);
  // One overflow bucket per four buckets, plus a minimum for small tables.
  table.overflow_limit_ = static_cast<uint32_t>(std::min<size_t>(table.bucket_limit_ / 4 + 64, UINT32_MAX / 2));
  for (auto [range, buckets] : {std::pair{&table.range_, table.bucket_limit_},
                                std::pair{&table.overflow_range_, size_t{table.overflow_limit_}}}) {
    RAGFS_ASSIGN_OR_RETURN(VirtualRange reserved, VirtualRange::reserve(buckets * sizeof(Bucket)));
    *range = std::move(reserved);
    range->advise(0, range->reserved_bytes(), PageSize::small);
  }
  table.buckets_ = reinterpret_cast<Bucket*>(table.range_.base());
  table.overflow_ = reinterpret_cast<Bucket*>(table.overflow_range_.base());
  // Commit the first page of both ranges; bucket 0 is in use from the start. Pages stay committed until the table is
  // destroyed, so a lock-free lookup can safely follow a stale link to an overflow bucket that was freed or reused.
  if (!commit_to(table.range_, table.committed_, sizeof(Bucket)) ||
      !commit_to(table.overflow_range_, table.overflow_committed_, sizeof(Bucket))) {
    return fail(ErrorCode::full, "out of memory for a shard's index");
  }
  return table;
}

EntryTable::EntryTable(EntryTable&& other) noexcept
    : buckets_(other.buckets_),
      buckets_in_use_(other.bucket_count()),
      overflow_(other.overflow_),
      size_(other.size_),
      bucket_limit_(other.bucket_limit_),
      committed_(other.committed_),
      overflow_committed_(other.overflow_committed_),
      overflow_used_(other.overflow_used_),
      overflow_limit_(other.overflow_limit_),
      free_overflow_(std::move(other.free_overflow_)),
      range_(std::move(other.range_)),
      overflow_range_(std::move(other.overflow_range_)) {}

Entry* EntryTable::find(std::string_view key, uint64_t hash) const noexcept {
  for (const Bucket* bucket = &bucket_for(hash); bucket != nullptr; bucket = next_of(*bucket)) {
    for (uint32_t found = slots_with(*bucket, tag_of(hash)); found != 0; found &= found - 1) {
      Entry* entry = entry_of(bucket->slots[std::countr_zero(found)].load(std::memory_order_relaxed));
      if (entry->is(key, hash)) return entry;
    }
  }
  return nullptr;
}

std::atomic<uint64_t>* EntryTable::find_slot(uint64_t hash, uint64_t word) const noexcept {
  for (Bucket* bucket = &bucket_for(hash); bucket != nullptr; bucket = next_of(*bucket)) {
    for (auto& slot : bucket->slots) {
      if (slot.load(std::memory_order_relaxed) == word) return &slot;
    }
  }
  return nullptr;
}

bool EntryTable::contains(const Entry* entry) const noexcept {
  return find_slot(entry->hash(), word_for(entry)) != nullptr;
}

void EntryTable::collect(size_t bucket_index, std::vector<Entry*>& out) const {
  for (const Bucket* bucket = &buckets_[bucket_index]; bucket != nullptr; bucket = next_of(*bucket)) {
    for (const auto& slot : bucket->slots) {
      const uint64_t word = slot.load(std::memory_order_relaxed);
      if (word != 0 && !is_link(word)) out.push_back(entry_of(word));
    }
  }
}

uint32_t EntryTable::take_overflow_bucket() {
  if (!free_overflow_.empty()) {
    const uint32_t index = free_overflow_.back();
    free_overflow_.pop_back();
    return index;
  }
  if (overflow_used_ >= overflow_limit_ ||
      !commit_to(overflow_range_, overflow_committed_, (size_t{overflow_used_} + 1) * sizeof(Bucket))) {
    return UINT32_MAX;
  }
  return overflow_used_++;
}

bool EntryTable::insert_into(Bucket& first, uint64_t word) {
  Bucket* bucket = &first;
  while (true) {
    Bucket* next = nullptr;
    for (auto& slot : bucket->slots) {
      const uint64_t seen = slot.load(std::memory_order_relaxed);
      if (seen == 0) {
        slot.store(word, std::memory_order_release);
        return true;
      }
      if (is_link(seen)) next = &link_of(seen);
    }
    if (next == nullptr) break;
    bucket = next;
  }
  // The chain is full. Move the last entry and the new one to an overflow bucket, and link to it from the last slot.
  const uint32_t index = take_overflow_bucket();
  if (index == UINT32_MAX) return false;
  auto& last = bucket->slots[kSlots - 1];
  overflow_[index].slots[0].store(last.load(std::memory_order_relaxed), std::memory_order_release);
  overflow_[index].slots[1].store(word, std::memory_order_release);
  last.store(uint64_t{index} << 1 | kLinkBit, std::memory_order_release);
  return true;
}

bool EntryTable::insert(Entry* entry) {
  if (!insert_into(bucket_for(entry->hash()), word_for(entry))) return false;
  ++size_;
  if (size_ > bucket_count() * kEntriesPerBucket) grow();
  return true;
}

void EntryTable::replace(const Entry* old_entry, Entry* entry) noexcept {
  std::atomic<uint64_t>* slot = find_slot(old_entry->hash(), word_for(old_entry));
  if (slot != nullptr) slot->store(word_for(entry), std::memory_order_release);
}

bool EntryTable::remove(const Entry* entry) noexcept {
  std::atomic<uint64_t>* slot = find_slot(entry->hash(), word_for(entry));
  if (slot == nullptr) return false;
  slot->store(0, std::memory_order_release);
  --size_;
  shorten(bucket_for(entry->hash()));
  return true;
}

void EntryTable::shorten(Bucket& first) noexcept {
  auto& last = first.slots[kSlots - 1];
  const uint64_t link = last.load(std::memory_order_relaxed);
  if (!is_link(link)) return;
  // Only the first overflow bucket is checked. Longer chains are rare and shrink on later removals.
  Bucket& next = link_of(link);
  for (const auto& slot : next.slots) {
    if (const uint64_t word = slot.load(std::memory_order_relaxed); word != 0 && !is_link(word)) return;
  }
  // Unlink the empty bucket. Its last slot, which is 0 or a link to the rest of the chain, replaces the link to it.
  auto& rest = next.slots[kSlots - 1];
  last.store(rest.exchange(0, std::memory_order_acq_rel), std::memory_order_release);
  free_overflow_.push_back(static_cast<uint32_t>(link >> 1));
}

void EntryTable::grow() {
  const size_t n = bucket_count();
  if (n >= bucket_limit_ || !commit_to(range_, committed_, (n + 1) * sizeof(Bucket))) return;
  // The new bucket n takes its entries from bucket n - half. The two indexes differ only in the bit `half`.
  const size_t half = std::bit_floor(n);
  split(n - half, n, half);
}

void EntryTable::clear_chain(Bucket& first) noexcept {
  for (Bucket* bucket = &first; bucket != nullptr;) {
    Bucket* next = nullptr;
    for (auto& slot : bucket->slots) {
      const uint64_t word = slot.exchange(0, std::memory_order_acq_rel);
      if (!is_link(word)) continue;
      next = &link_of(word);
      free_overflow_.push_back(static_cast<uint32_t>(word >> 1));
    }
    bucket = next;
  }
}

// Copies the moving entries to the new bucket, publishes that bucket, and only then removes them from the old one.
void EntryTable::split(size_t from, size_t to, uint64_t bit) {
  const auto moves = [bit](uint64_t word) {
    return word != 0 && !is_link(word) && (entry_of(word)->hash() & bit) != 0;
  };
  for (Bucket* bucket = &buckets_[from]; bucket != nullptr; bucket = next_of(*bucket)) {
    for (const auto& slot : bucket->slots) {
      const uint64_t word = slot.load(std::memory_order_relaxed);
      // If there are no more overflow buckets, undo the split.
      if (moves(word) && !insert_into(buckets_[to], word)) return clear_chain(buckets_[to]);
    }
  }
  buckets_in_use_.store(to + 1, std::memory_order_release);
  for (Bucket* bucket = &buckets_[from]; bucket != nullptr; bucket = next_of(*bucket)) {
    for (auto& slot : bucket->slots) {
      if (moves(slot.load(std::memory_order_relaxed))) slot.store(0, std::memory_order_release);
    }
  }
  shorten(buckets_[from]);  // NOLINT(clang-analyzer-core.NonNullParamChecker): only next_of() gives a null bucket
}

}  // namespace ragfs
