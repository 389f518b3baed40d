// GuardedProvider: wraps a provider with deadlines, a concurrency limit, a circuit breaker and error counters.
//
// The states of the circuit breaker:
// - closed: calls go through. `failures_to_open` failures within `window_ms` open the breaker, if they are at least a
//   quarter of the calls in that window. A busy provider that loses one call in twenty therefore stays in use.
// - open: calls fail immediately with would_block. Nothing was sent, so the outcome of a put is not in doubt.
// - probing: after a jittered backoff, which doubles up to `max_pause_ms`, one caller runs health(). Success closes the
//   breaker and failure opens it again. An engine's health() fails if any of its nodes does, so every second probe of
//   an engine is a put instead, which needs only one working node.
//
// Only unavailable, timeout and internal count as failures. Other errors are the caller's fault or show that the
// provider works. An in-process provider (zero_copy) gets no deadline and no concurrency limit. It makes no network
// calls, and the embedded provider limits its own disk reads (SecondTierConfig::read_timeout_ms).
// Thread-safety: all methods may be called from any thread. No lock is held during a provider call.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/backoff.h"
#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/tiers/stuck_keys.h"
#include "ragfs/provider.h"

namespace ragfs {

struct GuardConfig {
  int64_t operation_timeout_ms = 50;  // per call, including the wait for a slot
  uint32_t concurrency = 16;          // maximum concurrent calls to a remote provider
  uint32_t failures_to_open = 5;      // within window_ms
  int64_t window_ms = 1'000;
  int64_t first_pause_ms = 100;  // before the first probe
  int64_t max_pause_ms = 5'000;
  bool probes_with_puts = false;

  // For Mooncake and openYuanrong.
  static GuardConfig for_engine(int64_t timeout_ms);

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

enum class BreakerState : uint8_t { closed, open, probing };

// A batch counts as one call. For an in-process provider, 1 call in 64 is sampled.
struct GuardLatencies {
  LatencySnapshot gets;
  LatencySnapshot puts;
  LatencySnapshot erases;
};

struct GuardCounts {
  uint64_t calls = 0;
  uint64_t hits = 0;     // keys that a remote provider has returned, whether or not their entries were valid
  uint64_t misses = 0;   // keys that it did not have
  uint64_t shed = 0;     // calls rejected by the open breaker or by StuckKeys
  uint64_t opened = 0;   // transitions from closed to open
  uint64_t open_ns = 0;  // total time during which the breaker was not closed
  std::array<uint64_t, kErrorCodeCount> errors{};  // by ErrorCode
};

class GuardedProvider {
 public:
  GuardedProvider(std::shared_ptr<CacheProvider> provider, GuardConfig config);  // `config` must be valid

  std::string_view name() const { return provider_->name(); }
  const ProviderCapabilities& capabilities() const { return capabilities_; }
  // True if the last call to a remote provider failed. Callers then skip optional calls, to avoid a second timeout.
  bool last_call_failed() const { return !in_process_ && last_call_failed_.load(std::memory_order_relaxed); }
  // False while the breaker rejects calls. May run a health probe, which blocks for up to one timeout.
  bool is_available() { return state_.load(std::memory_order_acquire) == BreakerState::closed || probe_if_due(); }
  CacheProvider& provider() { return *provider_; }
  const CacheProvider& provider() const { return *provider_; }

