// The records form a set-associative table, like a processor's cache. An object's hash selects a set of 16 words: one
// header and 15 records.
// - A record has the log position in bits 16 to 63, the mark flag in bit 15, and a tag in bits 0 to 14. The tag is a
//   part of the object's hash. Objects with the same set and tag share a record, whose position only increases.
// - A full set evicts its oldest record, and stores that record's position in the header. The header is therefore an
//   upper bound for the last change of every object of the set that has no record.
// - The header also has the open flag, which is set while an open intent names any object of the set. All objects of
//   the set then count as having an open intent.
// - If the mark of a lock stays in effect for an object after the lock has ended, the object gets a second record for
//   it, with another tag. The mark therefore never replaces the record of a commit.
//
// Only one thread writes at a time. It changes the records, then the summaries, and then the view's position, each with
// release order. A thread that has seen a position therefore sees the effects of all log entries up to that position.
#include "ragfs/coordination/log_view.h"

#include <sys/mman.h>

#include <algorithm>
#include <new>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {
namespace {

constexpr size_t kSetsPerKind = size_t{1} << 16;
constexpr size_t kSetCount = 2 * kSetsPerKind;
constexpr size_t kWordsPerSet = 16;
constexpr size_t kRecordCount = kSetCount * kWordsPerSet;
constexpr size_t kRecordTableBytes = kRecordCount * sizeof(uint64_t);
constexpr int kRecordPositionShift = 16;
constexpr uint64_t kSetOpenFlag = 1;
// Set in an object's record if the record was last updated by a mark of this process, and not by a commit or an expiry.
// Older cache entries of the object then need a revalidation instead of being misses.
constexpr uint64_t kMarkFlag = uint64_t{1} << 15;
constexpr uint64_t kRecordTagMask = kMarkFlag - 1;
constexpr size_t kSubtreeKind = 1;

size_t object_kind(ObjectId object) { return object & 1; }
uint64_t record_tag(ObjectId object) { return object >> 49; }
// Returns the ID of an object's second record. It is in the same set, so a lookup reads no further memory.
ObjectId kept_mark_id(ObjectId object) {
  return object ^ uint64_t { 1 } << 63;
}
uint64_t position_in(uint64_t word) { return word >> kRecordPositionShift; }

// Returns the table index of the `word`-th word in the set of `object`. A set is a group of 16 words that several
// objects share. Each set is split into four parts, which lie in different quarters of the table. While the sets have
// few records, the pages of the later quarters are never written, and therefore use no memory.
size_t word_index(ObjectId object, size_t word) {
  constexpr size_t kPartWords = 4;
  const size_t set = object_kind(object) * kSetsPerKind + object / 2 % kSetsPerKind;
  return (word / kPartWords * kSetCount + set) * kPartWords + word % kPartWords;
}
size_t header_index(ObjectId object) { return word_index(object, 0); }

// Anonymous pages use no memory until they are written.
std::atomic<uint64_t>* map_record_table() {
  void* const table = ::mmap(nullptr, kRecordTableBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (table == MAP_FAILED) throw std::bad_alloc();
  ::madvise(table, kRecordTableBytes, MADV_NOHUGEPAGE);
  return static_cast<std::atomic<uint64_t>*>(table);
}

}  // namespace

LogView::LogView() : records_(map_record_table()) {}

LogView::~LogView() { ::munmap(records_, kRecordTableBytes); }

Stamp LogView::now() const noexcept {
  const uint64_t resets = resets_.load(std::memory_order_acquire);
  const Stamp stamp{epoch_.load(std::memory_order_acquire), position()};
  const bool is_stable = resets % 2 == 0 && resets == resets_.load(std::memory_order_acquire);
  return is_stable && stamp.position != 0 ? stamp : Stamp{};
}

// The fast path of check(). Returns true if `stamp` is in the current epoch and not below the floor, and no object of
// `kind` has an open intent or has been changed or marked since `stamp`. It reads one position instead of the table of
// records, whose words are rarely in the processor's cache.
bool LogView::is_unchanged_since(size_t kind, Stamp stamp) const noexcept {
  const uint64_t resets = resets_.load(std::memory_order_acquire);
  const uint64_t from = unchanged_from_[kind].load(std::memory_order_acquire);
  return stamp.position >= from && from != kNoPosition && stamp.epoch == epoch_.load(std::memory_order_acquire) &&
         resets % 2 == 0 && resets == resets_.load(std::memory_order_acquire);
}

bool LogView::subtrees_changed_since(Stamp stamp) const noexcept { return !is_unchanged_since(kSubtreeKind, stamp); }

uint64_t LogView::find_record(ObjectId object) const noexcept {
  for (size_t word = 1; word < kWordsPerSet; ++word) {
    const uint64_t record = records_[word_index(object, word)].load(std::memory_order_acquire);
    if (record == 0 || (record & kRecordTagMask) == record_tag(object)) return record;
  }
  // The object has no record in its set of the table. Return the set's header, which has the position of the last
  // evicted record, as an upper bound. Read the header only now: an eviction raises the header before it replaces the
  // record, so the header covers even a record that was evicted during the loop.
  return records_[header_index(object)].load(std::memory_order_acquire) | kMarkFlag;
}

bool LogView::has_lock_mark(ObjectId object, uint64_t position, ObjectId entry) const noexcept {
  // Look at the held locks first. An ending mark gets its records before it leaves that table, so a reader finds it in
  // at least one of the two places.
  if (rule_enabled(Rule::kLockMarkCheck) && lock_marks_.rejects(object, position, entry)) return true;
  return rule_enabled(Rule::kLockMarkKept) && position < highest_kept_mark_.load(std::memory_order_acquire) &&
         position < position_in(find_record(kept_mark_id(object)));
}

Validity LogView::check(ObjectId object, Stamp stamp, ObjectId entry) const noexcept {
  if (is_unchanged_since(object_kind(object), stamp)) return Validity::valid;
  // Look for the marks of locks first, so that the second check notices a reset() that has just cleared them.
  const Validity by_locks = has_lock_mark(object, stamp.position, entry) ? Validity::unconfirmed : Validity::valid;
  return std::max(by_locks, check_ignoring_locks(object, stamp));
}

Validity LogView::check_ignoring_locks(ObjectId object, Stamp stamp) const noexcept {
  const uint64_t resets = resets_.load(std::memory_order_acquire);
  // Read the flag for open intents before the object's record and the floor. The flag is cleared only after the record
  // or the floor has been raised, so a reader that finds the flag cleared also sees the raised value.
  const bool is_open = (records_[header_index(object)].load(std::memory_order_acquire) & kSetOpenFlag) != 0;
  const uint64_t record = find_record(object);
  const uint64_t floor = floor_.load(std::memory_order_acquire);
  const uint64_t epoch = epoch_.load(std::memory_order_acquire);
  if (is_open && rule_enabled(Rule::kBypassOpenIntent)) return Validity::open_intent;
  if (resets % 2 != 0 || resets != resets_.load(std::memory_order_acquire)) return Validity::unconfirmed;
  if (floor == kNoPosition) return Validity::unconfirmed;
  if (stamp.epoch != epoch && rule_enabled(Rule::kEntryEpoch)) return Validity::unconfirmed;
  if (!rule_enabled(Rule::kStampCheck)) return Validity::valid;
  if (stamp.position < position_in(record)) {
    return (record & kMarkFlag) != 0 ? Validity::unconfirmed : Validity::changed;
  }
  return stamp.position < floor ? Validity::unconfirmed : Validity::valid;
}

bool LogView::shows_no_change(ObjectId object, Stamp stamp) const noexcept {
  if (has_lock_mark(object, stamp.position, LockMarkTable::kNoEntry)) return false;
  return stamp.epoch == epoch_ && stamp.position >= std::max(last_gap_.load(), position_in(find_record(object)));
}

void LogView::reset(uint64_t epoch) {
  ++resets_;
  if (position() != 0 && ::madvise(records_, kRecordTableBytes, MADV_DONTNEED) != 0) {
    // madvise() fails if the pages are locked in memory, so clear the table word by word.
    for (size_t index = 0; index < kRecordCount; ++index) records_[index] = 0;
  }
  if (position() != 0) {
    for (LastChanges& changes : last_changes_) changes.previous = changes.latest = 0;
  }
  last_gap_ = kNoPosition;
  epoch_ = epoch;
  position_ = 0;
  floor_ = kNoPosition;
  gap_or_foreign_mark_ = kNoPosition;
  summaries_ = {};
  publish_summaries();
  lock_marks_.clear();
  highest_kept_mark_ = 0;
  listing_history_.restart(epoch, kNoPosition, {});
  open_intents_.clear();
  open_counts_.clear();
  for (OverlapCheck& overlap : overlap_checks_) overlap.found = true;
  ++resets_;
}

void LogView::apply(const LogReply& reply) {
  const uint64_t applied = position();
  if (reply.head <= applied) return;
  if (reply.gap) {
    apply_gap(reply);
  } else {
    for (const LogEntry& entry : reply.entries) {
      if (entry.position <= applied) continue;
      RAGFS_DCHECK(entry.position <= reply.head);
      apply_entry(entry);
    }
  }
  publish_summaries();
  RAGFS_DCHECK(!open_intents_.empty() || open_counts_.empty());
  position_.store(reply.head, std::memory_order_release);
}

void LogView::apply_entry(const LogEntry& entry) {
  note_overlaps(entry);
  listing_history_.add(entry);
  if (entry.kind == LogEntryKind::mark) return apply_mark(entry);
  if (entry.kind == LogEntryKind::intent) return open_intent(entry);
  if (entry.kind == LogEntryKind::commit || rule_enabled(Rule::kExpiryInvalidates)) {
    for (const ObjectId object : entry.objects) raise_record(object, entry.position, /*flags=*/0);
  }
  if (const auto intent = open_intents_.extract(entry.id)) close_objects(intent.mapped());
}

void LogView::apply_mark(const LogEntry& mark) {
  if (reports_outside_change(mark)) floor_.store(mark.position, std::memory_order_release);
  const auto own = own_marks_.find(mark.id);
  if (own == own_marks_.end()) return gap_or_foreign_mark_.store(mark.position, std::memory_order_release);
  if (own->second == MarkScope::everything) return floor_.store(mark.position, std::memory_order_release);
  if (own->second == MarkScope::locked_objects) return apply_lock_mark(mark);
  for (const ObjectId object : mark.objects) raise_record(object, mark.position, kMarkFlag);
}

void LogView::apply_lock_mark(const LogEntry& mark) {
  const bool can_end = lock_marks_.add(mark);
  for (const ObjectId locked : mark.objects) {
    note_change(locked, mark.position);
    if (!can_end) keep_lock_mark(locked, mark.position);
  }
  // Raise both summaries, because even a mark that names only a subtree can be kept for a file.
  for (Summary& summary : summaries_) summary.highest_record = mark.position;
}

void LogView::end_lock_mark(uint64_t id, KeptEntries kept) {
  lock_marks_.end(id, kept, [this](ObjectId object, uint64_t position) { keep_lock_mark(object, position); });
}

void LogView::keep_lock_mark(ObjectId object, uint64_t position) {
  highest_kept_mark_.store(std::max(highest_kept_mark_.load(), position), std::memory_order_release);
  const ObjectId id = kept_mark_id(object);
  if (position_in(find_record(id)) >= position) return;  // Locks end in any order, so a newer mark may be there.
  claim_record(id).store(position << kRecordPositionShift | kMarkFlag | record_tag(id), std::memory_order_release);
}

void LogView::apply_gap(const LogReply& reply) {
  listing_history_.restart(epoch_, reply.head, reply.entries);
  last_gap_ = reply.head;
  gap_or_foreign_mark_.store(reply.head, std::memory_order_release);
  if (rule_enabled(Rule::kGapRaisesFloor)) {
    floor_.store(reply.head, std::memory_order_release);
  } else if (position() == 0) {
    floor_ = 0;
  }
  for (OverlapCheck& overlap : overlap_checks_) overlap.found = true;
  if (!rule_enabled(Rule::kGapLearnsIntents)) return;
  // Add the reply's open intents before removing those that the view had before. If an intent is in both groups, its
  // objects then never appear free of open intents to a concurrent reader.
  const auto previous = std::exchange(open_intents_, {});
  for (const LogEntry& intent : reply.entries) open_intent(intent);
  for (const auto& [id, objects] : previous) close_objects(objects);
}

std::atomic<uint64_t>& LogView::claim_record(ObjectId object) {
  std::atomic<uint64_t>* oldest = &records_[word_index(object, 1)];
  for (size_t word = 1; word < kWordsPerSet; ++word) {
    std::atomic<uint64_t>& record = records_[word_index(object, word)];
    if (record == 0 || (record & kRecordTagMask) == record_tag(object)) return record;
    if (record < *oldest) oldest = &record;
  }
  std::atomic<uint64_t>& header = records_[header_index(object)];
  // Never lower the header. The record of a kept mark is added late, so it can be older than an evicted record.
  const uint64_t bound = std::max(position_in(header), position_in(*oldest));
  header.store(bound << kRecordPositionShift | (header & kSetOpenFlag), std::memory_order_release);
  return *oldest;
}

void LogView::raise_record(ObjectId object, uint64_t position, uint64_t flags) {
  RAGFS_DCHECK(position >= summaries_[object_kind(object)].highest_record || !rule_enabled(Rule::kFreshPosition));
  note_change(object, position);
  claim_record(object).store(position << kRecordPositionShift | flags | record_tag(object), std::memory_order_release);
  uint64_t& highest = summaries_[object_kind(object)].highest_record;
  highest = std::max(highest, position);
}

void LogView::note_change(ObjectId object, uint64_t position) {
  if (LastChanges& changes = last_changes_[object / 2 % kLastChanges]; changes.latest < position) {
    changes.previous.store(std::exchange(changes.latest, position), std::memory_order_release);
  }
}

void LogView::open_intent(const LogEntry& intent) {
  if (!open_intents_.try_emplace(intent.id, intent.objects).second) return;
  for (const ObjectId object : intent.objects) {
    ++summaries_[object_kind(object)].open_objects;
    if (++open_counts_[header_index(object)] == 1) records_[header_index(object)] |= kSetOpenFlag;
  }
}

void LogView::close_objects(std::span<const ObjectId> objects) {
  for (const ObjectId object : objects) {
    RAGFS_DCHECK(summaries_[object_kind(object)].open_objects > 0);
    --summaries_[object_kind(object)].open_objects;
    const auto count = open_counts_.find(header_index(object));
    RAGFS_DCHECK(count != open_counts_.end() && count->second > 0);
    if (--count->second != 0) continue;
    open_counts_.erase(count);
    records_[header_index(object)] &= ~kSetOpenFlag;
  }
}

void LogView::publish_summaries() {
  for (size_t kind = 0; kind < summaries_.size(); ++kind) {
    const Summary& summary = summaries_[kind];
    const uint64_t from = summary.open_objects != 0 ? kNoPosition : std::max(summary.highest_record, floor_.load());
    unchanged_from_[kind].store(from, std::memory_order_release);
  }
}

void LogView::begin_overlap_check(uint64_t intent_id, std::vector<ObjectId> covering) {
  RAGFS_DCHECK(std::ranges::count(overlap_checks_, intent_id, &OverlapCheck::intent_id) == 0);
  std::ranges::sort(covering);
  overlap_checks_.push_back({intent_id, std::move(covering), false});
}

bool LogView::end_overlap_check(uint64_t intent_id) {
  const auto overlap = std::ranges::find(overlap_checks_, intent_id, &OverlapCheck::intent_id);
  if (overlap == overlap_checks_.end()) return false;
  const bool overlapped = overlap->found;
  overlap_checks_.erase(overlap);
  return !overlapped;
}

void LogView::note_overlaps(const LogEntry& entry) {
  const bool is_mark = entry.kind == LogEntryKind::mark;
  for (OverlapCheck& overlap : overlap_checks_) {
    if (entry.kind == LogEntryKind::intent) {
      if (entry.id == overlap.intent_id) overlap.found = false;
      continue;
    }
    if (entry.kind == LogEntryKind::commit && entry.id == overlap.intent_id) continue;
    if (!rule_enabled(is_mark ? Rule::kWriteThroughNoMark : Rule::kWriteThroughAlone)) continue;
    const auto is_covering = [&](ObjectId object) { return std::ranges::binary_search(overlap.covering, object); };
    overlap.found = overlap.found || std::ranges::any_of(entry.objects, is_covering);
  }
}

}  // namespace ragfs
