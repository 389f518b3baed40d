#include "ragfs/cache/tiers/guarded_provider.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

bool counts_as_failure(const Error& error) {
  return error.code == ErrorCode::unavailable || error.code == ErrorCode::timeout || error.code == ErrorCode::internal;
}

}  // namespace

GuardConfig GuardConfig::for_engine(int64_t timeout_ms) {
  GuardConfig config{.operation_timeout_ms = timeout_ms, .probes_with_puts = true};
  // The consecutive timeouts of a single caller must fit into the window, or the breaker would never open.
  config.window_ms = std::max(config.window_ms, 2 * timeout_ms * config.failures_to_open);
  return config;
}

Result<void> GuardConfig::validate() const {
  RAGFS_RETURN_IF_ERROR(require_at_least("operation_timeout_ms", operation_timeout_ms, 1));
  RAGFS_RETURN_IF_ERROR(require_at_least("sdk_concurrency", concurrency, 1));
  RAGFS_RETURN_IF_ERROR(require_at_least("breaker.failures_to_open", failures_to_open, 1));
  RAGFS_RETURN_IF_ERROR(require_at_least("breaker.window_ms", window_ms, 1));
  RAGFS_RETURN_IF_ERROR(require_at_least("breaker.first_pause_ms", first_pause_ms, 1));
  return require_at_least("breaker.max_pause_ms", max_pause_ms, first_pause_ms);
}

LatencyHistogram* GuardedProvider::timed(LatencyHistogram& histogram) const {
  constexpr uint32_t kSampling = 64;
  thread_local uint32_t calls = 0;
  return !in_process_ || calls++ % kSampling == 0 ? &histogram : nullptr;
}

class GuardedProvider::Slot {
 public:
  explicit Slot(GuardedProvider* guard) : guard_(guard) {}
  Slot(Slot&& other) noexcept : guard_(std::exchange(other.guard_, nullptr)) {}
  Slot(const Slot&) = delete;
  Slot& operator=(const Slot&) = delete;
  Slot& operator=(Slot&&) = delete;
  ~Slot() {
    if (guard_ == nullptr) return;
    MutexLock lock(guard_->mutex_);
    --guard_->active_calls_;
    guard_->slot_free_.notify_one();
  }

 private:
  GuardedProvider* guard_;  // nullptr for an in-process provider
};

GuardedProvider::GuardedProvider(std::shared_ptr<CacheProvider> provider, GuardConfig config)
    : provider_(std::move(provider)),
      capabilities_(provider_->capabilities()),
      config_(config),
      in_process_(capabilities_.zero_copy),
      stuck_keys_(config.window_ms / config.failures_to_open) {}

Deadline GuardedProvider::call_deadline(Deadline deadline) const {
  if (in_process_) return Deadline::never();
  return Deadline::earlier(deadline, Deadline::in_ms(config_.operation_timeout_ms));
}

Result<GuardedProvider::Slot> GuardedProvider::acquire_slot(Deadline deadline) {
  calls_.fetch_add(1, std::memory_order_relaxed);
  if (!is_available()) {
    shed_.fetch_add(1, std::memory_order_relaxed);
    return fail(ErrorCode::would_block, fmt::format("cache provider '{}' is bypassed after repeated failures", name()));
  }
  if (in_process_) return Slot(nullptr);
  MutexLock lock(mutex_);
  while (active_calls_ >= config_.concurrency) {
    if (!wait_interruptibly(slot_free_, mutex_, deadline) && active_calls_ >= config_.concurrency) {
      errors_[static_cast<size_t>(ErrorCode::would_block)].fetch_add(1, std::memory_order_relaxed);
      return fail(ErrorCode::would_block,
                  fmt::format("cache provider '{}': too many concurrent calls; the limit is sdk_concurrency", name()));
    }
  }
  ++active_calls_;
  return Slot(this);
}

