// GuardedProvider: wraps a provider with deadlines, a concurrency limit, circuit breakers and error counters.
//
// A call to a remote provider takes these steps:
// 1. If the provider names the node (cache server) of each key, a batch is split by node, and each node has its own
//    CircuitBreaker. Otherwise one breaker covers the whole provider. If the breaker is open, the call fails with
//    would_block. Nothing was sent, so the caller knows that a put had no effect.
// 2. Normally the call runs on the caller's thread. While the provider is slow (WaitPolicy), it runs on a thread of
//    CallSlots, and the caller abandons it (stops waiting) after about the time of a backend read. The caller then gets
//    an ordinary timeout. An abandoned put or erase may still take effect, which is safe because every entry is
//    validated when it is read.
// 3. When the call returns, its outcome and duration update the breaker and the WaitPolicy, even if it was abandoned.
//
// Only the errors unavailable, timeout and internal count as failures of the provider. Other errors are the caller's
// fault, or show that the provider works.
// An in-process provider (zero_copy) gets no deadline and no concurrency limit, because it makes no network calls. The
// embedded provider limits the time of its disk reads itself (SecondTierConfig::read_timeout_ms).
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

// The durations of the calls to a provider. A batch counts as one call. For an in-process provider, only 1 call in 64
// is measured.
struct GuardLatencies {
  LatencySnapshot gets;
  LatencySnapshot puts;
  LatencySnapshot erases;
};

struct GuardCounts {
  uint64_t calls = 0;
  uint64_t hits = 0;    // keys that a remote provider has returned, whether or not their entries were valid
  uint64_t misses = 0;  // keys that a remote provider did not have
  // Calls that were not sent to the provider. Either a circuit breaker was open, or an earlier call for the same key or
  // for another part of the same batch was so slow that its caller had stopped waiting for it.
  uint64_t shed = 0;
  uint64_t opened = 0;  // how often a circuit breaker has gone from closed to open
  // The total time for which the circuit breaker was not closed. If each cache server has its own breaker, this is the
  // largest of their totals.
  uint64_t open_ns = 0;
  std::array<uint64_t, kErrorCodeCount> errors{};  // the number of errors for each ErrorCode
};

class GuardedProvider {
 public:
  GuardedProvider(std::shared_ptr<CacheProvider> provider, GuardConfig config);  // `config` must be valid

  std::string_view name() const { return provider_->name(); }
  const ProviderCapabilities& capabilities() const { return capabilities_; }
  // True if the last call to a remote provider failed. Callers then skip optional calls, to avoid a second timeout.
  bool last_call_failed() const { return !in_process_ && last_call_failed_.load(std::memory_order_relaxed); }
  // Returns false while the circuit breaker of any cache server rejects calls. It may send test calls to the servers
  // whose breakers are open, and each of these can block the caller for up to one timeout.
  bool is_available();
  // Reports the duration of a backend read. WaitPolicy compares the provider's calls with these durations to decide
  // whether the provider is slow.
  void record_backend_read(int64_t elapsed_ns) {
    if (!in_process_) waits_.record_backend_read(elapsed_ns);
  }
  CacheProvider& provider() { return *provider_; }
  const CacheProvider& provider() const { return *provider_; }

