// CircuitBreaker: stops the calls to a provider, or to one of its nodes (cache servers), after repeated failures.
// NodeBreakers: holds the breakers of all nodes of one provider.
//
// A breaker has three states:
// - closed: calls are allowed. The breaker opens after `failures_to_open` failures within `window_ms`, if the failures
//   are at least a quarter of the calls in that window. A busy provider that loses one call in twenty thus stays in
//   use. An engine (Mooncake or openYuanrong) has one breaker for all its nodes. If callers can abandon all their calls
//   (Abandon::all), that breaker opens only if most calls fail.
// - open: calls are rejected during a pause. The pause has jitter, and doubles after each failed probe, up to
//   `max_pause_ms`.
// - probing: one test call (a probe) is running. Its success closes the breaker, and its failure opens it again.
//
// Thread-safety: all methods may be called from any thread. They do no I/O.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/backoff.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/tiers/guard_config.h"
#include "ragfs/cache_key.h"

namespace ragfs {

enum class BreakerState : uint8_t { closed, open, probing };

// Why the recent calls of a provider have failed.
struct ProviderTrouble {
  std::string detail;       // describes the last failure, and names the failing cache servers if they are known
  bool is_partial = false;  // true if only some calls fail, and others succeed
};

class CircuitBreaker {
 public:
  // `config` must outlive the breaker. `node` names the cache server that the breaker covers, or is "" if it covers the
  // whole provider.
  CircuitBreaker(const GuardConfig& config, std::string node) : config_(config), node_(std::move(node)) {}

  const std::string& node() const { return node_; }
  BreakerState state() const { return state_.load(std::memory_order_acquire); }
  bool is_closed() const { return state() == BreakerState::closed; }

  void on_success();
  // Records a failed call. `key` is one of the call's keys, and is kept for the next probe (test call).
  // `is_slow` means that the call counts as failed because it took too long (WaitPolicy). If such a call opens the
  // breaker again soon after it has closed, the pause before the next probe keeps growing instead of being reset. The
  // reason is that a slow provider may pass every probe although its real calls fail.
  void on_failure(const CacheKey& key, std::string_view reason, bool is_slow);
  // If the breaker is open and it is time for a probe (a test call), enters the state `probing` and returns the key of
  // the last failed call. The caller must then send the probe and call end_probe(). Otherwise returns nullopt.
  std::optional<CacheKey> begin_probe();
  void end_probe(bool has_passed);

  // Returns why calls are failing, if the breaker is not closed or more than about a tenth of the recent calls have
  // failed. Otherwise returns nullopt.
  std::optional<ProviderTrouble> trouble() const;
  uint64_t openings() const;
  int64_t open_ns() const;  // the total time for which the breaker was not closed

 private:
  void pause_locked() RAGFS_REQUIRES(mutex_);

  const GuardConfig& config_;
  const std::string node_;
  std::atomic<BreakerState> state_{BreakerState::closed};  // changed under the mutex

  mutable Mutex mutex_;
  Deadline window_end_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  uint64_t window_failures_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t window_successes_ RAGFS_GUARDED_BY(mutex_) = 0;
  Backoff backoff_ RAGFS_GUARDED_BY(mutex_){config_.first_pause_ms, config_.max_pause_ms};
  Deadline pause_end_ RAGFS_GUARDED_BY(mutex_);
  int64_t changed_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // when the breaker last left or entered the state `closed`
  int64_t open_ns_ RAGFS_GUARDED_BY(mutex_) = 0;     // total of the earlier open periods
  uint64_t openings_ RAGFS_GUARDED_BY(mutex_) = 0;

  CacheKey failed_key_ RAGFS_GUARDED_BY(mutex_);
  ProviderTrouble trouble_ RAGFS_GUARDED_BY(mutex_);
  uint32_t trouble_score_ RAGFS_GUARDED_BY(mutex_) = 0;  // rises with each failure, and falls with each success
  Deadline trouble_end_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
};

class NodeBreakers {
 public:
  // `config` must outlive this object.
  explicit NodeBreakers(const GuardConfig& config) : config_(config) {}

  // Returns the breaker for the keys whose cache server is not known.
  CircuitBreaker& unnamed() { return unnamed_; }
  // Returns the breaker for a call to the cache server `node`. The breaker lives as long as this object. Once 4,096
  // servers have their own breakers, further servers share the breaker unnamed().
  CircuitBreaker& use(const std::string& node);
  // Returns the breakers that were used within 10 s of the latest call; the result is never empty. A cache server that
  // no longer owns any keys gets no calls, so its breaker drops out of the result and stops affecting the provider's
  // reported health.
  std::vector<CircuitBreaker*> current();
  std::vector<CircuitBreaker*> all();

 private:
  struct Node {
    Node(const GuardConfig& config, const std::string& name) : breaker(config, name) {}
    CircuitBreaker breaker;
    int64_t used_ns = 0;
  };

  const GuardConfig& config_;
  CircuitBreaker unnamed_{config_, ""};
  mutable Mutex mutex_;
  std::map<std::string, Node> nodes_ RAGFS_GUARDED_BY(mutex_);
  int64_t used_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // when any cache server's breaker was last used
};

}  // namespace ragfs
