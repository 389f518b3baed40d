#include "ragfs/cache/tiers/circuit_breaker.h"

#include <algorithm>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

constexpr int64_t kTroubleMemoryMs = 10'000;
// A breaker keeps a score of recent failures, so that trouble() can report a failing provider before the breaker opens.
// Each failure adds kScoreOfFailure, and each success subtracts 1. A score of at least kScoreOfTrouble is reported.
constexpr uint32_t kScoreOfFailure = 10;
constexpr uint32_t kScoreOfTrouble = 30;
constexpr uint32_t kMaxTroubleScore = 100;
constexpr uint64_t kMaxCarriedSuccesses = 4;
constexpr size_t kMaxNamedNodes = 4'096;

}  // namespace

void CircuitBreaker::on_success() {
  const MutexLock lock(mutex_);
  ++window_successes_;
  if (trouble_score_ > 0) --trouble_score_;
  trouble_.is_partial = true;
}

void CircuitBreaker::on_failure(const CacheKey& key, std::string_view reason, bool is_slow) {
  const MutexLock lock(mutex_);
  if (!is_closed()) return;
  // One cache server among many may get fewer than `failures_to_open` calls within `window_ms`, so its breaker would
  // never open. The breaker of a single server therefore keeps counting beyond that time, for as long as all its calls
  // fail.
  const bool extends_window = !node_.empty() && window_successes_ == 0 && trouble_score_ > 0 && !trouble_end_.expired();
  if (trouble_end_.expired()) trouble_score_ = 0;
  if (trouble_score_ == 0) trouble_.is_partial = false;
  trouble_score_ = std::min(trouble_score_ + kScoreOfFailure, kMaxTroubleScore);
  trouble_end_ = Deadline::in_ms(kTroubleMemoryMs);
  trouble_.detail = reason;
  failed_key_ = key;

  // An engine has one breaker for all its cache servers. Keep that breaker closed if only some servers fail, because
  // the others are still useful. This requires that callers may stop waiting for any slow call (Abandon::all), which
  // makes failures cheap: a slow call then only about doubles the time of a read. For the same purpose, a new counting
  // window starts with a few of the previous window's successes, because its first calls may all go to a failed server.
  const bool tolerates_lost_nodes = config_.probes_with_puts && config_.abandon == Abandon::all;
  uint64_t percent_to_open = 25;
  if (tolerates_lost_nodes) percent_to_open = is_slow ? 75 : 90;
  if (window_end_.expired() && !extends_window) {
    window_end_ = Deadline::in_ms(config_.window_ms);
    window_failures_ = 0;
    window_successes_ = tolerates_lost_nodes ? std::min(window_successes_ / 2, kMaxCarriedSuccesses) : 0;
  }
  if (++window_failures_ < config_.failures_to_open) return;
  if (window_failures_ * 100 < (window_failures_ + window_successes_) * percent_to_open) return;

  const int64_t now_ns = Clock::system().monotonic_ns();
  if (!is_slow || now_ns - changed_ns_ > config_.window_ms * kNsPerMs) backoff_.reset();
  changed_ns_ = now_ns;
  ++openings_;
  pause_locked();
}

void CircuitBreaker::pause_locked() {
  pause_end_ = Deadline::in_ns(backoff_.next_ns());
  state_.store(BreakerState::open);
}

std::optional<CacheKey> CircuitBreaker::begin_probe() {
  const MutexLock lock(mutex_);
  if (state() != BreakerState::open || !pause_end_.expired()) return std::nullopt;
  state_.store(BreakerState::probing);
  return failed_key_;
}

void CircuitBreaker::end_probe(bool has_passed) {
  const MutexLock lock(mutex_);
  RAGFS_DCHECK(state() == BreakerState::probing);
  if (!has_passed) return pause_locked();
  const int64_t now_ns = Clock::system().monotonic_ns();
  open_ns_ += now_ns - changed_ns_;
  changed_ns_ = now_ns;
  window_end_ = Deadline::at_ns(0);
  // For an engine, keep the score of recent failures when the breaker closes. The successful test call may have been a
  // put, which proves only that one of its cache servers works.
  if (!config_.probes_with_puts) trouble_score_ = 0;
  state_.store(BreakerState::closed);
}

std::optional<ProviderTrouble> CircuitBreaker::trouble() const {
  const MutexLock lock(mutex_);
  if (!is_closed()) return ProviderTrouble{.detail = trouble_.detail};
  if (trouble_score_ < kScoreOfTrouble || trouble_end_.expired()) return std::nullopt;
  return trouble_;
}

uint64_t CircuitBreaker::openings() const {
  const MutexLock lock(mutex_);
  return openings_;
}

int64_t CircuitBreaker::open_ns() const {
  const MutexLock lock(mutex_);
  return open_ns_ + (is_closed() ? 0 : Clock::system().monotonic_ns() - changed_ns_);
}

CircuitBreaker& NodeBreakers::use(const std::string& node) {
  if (node.empty()) return unnamed_;
  const MutexLock lock(mutex_);
  if (nodes_.size() >= kMaxNamedNodes && !nodes_.contains(node)) return unnamed_;
  Node& used = nodes_.try_emplace(node, config_, node).first->second;
  used.used_ns = used_ns_ = Clock::system().monotonic_ns();
  return used.breaker;
}

std::vector<CircuitBreaker*> NodeBreakers::current() {
  const MutexLock lock(mutex_);
  if (nodes_.empty()) return {&unnamed_};
  std::vector<CircuitBreaker*> breakers;
  for (auto& [name, node] : nodes_) {
    if (used_ns_ - node.used_ns <= kTroubleMemoryMs * kNsPerMs) breakers.push_back(&node.breaker);
  }
  RAGFS_DCHECK(!breakers.empty());
  return breakers;
}

std::vector<CircuitBreaker*> NodeBreakers::all() {
  const MutexLock lock(mutex_);
  std::vector<CircuitBreaker*> breakers = {&unnamed_};
  for (auto& [name, node] : nodes_) breakers.push_back(&node.breaker);
  return breakers;
}

}  // namespace ragfs