  // The following methods pass each call to the CacheProvider method of the same name. A call that takes a deadline
  // ends by that deadline or after operation_timeout_ms, whichever is earlier. Neither limit applies to an in-process
  // provider.
  void prefetch(uint64_t key_hash) const noexcept {
    if (in_process_) provider_->prefetch(key_hash);
  }
  GetResult get(const CacheKey& key, Deadline deadline);
  bool may_hold(uint64_t key_hash) const noexcept { return provider_->may_hold(key_hash); }
  // Returns empty Bytes, as for a miss, while the breaker is not closed.
  Bytes get_by_hash(uint64_t key_hash) noexcept {
    if (!capabilities_.by_hash || !breakers_.unnamed().is_closed()) return {};
    return provider_->get_by_hash(key_hash);
  }
  // Returns false, which means "not known", while the breaker is not closed.
  bool is_absent(uint64_t key_hash) noexcept {
    return breakers_.unnamed().is_closed() && provider_->is_absent(key_hash);
  }
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline);
  Result<void> erase(const CacheKey& key, Deadline deadline);
  // Repeats an erase that has failed. It is meant for a background thread, so it waits for the full timeout even if the
  // provider is slow. Its outcome is not reported to the circuit breaker, because the retries for one failed cache
  // server would otherwise make up most of the calls, and make the whole provider look broken.
  Result<void> retry_erase(const CacheKey& key);
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline);
  std::vector<GetResult> peek_many(std::span<const CacheKey> keys, Deadline deadline);
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline);
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline);
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline);
  // The next two methods go through all keys of the provider. They do not count toward the concurrency limit, and they
  // run even if the breaker is open.
  // erase_if() is for sweeps, which remove invalid entries in the background, and has no deadline.
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate);
  // erase_prefixes() is for operator commands, so only `deadline` applies, and not operation_timeout_ms.
  Result<uint64_t> erase_prefixes(std::span<const std::string> prefixes, Deadline deadline);

  // Returns `closed` if the circuit breaker of at least one cache server is closed, so that the provider is at least
  // partly usable.
  BreakerState state() const;
  // Returns why calls are failing, if they keep failing or the circuit breaker of a cache server is not closed.
  // Otherwise returns nullopt.
  std::optional<ProviderTrouble> trouble() const;
  GuardCounts counts() const;
  // Returns the durations of the gets, puts and erases. Calls that did not reach the provider are not included.
  GuardLatencies latencies() const { return {gets_.snapshot(), puts_.snapshot(), erases_.snapshot()}; }

 private:
  enum class CallKind : uint8_t { get, put, erase };
  // One call to a remote provider.
  struct RemoteCall {
    CallKind kind;
    CircuitBreaker* breaker;
    int64_t weight;  // the number of consecutive backend reads that would do the same work as this call
    Deadline deadline;
  };

  // In the following templates, an Item is a CacheKey or a PutItem, and `invoke(items, deadline)` calls the provider.
  // `invoke` must capture only `this`, because an abandoned call outlives its caller.

  // Makes one call to the provider, for an operation (`invoke`) that returns a single result for all `items`.
  template <typename R, typename Item, typename Invoke>
  R call_once(CallKind kind, std::span<const Item> items, Deadline deadline, const Invoke& invoke);
  // Splits `items` by the cache servers that own their keys and by the provider's limit for a batch, and makes a call
  // for each part. This template and the following ones return one result per item.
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
  // True if an earlier call for `key` is still running, although its caller has stopped waiting. A new call for that
  // key is then not sent, because it would probably be just as slow.
  bool is_stuck(CallKind kind, const CacheKey& key) const;
  CircuitBreaker& breaker_of(const CacheKey& key) { return breakers_.use(provider_->node_of(key)); }
  // Returns true if the circuit breaker is closed, and so allows calls. If it is open and the time for its next test
  // call has come, sends that call first.
  bool admits(CircuitBreaker& breaker);
  void probe(CircuitBreaker& breaker, const CacheKey& failed_key);
  Result<void> send_probe(const CircuitBreaker& breaker, const CacheKey& failed_key);
  // Passes the duration of a call to the WaitPolicy. Returns true if the call was so late that the breaker must count
  // it as a failure, even if it has succeeded.
  bool record_duration(int64_t elapsed_ns, int64_t weight, bool has_failed);
  std::unexpected<Error> shed();
  std::unexpected<Error> no_slot() const;
  void count_error(const Error& error);
  void record_in_process_error(const Error& error);
  LatencyHistogram& latencies_of(CallKind kind);
  // Returns `histogram` if the duration of this call is to be measured, and otherwise nullptr. Only a sample of the
  // calls to an in-process provider is measured.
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

  CallSlots slots_{config_.concurrency};  // declared last, so that its threads end before other members are destroyed
};

}  // namespace ragfs