Result<void> GuardedProvider::probe() {
  const Deadline deadline = Deadline::in_ms(config_.operation_timeout_ms);
  const uint64_t number = probes_.fetch_add(1, std::memory_order_relaxed);
  if (!config_.probes_with_puts || number % 2 == 0) return provider_->health(deadline);
  const CacheKey key(fmt::format("ragfs-probe:put:{}", number));  // a fixed key might belong to the failed node
  return provider_->put(key, {"", "probe"}, {.ttl_ms = 1'000}, deadline);
}

bool GuardedProvider::probe_if_due() {
  {
    MutexLock lock(mutex_);
    if (state_.load() == BreakerState::closed) return true;
    if (state_.load() != BreakerState::open || Clock::system().monotonic_ns() < probe_at_ns_) return false;
    state_.store(BreakerState::probing);
  }
  const Result<void> healthy = probe();
  MutexLock lock(mutex_);
  if (!healthy) {
    count_error(healthy.error());
    open_breaker_locked();
    return false;
  }
  successes_.fetch_add(1, std::memory_order_relaxed);
  failures_ = 0;
  end_open_period_locked();
  state_.store(BreakerState::closed);
  return true;
}

void GuardedProvider::end_open_period_locked() {
  if (open_since_ns_ != 0) open_ns_ += Clock::system().monotonic_ns() - open_since_ns_;
  open_since_ns_ = 0;
}

void GuardedProvider::open_breaker_locked() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (open_since_ns_ == 0) open_since_ns_ = now_ns;
  probe_at_ns_ = now_ns + backoff_.next_ns();
  state_.store(BreakerState::open);
}

void GuardedProvider::count_error(const Error& error) {
  errors_[static_cast<size_t>(error.code)].fetch_add(1, std::memory_order_relaxed);
}

void GuardedProvider::count_success() {
  if (last_call_failed()) last_call_failed_.store(false, std::memory_order_relaxed);
  if (!in_process_) successes_.fetch_add(1, std::memory_order_relaxed);
}

template <typename T>
void GuardedProvider::record_result(const Result<T>& result) {
  record_batch(std::span<const Result<T>>(&result, 1));
}

template <typename T>
void GuardedProvider::record_batch(std::span<const Result<T>> results) {
  bool failed = false;
  for (const Result<T>& result : results) {
    if (result) continue;
    count_error(result.error());
    failed = failed || counts_as_failure(result.error());
  }
  if (failed) return count_failure();
  count_success();
}

void GuardedProvider::count_failure() {
  constexpr uint64_t kMinFailureShareOneIn = 4;
  const uint64_t successes = successes_.load(std::memory_order_relaxed);
  last_call_failed_.store(true, std::memory_order_relaxed);
  MutexLock lock(mutex_);
  if (state_.load() != BreakerState::closed) return;
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (failures_ == 0 || now_ns - window_start_ns_ > config_.window_ms * 1'000'000) {
    failures_ = 0;
    window_start_ns_ = now_ns;
    successes_at_window_start_ = successes;
  }
  ++failures_;
  // `successes` was read before the lock, so another thread may have started the window with a higher value.
  const uint64_t window_calls = failures_ + (successes - std::min(successes, successes_at_window_start_));
  if (failures_ < config_.failures_to_open || failures_ * kMinFailureShareOneIn < window_calls) return;
  opened_.fetch_add(1, std::memory_order_relaxed);
  backoff_.reset();
  open_breaker_locked();
}

template <typename R, typename Call>
R GuardedProvider::guarded_call(LatencyHistogram& latencies, Deadline deadline, const Call& call) {
  const Deadline until = call_deadline(deadline);
  Result<Slot> slot = acquire_slot(until);
  RAGFS_RETURN_IF_ERROR(slot);
  R result = [&] {
    const LatencyTimer timer(timed(latencies));
    return call(until);
  }();
  record_result(result);
  return result;
}

GetResult GuardedProvider::get(const CacheKey& key, Deadline deadline) {
  // Fast path: a successful in-process get skips the call counter, which all threads share.
  if (in_process_ && state_.load(std::memory_order_relaxed) == BreakerState::closed) {
    const LatencyTimer timer(timed(gets_));
    GetResult result = provider_->get(key, Deadline::never());
    if (!result) [[unlikely]] {
      record_result(result);
    }
    return result;
  }
  if (stuck_keys_.is_bypassed(key.hash())) return shed_stuck_key();
  GetResult result =
      guarded_call<GetResult>(gets_, deadline, [&](Deadline until) { return provider_->get(key, until); });
  record_get(key, result);
  return result;
}

std::unexpected<Error> GuardedProvider::shed_stuck_key() {
  shed_.fetch_add(1, std::memory_order_relaxed);
  return fail(ErrorCode::would_block,
              fmt::format("cache provider '{}': a key is bypassed after repeated timeouts", name()));
}

void GuardedProvider::record_get(const CacheKey& key, const GetResult& result) {
  if (in_process_) return;
  if (result) {
    (result->has_value() ? hits_ : misses_).fetch_add(1, std::memory_order_relaxed);
    return stuck_keys_.on_answer(key.hash());
  }
  if (result.error().code == ErrorCode::timeout) stuck_keys_.on_timeout(key.hash(), successes_.load());
}

Result<void> GuardedProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                  Deadline deadline) {
  if (stuck_keys_.is_bypassed(key.hash())) return shed_stuck_key();
  return guarded_call<Result<void>>(puts_, deadline,
                                    [&](Deadline until) { return provider_->put(key, value, options, until); });
}

