// Runs the real lock files and IntentLock of several processes under DeterministicScheduler. A seed repeats a run.
#include <gtest/gtest.h>

#include "ragfs/base/sleep.h"
#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <cstdlib>
#include <list>

#include "ragfs/base/thread.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/path_locks.h"
#include "tests/locks/simulated_bucket.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"
#include "tools/stress/shared_log.h"
#include "tools/stress/simulated_provider.h"

namespace ragfs {
namespace {

// One process, with the bucket mounted at /m.
struct SimulatedProcess {
  SimulatedProcess(BucketState& bucket, const std::shared_ptr<stress::SharedLog>& log) {
    const auto backend = std::make_shared<BackendFileSystem>(std::make_shared<SimulatedBucket>(bucket));
    const auto no_fault = [](std::string_view) { return std::optional<stress::Effect>(); };
    const auto provider = std::make_shared<stress::SimulatedProvider>(no_fault, ProviderCapabilities());
    const auto domain = std::make_shared<CoherenceDomain>(CoherenceConfig(), provider, Clock::system(), nullptr);
    CachedMountConfig mount;
    mount.enabled = false;
    mount.use.make_coordinator = std::bind_front(&stress::SharedLog::join, log);
    const auto cached = std::make_shared<CachedFileSystem>(backend, domain, mount);
    EXPECT_TRUE(table->mount(*Path::parse("/m"), std::make_shared<StatsFileSystem>(cached)));
    EXPECT_TRUE(backends->mount(*Path::parse("/m"), backend));
  }

  const std::shared_ptr<MountTable> table = std::make_shared<MountTable>();
  const std::shared_ptr<MountTable> backends = std::make_shared<MountTable>();
  PathLocks locks{{.make_store = [this] { return std::make_unique<FileLockStore>(table, backends, 30'000); }}};
};

// The parameter says whether the store enforces the conditions of a PUT.
class LockSimulation : public testing::TestWithParam<bool> {
 protected:
  // Runs `work` in three processes at once, in many rounds with a new bucket each.
  void simulate(int rounds_per_seed, const std::function<void(SimulatedProcess&, int)>& work) {
    const uint64_t first_seed = seed_of_run();
    const uint64_t seeds = run_length(10, 200);
    bucket_.enforces_put_conditions = GetParam();
    constexpr uint64_t kRegressionSeed = 1706650534;  // a renewal after the removal finds a contender's file
    for (uint64_t run = 0; run <= seeds; ++run) {
      const uint64_t seed = run < seeds ? first_seed + run : kRegressionSeed;
      const DeterministicScheduler scheduler(seed);
      const auto log = std::make_shared<stress::SharedLog>();
      SimulatedProcess processes[] = {{bucket_, log}, {bucket_, log}, {bucket_, log}};
      for (int round = 0; round < rounds_per_seed; ++round) {
        bucket_.objects = {{"/a/d/f", "0"}, {"/a/e", "0"}};
        if (one_in(4)) bucket_.objects["/a/d/.path.ovlock"] = "expired:1:T";
        winners_ = 0;
        std::vector<Thread> threads;
        for (int i = 0; i < 3; ++i) threads.emplace_back("process", [&, i] { work(processes[i], i); });
      }
      ASSERT_FALSE(HasFailure()) << "RAGFS_STRESS_SEED=" << seed;
    }
    EXPECT_GT(successes_, 100U);
    EXPECT_GT(bucket_.lost, 0U);
    EXPECT_GT(bucket_.repeated, 0U);
  }

  // Tries to take the automatic lock, and checks that no overlapping one is held while `work` runs.
  void with_lock(SimulatedProcess& process, const LockRequest& lock, const std::function<void(const Context&)>& work) {
    auto hold = process.locks.manager().hold({lock}, /*timeout_ms=*/0);
    if (!hold) return;
    for (const LockRequest& other : held_) {
      const bool overlaps = lock.path == other.path || (lock.tree && is_descendant(other.path, lock.path)) ||
                            (other.tree && is_descendant(lock.path, other.path));
      EXPECT_FALSE(overlaps) << lock.path << " was granted while " << other.path << " was locked";
    }
    const auto entry = held_.insert(held_.end(), lock);
    const Context ctx;
    work(hold->bound(ctx));
    // Stays long enough for the delayed requests of the others, unless it has noticed the loss of its lock.
    if (check_lock(hold->bound(ctx)) && !one_in(4)) sleep_until(Deadline::in_ms(1'000));
    held_.erase(entry);
    ++successes_;
  }

  BucketState bucket_;
  std::list<LockRequest> held_;
  uint64_t successes_ = 0;
  int winners_ = 0;  // of this round
};

TEST_P(LockSimulation, NoLockIsGrantedInOrAboveATreeThatIsBeingRemoved) {
  const LockRequest rivals[] = {{"/m/a/d/f", false}, {"/m/a/d/f", false}, {"/m/a/d", true}, {"/m/a", true}};
  simulate(/*rounds_per_seed=*/60, [&](SimulatedProcess& process, int number) {
    if (number > 0) return with_lock(process, rivals[random_u64() % std::size(rivals)], [](const Context&) {});
    with_lock(process, {"/m/a/d", true}, [&](const Context& ctx) {
      (void)process.locks.remove(*process.table, ctx, *Path::parse("/m/a/d"), /*recursive=*/true);
    });
  });
}

TEST_P(LockSimulation, OnlyOneOfSeveralCompareAndSwapsSucceeds) {
  simulate(/*rounds_per_seed=*/100, [&](SimulatedProcess& process, int /*number*/) {
    if (!process.table->compare_and_write(Context(), *Path::parse("/m/a/e"), "0", "1").value_or(false)) return;
    EXPECT_EQ(++winners_, 1);
    ++successes_;
  });
}

INSTANTIATE_TEST_SUITE_P(Stores_INTEGRATION, LockSimulation, testing::Bool(),
                         [](const auto& store) { return store.param ? "with_conditions" : "without_conditions"; });

}  // namespace
}  // namespace ragfs

#endif
