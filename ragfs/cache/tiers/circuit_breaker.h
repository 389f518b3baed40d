// CircuitBreaker: decides whether a provider, or one of its nodes, is called at all. NodeBreakers: those of a provider.
//
// - closed: calls go through. `failures_to_open` failures within `window_ms` open the breaker, if they are at least
//   a quarter of the calls in that window. A busy provider that loses one call in twenty stays in use. If the breaker
//   covers all nodes of an engine, and callers can abandon their calls, most calls must fail.
// - open: calls are rejected, for a jittered backoff that doubles up to `max_pause_ms`.
// - probing: one probe is running. Success closes the breaker, and failure opens it again.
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
  std::string detail;       // names the nodes, if they are known
  bool is_partial = false;  // other calls succeed
};

class CircuitBreaker {
 public:
  // `config` must outlive the breaker. `node` is "" for the whole provider.
  CircuitBreaker(const GuardConfig& config, std::string node) : config_(config), node_(std::move(node)) {}

  const std::string& node() const { return node_; }
  BreakerState state() const { return state_.load(std::memory_order_acquire); }
  bool is_closed() const { return state() == BreakerState::closed; }

  void on_success();
  // `key` is one of the call's keys. `is_slow`: the provider is slow. It may then pass its probes although its calls
  // fail, so a breaker that has only just closed continues its backoff.
  void on_failure(const CacheKey& key, std::string_view reason, bool is_slow);
  // If a probe is due, returns the key of the last failure. The caller must then call end_probe().
  std::optional<CacheKey> begin_probe();
  void end_probe(bool has_passed);

  // Present while the breaker is not closed, or more than about a tenth of the recent calls fail.
  std::optional<ProviderTrouble> trouble() const;
  uint64_t openings() const;
  int64_t open_ns() const;  // the total time for which it was not closed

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
  int64_t changed_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // when it last left or entered the state `closed`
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

  // The breaker of the keys whose node is not known.
  CircuitBreaker& unnamed() { return unnamed_; }
  // Returns the breaker for a call to `node`. It lives as long as this object. Beyond 4,096 names, it is unnamed().
  CircuitBreaker& use(const std::string& node);
  // The breakers that the latest calls have used; never empty. A node that has lost its keys thus stops counting.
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
  int64_t used_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // the latest of `nodes_`
};

}  // namespace ragfs
