#include "ragfs/store/memory/s3_fifo.h"

#include <algorithm>

namespace ragfs {

namespace {

constexpr uint64_t kSmallShare = 10;   // the small queue holds 1/10 of the bytes
constexpr uint8_t kHitsToPromote = 2;  // from the small queue to the main queue
constexpr int kMaxScanned = 64;        // entries per call
constexpr size_t kMinGhosts = 64;
constexpr uint64_t kProbationShare = 32;     // above 1/32 of the bytes, each eviction scans the probation queue
constexpr uint32_t kProbationInterval = 16;  // below that share, every 16th eviction still scans it

// The index holds one reference. Any further one belongs to a reader or to an operation in progress.
bool is_pinned(const Entry* entry) { return entry->refs() > 1; }
bool is_expired(const Entry* entry, uint64_t now_ms) {
  return entry->expires_ms() != 0 && entry->expires_ms() <= now_ms;
}
bool is_preferred(const Entry* entry) { return (entry->state() & Entry::kPreferred) != 0; }

}  // namespace

void S3Fifo::Queue::push(Entry* entry) noexcept {
  entry->prev = nullptr;
  entry->next = newest;
  (newest != nullptr ? newest->prev : oldest) = entry;
  newest = entry;
  ++count;
  bytes += entry->bytes();
}

void S3Fifo::Queue::remove(Entry* entry) noexcept {
  (entry->prev != nullptr ? entry->prev->next : newest) = entry->next;
  (entry->next != nullptr ? entry->next->prev : oldest) = entry->prev;
  --count;
  bytes -= entry->bytes();
}

void S3Fifo::insert(Entry* entry) {
  if (!entry->on_probation() && ghosts_.take(entry->hash())) entry->set_state(entry->state() | Entry::kInMain);
  queue_of(entry).push(entry);
}

void S3Fifo::replace(Entry* old_entry, Entry* entry) noexcept {
  entry->set_frequency(old_entry->frequency());
  entry->set_state(old_entry->state());
  Queue& queue = queue_of(old_entry);
  entry->prev = old_entry->prev;
  entry->next = old_entry->next;
  (entry->prev != nullptr ? entry->prev->next : queue.newest) = entry;
  (entry->next != nullptr ? entry->next->prev : queue.oldest) = entry;
}

void S3Fifo::renew(Entry* old_entry, Entry* entry) noexcept {
  // Prefetching an object that is already in the small or main queue does not put it back on probation.
  if (!old_entry->on_probation()) entry->set_state(entry->state() & ~Entry::kProbation);
  if (old_entry->in_main()) entry->set_state(entry->state() | Entry::kInMain);
  entry->set_frequency(old_entry->frequency());
  queue_of(old_entry).remove(old_entry);
  queue_of(entry).push(entry);
}

void S3Fifo::remove(Entry* entry) noexcept { queue_of(entry).remove(entry); }

void S3Fifo::move_to_main(Entry* entry, uint8_t frequency) noexcept {
  queue_of(entry).remove(entry);
  entry->set_frequency(frequency);
  entry->set_state(entry->state() | Entry::kInMain);
  main_.push(entry);
}

bool S3Fifo::use_small_queue(const EvictionScope& scope, int skipped_in_small, int skipped_in_main) const noexcept {
  // The only entry of the small queue is the newest object, so keep it unless the main queue is empty.
  const bool is_due = main_.count == 0 || (small_.count > 1 && small_.bytes * kSmallShare > bytes());
  if (scope.shares == nullptr) return is_due;  // the eviction is not restricted to one owner
  if (is_due) return skipped_in_small < kMaxScanned / 2 || main_.count == 0;
  return skipped_in_main >= kMaxScanned / 2 && small_.count != 0;
}

Entry* S3Fifo::evict_probation(uint64_t now_ms, const EvictionScope& scope) {
  const bool only_probation = small_.count + main_.count == 0;
  if (!only_probation && probation_.bytes * kProbationShare <= bytes() && ++since_probation_ < kProbationInterval)
    return nullptr;
  since_probation_ = 0;
  for (int scanned = 0; scanned < kMaxScanned && probation_.count != 0; ++scanned) {
    Entry* entry = probation_.oldest;
    // Unlike the scan in evict(), this scan ends at the first entry of another owner.
    if (!scope.covers(entry->key())) return nullptr;
    probation_.remove(entry);
    const uint8_t frequency = entry->frequency();
    if (is_expired(entry, now_ms) || (frequency == 0 && !is_pinned(entry))) return entry;
    entry->set_state(entry->state() & ~Entry::kProbation);
    entry->set_frequency(frequency == 0 ? 0 : frequency - 1);  // the first hit counts as the insertion
    insert(entry);
  }
  return nullptr;
}

Entry* S3Fifo::evict(uint64_t now_ms, bool force, const EvictionScope& scope) {
  if (Entry* entry = evict_probation(now_ms, scope)) return entry;
  Entry* least_used = nullptr;
  int skipped_in_small = 0;
  int skipped_in_main = 0;
  for (int scanned = 0; scanned < kMaxScanned && small_.count + main_.count != 0; ++scanned) {
    const bool in_small = use_small_queue(scope, skipped_in_small, skipped_in_main);
    Queue& queue = in_small ? small_ : main_;
    Entry* entry = queue.oldest;
    if (entry->prev != nullptr) Entry::prefetch(entry->prev);
    if (!scope.covers(entry->key())) {
      queue.remove(entry);
      queue.push(entry);
      ++(in_small ? skipped_in_small : skipped_in_main);
      continue;
    }
    if (in_small ? evict_from_small(entry, now_ms) : evict_from_main(entry, now_ms)) return entry;
    if (!is_pinned(entry) && (least_used == nullptr || entry->frequency() < least_used->frequency())) {
      least_used = entry;
    }
  }
  if (!force || least_used == nullptr) return nullptr;
  main_.remove(least_used);  // every entry that survived the scan is in the main queue
  return least_used;
}

bool S3Fifo::evict_from_small(Entry* entry, uint64_t now_ms) {
  if (!is_expired(entry, now_ms)) {
    if (is_preferred(entry)) {
      move_to_main(entry, Entry::kMaxFrequency);
      return false;
    }
    if (is_pinned(entry) || entry->frequency() >= kHitsToPromote) {
      move_to_main(entry, 0);
      return false;
    }
    ghosts_.add(entry->hash(), std::max(size(), kMinGhosts));
  }
  small_.remove(entry);
  return true;
}

bool S3Fifo::evict_from_main(Entry* entry, uint64_t now_ms) {
  const uint8_t frequency = entry->frequency();
  if (is_expired(entry, now_ms) || (frequency == 0 && !is_pinned(entry))) {
    main_.remove(entry);
    return true;
  }
  move_to_main(entry, frequency == 0 ? 0 : frequency - 1);
  return false;
}

}  // namespace ragfs
