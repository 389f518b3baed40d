#include "ragfs/cache/coherence/coherence_domain.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

constexpr size_t kMaxSavedRecords = 1 << 16;  // more than fit into a clean marker

// Adds `by_ns` to the expiry of unknown-put marks: the table uses monotonic time, and a saved state wall-clock time.
// The values 0 (not marked) and INT64_MAX (never expires) are kept. A shifted expiry is at least 1, so it stays a mark.
DomainState shift_marks(DomainState state, int64_t by_ns) {
  for (std::vector<RecordSnapshot>* records : {&state.paths, &state.subtrees}) {
    for (RecordSnapshot& record : *records) {
      const bool expires = record.marked_until_ns != 0 && record.marked_until_ns != INT64_MAX;
      if (expires) record.marked_until_ns = std::max<int64_t>(record.marked_until_ns + by_ns, 1);
    }
  }
  return state;
}

}  // namespace

CoherenceDomain::CoherenceDomain(CoherenceConfig config, std::shared_ptr<CacheProvider> provider, const Clock& clock,
                                 const DomainStart& start)
    : config_(std::move(config)),
      clock_(clock, config_.default_ttl_ms),
      tiers_(config_.name_space, std::move(provider), config_.guard, start.near),
      table_(config_.table),
      negatives_(clock, config_.max_negative_entries),
      running_fills_(table_, config_.max_fills),
      backends_(tiers_.keys(), table_, negatives_, start.resumed),
      epochs_(start.epoch_source, start.epoch, tiers_, table_, negatives_, counters_),
      gate_(start.epoch_source),
      worker_(config_, clock_, table_, tiers_, negatives_, running_fills_, backends_, counters_),
      fills_(config_, clock_, epochs_, table_, tiers_, negatives_, running_fills_, worker_, counters_),
      reader_(config_, clock_, epochs_, table_, tiers_, negatives_, fills_, counters_),
      recorder_(clock_, epochs_, table_, negatives_, fills_, worker_),
      writer_(config_.failure_mode, clock_, epochs_, table_, tiers_, fills_, worker_, counters_),
      read_executor_(config_.batch_width) {
  if (start.resumed) table_.resume(shift_marks(*start.resumed, -clock_.wall_offset_ns()));
  watch_provider(start);
  // Without an active epoch, the provider and the near cache must reject all calls. EpochState::begin() enables them.
  if (epochs_.is_bypassed()) tiers_.detach();
  worker_.start();
  if (config_.prefetch.enabled || config_.warm_on_start) {
    prefetch_executor_ = std::make_unique<PrefetchExecutor>(config_.prefetch, clock);
  }
  fork_guard_ = ForkGuard([this] { abandon_in_child(); });
}

CoherenceDomain::~CoherenceDomain() {
  fork_guard_ = ForkGuard();
  // The provider is shared and may outlive the domain, so its listeners must be removed.
  // Removing a listener waits until it has finished running. In a child of fork(), its thread no longer exists.
  if (in_child()) return;
  provider().provider().watch_incarnation({});
  provider().provider().watch_reconnect({});
}

// A new incarnation of the provider may have lost acknowledged deletes, so it starts a new epoch. Both the provider and
// its GuardedProvider, which checks the incarnation after each remote call, can report the change.
void CoherenceDomain::watch_provider(const DomainStart& start) {
  GuardedProvider& guarded = tiers_.provider();
  const auto on_new_incarnation = [this] {
    if (rule_enabled(Rule::kEpochOnIncarnation)) epochs_.renew();
  };
  guarded.provider().watch_incarnation(on_new_incarnation);
  // The GuardedProvider compares with the incarnation that EpochState::begin() passes to attach(). Without an
  // EpochSource (tests and tools), EpochState::renew() does not call begin(), so the expected incarnation would never
  // be updated. Only the provider's own report is used then.
  if (start.epoch_source == nullptr) return;
  guarded.watch_incarnation(on_new_incarnation);
  const auto on_reconnect = [source = start.epoch_source] { source->provider_reconnected(); };
  guarded.watch_reconnect(on_reconnect);
  guarded.provider().watch_reconnect(on_reconnect);
  guarded.attach(start.incarnation);  // sets the incarnation that responses are expected to come from
}

void CoherenceDomain::abandon_in_child() noexcept {
  if (!rule_enabled(Rule::kForkBypassesCache)) return;
  epochs_.leave_in_child();
  gate_.revoke_in_child();
  fills_.abandon_in_child();
  worker_.abandon_in_child();
  read_executor_.abandon_in_child();
  if (prefetch_executor_) prefetch_executor_->abandon_in_child();
}

std::optional<DomainState> CoherenceDomain::state() const {
  DomainState state;
  state.epoch = epochs_.current();
  state.closed_at_ns = clock_.now_ns();
  if (epochs_.is_bypassed() || !table_.save(state, kMaxSavedRecords)) return std::nullopt;
  backends_.save(state);
  return shift_marks(std::move(state), clock_.wall_offset_ns());
}

}  // namespace ragfs
