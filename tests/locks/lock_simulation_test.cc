// Runs the real lock files and IntentLock of several processes under DeterministicScheduler. A seed repeats a run.
#include <gtest/gtest.h>

#include "ragfs/base/sleep.h"
#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

#include <cstdlib>
#include <list>

#include "ragfs/base/thread.h"
#include "ragfs/locks/unreleased_lock.h"
#include "tests/locks/lock_world.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

class LockSimulation : public testing::TestWithParam<EnforcedConditions> {
 protected:
  // Runs `work` in three processes at once, in many rounds with a new bucket each. Adds seeds until each kind of fault
  // has occurred, and `late_requests` requests have arrived late.
  void simulate(int rounds_per_seed, const std::function<void(SimulatedProcess&, int)>& work,
                uint64_t late_requests = 0) {
    const uint64_t first_seed = seed_of_run();
    const uint64_t seeds = run_length(10, 200);
    bucket_.conditions = GetParam();
    const auto has_all_faults = [&] {
      return bucket_.lost > 0 && bucket_.repeated > 0 && bucket_.arrived_late >= late_requests;
    };
    for (uint64_t seed = first_seed; seed < first_seed + seeds || !has_all_faults(); ++seed) {
      ASSERT_LT(seed - first_seed, 20 * seeds) << "a kind of fault never occurs";
      const DeterministicScheduler scheduler(seed);
      SimulatedLogs logs(bucket_);
      SimulatedProcess processes[] = {{bucket_, logs, 0}, {bucket_, logs, 1}, {bucket_, logs, 2}};
      for (int round = 0; round < rounds_per_seed; ++round) {
        bucket_.in_transit.clear();
        bucket_.objects = {{"/a/d/f", "0"}, {"/a/e", "0"}};
        if (one_in(4)) bucket_.objects["/a/d/.path.ovlock"] = "expired:1:T";
        winners_ = 0;
        std::vector<Thread> threads;
        for (int i = 0; i < 3; ++i) threads.emplace_back("process", [&, i] { work(processes[i], i); });
      }
      ASSERT_FALSE(HasFailure()) << "RAGFS_STRESS_SEED=" << seed;
    }
    EXPECT_GT(successes_, 100U);
  }

