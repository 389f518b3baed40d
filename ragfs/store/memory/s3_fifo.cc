#include "ragfs/store/memory/s3_fifo.h"

#include <algorithm>

#include "ragfs/base/check.h"

namespace ragfs {

namespace {

constexpr uint64_t kMinSmallShare = 16;  // the small queue holds at least 1/16 of the bytes
constexpr uint64_t kMaxSmallShare = 8;   // and at most 1/8
constexpr uint8_t kHitsForReuse = 2;
constexpr int kMaxShrinkSteps = 8;  // per victim, when the main queue must shrink
constexpr int kMaxScanned = 64;     // entries per call
constexpr size_t kGhostsPerEntry = 2;
constexpr size_t kMinGhosts = 64;
constexpr uint64_t kProbationShare = 32;     // above 1/32 of the bytes, each eviction scans the probation queue
constexpr uint32_t kProbationInterval = 16;  // below that share, every 16th eviction still scans it

// The index holds one reference. Any further one belongs to a reader or to an operation in progress.
bool is_pinned(const Entry* entry) { return entry->refs() > 1; }
bool is_expired(const Entry* entry, uint64_t now_ms) {
  return entry->expires_ms() != 0 && entry->expires_ms() <= now_ms;
}
bool is_unused(const Entry* entry) { return entry->frequency() == 0 && !is_pinned(entry); }
// With two steps for a ghost, a loop of 1.5 times the memory would evict its own entries.
int admission_steps(const Entry* entry) {
  return (entry->frequency() >= kHitsForReuse ? 1 : 0) + (entry->has(Entry::kReused) ? 1 : 0) +
         (entry->has(Entry::kPreferred) ? 4 : 0);
}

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
  RAGFS_DCHECK(count > 0 && bytes >= entry->bytes() && (entry->prev != nullptr ? entry->prev->next : newest) == entry);
  (entry->prev != nullptr ? entry->prev->next : newest) = entry->next;
  (entry->next != nullptr ? entry->next->prev : oldest) = entry->prev;
  --count;
  bytes -= entry->bytes();
}

void S3Fifo::insert(Entry* entry) {
  for (int moved = 0; moved < kMaxScanned && small_.count != 0; ++moved) {
    if ((small_.bytes - small_.oldest->bytes()) * kMaxSmallShare < bytes()) break;
    move_to_main(small_.oldest);
  }
  if (!entry->has(Entry::kProbation) && ghosts_.take(entry->hash())) entry->set_state(entry->state() | Entry::kReused);
  queue_of(entry).push(entry);
}

void S3Fifo::replace(Entry* old_entry, Entry* entry) noexcept {
  RAGFS_DCHECK(entry->bytes() == old_entry->bytes());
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
  if (!old_entry->has(Entry::kProbation)) entry->set_state(entry->state() & ~Entry::kProbation);
  entry->set_state(entry->state() | (old_entry->state() & (Entry::kInMain | Entry::kReused)));
  entry->set_frequency(old_entry->frequency());
  queue_of(old_entry).remove(old_entry);
  queue_of(entry).push(entry);
}

void S3Fifo::remove(Entry* entry) noexcept { queue_of(entry).remove(entry); }

void S3Fifo::move_to_main(Entry* entry) noexcept {
  small_.remove(entry);
  if (entry->has(Entry::kPreferred) && entry->frequency() == 0) entry->set_frequency(1);
  entry->set_state(entry->state() | Entry::kInMain);
  main_.push(entry);
}

Entry* S3Fifo::evict_probation(uint64_t now_ms, const EvictionScope& scope) {
  const bool only_probation = small_.count + main_.count == 0;
  if (!only_probation && probation_.bytes * kProbationShare <= bytes() && ++since_probation_ < kProbationInterval) {
    return nullptr;
  }
  since_probation_ = 0;
  for (int scanned = 0; scanned < kMaxScanned && probation_.count != 0; ++scanned) {
    Entry* entry = probation_.oldest;
    // Unlike the scan in evict(), this scan ends at the first entry of another owner.
    if (!scope.covers(entry->key())) return nullptr;
    probation_.remove(entry);
    const uint8_t frequency = entry->frequency();
    if (is_expired(entry, now_ms) || is_unused(entry)) return entry;
    entry->set_state(entry->state() & ~Entry::kProbation);
    entry->set_frequency(frequency == 0 ? 0 : frequency - 1);  // the first hit counts as the insertion
    insert(entry);
    // Without the prefetch, it might have joined the main queue while memory was free.
    if (entry->frequency() >= kHitsForReuse) move_to_main(entry);
  }
  return nullptr;
}

Entry* S3Fifo::evict(uint64_t now_ms, Effort effort, const EvictionScope& scope) {
  if (Entry* entry = evict_probation(now_ms, scope)) return entry;
  for (int scanned = 0, steps = 0; scanned < kMaxScanned; ++scanned) {
    // The only entry of the small queue is the newest object, so it is not a surplus.
    const bool has_surplus = small_.count > 1 && small_.bytes * kMinSmallShare > bytes();
    if (!has_surplus && effort == Effort::surplus) break;
    // The main queue may hold only pinned entries, or only those of other owners.
    const bool main_failed = main_.count == 0 || (effort == Effort::any && scanned >= kMaxScanned / 2);
    if (small_.count != 0 && (has_surplus || main_failed)) {
      if (Entry* victim = step_small(now_ms, scope)) return victim;
      continue;
    }
    if (main_.count == 0) continue;

    // A full rotation would clear all frequencies, and the ghosts of a loop would then replace the whole queue.
    if (scope.covers(main_.oldest->key()) && ++steps >= kMaxShrinkSteps) main_.oldest->set_frequency(0);
    if (Entry* victim = step_main(now_ms, scope)) return victim;
  }
  return nullptr;
}

Entry* S3Fifo::step_small(uint64_t now_ms, const EvictionScope& scope) {
  Entry* entry = small_.oldest;
  if (entry->prev != nullptr) Entry::prefetch(entry->prev);
  if (scope.covers(entry->key()) && !is_pinned(entry)) return admit_or_evict(entry, now_ms, scope);
  move_to_main(entry);
  return nullptr;
}

Entry* S3Fifo::admit_or_evict(Entry* candidate, uint64_t now_ms, const EvictionScope& scope) {
  if (!is_expired(candidate, now_ms)) {
    int steps = admission_steps(candidate);
    for (int scanned = 0; scanned < kMaxScanned && main_.count != 0; ++scanned) {
      const Entry* tail = main_.oldest;
      const bool is_free_step =
          is_expired(tail, now_ms) || (is_unused(tail) && scope.favors(candidate->key(), tail->key()));
      if (steps == 0 && !is_free_step) break;
      if (steps != 0 && scope.covers(tail->key())) --steps;
      if (Entry* victim = step_main(now_ms, scope)) {
        move_to_main(candidate);
        return victim;
      }
    }
    ghosts_.add(candidate->hash(), std::max(kGhostsPerEntry * size(), kMinGhosts));
  }
  small_.remove(candidate);
  return candidate;
}

Entry* S3Fifo::step_main(uint64_t now_ms, const EvictionScope& scope) {
  Entry* entry = main_.oldest;
  if (entry->prev != nullptr) Entry::prefetch(entry->prev);
  main_.remove(entry);
  if (scope.covers(entry->key())) {
    if (is_expired(entry, now_ms) || is_unused(entry)) return entry;
    entry->set_frequency(0);
    entry->set_state(entry->state() | Entry::kReused);
  }
  main_.push(entry);
  return nullptr;
}

}  // namespace ragfs
