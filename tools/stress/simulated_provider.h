// SimulatedProvider: the provider of a simulation. A callback decides each call's fault, and the contents can be rolled
// back.
//
// It models a cache server: it outlives the runs of a script, so a write that times out in one run may take effect in a
// later one.
// Thread safety: requires that threads run one at a time, under DeterministicScheduler.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/support/scripted/scripted_provider.h"
#include "tools/stress/script.h"

namespace ragfs::stress {

class SimulatedProvider final : public CacheProvider {
 public:
  // Returns the fault to inject at `point`, or nullopt for none. It may switch to other threads.
  using Plan = std::function<std::optional<Effect>(std::string_view point)>;

  SimulatedProvider(Plan plan, const ProviderCapabilities& capabilities)
      : plan_(std::move(plan)), capabilities_(capabilities) {}

  // The following methods implement script steps.
  void apply_delayed();
  // Undoes the last `writes` writes. With `files_only`, rolls back only file entries.
  void fail_over(uint64_t writes, bool files_only);
  // Restores the entries that existed `writes` writes ago, and keeps all other entries.
  void resurrect(uint64_t writes);
  void evict() { entries_.wipe(); }
  void set_down(bool down) { down_ = down; }
  // Marks the calling process as killed. Its remaining calls fail and have no effect.
  void set_client_dead(bool dead) { client_dead_ = dead; }

  std::string_view name() const override { return "simulated"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                            Deadline deadline) override;
  Result<void> health(Deadline /*deadline*/) override { return reachable(); }
  Result<void> close(Deadline /*deadline*/) override { return {}; }

 private:
  Result<void> reachable() const;
  // Runs `write` with the fault that the plan returns for `point`.
  Result<void> write(std::string_view point, std::function<Result<void>()> write);
  void save_snapshot();
  const ScriptedProvider::State& state_before(uint64_t writes) const;

  const Plan plan_;
  const ProviderCapabilities capabilities_;
  ScriptedProvider entries_;
  std::deque<ScriptedProvider::State> snapshots_;  // the state before each write, newest last
  std::vector<std::function<Result<void>()>> delayed_;
  bool client_dead_ = false;
  bool down_ = false;
};

}  // namespace ragfs::stress
