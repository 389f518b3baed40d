// ScriptedProvider: an in-memory provider with fault injection, for tests of the layers above a provider.
//
// Rules (script.h) make calls fail, block, time out or take effect late. Tests can also set the capabilities, inspect
// or change the stored entries, and restore a snapshot to simulate a failover. Without rules, it satisfies the provider
// contract. TTLs use the clock passed to the constructor, and deadlines use the system clock.
// Thread-safety: all methods may be called from any thread, except set_capabilities(), which needs exclusive access.
#pragma once

#include <array>
#include <atomic>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/clock.h"
#include "ragfs/provider.h"
#include "tests/support/scripted/script.h"

namespace ragfs {

class ScriptedProvider final : public CacheProvider {
 public:
  using Op = scripted::Op;
  using Action = scripted::Action;
  using Rule = scripted::Rule;
  using RuleId = uint64_t;

  struct Stored {
    Bytes value;
    int64_t expires_at_ns = 0;  // 0 = never
    bool preferred = false;
  };
  using State = std::map<std::string, Stored, std::less<>>;

  // The default: native_ttl, batch_get, batch_put, atomic_put of 8 items, zero_copy and enumerates.
  static ProviderCapabilities all_capabilities();

  explicit ScriptedProvider(const Clock& clock = Clock::system());
  ~ScriptedProvider() override;

  // --- Rules ---
  RuleId add_rule(Rule rule);
  void remove_rule(RuleId id);
  void clear_rules();
  // The number of activations, until the rule is removed.
  uint64_t fired(RuleId id) const;
  // While down, all calls fail with unavailable, regardless of the rules.
  void set_down(bool down) { down_ = down; }
  void set_capabilities(const ProviderCapabilities& capabilities) { capabilities_ = capabilities; }

  // --- Writes that have returned but are not yet applied, oldest first; a put_atomic counts as one ---
  size_t pending() const;
  // Applies the pending write at `index`. Returns false if there is none.
  bool land(size_t index = 0);
  // Applies all pending writes and returns their number.
  size_t land_all();

  // --- Restarts and failovers ---
  State snapshot() const;
  void restore(State state);
  void wipe() { restore({}); }

  // --- Direct access, which ignores the rules and is not counted ---
  std::optional<std::string> peek(std::string_view key) const;
  void poke(std::string_view key, std::string_view value);
  bool poke_erase(std::string_view key);
  std::vector<std::string> keys() const;
  // Keys put with PutOptions::preferred.
  std::vector<std::string> preferred_keys() const;

  // --- Counters ---
  // The number of round trips. A batch takes one per max_batch_keys keys; without the capability, it counts as single
  // calls.
  uint64_t calls(Op op) const { return calls_[static_cast<size_t>(op)].load(); }
  uint64_t total_calls() const;
  // The number of gets, puts or erases of this key, including those in batches.
  uint64_t key_calls(Op op, std::string_view key) const;
  void reset_counters();

  // --- CacheProvider ---
  std::string_view name() const override { return "scripted"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  std::vector<GetResult> get_many(std::span<const CacheKey> keys, Deadline deadline) override;
  std::vector<Result<void>> put_many(std::span<const PutItem> items, Deadline deadline) override;
  std::vector<Result<void>> erase_many(std::span<const CacheKey> keys, Deadline deadline) override;
  Result<void> put_atomic(std::span<const PutItem> items, Deadline deadline) override;
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  Result<void> close(Deadline deadline) override;

 private:
  // A put (value set) or an erase. The TTL begins when it is applied.
  struct Write {
    std::string key;
    std::optional<Bytes> value;
    PutOptions options;
  };
  using Writes = std::vector<Write>;
  struct Pending {
    Writes writes;
    int64_t land_at_ns;  // on clock_; INT64_MAX = only by land()
  };
  struct ActiveRule {
    RuleId id;
    Rule rule;
    uint64_t seen = 0;
    uint64_t fired = 0;
  };

  // Returns the matching rule, if any, and counts its activation.
  std::optional<Rule> match_rule(Op op, std::string_view key);
  // Fails if the provider is closed or down, or the deadline has passed.
  Result<void> check_available(Deadline deadline) const;
  void count(Op op, uint64_t calls = 1) { calls_[static_cast<size_t>(op)] += calls; }
  void count_key(Op op, std::string_view key);
  uint64_t round_trips(size_t keys) const;

  // These handle one key. `batch_rule` is the rule that matched the whole batch, if any.
  GetResult get_one(const CacheKey& key, Deadline deadline, const std::optional<Rule>& batch_rule);
  Result<void> write(Op op, Writes writes, Deadline deadline, const std::optional<Rule>& batch_rule);
  // Matches a batch as a whole and runs its `before` hook and delay. Returns the rest of the rule, to apply per key.
  std::optional<Rule> match_batch_rule(Op op, Deadline deadline);
  // Returns false if the deadline or close() ends the delay.
  bool wait_delay(int64_t delay_ms, Deadline deadline);
  void apply(const Writes& writes) RAGFS_REQUIRES(mutex_);
  void defer(Writes writes, std::optional<int64_t> after_ms);
  // Applies the pending writes that are due.
  void land_due() RAGFS_REQUIRES(mutex_);
  std::optional<Bytes> look_up(std::string_view key) RAGFS_REQUIRES(mutex_);
  Result<Write> make_write(const PutItem& item) const;

  const Clock& clock_;
  ProviderCapabilities capabilities_ = all_capabilities();
  std::atomic<bool> down_{false};
  std::atomic<bool> closed_{false};
  std::array<std::atomic<uint64_t>, scripted::kOpCount> calls_{};

  mutable Mutex mutex_;
  CondVar closing_;
  State objects_ RAGFS_GUARDED_BY(mutex_);
  std::deque<Pending> pending_ RAGFS_GUARDED_BY(mutex_);
  std::vector<ActiveRule> rules_ RAGFS_GUARDED_BY(mutex_);
  RuleId next_rule_ RAGFS_GUARDED_BY(mutex_) = 1;
  std::map<std::pair<Op, std::string>, uint64_t> key_calls_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
