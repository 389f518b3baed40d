#include "ragfs/cache/coherence/cache_writer.h"

namespace ragfs {

EnvelopeInfo describe_entry(const CachePath& at, ObjectKind kind, const FileMeta& meta, const ReadStart& start,
                            const CacheClock& clock) {
  EnvelopeInfo info;
  info.kind = kind;
  info.identity_hash = at.backend->identity_hash;
  info.epoch = start.stamp.epoch;
  info.stamp = start.stamp.position;
  info.filled_at_ns = start.time_ns;
  info.expires_at_ns = clock.expiry_ns(start.time_ns);
  info.size = meta.size;
  info.mtime_ns = meta.mtime_ns;
  info.mode = meta.mode;
  info.path = at.path.text();
  info.version = meta.version;
  return info;
}

Result<void> CacheWriter::check_available() {
  if (failure_mode_ != FailureMode::strict || stopped_.load() || tiers_.provider().is_available()) return {};
  return fail(ErrorCode::unavailable, "strict mode: the cache cannot be updated, so nothing was changed");
}

Result<void> CacheWriter::publish(const MutationPlan& plan, Stamp commit, std::span<const NewValue> values,
                                  Deadline deadline) {
  if (!plan.directories().empty()) {
    const bool is_in_log = commit.epoch != 0;
    counters_.add(is_in_log ? CacheCounter::subtree_generation_bump : CacheCounter::subtree_generation_bump_failed);
  }
  if (stopped_.load()) return {};
  Update update{plan, commit, deadline};
  update.outdated.reserve(plan.objects().size());
  const size_t kept_levels = plan.kept_listing_levels();
  for (const AffectedObject& object : plan.objects()) {
    if (object.kind == ObjectKind::subtree) continue;
    if (object.kind == ObjectKind::listing && object.path.depth() < kept_levels) continue;
    update.outdated.push_back(tiers_.key(CachePath(plan.backend(), object.path), object.kind));
    if (tiers_.near() != nullptr) tiers_.near()->erase(update.outdated.back());
    if (object.kind == ObjectKind::file) tiers_.erase_blocks(update.outdated.back(), deadline);
  }
  counters_.add(CacheCounter::invalidation, plan.objects().size());
  if (!values.empty()) put(update, values);
  erase_outdated(update);
  for (const PathView directory : plan.directories()) {
    worker_.sweep_later(plan.backend().object_id(directory, ObjectKind::subtree));
  }
  if (!update.failed || failure_mode_ == FailureMode::bypass) return {};
  counters_.add(CacheCounter::cache_not_updated);
  return with_effect(Effect::complete, fail(ErrorCode::cache_not_updated, "cache invalidation failed"));
}

PutItem CacheWriter::encode(const Update& update, const NewValue& value, std::string& header) const {
  const CachePath at(update.plan.backend(), value.path);
  const ReadStart start{update.commit, value.began_ns};
  header = encode_envelope(describe_entry(at, ObjectKind::file, value.meta, start, clock_), value.data);
  PutOptions options = value.options;
  options.ttl_ms = clock_.ttl_ms();
  return {tiers_.key(at, ObjectKind::file), {header, value.data}, options};
}

void CacheWriter::put(Update& update, std::span<const NewValue> values) {
  std::vector<std::string> headers(values.size());
  std::vector<PutItem> items;
  items.reserve(values.size());
  for (size_t i = 0; i < values.size(); ++i) {
    items.push_back(encode(update, values[i], headers[i]));
    tiers_.put_near(update.commit, items[i].key, items[i].value, items[i].options);
  }
  GuardedProvider& provider = tiers_.provider();
  // Ask the provider itself for this capability. GuardedProvider copied the capabilities before the first connection,
  // and they can change when that connection shows that the server is a Redis proxy.
  const uint32_t max_atomic_items = provider.provider().capabilities().atomic_put;
  std::vector<Result<void>> results;
  if (items.size() == 1) {
    results.push_back(provider.put(items[0].key, items[0].value, items[0].options, update.deadline));
  } else if (items.size() <= max_atomic_items) {
    results.assign(items.size(), provider.put_atomic(items, update.deadline));
  } else {
    results = provider.put_many(items, update.deadline);
  }
  for (size_t i = 0; i < items.size(); ++i) {
    counters_.add(results[i] ? CacheCounter::set : CacheCounter::set_failed);
    // If the provider has definitely rejected the put (the value is too large, or the provider is full), that is no
    // failure. The key stays in `outdated`, so the previous entry is deleted instead of replaced.
    if (results[i]) {
      std::erase(update.outdated, items[i].key);
    } else if (outcome_unknown(results[i].error())) {
      update.failed = true;
    }
  }
}

void CacheWriter::erase_outdated(Update& update) {
  const std::vector<Result<void>> results = tiers_.provider().erase_many(update.outdated, update.deadline);
  for (size_t i = 0; i < results.size(); ++i) {
    counters_.add(results[i] ? CacheCounter::delete_ : CacheCounter::delete_failed);
    if (results[i]) continue;
    worker_.retry_delete(update.outdated[i]);
    update.failed = true;
  }
}

}  // namespace ragfs
