#include "ragfs/cache/tiers/guarded_provider.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>
#include <iterator>
#include <map>
#include <type_traits>

#include "ragfs/base/check.h"
#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/key_space.h"

namespace ragfs {
namespace {

bool counts_as_failure(const Error& error) {
  return error.code == ErrorCode::unavailable || error.code == ErrorCode::timeout || error.code == ErrorCode::internal;
}

// Returns the first error in `results` that counts as a failure of the provider, or nullptr if there is none.
template <typename R>
const Error* first_failure(const std::vector<R>& results) {
  const auto found = std::ranges::find_if(results, [](const R& one) { return !one && counts_as_failure(one.error()); });
  return found == results.end() ? nullptr : &found->error();
}

// NOLINTNEXTLINE(bugprone-return-const-ref-from-parameter): every argument is an element of a batch
const CacheKey& key_of_item(const CacheKey& key) { return key; }
const CacheKey& key_of_item(const PutItem& item) { return item.key; }

constexpr size_t kTypicalBlockBytes = 256 << 10;
size_t known_bytes(const CacheKey& key) { return KeySpace::is_block_key(key) ? kTypicalBlockBytes : 0; }
size_t known_bytes(const PutItem& item) { return item.value.size(); }

// Returns the weight of a call: the number of consecutive backend reads that would do the same work (WaitPolicy). It
// assumes that, in the time of one read, a backend can serve about 16 concurrent reads or transfer about 1 MiB.
template <typename Item>
int64_t weight_of(std::span<const Item> items, bool has_values) {
  size_t bytes = 0;
  for (const Item& item : items) bytes += has_values ? known_bytes(item) : 0;
  return static_cast<int64_t>(1 + (items.size() - 1) / 16 + (bytes >> 20));
}

// The arguments and results of a call that may outlive its caller.
template <typename R, typename Item>
struct OwnedCall {
  explicit OwnedCall(std::span<const Item> borrowed) : items(borrowed.begin(), borrowed.end()) {
    if constexpr (std::is_same_v<Item, PutItem>) {
      parts.reserve(2 * items.size());  // `parts` must never reallocate, because `items` points into its strings
      for (PutItem& item : items) {
        item.value = {parts.emplace_back(item.value.header), parts.emplace_back(item.value.payload)};
      }
    }
  }
  std::vector<Item> items;
  std::vector<std::string> parts;
  std::vector<R> results;
};

}  // namespace

GuardConfig GuardConfig::for_engine(int64_t timeout_ms) {
  GuardConfig config{.operation_timeout_ms = timeout_ms, .probes_with_puts = true};
  // Make the window in which the circuit breaker counts failures long enough for `failures_to_open` consecutive
  // timeouts. Otherwise the breaker would never open if there is only one caller, which waits for each timeout in turn.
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

GuardedProvider::GuardedProvider(std::shared_ptr<CacheProvider> provider, GuardConfig config)
    : provider_(std::move(provider)),
      capabilities_(provider_->capabilities()),
      config_(config),
      in_process_(capabilities_.zero_copy) {}

Deadline GuardedProvider::call_deadline(Deadline deadline) const {
  return Deadline::earlier(deadline, Deadline::in_ms(config_.operation_timeout_ms));
}

bool GuardedProvider::may_abandon(CallKind kind) const {
  return waits_.is_slow() && (kind == CallKind::get || config_.abandon == Abandon::all);
}

bool GuardedProvider::is_stuck(CallKind kind, const CacheKey& key) const {
  return may_abandon(kind) && slots_.has_abandoned(key.hash());
}

bool GuardedProvider::record_duration(int64_t elapsed_ns, int64_t weight, bool has_failed) {
  if (in_process_ || config_.abandon == Abandon::nothing) return false;
  const WaitPolicy::Timing timing = waits_.record_call(elapsed_ns, weight, has_failed);
  return timing == WaitPolicy::Timing::too_late && config_.abandon == Abandon::all;
}

std::unexpected<Error> GuardedProvider::shed() {
  shed_.fetch_add(1, std::memory_order_relaxed);
  return fail(ErrorCode::would_block, fmt::format("cache provider '{}' is bypassed after repeated failures", name()));
}

std::unexpected<Error> GuardedProvider::no_slot() const {
  return fail(ErrorCode::would_block,
              fmt::format("cache provider '{}': too many concurrent calls; the limit is sdk_concurrency", name()));
}

void GuardedProvider::count_error(const Error& error) {
  errors_[static_cast<size_t>(error.code)].fetch_add(1, std::memory_order_relaxed);
}

void GuardedProvider::record_in_process_error(const Error& error) {
  count_error(error);
  if (counts_as_failure(error)) breakers_.unnamed().on_failure({}, error.message, /*is_slow=*/false);
}

LatencyHistogram& GuardedProvider::latencies_of(CallKind kind) {
  if (kind == CallKind::get) return gets_;
  return kind == CallKind::put ? puts_ : erases_;
}

// --- Probes ---

// Sends a probe: the test call that decides whether an open circuit breaker closes again. The usual probe is health(),
// but that fails if any cache server of the provider fails. Two cases therefore need another probe:
// - A breaker that covers a single server is probed with a key of that server, `failed_key`.
// - For an engine, whose servers share one breaker, every second probe is a put, which needs only one working server.
Result<void> GuardedProvider::send_probe(const CircuitBreaker& breaker, const CacheKey& failed_key) try {
  const Deadline deadline = Deadline::in_ms(config_.operation_timeout_ms);
  // Probe with an erase and not with a get, because the key's value may be so large that a get always times out.
  if (!breaker.node().empty()) return provider_->erase(failed_key, deadline);
  const uint64_t number = probes_.fetch_add(1, std::memory_order_relaxed);
  if (!config_.probes_with_puts || number % 2 == 0) return provider_->health(deadline);
  // Use a new key for each test call, because a fixed key might belong to the cache server that has failed.
  const CacheKey key(fmt::format("ragfs-probe:put:{}", number));
  return provider_->put(key, {"", "probe"}, {.ttl_ms = 1'000}, deadline);
} catch (const std::exception&) {
  // Turn an exception into a failed probe, because the breaker would otherwise stay in the state `probing`.
  return fail(ErrorCode::internal, "exception");
}

void GuardedProvider::probe(CircuitBreaker& breaker, const CacheKey& failed_key) {
  const int64_t start_ns = Clock::system().monotonic_ns();
  const Result<void> answer = send_probe(breaker, failed_key);
  const bool is_too_late = record_duration(Clock::system().monotonic_ns() - start_ns, /*weight=*/1, !answer);
  if (!answer) count_error(answer.error());
  breaker.end_probe(answer && !is_too_late);
}

bool GuardedProvider::admits(CircuitBreaker& breaker) {
  if (breaker.is_closed()) return true;
  const std::optional<CacheKey> key = breaker.begin_probe();
  if (!key) return breaker.is_closed();
  const auto run_probe = [this, &breaker, key] { probe(breaker, *key); };
  if (!waits_.is_slow()) {
    run_probe();
  } else if (slots_.run(run_probe, std::nullopt, waits_.wait_limit(1)) == CallSlots::Outcome::not_started) {
    breaker.end_probe(/*has_passed=*/false);
  }
  return breaker.is_closed();
}

bool GuardedProvider::is_available() {
  if (in_process_) return admits(breakers_.unnamed());
  // Let every open circuit breaker send its test call, even if the keys of its cache server have moved to other
  // servers. The test call uses one of those keys, so it then reaches the key's new server, and its success closes the
  // breaker.
  for (CircuitBreaker* breaker : breakers_.all()) admits(*breaker);
  return std::ranges::all_of(breakers_.current(), &CircuitBreaker::is_closed);
}

// --- The steps of a call ---

template <typename R, typename Item, typename Invoke>
std::vector<R> GuardedProvider::run_and_record(const RemoteCall& call, std::span<const Item> items,
                                               const Invoke& invoke) {
  const int64_t start_ns = Clock::system().monotonic_ns();
  std::vector<R> results = invoke(items, call.deadline);
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  latencies_of(call.kind).add(elapsed_ns);

  const Error* const failure = first_failure(results);
  // Allow a put more time than a get, because even a healthy engine needs more round trips for it.
  const int64_t weight = call.kind == CallKind::put ? call.weight + 1 : call.weight;
  const bool is_too_late = record_duration(elapsed_ns, weight, failure != nullptr);
  const CacheKey& key = key_of_item(items.front());
  if (is_too_late && failure == nullptr) {
    const std::string reason = fmt::format("a call took {} ms, longer than the backend", elapsed_ns / kNsPerMs);
    call.breaker->on_failure(key, reason, /*is_slow=*/true);
  } else if (failure != nullptr) {
    call.breaker->on_failure(key, failure->message, is_too_late);
  }
  // For the circuit breaker, a batch in which only some keys have failed counts as both a failure and a success. If an
  // engine has lost one cache server, almost every batch contains a key of that server, but the answers for the other
  // keys are still useful.
  const bool has_answer =
      failure == nullptr || std::ranges::any_of(results, [](const R& one) { return one.has_value(); });
  if (has_answer && !is_too_late) call.breaker->on_success();
  return results;
}

template <typename R, typename Item, typename Invoke>
std::vector<R> GuardedProvider::run_in_slot(const RemoteCall& call, std::span<const Item> items, const Invoke& invoke) {
  if (!may_abandon(call.kind)) {
    const CallSlots::Slot slot = slots_.acquire(call.deadline);
    return slot ? run_and_record<R>(call, items, invoke) : std::vector<R>(items.size(), no_slot());
  }
  const auto owned = std::make_shared<OwnedCall<R, Item>>(items);
  const auto run = [this, call, owned, invoke] {
    owned->results = run_and_record<R, Item>(call, owned->items, invoke);
  };
  // If the caller stops waiting for this call, remember its key, so that is_stuck() can reject further calls for that
  // key. Do so only for a call with a single key, because a slow batch does not show which of its keys is slow.
  const auto key_hash = items.size() == 1 ? std::optional(key_of_item(items.front()).hash()) : std::nullopt;
  const CallSlots::Outcome outcome =
      slots_.run(run, key_hash, Deadline::earlier(call.deadline, waits_.wait_limit(call.weight)));
  if (outcome == CallSlots::Outcome::not_started) return std::vector<R>(items.size(), no_slot());
  if (outcome == CallSlots::Outcome::returned && !owned->results.empty()) return std::move(owned->results);
  return std::vector<R>(
      items.size(), fail(ErrorCode::timeout, fmt::format("cache provider '{}' is slower than the backend", name())));
}

template <typename R, typename Item, typename Invoke>
std::vector<R> GuardedProvider::call_node(CallKind kind, CircuitBreaker& breaker, std::span<const Item> items,
                                          Deadline deadline, const Invoke& invoke) {
  RAGFS_DCHECK(!items.empty());
  calls_.fetch_add(1, std::memory_order_relaxed);
  if (!admits(breaker)) return std::vector<R>(items.size(), shed());
  std::vector<R> results;
  if (in_process_) {
    const LatencyTimer timer(timed(latencies_of(kind)));
    results = invoke(items, Deadline::never());
    if (const Error* failure = first_failure(results)) breaker.on_failure({}, failure->message, /*is_slow=*/false);
  } else {
    const RemoteCall call{kind, &breaker, weight_of(items, kind != CallKind::erase), call_deadline(deadline)};
    results = run_in_slot<R>(call, items, invoke);
    last_call_failed_.store(first_failure(results) != nullptr, std::memory_order_relaxed);
  }
  for (const R& result : results) {
    if (!result) count_error(result.error());
    if constexpr (std::is_same_v<R, GetResult>) {
      if (result && !in_process_) (result->has_value() ? hits_ : misses_).fetch_add(1, std::memory_order_relaxed);
    }
  }
  return results;
}

template <typename R, typename Item, typename Invoke>
R GuardedProvider::call_once(CallKind kind, std::span<const Item> items, Deadline deadline, const Invoke& invoke) {
  // Fast path: an in-process call allocates nothing, and skips the call counter, which all threads share.
  if (in_process_ && breakers_.unnamed().is_closed()) {
    const LatencyTimer timer(timed(latencies_of(kind)));
    R result = invoke(items, Deadline::never());
    if (!result) [[unlikely]] {
      record_in_process_error(result.error());
    }
    return result;
  }
  const CacheKey& key = key_of_item(items.front());
  if (is_stuck(kind, key)) return shed();
  const auto as_batch = [invoke](auto all, Deadline until) { return std::vector<R>(all.size(), invoke(all, until)); };
  return std::move(call_node<R>(kind, breaker_of(key), items, deadline, as_batch).front());
}

template <typename R, typename Item, typename Invoke>
std::vector<R> GuardedProvider::call_in_batches(CallKind kind, CircuitBreaker& breaker, std::span<const Item> items,
                                                Deadline deadline, const Invoke& invoke) {
  std::vector<R> results;
  results.reserve(items.size());
  while (results.size() < items.size()) {
    const auto batch =
        items.subspan(results.size()).first(std::min(capabilities_.max_batch_keys, items.size() - results.size()));
    std::ranges::move(call_node<R>(kind, breaker, batch, deadline, invoke), std::back_inserter(results));
    const bool has_timed_out = !results.back() && results.back().error().code == ErrorCode::timeout;
    if (has_timed_out && may_abandon(kind) && results.size() < items.size()) results.resize(items.size(), shed());
  }
  return results;
}

template <typename R, typename Item, typename Invoke>
std::vector<R> GuardedProvider::call_by_node(CallKind kind, std::span<const Item> items, Deadline deadline,
                                             const Invoke& invoke) {
  if (in_process_) return call_in_batches<R>(kind, breakers_.unnamed(), items, deadline, invoke);
  std::vector<R> results(items.size());
  std::map<std::string, std::vector<size_t>> indexes_by_node;
  for (size_t i = 0; i < items.size(); ++i) {
    const CacheKey& key = key_of_item(items[i]);
    if (is_stuck(kind, key)) {
      results[i] = shed();
    } else {
      indexes_by_node[provider_->node_of(key)].push_back(i);
    }
  }
  for (const auto& [node, indexes] : indexes_by_node) {
    std::vector<Item> part;
    part.reserve(indexes.size());
    for (const size_t index : indexes) part.push_back(items[index]);
    std::vector<R> answers = call_in_batches<R, Item>(kind, breakers_.use(node), part, deadline, invoke);
    for (size_t n = 0; n < indexes.size(); ++n) results[indexes[n]] = std::move(answers[n]);
  }
  return results;
}

// --- The provider's methods ---

GetResult GuardedProvider::get(const CacheKey& key, Deadline deadline) {
  return call_once<GetResult>(CallKind::get, std::span(&key, 1), deadline,
                              [this](auto keys, Deadline until) { return provider_->get(keys[0], until); });
}

Result<void> GuardedProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                  Deadline deadline) {
  const PutItem item{key, value, options};
  return call_once<Result<void>>(CallKind::put, std::span(&item, 1), deadline, [this](auto items, Deadline until) {
    return provider_->put(items[0].key, items[0].value, items[0].options, until);
  });
}

Result<void> GuardedProvider::put_atomic(std::span<const PutItem> items, Deadline deadline) {
  if (items.empty()) return {};
  return call_once<Result<void>>(CallKind::put, items, deadline,
                                 [this](auto all, Deadline until) { return provider_->put_atomic(all, until); });
}

Result<void> GuardedProvider::erase(const CacheKey& key, Deadline deadline) {
  return call_once<Result<void>>(CallKind::erase, std::span(&key, 1), deadline,
                                 [this](auto keys, Deadline until) { return provider_->erase(keys[0], until); });
}

Result<void> GuardedProvider::retry_erase(const CacheKey& key) {
  if (in_process_) return erase(key, Deadline::never());
  calls_.fetch_add(1, std::memory_order_relaxed);
  if (!admits(breaker_of(key)) || is_stuck(CallKind::erase, key)) return shed();
  const Deadline deadline = call_deadline(Deadline::never());
  const CallSlots::Slot slot = slots_.acquire(deadline);
  Result<void> erased = slot ? provider_->erase(key, deadline) : no_slot();
  if (!erased) count_error(erased.error());
  return erased;
}

std::vector<GetResult> GuardedProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  return call_by_node<GetResult>(CallKind::get, keys, deadline,
                                 [this](auto batch, Deadline until) { return provider_->get_many(batch, until); });
}

std::vector<GetResult> GuardedProvider::peek_many(std::span<const CacheKey> keys, Deadline deadline) {
  return call_by_node<GetResult>(CallKind::get, keys, deadline,
                                 [this](auto batch, Deadline until) { return provider_->peek_many(batch, until); });
}

std::vector<Result<void>> GuardedProvider::put_many(std::span<const PutItem> items, Deadline deadline) {
  return call_by_node<Result<void>>(CallKind::put, items, deadline,
                                    [this](auto batch, Deadline until) { return provider_->put_many(batch, until); });
}

std::vector<Result<void>> GuardedProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  return call_by_node<Result<void>>(CallKind::erase, keys, deadline,
                                    [this](auto batch, Deadline until) { return provider_->erase_many(batch, until); });
}

Result<uint64_t> GuardedProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate) {
  Result<uint64_t> erased = provider_->erase_if(predicate, Deadline::never());
  if (!erased) count_error(erased.error());
  return erased;
}