Result<void> GuardedProvider::put_atomic(std::span<const PutItem> items, Deadline deadline) {
  return guarded_call<Result<void>>(puts_, deadline,
                                    [&](Deadline until) { return provider_->put_atomic(items, until); });
}

Result<void> GuardedProvider::erase(const CacheKey& key, Deadline deadline) {
  return guarded_call<Result<void>>(erases_, deadline, [&](Deadline until) { return provider_->erase(key, until); });
}

template <typename R, typename Item, typename Call>
std::vector<R> GuardedProvider::in_batches(std::span<const Item> items, LatencyHistogram& latencies, Deadline deadline,
                                           const Call& call) {
  std::vector<R> results;
  results.reserve(items.size());
  while (results.size() < items.size()) {
    const Deadline until = call_deadline(deadline);
    const auto batch =
        items.subspan(results.size()).first(std::min(capabilities_.max_batch_keys, items.size() - results.size()));
    Result<Slot> slot = acquire_slot(until);
    if (!slot) {
      for (size_t i = 0; i < batch.size(); ++i) results.push_back(std::unexpected(slot.error()));
      continue;
    }
    std::vector<R> batch_results = [&] {
      const LatencyTimer timer(timed(latencies));
      return call(batch, until);
    }();
    record_batch(std::span<const R>(batch_results));
    std::ranges::move(batch_results, std::back_inserter(results));
  }
  return results;
}

template <typename Call>
std::vector<GetResult> GuardedProvider::get_in_batches(std::span<const CacheKey> keys, Deadline deadline,
                                                       const Call& call) {
  if (in_process_) return in_batches<GetResult>(keys, gets_, deadline, call);
  std::vector<GetResult> results(keys.size());
  std::vector<CacheKey> sent;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (stuck_keys_.is_bypassed(keys[i].hash())) {
      results[i] = shed_stuck_key();
      continue;
    }
    sent.push_back(keys[i]);
    indexes.push_back(i);
  }
  std::vector<GetResult> fetched = in_batches<GetResult>(std::span<const CacheKey>(sent), gets_, deadline, call);
  for (size_t n = 0; n < sent.size(); ++n) {
    record_get(sent[n], fetched[n]);
    results[indexes[n]] = std::move(fetched[n]);
  }
  return results;
}

std::vector<GetResult> GuardedProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  return get_in_batches(keys, deadline, [&](auto batch, Deadline until) { return provider_->get_many(batch, until); });
}

std::vector<GetResult> GuardedProvider::peek_many(std::span<const CacheKey> keys, Deadline deadline) {
  return get_in_batches(keys, deadline, [&](auto batch, Deadline until) { return provider_->peek_many(batch, until); });
}

std::vector<Result<void>> GuardedProvider::put_many(std::span<const PutItem> items, Deadline deadline) {
  return in_batches<Result<void>>(items, puts_, deadline,
                                  [&](auto batch, Deadline until) { return provider_->put_many(batch, until); });
}

std::vector<Result<void>> GuardedProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  return in_batches<Result<void>>(keys, erases_, deadline,
                                  [&](auto batch, Deadline until) { return provider_->erase_many(batch, until); });
}

Result<uint64_t> GuardedProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate) {
  Result<uint64_t> erased = provider_->erase_if(predicate, Deadline::never());
  record_result(erased);
  return erased;
}

Result<uint64_t> GuardedProvider::erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) {
  return provider_->erase_prefixes(prefixes, deadline);
}

GuardCounts GuardedProvider::counts() const {
  GuardCounts counts;
  counts.calls = calls_.load();
  counts.hits = hits_.load();
  counts.misses = misses_.load();
  counts.shed = shed_.load();
  counts.opened = opened_.load();
  {
    MutexLock lock(mutex_);
    const int64_t current_ns = open_since_ns_ == 0 ? 0 : Clock::system().monotonic_ns() - open_since_ns_;
    counts.open_ns = static_cast<uint64_t>(open_ns_ + current_ns);
  }
  for (size_t i = 0; i < kErrorCodeCount; ++i) counts.errors[i] = errors_[i].load();
  return counts;
}

}  // namespace ragfs
