// GuardedProvider: wraps a provider with deadlines, a concurrency limit, circuit breakers and error counters.
//
// A call to a remote provider takes these steps:
// 1. Each node that the provider names has its own CircuitBreaker, and gets its own part of a batch. If the breaker is
//    open, the call fails with would_block. Nothing was sent, so the outcome of a put is not in doubt.
// 2. Normally the call runs on the caller's thread. While the provider is slow (WaitPolicy), it runs on a thread of
//    CallSlots, and the caller abandons it after about the time of a backend read. That is an ordinary timeout: a put
//    or erase may still take effect, which is safe because every entry is validated when it is read.
// 3. The real outcome and duration update the breaker and the WaitPolicy, also after the call was abandoned.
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
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/cache/tiers/call_slots.h"
#include "ragfs/cache/tiers/circuit_breaker.h"
#include "ragfs/cache/tiers/guard_config.h"
#include "ragfs/cache/tiers/wait_policy.h"
#include "ragfs/provider.h"

namespace ragfs {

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
  uint64_t shed = 0;     // calls rejected by an open breaker, or because the key has an abandoned call
  uint64_t opened = 0;   // transitions from closed to open
  uint64_t open_ns = 0;  // total time during which a breaker was not closed; the longest among the nodes
  std::array<uint64_t, kErrorCodeCount> errors{};  // by ErrorCode
};

class GuardedProvider {
 public:
  GuardedProvider(std::shared_ptr<CacheProvider> provider, GuardConfig config);  // `config` must be valid

  std::string_view name() const { return provider_->name(); }
  const ProviderCapabilities& capabilities() const { return capabilities_; }
  // True if the last call to a remote provider failed. Callers then skip optional calls, to avoid a second timeout.
  bool last_call_failed() const { return !in_process_ && last_call_failed_.load(std::memory_order_relaxed); }
  // False while the breaker of any node rejects calls. May run probes, each of which blocks for up to one timeout.
  bool is_available();
  // Reports the duration of a backend read, with which the provider's calls are compared.
  void record_backend_read(int64_t elapsed_ns) {
    if (!in_process_) waits_.record_backend_read(elapsed_ns);
  }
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
    if (!capabilities_.by_hash || !breakers_.unnamed().is_closed()) return {};
    return provider_->get_by_hash(key_hash);
  }
  // Also returns false while the breaker is not closed.
  bool is_absent(uint64_t key_hash) noexcept {
    return breakers_.unnamed().is_closed() && provider_->is_absent(key_hash);
  }
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline);
  Result<void> erase(const CacheKey& key, Deadline deadline);
  // For a background thread. Waits until the timeout, and says nothing about the provider's health: the keys of one
  // failed node would otherwise make up most of the calls.
  Result<void> retry_erase(const CacheKey& key);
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

  // `closed` if any node is in use.
  BreakerState state() const;
  // Present while calls keep failing, or a node is bypassed.
  std::optional<ProviderTrouble> trouble() const;
  GuardCounts counts() const;
  // Covers only calls that reached the provider.
  GuardLatencies latencies() const { return {gets_.snapshot(), puts_.snapshot(), erases_.snapshot()}; }

 private:
  enum class CallKind : uint8_t { get, put, erase };
  // One call to a remote provider.
  struct RemoteCall {
    CallKind kind;
    CircuitBreaker* breaker;
    int64_t weight;  // see WaitPolicy
    Deadline deadline;
  };

  // In these templates, an Item is a CacheKey or a PutItem. `invoke(items, deadline)` calls the provider. It may
  // outlive the caller, so it must capture only `this`.

  // For an `invoke` with one result for all items.
  template <typename R, typename Item, typename Invoke>
  R call_once(CallKind kind, std::span<const Item> items, Deadline deadline, const Invoke& invoke);
  // Splits `items` by their nodes and by the provider's batch limit. Returns one result per item, as do the next ones.
  template <typename R, typename Item, typename Invoke>
  std::vector<R> call_by_node(CallKind kind, std::span<const Item> items, Deadline deadline, const Invoke& invoke);
  template <typename R, typename Item, typename Invoke>
  std::vector<R> call_in_batches(CallKind kind, CircuitBreaker& breaker, std::span<const Item> items, Deadline deadline,
                                 const Invoke& invoke);
  // Makes one call, unless the breaker is open, and counts its results.
  template <typename R, typename Item, typename Invoke>
  std::vector<R> call_node(CallKind kind, CircuitBreaker& breaker, std::span<const Item> items, Deadline deadline,
                           const Invoke& invoke);
  template <typename R, typename Item, typename Invoke>
  std::vector<R> run_in_slot(const RemoteCall& call, std::span<const Item> items, const Invoke& invoke);
  template <typename R, typename Item, typename Invoke>
  std::vector<R> run_and_record(const RemoteCall& call, std::span<const Item> items, const Invoke& invoke);

  Deadline call_deadline(Deadline deadline) const;
  bool may_abandon(CallKind kind) const;
  // True if an abandoned call of `key` is still running, so that another one would be abandoned too.
  bool is_stuck(CallKind kind, const CacheKey& key) const;
  CircuitBreaker& breaker_of(const CacheKey& key) { return breakers_.use(provider_->node_of(key)); }
  // Returns whether the breaker is closed, after starting a probe if one is due.
  bool admits(CircuitBreaker& breaker);
  void probe(CircuitBreaker& breaker, const CacheKey& failed_key);
  Result<void> send_probe(const CircuitBreaker& breaker, const CacheKey& failed_key);
  // Updates the WaitPolicy. Returns true if the call counts as a failure even if it has succeeded.
  bool record_duration(int64_t elapsed_ns, int64_t weight, bool has_failed);
  std::unexpected<Error> shed();
  std::unexpected<Error> no_slot() const;
  void count_error(const Error& error);
  void record_in_process_error(const Error& error);
  LatencyHistogram& latencies_of(CallKind kind);
  // Returns `histogram` if this call is sampled, otherwise nullptr.
  LatencyHistogram* timed(LatencyHistogram& histogram) const;

  const std::shared_ptr<CacheProvider> provider_;
  const ProviderCapabilities capabilities_;
  const GuardConfig config_;
  const bool in_process_;
  mutable NodeBreakers breakers_{config_};
  WaitPolicy waits_{config_.operation_timeout_ms};

  std::atomic<uint64_t> calls_{0};
  std::atomic<uint64_t> hits_{0};
  std::atomic<uint64_t> misses_{0};
  std::atomic<uint64_t> shed_{0};
  std::atomic<uint64_t> probes_{0};
  std::atomic<bool> last_call_failed_{false};
  std::array<std::atomic<uint64_t>, kErrorCodeCount> errors_{};

  LatencyHistogram gets_;
  LatencyHistogram puts_;
  LatencyHistogram erases_;

  CallSlots slots_{config_.concurrency};  // last, because its threads use the other members
};

}  // namespace ragfs