Result<uint64_t> GuardedProvider::erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) {
  // First wait for the calls that are still running without their callers. Otherwise an earlier put could store an
  // entry again after it has been purged.
  slots_.wait_for_abandoned(deadline);
  return provider_->erase_prefixes(prefixes, deadline);
}

// --- Reports ---

BreakerState GuardedProvider::state() const {
  if (in_process_) return breakers_.unnamed().state();
  const std::vector<CircuitBreaker*> breakers = breakers_.current();
  return std::ranges::any_of(breakers, &CircuitBreaker::is_closed) ? BreakerState::closed : breakers.front()->state();
}

std::optional<ProviderTrouble> GuardedProvider::trouble() const {
  // Report no failures for an in-process provider. Its successes are not recorded, so its share of failures is unknown,
  // and its disks report their health separately.
  if (in_process_) return std::nullopt;
  ProviderTrouble all;
  for (const CircuitBreaker* breaker : breakers_.current()) {
    const std::optional<ProviderTrouble> one = breaker->trouble();
    all.is_partial = all.is_partial || !one || one->is_partial;
    if (!one) continue;
    if (!all.detail.empty()) all.detail += "; ";
    all.detail += breaker->node().empty() ? "last failure: " : fmt::format("node {}: ", breaker->node());
    all.detail += one->detail;
  }
  return all.detail.empty() ? std::nullopt : std::optional(all);
}

GuardCounts GuardedProvider::counts() const {
  GuardCounts counts;
  counts.calls = calls_.load();
  counts.hits = hits_.load();
  counts.misses = misses_.load();
  counts.shed = shed_.load();
  for (const CircuitBreaker* breaker : breakers_.all()) {
    counts.opened += breaker->openings();
    counts.open_ns = std::max(counts.open_ns, static_cast<uint64_t>(breaker->open_ns()));
  }
  for (size_t i = 0; i < kErrorCodeCount; ++i) counts.errors[i] = errors_[i].load();
  return counts;
}

}  // namespace ragfs
