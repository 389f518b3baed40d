#include "ragfs/cache/coherence/cache_writer.h"

#include <algorithm>
#include <cstring>
#include <optional>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/format/envelope.h"

namespace ragfs {

CacheWriter::CacheWriter(FailureMode failure_mode, const DomainClock& clock, const EpochState& epochs,
                         const MutationTable& table, CacheTiers& tiers, FillCoordinator& fills,
                         InvalidationWorker& worker, CacheCounters& counters)
    : failure_mode_(failure_mode),
      clock_(clock),
      epochs_(epochs),
      table_(table),
      tiers_(tiers),
      fills_(fills),
      worker_(worker),
      counters_(counters) {}

Result<void> CacheWriter::check_available() {
  if (failure_mode_ != FailureMode::strict || tiers_.provider().is_available()) return {};
  return fail(ErrorCode::unavailable, "strict mode: the cache cannot be updated, so nothing was changed");
}

Result<void> CacheWriter::publish(const MutationPlan& plan, const MutationStart& start, const MutationCommit& commit,
                                  std::span<const NewValue> values, Deadline deadline) {
  Update update{plan, start, commit, deadline};
  RAGFS_PAUSE_POINT("mutation.before_fill_check");
  // An older fill could store stale data after our put or delete, so note beforehand whether all of them have ended.
  update.fills_ended = fills_.running().fills.all_ended_through(commit.watermark.fills);
  update.near_copies_ended = fills_.running().near_copies.all_ended_through(commit.watermark.near_copies);
  erase_near(plan);
  if (!values.empty()) write_through(update, values);
  erase_others(update);
  put_subtree_generations(update);
  if (!update.failed || failure_mode_ == FailureMode::bypass) return {};
  counters_.add(CacheCounter::cache_not_updated);
  return fail(ErrorCode::cache_not_updated,
              "the backend was changed, but cache invalidation failed; do not repeat the operation");
}

void CacheWriter::publish_later(const MutationPlan& plan, const MutationCommit& commit) {
  for (const AffectedObject& object : plan.objects()) {
    if (object.kind != ObjectKind::subtree) worker_.add(object, commit.sequence, commit.watermark, DeleteState::needed);
  }
}

void CacheWriter::erase_near(const MutationPlan& plan) {
  if (tiers_.near() == nullptr || !rule_enabled(Rule::kNearErase)) return;
  for (const AffectedObject& object : plan.objects()) {
    if (object.kind != ObjectKind::subtree) tiers_.near()->erase(object.key);
  }
}

// Puts the new values, unless an alias write may have replaced them. An alias write is a write of the same file through
// a symlink. It locks a different path, so it can overlap ours, and only the backend knows which write came last.
// Before it returns, it sets a subtree record that covers the file. was_written_through_alias() looks for that record:
// - If the record is running or is newer than our start, our value may be stale, and the put is skipped.
// - Otherwise our value is the latest, or the alias write sets its record after the check. That late record has a
//   higher sequence number than our commit, so it invalidates our entry.
//
// The late record could be set and dropped again before our put arrives, which would leave a stale entry valid. Two
// steps before the check protect against the two events that could drop it:
// - A new epoch: the epoch is read first, so our entry then carries the old epoch and is invalid.
// - A sweep: it reads the current sequence number, erases the invalidated entries, and drops the records up to that
//   number. It does not start while a near copy is running, so the put registers as one. A sweep that started before
//   the registration has read a number below that of the late record, and keeps the record. A sweep that starts after
//   the put erases our entry before it drops the record.
// The registration fails at shutdown and when the FillRegistry is full. After a skipped put, erase_others() deletes the
// old entries.
void CacheWriter::write_through(Update& update, std::span<const NewValue> values) {
  const uint64_t epoch = epochs_.current();
  if (!update.plan.traits().symlinks || !rule_enabled(Rule::kNoPutAfterAliasWrite)) return put(update, values, epoch);
  const std::optional<FillRegistration> registration = fills_.begin_near_copy();
  if (registration && !was_written_through_alias(update)) put(update, values, epoch);
}

// True if a subtree record that covers a written file (`above`) is running or newer than our start, or if such a record
// may have been dropped. observe() is lock-free but has false positives, which observe_exactly() rules out.
bool CacheWriter::was_written_through_alias(const Update& update) const {
  const uint64_t start = update.start.sequence;
  const auto is_newer = [&](const Observation& records) {
    return records.above.running || records.above.value > start;
  };
  const bool found = std::ranges::any_of(update.plan.objects(), [&](const AffectedObject& object) {
    return object.kind == ObjectKind::file && is_newer(table_.observe(object.record.trail, object.kind)) &&
           is_newer(table_.observe_exactly(object.record.trail, object.kind));
  });
  return found || table_.dropped_through() > start;
}

PutItem CacheWriter::encode(const Update& update, const NewValue& value, uint64_t epoch, std::string& header) const {
  const CachePath at(update.plan.backend(), value.path);
  EnvelopeInfo info = describe_entry(at, ObjectKind::file, value.meta);
  // Lookups expect the epoch XOR BackendDomain::salt, which normally equals write_salt. The salts differ if other
  // processes write the backend. The entry then appears to be of another epoch, so every hit is revalidated.
  info.epoch = epoch ^ at.backend->write_salt;
  info.stamp = update.commit.sequence;
  // An external edit just after our backend call must not stay hidden for longer than `revalidate`.
  info.filled_at_ns = update.start.time_ns;
  info.expires_at_ns = clock_.expiry_ns(info.filled_at_ns);
  PutOptions options = value.options;
  options.ttl_ms = clock_.ttl_ms();
  header = encode_envelope(info, value.data);
  return {tiers_.key(at, ObjectKind::file), {header, value.data}, options};
}

void CacheWriter::put(Update& update, std::span<const NewValue> values, uint64_t epoch) {
  if (!EpochState::is_active(epoch)) return;
  const BackendDomain& backend = update.plan.backend();
  std::vector<std::string> headers(values.size());
  std::vector<PutItem> items;
  items.reserve(values.size());
  for (size_t i = 0; i < values.size(); ++i) {
    items.push_back(encode(update, values[i], epoch, headers[i]));
    tiers_.put_near(backend, items[i].key, items[i].value, items[i].options);
  }
  GuardedProvider& provider = tiers_.provider();
  std::vector<Result<void>> results;
  if (items.size() == 1) {
    results.push_back(provider.put(items[0].key, items[0].value, items[0].options, update.deadline));
  } else if (items.size() <= provider.capabilities().atomic_put) {
    results.assign(items.size(), provider.put_atomic(items, update.deadline));
  } else {
    results = provider.put_many(items, update.deadline);
  }
  for (size_t i = 0; i < values.size(); ++i) {
    counters_.add(results[i] ? CacheCounter::set : CacheCounter::set_failed);
    // A definite rejection (too large, full) is not a failure: the old entry is deleted instead.
    if (results[i]) {
      update.stored.push_back(items[i].key);
    } else if (outcome_unknown(results[i].error())) {
      fills_.mark_unknown_put(CachePath(backend, values[i].path), ObjectKind::file, epoch);
      update.failed = true;
    }
  }
}

void CacheWriter::erase_others(Update& update) {
  const std::span<const AffectedObject> affected = update.plan.objects();
  std::vector<CacheKey> keys;
  std::vector<const AffectedObject*> objects;
  keys.reserve(affected.size());
  objects.reserve(affected.size());
  for (const AffectedObject& object : affected) {
    if (object.kind == ObjectKind::subtree) continue;
    if (std::ranges::find(update.stored, object.key) != update.stored.end()) {
      retire(update, object, /*erased=*/true);  // the put has replaced the old entry
      continue;
    }
    keys.push_back(object.key);
    objects.push_back(&object);
  }
  // While the cache is bypassed, all entries belong to a past epoch and need no delete.
  const std::vector<Result<void>> results = epochs_.is_bypassed() ? std::vector<Result<void>>(keys.size())
                                                                  : tiers_.provider().erase_many(keys, update.deadline);
  uint64_t confirmed = 0;
  for (size_t i = 0; i < objects.size(); ++i) {
    if (results[i]) ++confirmed;
    retire(update, *objects[i], results[i].has_value());
  }
  counters_.add(CacheCounter::invalidation, affected.size());
  counters_.add(CacheCounter::delete_, confirmed);
  if (confirmed != objects.size()) update.failed = true;
}

// Drops the object's record if no older entry can exist or appear. Otherwise the InvalidationWorker does so later.
// `erased`: the provider has confirmed the delete or overwrite of the old entry.
void CacheWriter::retire(const Update& update, const AffectedObject& object, bool erased) {
  const MutationCommit& commit = update.commit;
  if (!erased) counters_.add(CacheCounter::delete_failed);
  if (!erased && rule_enabled(Rule::kRecordsSurviveFailedErase)) {
    return worker_.add(object, commit.sequence, commit.watermark, DeleteState::needed);
  }
  // A provider such as Redis with replica reads can return a deleted entry. The record then stays in the table, and
  // InvalidationWorker::expire() drops it after the TTL of the old entry, if there is a TTL.
  if (worker_.deletes_may_be_undone()) return;
  if (!(update.fills_ended && update.near_copies_ended) && rule_enabled(Rule::kSecondErase)) {
    // An older fill may store the stale entry in the provider again, so the worker must repeat the delete
    // (provisional). A near copy stores only in the near cache, so the provider needs no second delete (final).
    // In both cases the worker waits for them to end, erases the near cache's entry and drops the record.
    const DeleteState state = update.fills_ended ? DeleteState::final : DeleteState::provisional;
    return worker_.add(object, commit.sequence, commit.watermark, state);
  }
  worker_.drop_record(object, commit.sequence);
}

// The `subtree:` keys of the cache RFC. They are for other tools; lookups in this process use the records.
void CacheWriter::put_subtree_generations(const Update& update) {
  if (epochs_.is_bypassed()) return;
  const uint64_t sequence = update.commit.sequence;
  for (const std::string& text : update.plan.subtrees()) {
    const CachePath at(update.plan.backend(), PathView::from_normal(text));
    EnvelopeInfo info;
    info.kind = ObjectKind::subtree;
    info.identity_hash = at.backend->identity_hash;
    info.epoch = epochs_.current();
    info.stamp = sequence;
    info.filled_at_ns = clock_.now_ns();
    info.scope_generation = sequence;
    info.path = text;
    char generation[sizeof sequence];
    std::memcpy(generation, &sequence, sizeof sequence);
    const std::string_view payload(generation, sizeof generation);
    const Result<void> stored = tiers_.provider().put(tiers_.key(at, ObjectKind::subtree),
                                                      {encode_envelope(info, payload), payload}, {}, update.deadline);
    counters_.add(stored ? CacheCounter::subtree_generation_bump : CacheCounter::subtree_generation_bump_failed);
  }
}

}  // namespace ragfs