  // Tries to take the automatic lock, and checks that no overlapping one is held while `work` runs.
  void with_lock(SimulatedProcess& process, const LockRequest& lock, const std::function<void(const Context&)>& work) {
    auto hold = process.locks.manager().hold({lock}, /*timeout_ms=*/0);
    if (!hold) return;
    for (const LockRequest& other : held_) {
      EXPECT_FALSE(overlap(lock, other)) << lock.path << " was granted while " << other.path << " was locked";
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

// The processes take turns for longer than any request is delayed, and one of them removes the tree.
TEST_P(LockSimulation, ALockSetExcludesOthersFromTheTimeOfItsReadAhead) {
  const LockRequest locks[] = {of_lock_set("/m/a/d/f", false), of_lock_set("/m/a/d", true), of_lock_set("/m/a", true)};
  uint64_t changes = 0;
  const auto take_turns = [&](SimulatedProcess& process, int number) {
    LockManager& manager = process.locks.manager();
    for (int turn = 0; turn < 20; ++turn) {
      sleep_until(Deadline::in_ms(static_cast<int64_t>(random_u64() % 600)));
      const LockRequest& lock = locks[random_u64() % std::size(locks)];
      std::optional<uint64_t> seen;
      process.read_ahead = [&] { seen = changes; };
      const Result<LockSetRef> lock_set = manager.acquire({lock}, /*timeout_ms=*/0, "");
      if (!lock_set) continue;
      EXPECT_EQ(seen, changes);
      EXPECT_TRUE(held_.empty()) << lock.path << " was granted while " << held_.front().path << " was locked";
      const auto entry = held_.insert(held_.end(), lock);
      if (auto hold = manager.check_covers(lock_set->lease_ref, {lock})) {
        const Context ctx;
        if (number == 0 && lock.path == "/m/a/d" && one_in(4)) {
          (void)process.locks.remove(*process.table, hold->bound(ctx), *Path::parse(lock.path), /*recursive=*/true);
        } else {
          sleep_until(Deadline::in_ms(static_cast<int64_t>(random_u64() % 300)));
        }
        ++changes;
        ++successes_;
      }
      held_.erase(entry);
      const Result<void> released = manager.release(lock_set->lease_ref, lock_set->ownership_ref);
      EXPECT_TRUE(released || is_unreleased_lock(released.error())) << released.error().text();
    }
  };
  simulate(/*rounds_per_seed=*/3, take_turns, /*late_requests=*/1);
}

INSTANTIATE_TEST_SUITE_P(Stores_INTEGRATION, LockSimulation,
                         testing::Values(EnforcedConditions::none, EnforcedConditions::of_puts,
                                         EnforcedConditions::all),
                         [](const auto& store) { return kStoreNames[std::to_underlying(store.param)]; });

// Takes and renews the locks of a session's message, and releases them. Returns the time in milliseconds.
int64_t lock_like_a_message(SimulatedProcess& process, int64_t timeout_ms) {
  LockManager& manager = process.locks.manager();
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto outer = manager.acquire({of_lock_set("/m/a/d", false)}, timeout_ms, "");
  EXPECT_TRUE(outer);
  if (!outer) return 0;
  const auto inner =
      manager.acquire({of_lock_set("/m/a/d/f", false), of_lock_set("/m/a/d/g", false)}, timeout_ms, outer->lease_ref);
  EXPECT_TRUE(inner);
  if (!inner) return 0;
  EXPECT_TRUE(manager.check_covers(inner->lease_ref, {{"/m/a/d/f", false}}));
  EXPECT_EQ(manager.refresh(outer->lease_ref, outer->ownership_ref), LockStatus::held);
  for (const LockSetRef& lock_set : {*inner, *outer}) {
    EXPECT_TRUE(manager.release(lock_set.lease_ref, lock_set.ownership_ref));
  }
  return (Clock::system().monotonic_ns() - start_ns) / kNsPerMs;
}

TEST(LockSimulationOfOneFault, StallsNoProcessIfTheStoreEnforcesAllConditions_INTEGRATION) {
  constexpr int64_t kMaxStallMs = 2'000;
  const uint64_t first_seed = seed_of_run();
  uint64_t arrived_late = 0;
  for (uint64_t seed = first_seed; seed < first_seed + run_length(4, 50); ++seed) {
    for (uint64_t fault = 1, requests = 1; fault <= requests; ++fault) {
      const DeterministicScheduler scheduler(seed * 1'000 + fault);
      BucketState bucket{.conditions = EnforcedConditions::all, .only_fault = fault, .objects = {{"/a/d/f", "0"}}};
      SimulatedLogs logs(bucket);
      SimulatedProcess first(bucket, logs, 0);
      SimulatedProcess second(bucket, logs, 1);
      (void)lock_like_a_message(first, /*timeout_ms=*/0);
      requests = bucket.requests;
      // The process of the fault never waits. Another one waits until the first has noticed a late PUT.
      for (int next = 0; next < 4; ++next) {
        const int64_t took_ms =
            seed % 2 == 0 ? lock_like_a_message(first, 0) : lock_like_a_message(second, kMaxStallMs);
        EXPECT_LT(took_ms, kMaxStallMs);
        sleep_until(Deadline::in_ms(3'000));
      }
      ASSERT_FALSE(HasFailure()) << "request " << fault << ", RAGFS_STRESS_SEED=" << seed;
      arrived_late += bucket.arrived_late;
    }
  }
  EXPECT_GT(arrived_late, 0U);
}

// S3 moves a directory into one that contains a lock file when it resumes an interrupted move.
TEST(LockSimulationOfAMove, TheMoverKeepsItsLockOfTheTarget_SEEDED) {
  for (const EnforcedConditions conditions :
       {EnforcedConditions::none, EnforcedConditions::of_puts, EnforcedConditions::all}) {
    LockWorld world(seed_of_run(), {.conditions = conditions});
    const LockWorld::Held held = world.acquire(0, {of_lock_set("/m/a/d", true), of_lock_set("/m/a/n", true)});
    ASSERT_TRUE(world.remove_locked(held, "/m/a/d", "/m/a/n"));
    EXPECT_TRUE(world.check(held));
    EXPECT_FALSE(world.acquire(1, {of_lock_set("/m/a/n/f", false)}));
  }
}

class LockSimulationOfARestart : public testing::Test {
 protected:
  // Returns how long `process` needs for a lock without a timeout, and whether it gets it.
  static std::pair<int64_t, bool> try_lock(SimulatedProcess& process) {
    const int64_t start_ns = Clock::system().monotonic_ns();
    const auto hold = process.locks.manager().hold({{"/m/a/f", false}}, /*timeout_ms=*/0);
    return {(Clock::system().monotonic_ns() - start_ns) / kNsPerMs, hold.has_value()};
  }
  void leave_token() {
    bucket_.objects["/a/.path.ovlock"] = lock_token_text({"dead", Clock::system().wall_ns(), true});
  }

  const DeterministicScheduler scheduler_{seed_of_run()};
  BucketState bucket_{.only_fault = 0, .objects = {{"/a/f", "0"}}};
  SimulatedLogs logs_{bucket_};
  SimulatedProcess restarted_{bucket_, logs_, 0};
};

TEST_F(LockSimulationOfARestart, AllWaitersGetTheLockOfAKilledProcessWhenItExpires_SEEDED) {
  leave_token();
  restarted_.locks.wait_for_orphans();
  std::vector<Thread> jobs;
  for (int i = 0; i < 4; ++i) {
    jobs.emplace_back("job", [&] {
      const auto [took_ms, is_granted] = try_lock(restarted_);
      EXPECT_TRUE(is_granted);
      EXPECT_GE(took_ms, kTokenLifetimeMs - 100);
      EXPECT_LT(took_ms, kTokenLifetimeMs + 2'000);
    });
  }
}

TEST_F(LockSimulationOfARestart, ATokenFromAfterTheStartFailsAtOnce_SEEDED) {
  restarted_.locks.wait_for_orphans();
  leave_token();
  const auto [took_ms, is_granted] = try_lock(restarted_);
  EXPECT_FALSE(is_granted);
  EXPECT_LT(took_ms, 100);
}

TEST_F(LockSimulationOfARestart, TheWaitEndsWhenTheHolderRenewsItsToken_SEEDED) {
  SimulatedProcess running(bucket_, logs_, 1);
  const auto hold = running.locks.manager().hold({{"/m/a", true}}, /*timeout_ms=*/0);
  ASSERT_TRUE(hold);
  restarted_.locks.wait_for_orphans();
  for (const int64_t limit_ms : {kTokenLifetimeMs / 3 + 1'000, int64_t{100}}) {
    const auto [took_ms, is_granted] = try_lock(restarted_);
    EXPECT_FALSE(is_granted);
    EXPECT_LT(took_ms, limit_ms);
  }
}

}  // namespace
}  // namespace ragfs

#endif
