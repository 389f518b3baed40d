#include "ragfs/cache/coherence/invalidation_worker.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/format/envelope.h"
#include "ragfs/cache/jitter.h"

namespace ragfs {
namespace {

constexpr int64_t kExpiryEveryNs = 1'000'000'000;
constexpr int64_t kMaxAbsenceNs = 1'000'000'000;  // the maximum TTL of a negative entry
constexpr size_t kMaxCheckpoints = 8192;          // one per second; with a longer TTL, records are dropped later

}  // namespace

InvalidationWorker::InvalidationWorker(const CoherenceConfig& config, const DomainClock& clock, MutationTable& table,
                                       CacheTiers& tiers, NegativeCache& negatives, const RunningFills& running,
                                       const BackendRegistry& backends, CacheCounters& counters)
    : config_(config),
      clock_(clock),
      table_(table),
      tiers_(tiers),
      negatives_(negatives),
      running_(running),
      backends_(backends),
      counters_(counters),
      next_sweep_ns_(clock.monotonic_ns() + config.sweep_interval_ms * kNsPerMs),
      next_expiry_ns_(clock.monotonic_ns() + kExpiryEveryNs) {}

void InvalidationWorker::start() {
  thread_ = Thread([this] { run(); });
}

InvalidationWorker::~InvalidationWorker() {
  if (in_child_.load()) {
    thread_.detach();  // the thread does not exist here, and the mutex may be locked
    return;
  }
  {
    MutexLock lock(mutex_);
    stop_ = true;
    wake_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

void InvalidationWorker::add(const AffectedObject& object, uint64_t sequence, const FillWatermark& watermark,
                             DeleteState state) {
  if (pending_count_.load(std::memory_order_relaxed) >= config_.max_pending) {
    counters_.add(CacheCounter::retry_queue_overflow);
    return;  // the record stays in the table and keeps rejecting stale entries
  }
  const int64_t backoff_ms = config_.retry_first_ms;
  MutexLock lock(mutex_);
  pending_count_.fetch_add(1, std::memory_order_relaxed);
  if (state != DeleteState::needed) {
    waiting_.push_back({object, sequence, watermark, state, 0, backoff_ms});
  } else {
    const int64_t due_ns = clock_.monotonic_ns() + jittered_ns(backoff_ms);
    retries_.push_back({object, sequence, watermark, state, due_ns, backoff_ms * 2});
  }
  woken_ = true;
  wake_.notify_one();
}

void InvalidationWorker::commit_later(std::span<const AffectedObject> objects, int64_t due_ns) {
  MutexLock lock(mutex_);
  pending_count_.fetch_add(1, std::memory_order_relaxed);
  late_.push_back({{objects.begin(), objects.end()}, due_ns});
  woken_ = true;
  wake_.notify_one();
}

void InvalidationWorker::on_fill_ended() {
  // Skipping the lock loses no wakeup: a later add() wakes the thread, which then sees that this fill has ended.
  if (pending_count_.load(std::memory_order_seq_cst) == 0) return;
  MutexLock lock(mutex_);
  if (waiting_.empty()) return;
  woken_ = true;
  wake_.notify_one();
}

bool InvalidationWorker::drain(Deadline deadline) {
  MutexLock lock(mutex_);
  while (pending_count_.load() > 0) {
    if (!idle_.wait_until(mutex_, deadline)) return pending_count_.load() == 0;
  }
  return true;
}

void InvalidationWorker::run() {
  while (true) {
    const int64_t now_ns = clock_.monotonic_ns();
    while (std::optional<PendingRecord> record = take_due(now_ns)) retire(*std::move(record));
    commit_late_mutations(now_ns);
    if (now_ns >= next_expiry_ns_) expire(now_ns);
    sweep_if_due(now_ns);

    MutexLock lock(mutex_);
    if (pending_count_.load() == 0) idle_.notify_all();
    if (stop_) return;
    if (!woken_) {
      // A test's clock may stand still, so the wait uses real time.
      const int64_t wait_ns = std::clamp<int64_t>(next_due_ns(now_ns) - now_ns, kNsPerMs, kExpiryEveryNs);
      wake_.wait_until(mutex_, Deadline::in_ns(wait_ns));
    }
    woken_ = false;
    if (stop_) return;
  }
}

std::optional<InvalidationWorker::PendingRecord> InvalidationWorker::take_due(int64_t now_ns) {
  MutexLock lock(mutex_);
  if (stop_) return std::nullopt;
  if (!waiting_.empty() && running_.all_ended_through(waiting_.front().watermark)) {
    PendingRecord record = std::move(waiting_.front());
    waiting_.pop_front();
    return record;
  }
  const auto due = std::ranges::find_if(retries_, [&](const PendingRecord& at) { return at.due_ns <= now_ns; });
  if (due == retries_.end()) return std::nullopt;
  PendingRecord record = std::move(*due);
  retries_.erase(due);
  return record;
}

int64_t InvalidationWorker::next_due_ns(int64_t now_ns) {
  int64_t next = std::min(next_expiry_ns_, now_ns + kExpiryEveryNs);
  for (const PendingRecord& at : retries_) next = std::min(next, at.due_ns);
  for (const LateMutation& at : late_) next = std::min(next, at.due_ns);
  return next;
}

bool InvalidationWorker::deletes_may_be_undone() const {
  return tiers_.provider().may_resurrect() && rule_enabled(Rule::kResurrectKeepsRecords);
}

void InvalidationWorker::drop_record(const AffectedObject& object, uint64_t sequence) {
  // An older fill may have added a negative entry after the commit removed it.
  if (invalidates_negative_entry(object.kind)) negatives_.erase(object.record.trail.self());
  if (!deletes_may_be_undone()) table_.drop(object.record.trail, object.kind, sequence);
}

void InvalidationWorker::retire(PendingRecord record) {
  const AffectedObject& object = record.object;
  // Nothing is left to do if a newer record covers the object: that record invalidates the entry.
  const bool superseded = table_.observe_exactly(object.record.trail, object.kind).newest() > record.sequence;
  if (!superseded) {
    // Check before deleting: a fill that ends between the delete and a later check may have stored the entry again.
    const bool fills_ended =
        running_.fills.all_ended_through(record.watermark.fills) || !rule_enabled(Rule::kSecondErase);
    const bool copies_ended =
        running_.near_copies.all_ended_through(record.watermark.near_copies) || !rule_enabled(Rule::kSecondErase);
    if (tiers_.near() != nullptr && rule_enabled(Rule::kNearErase)) tiers_.near()->erase(object.key);
    if (!ensure_deleted(record)) {
      record.state = DeleteState::needed;
      record.due_ns = clock_.monotonic_ns() + jittered_ns(record.backoff_ms);
      record.backoff_ms = std::min(record.backoff_ms * 2, config_.retry_max_ms);
      MutexLock lock(mutex_);
      retries_.push_back(std::move(record));
      return;
    }
    record.state = fills_ended ? DeleteState::final : DeleteState::provisional;
    if (!fills_ended || !copies_ended) {
      MutexLock lock(mutex_);
      waiting_.push_back(std::move(record));
      return;
    }
    drop_record(object, record.sequence);
  }
  pending_count_.fetch_sub(1);
}

bool InvalidationWorker::ensure_deleted(const PendingRecord& record) {
  if (record.state == DeleteState::final) return true;
  if (record.state == DeleteState::provisional && holds_nothing_older(record)) return true;
  counters_.add(record.state == DeleteState::provisional ? CacheCounter::second_erase : CacheCounter::delete_retried);
  RAGFS_PAUSE_POINT("invalidation.before_erase");
  return tiers_.provider().erase(record.object.key, Deadline::never()).has_value();
}

// With an in-process provider, a get is cheap and can replace the second delete. This keeps an entry that a later fill
// or write has stored.
bool InvalidationWorker::holds_nothing_older(const PendingRecord& record) {
  if (!tiers_.provider().capabilities().zero_copy) return false;
  if (!running_.fills.all_ended_through(record.watermark.fills)) return false;
  const GetResult found = tiers_.provider().get(record.object.key, Deadline::never());
  if (!found) return false;
  if (!found->has_value()) return true;
  const std::optional<DecodedEnvelope> decoded = decode_envelope((*found)->view(), false);
  return decoded && decoded->info.stamp >= record.sequence;
}

void InvalidationWorker::commit_late_mutations(int64_t now_ns) {
  std::vector<AffectedObject> objects;
  size_t finished = 0;
  {
    MutexLock lock(mutex_);
    for (auto at = late_.begin(); at != late_.end();) {
      if (at->due_ns > now_ns) {
        ++at;
        continue;
      }
      std::ranges::move(at->objects, std::back_inserter(objects));
      at = late_.erase(at);
      ++finished;
    }
  }
  if (finished == 0) return;
  RAGFS_PAUSE_POINT("invalidation.before_late_commit");
  const uint64_t sequence = table_.advance_clock();
  for (const AffectedObject& object : objects) table_.end(object.record, object.kind, sequence);
  const FillWatermark watermark = running_.watermark();
  for (const AffectedObject& object : objects) {
    // A subtree has no single entry to delete. Its record stays until sweep() or expire() drops it.
    if (object.kind != ObjectKind::subtree) add(object, sequence, watermark, DeleteState::needed);
  }
  pending_count_.fetch_sub(finished);
}

void InvalidationWorker::expire(int64_t now_ns) {
  next_expiry_ns_ = now_ns + kExpiryEveryNs;
  if (table_.marked() > 0) table_.expire_marks(now_ns);
  const int64_t ttl_ns = clock_.ttl_ms() * kNsPerMs;
  if (ttl_ns == 0 || !tiers_.provider().may_resurrect()) return;
  if (checkpoints_.size() < kMaxCheckpoints) checkpoints_.push_back({table_.clock(), running_.fills.last_issued(), 0});
  for (Checkpoint& checkpoint : checkpoints_) {
    if (checkpoint.ended_ns != 0) continue;
    if (!running_.fills.all_ended_through(checkpoint.last_fill)) break;
    checkpoint.ended_ns = now_ns;
  }
  // A fill stores its entry before it ends, so the entry has expired one TTL after that.
  while (!checkpoints_.empty() && checkpoints_.front().ended_ns != 0 &&
         checkpoints_.front().ended_ns + ttl_ns < now_ns) {
    // Negative entries also depend on the records, and they may live longer than this TTL.
    if (ttl_ns < kMaxAbsenceNs) negatives_.clear();
    table_.drop_all_through(checkpoints_.front().sequence);
    checkpoints_.pop_front();
  }
}

Result<uint64_t> InvalidationWorker::sweep() {
  const uint64_t through = table_.clock();
  const FillWatermark watermark = running_.watermark();
  if (!running_.all_ended_through(watermark) && rule_enabled(Rule::kSweepAfterFills)) {
    return fail(ErrorCode::would_block, "cannot sweep the cache while fills are running; try again");
  }
  const auto covered = [&](std::string_view key, std::string_view value) {
    // Sequence numbers of other namespaces are not comparable with ours.
    if (!tiers_.keys().owns(key)) return false;
    const std::optional<DecodedEnvelope> decoded = decode_envelope(value, /*verify=*/false);
    if (!decoded || decoded->info.kind == ObjectKind::subtree || !PathView::is_normal(decoded->info.path)) return false;
    const std::shared_ptr<BackendDomain> backend = backends_.find(decoded->info.identity_hash);
    if (!backend) return false;
    const PathTrail trail(backend->seeds, PathView::from_normal(decoded->info.path));
    const Observation records = table_.observe_exactly(trail, decoded->info.kind);
    // Also erase entries of running mutations. One may already have a sequence number up to `through` and set its
    // record only after this check. That record is dropped below, so the entry must be gone.
    return decoded->info.stamp < records.newest() || (records.running() && rule_enabled(Rule::kSweepSeesRunning));
  };
  Result<uint64_t> erased = tiers_.provider().erase_if(covered);
  if (!erased) return erased;
  if (tiers_.near() != nullptr) tiers_.near()->erase_if(covered);
  negatives_.clear();
  RAGFS_PAUSE_POINT("invalidation.swept");
  // A put with an unknown outcome may still store an old entry in any subtree, so any mark keeps the records.
  if (table_.marked() == 0 && !deletes_may_be_undone()) table_.drop_all_through(through);
  return erased;
}

void InvalidationWorker::sweep_if_due(int64_t now_ns) {
  if (!tiers_.provider().capabilities().enumerates) return;
  const size_t subtrees = table_.subtree_records();
  if (subtrees == 0) return;
  const bool many = subtrees >= config_.sweep_records;
  const bool due = config_.sweep_interval_ms > 0 && now_ns >= next_sweep_ns_;
  if (!many && !due) return;
  if (sweep()) next_sweep_ns_ = clock_.monotonic_ns() + config_.sweep_interval_ms * kNsPerMs;
}

}  // namespace ragfs