  // The following methods are those of CacheProvider. A call that takes a deadline ends by that deadline or after
  // operation_timeout_ms, whichever is earlier. Neither applies to an in-process provider.
  void prefetch(uint64_t key_hash) const noexcept {
    if (in_process_) provider_->prefetch(key_hash);
  }
  GetResult get(const CacheKey& key, Deadline deadline);
  bool may_hold(uint64_t key_hash) const noexcept { return provider_->may_hold(key_hash); }
  // Also returns empty Bytes while the breaker is not closed.
  Bytes get_by_hash(uint64_t key_hash) noexcept {
    if (!capabilities_.by_hash || state_.load(std::memory_order_relaxed) != BreakerState::closed) return {};
    return provider_->get_by_hash(key_hash);
  }
  // Also returns false while the breaker is not closed.
  bool is_absent(uint64_t key_hash) noexcept {
    return state_.load(std::memory_order_relaxed) == BreakerState::closed && provider_->is_absent(key_hash);
  }
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline);
  Result<void> erase(const CacheKey& key, Deadline deadline);
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline);
  std::vector<GetResult> peek_many(std::span<const CacheKey> keys, Deadline deadline);
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline);
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline);
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline);
  // These two scan the provider. They take no slot, and they run even if the breaker is open.
  // erase_if() is for sweeps and has no deadline.
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate);
  // For operator commands, so operation_timeout_ms does not apply.
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline);

  BreakerState state() const { return state_.load(); }
  GuardCounts counts() const;
  // Covers only calls that reached the provider.
  GuardLatencies latencies() const { return {gets_.snapshot(), puts_.snapshot(), erases_.snapshot()}; }

 private:
  class Slot;  // one of the `concurrency` permits
  Deadline call_deadline(Deadline deadline) const;
  // Errors: would_block (the breaker is open, or no slot became free in time).
  Result<Slot> acquire_slot(Deadline deadline);
  // Runs `call(deadline)` in a slot, measures it in `latencies` and records its result.
  template <typename R, typename Call>
  R guarded_call(LatencyHistogram& latencies, Deadline deadline, const Call& call);
  // Splits `items` by the provider's batch limit and does the same for each `call(batch, deadline)`.
  template <typename R, typename Item, typename Call>
  std::vector<R> in_batches(std::span<const Item> items, LatencyHistogram& latencies, Deadline deadline,
                            const Call& call);
  // in_batches() for gets, without the keys that StuckKeys bypasses.
  template <typename Call>
  std::vector<GetResult> get_in_batches(std::span<const CacheKey> keys, Deadline deadline, const Call& call);
  std::unexpected<Error> shed_stuck_key();
  void record_get(const CacheKey& key, const GetResult& result);
  Result<void> probe();
  // Runs probe() if the breaker is open and its pause has ended. Returns true if the breaker is closed afterwards.
  bool probe_if_due();
  // These update the counters and the breaker. A batch counts as one call.
  template <typename T>
  void record_result(const Result<T>& result);
  template <typename T>
  void record_batch(std::span<const Result<T>> results);
  void count_error(const Error& error);
  void count_failure();
  void count_success();
  void open_breaker_locked() RAGFS_REQUIRES(mutex_);
  void end_open_period_locked() RAGFS_REQUIRES(mutex_);
  // Returns `histogram` if this call is sampled, otherwise nullptr.
  LatencyHistogram* timed(LatencyHistogram& histogram) const;

  const std::shared_ptr<CacheProvider> provider_;
  const ProviderCapabilities capabilities_;
  const GuardConfig config_;
  const bool in_process_;
  StuckKeys stuck_keys_;

  std::atomic<BreakerState> state_{BreakerState::closed};
  std::atomic<uint64_t> calls_{0};
  std::atomic<uint64_t> hits_{0};
  std::atomic<uint64_t> misses_{0};
  std::atomic<uint64_t> shed_{0};
  std::atomic<uint64_t> probes_{0};
  std::atomic<uint64_t> opened_{0};
  std::atomic<bool> last_call_failed_{false};
  std::atomic<uint64_t> successes_{0};  // calls to a remote provider that did not count as failures
  std::array<std::atomic<uint64_t>, kErrorCodeCount> errors_{};

  LatencyHistogram gets_;
  LatencyHistogram puts_;
  LatencyHistogram erases_;

  mutable Mutex mutex_;
  CondVar slot_free_;
  uint32_t active_calls_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint32_t failures_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t window_start_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t successes_at_window_start_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t probe_at_ns_ RAGFS_GUARDED_BY(mutex_) = 0;
  Backoff backoff_ RAGFS_GUARDED_BY(mutex_){config_.first_pause_ms, config_.max_pause_ms};
  int64_t open_since_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // 0 = the breaker is closed
  int64_t open_ns_ RAGFS_GUARDED_BY(mutex_) = 0;        // total of the earlier open periods
};

}  // namespace ragfs
