// Runs RandomLockRun with processes that use KnownLockFiles, with processes that do not, and with upstream.
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include "tests/locks/random_lock_run.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {
namespace {

class MixedLockSimulation : public testing::TestWithParam<std::tuple<EnforcedConditions, LogKind>> {
 protected:
  // Runs at least `seeds` seeds, and more until each of `required_` has occurred. A seed selects one of `mixes`.
  void simulate(uint64_t seeds, const std::vector<std::array<ProcessKind, 3>>& mixes, bool has_holders = false) {
    const auto [conditions, log] = GetParam();
    if (conditions == EnforcedConditions::of_puts) required_.emplace_back("recreated lock files");
    if (conditions != EnforcedConditions::none) {
      required_.insert(required_.end(), {"locks of upstream", "removals by upstream", "pauses inside a renewal"});
    }
    const auto has_occurred = [&](const std::string& name) { return counts_[name] > 0; };
    const uint64_t first_seed = seed_of_run();
    for (uint64_t seed = first_seed; seed < first_seed + seeds || !std::ranges::all_of(required_, has_occurred);
         ++seed) {
      ASSERT_LT(seed - first_seed, seeds + 500) << fmt::format("an event never occurs: {}", counts_);
      const std::vector<std::string> violations =
          RandomLockRun(seed, {conditions, log, mixes[seed % mixes.size()], has_holders}, counts_).run();
      EXPECT_TRUE(violations.empty()) << violations.front() << "; RAGFS_STRESS_SEED=" << seed;
    }
    fmt::print("{}\n", counts_);
  }

  LockRunCounts counts_;
  std::vector<std::string> required_ = {"single locks",
                                        "batches",
                                        "nested lock sets",
                                        "automatic locks",
                                        "refusals",
                                        "increments",
                                        "adoptions",
                                        "failed checks",
                                        "checks that failed before the handoff",
                                        "locked removals",
                                        "locked moves",
                                        "unlocked removals",
                                        "unlocked moves",
                                        "stale tokens",
                                        "pauses beyond the expiry",
                                        "lost requests",
                                        "repeated requests",
                                        "gaps in the log",
                                        "joined epochs",
                                        "late requests",
                                        "finished handoffs",
                                        "early releases",
                                        "nested locks that outlive their outer lock"};
};

TEST_P(MixedLockSimulation, FastProcessesExcludeEachOtherAndThoseThatSearchTheStore) {
  using enum ProcessKind;
  required_.insert(required_.end(), {"known absences", "known tokens", "known missing directories", "known kinds",
                                     "deletes of known tokens"});
  simulate(run_length(30, 2'000), {{fast, fast, fast}, {fast, fast, searching}, {fast, searching, uncached}});
}

TEST_P(MixedLockSimulation, HoldersExcludeEachOtherAndTheCommandAndOpenViking060) {
  using enum ProcessKind;
  required_.insert(required_.end(), {"known tokens", "deletes of known tokens", "files with several holders",
                                     "recoveries", "recoveries beside another holder"});
  simulate(run_length(10, 2'000), {{fast, fast, fast}, {fast, searching, uncached}}, /*has_holders=*/true);
}

// The oracle must demand nothing that the protocol of the lock files does not provide by itself.
TEST_P(MixedLockSimulation, ProcessesThatSearchTheStorePassTheSameOracle_FULL) {
  using enum ProcessKind;
  required_.clear();
  simulate(run_length(8, 500), {{searching, searching, uncached}});
  EXPECT_EQ(counts_["known absences"] + counts_["known tokens"] + counts_["deletes of known tokens"], 0U);
}

std::string name_of_store_and_log(const testing::TestParamInfo<MixedLockSimulation::ParamType>& info) {
  const auto [conditions, log] = info.param;
  return fmt::format("{}_{}", kStoreNames[std::to_underlying(conditions)], log == LogKind::ring ? "ring" : "leased");
}

INSTANTIATE_TEST_SUITE_P(Stores_INTEGRATION, MixedLockSimulation,
                         testing::Combine(testing::Values(EnforcedConditions::none, EnforcedConditions::of_puts,
                                                          EnforcedConditions::all),
                                          testing::Values(LogKind::ring, LogKind::leased)),
                         name_of_store_and_log);

}  // namespace
}  // namespace ragfs

#endif
