#include "ragfs/cache/coherence/invalidation_worker.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "ragfs/base/check.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/validation.h"
#include "ragfs/cache/format/envelope.h"

namespace ragfs {
namespace {

// True if a sweep, the search of the provider for invalid entries, should delete the entry. The view of the log cannot
// tell whether an entry of another epoch has changed, and without a log it cannot tell that for any entry. Such entries
// are deleted only if they lie in one of the `removed` subtrees.
bool is_garbage(const CachePath& at, const EnvelopeInfo& entry, const std::unordered_set<ObjectId>& removed) {
  const Validity validity = at.check_entry(entry.kind, stamp_of(entry));
  if (validity == Validity::valid) return false;
  if (validity == Validity::changed) return true;
  for (PathView above = at.path;; above = above.parent()) {
    if (removed.contains(at.backend->object_id(above, ObjectKind::subtree))) return true;
    if (above.is_root()) return false;
  }
}

}  // namespace

InvalidationWorker::InvalidationWorker(const InvalidationConfig& config, const CacheClock& clock, CacheTiers& tiers,
                                       BackendRegistry& backends, CacheCounters& counters)
    : config_(config),
      clock_(clock),
      tiers_(tiers),
      backends_(backends),
      counters_(counters),
      swept_ns_(clock.monotonic_ns()) {}

Deadline InvalidationWorker::run() {
  while (std::optional<Retry> retry = take_due_retry()) attempt(*retry);
  // A sweep deletes invalid entries. If it fails, the removed subtrees that caused it stay queued for the next sweep.
  if (is_sweep_due()) (void)sweep();
  const MutexLock lock(mutex_);
  if (retries_.empty() && unswept_.empty()) return Deadline::never();
  // Wait for at most one second of real time, and then look at clock_ again. In a test, clock_ may stand still or jump.
  const int64_t wait_ns = retries_.empty() ? kNsPerSec : retries_.begin()->first - clock_.monotonic_ns();
  return Deadline::in_ns(std::clamp(wait_ns, kNsPerMs, kNsPerSec));
}

// --- Retries ---

void InvalidationWorker::retry_delete(const CacheKey& key) {
  const MutexLock lock(mutex_);
  if (pending() >= config_.max_pending) return counters_.add(CacheCounter::retry_queue_overflow);
  ++pending_;
  schedule({key, Backoff(config_.retry_first_ms, config_.retry_max_ms)});
  (void)task_.wake();
}

void InvalidationWorker::schedule(Retry retry) {
  const int64_t due_ns = clock_.monotonic_ns() + retry.backoff.next_ns();
  retries_.emplace(due_ns, retry);
}

std::optional<InvalidationWorker::Retry> InvalidationWorker::take_due_retry() {
  const MutexLock lock(mutex_);
  if (task_.stopping() || retries_.empty() || retries_.begin()->first > clock_.monotonic_ns()) return std::nullopt;
  return retries_.extract(retries_.begin()).mapped();
}

void InvalidationWorker::attempt(Retry retry) {
  RAGFS_PAUSE_POINT("invalidation.before_erase");
  const bool erased = tiers_.provider().retry_erase(retry.key).has_value();
  const MutexLock lock(mutex_);
  if (!erased) return schedule(retry);
  RAGFS_DCHECK(pending_ > 0);
  if (--pending_ == 0) idle_.notify_all();
}

bool InvalidationWorker::drain(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (pending() > 0 && idle_.wait_until(mutex_, deadline)) {
  }
  return pending() == 0;
}

// --- Sweeps ---

void InvalidationWorker::sweep_later(ObjectId subtree) {
  if (!tiers_.provider().capabilities().enumerates) return;
  const MutexLock lock(mutex_);
  if (unswept_.size() < config_.max_pending) unswept_.insert(subtree);
  if (unswept_.size() == 1 || unswept_.size() == config_.sweep_records || !task_.has_thread()) (void)task_.wake();
}

bool InvalidationWorker::is_sweep_due() {
  const MutexLock lock(mutex_);
  if (task_.stopping() || unswept_.empty()) return false;
  const int64_t interval_ns = config_.sweep_interval_ms * kNsPerMs;
  const bool waited = interval_ns > 0 && clock_.monotonic_ns() - swept_ns_ >= interval_ns;
  return waited || unswept_.size() >= config_.sweep_records;
}

Result<uint64_t> InvalidationWorker::sweep() {
  Subtrees removed;
  {
    const MutexLock lock(mutex_);
    removed.swap(unswept_);
    swept_ns_ = clock_.monotonic_ns();
  }
  const std::vector<std::shared_ptr<BackendCacheState>> backends = backends_.attached();
  const auto should_erase = [&](std::string_view key, std::string_view value) {
    if (!tiers_.keys().owns(key)) return false;
    const std::optional<DecodedEnvelope> decoded = decode_envelope(value, /*verify=*/false);
    if (!decoded || !PathView::is_normal(decoded->info.path)) return false;
    const EnvelopeInfo& entry = decoded->info;
    return std::ranges::any_of(backends, [&](const std::shared_ptr<BackendCacheState>& backend) {
      return backend->identity_hash == entry.identity_hash &&
             is_garbage(CachePath(*backend, PathView::from_normal(entry.path)), entry, removed);
    });
  };
  Result<uint64_t> erased = tiers_.provider().erase_if(should_erase);
  if (tiers_.near() != nullptr) tiers_.near()->erase_if(should_erase);
  RAGFS_PAUSE_POINT("invalidation.swept");
  if (erased || removed.empty()) return erased;
  const MutexLock lock(mutex_);
  for (const ObjectId subtree : removed) {
    if (unswept_.size() < config_.max_pending) unswept_.insert(subtree);
  }
  // Retry the sweep (the search for invalid entries) after a second. An immediate retry would be a busy loop for as
  // long as the provider fails.
  (void)task_.wake_at(Deadline::in_ns(kNsPerSec));
  return erased;
}

}  // namespace ragfs
