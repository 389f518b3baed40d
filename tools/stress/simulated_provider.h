// PlannedProvider: a provider whose every call asks a plan what becomes of it, and that can be set back in time.
//
// For: simulations. It stands for the engine outside the process: it outlives the runs of a script, and a call that
// was lost in one run may land in another. Not for: load (FaultyProvider).
// Thread-safety: for threads that take turns.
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

class PlannedProvider final : public CacheProvider {
 public:
  // Answers what becomes of the call; nothing = what should. It may let other threads go first.
  using Plan = std::function<std::optional<Happens>(std::string_view point)>;

  PlannedProvider(Plan plan, const ProviderCapabilities& capabilities)
      : plan_(std::move(plan)), capabilities_(capabilities) {}

  // --- what a script does to it ---
  void land_all();
  // As it was `writes` writes ago, as another incarnation. `files_alone`: the objects of files only.
  void fail_over(uint64_t writes, bool files_alone);
  // Objects that were there `writes` writes ago are there again, beside the others.
  void bring_back(uint64_t writes);
  void evict() { objects_.wipe(); }
  void set_down(bool down) { down_ = down; }
  // The process that calls it is dead: what it still asks for is not done.
  void cut_off(bool cut) { cut_off_ = cut; }

  std::string_view name() const override { return "planned"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  GetResult get(const CacheKey& key, Deadline deadline) override;
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions& options, Deadline deadline) override;
  Result<void> erase(const CacheKey& key, Deadline deadline) override;
  Result<uint64_t> erase_if(const std::function<bool(std::string_view, std::string_view)>& covered,
                            Deadline deadline) override;
  Result<void> health(Deadline /*deadline*/) override { return reachable(); }
  std::string incarnation() const override { return objects_.incarnation(); }
  void watch_incarnation(std::function<void()> changed) override { objects_.watch_incarnation(std::move(changed)); }
  Result<void> close(Deadline /*deadline*/) override { return {}; }

 private:
  Result<void> reachable() const;
  // Does `write` as planned for `point`.
  Result<void> write(std::string_view point, std::function<Result<void>()> write);
  void remember();
  const ScriptedProvider::State& state_before(uint64_t writes) const;

  const Plan plan_;
  const ProviderCapabilities capabilities_;
  ScriptedProvider objects_;
  std::deque<ScriptedProvider::State> before_;  // each write, the newest last
  std::vector<std::function<Result<void>()>> late_;
  bool cut_off_ = false;
  bool down_ = false;
};

}  // namespace ragfs::stress
