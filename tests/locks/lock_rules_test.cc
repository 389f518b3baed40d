// One scenario or more for each rule of the lock files. With the rule, the oracle must find no violation. Without it,
// in the mutated program (tests/mutants/README.md), the oracle must find one.
#include <gtest/gtest.h>

#include "tests/locks/random_lock_run.h"
#include "tests/mutants/mutants.h"
#include "tests/mutants/named_mutant.h"
#include "tests/support/seed.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {
namespace {

// Processes A and B are fast, and C searches the store. The store is like MinIO.
class LockScenario : public LockWorld {
 public:
  LockScenario(uint64_t seed, LogKind log) : LockWorld(seed, {.log = log}) {
    bucket.on_request = [this](const RequestEvent& event) { run_interruption(event); };
  }

  bool has_pending_interruption() const { return !interruptions_.empty(); }

  // --- OpenViking's own module ---

  void upstream_locks_a_tree_after_a_search() {
    search(kA, file_);
    EXPECT_TRUE(acquire_as_upstream(tree_lock_.front()));
    acquire(kA, file_lock_);
  }
  void upstream_removes_its_tree_during_the_search() { check(acquire_during_a_removal_by_upstream(file_lock_)); }
  void upstream_locks_the_removed_file() {
    const Held held = acquire_during_a_removal_by_upstream(file_lock_);
    EXPECT_TRUE(acquire_as_upstream(file_lock_.front()));
    release(held);
  }
  bool removed_mutex_passes_its_check() { return check(acquire_during_a_removal_by_upstream(mutex_)); }
  void upstream_writes_during_the_search() {
    const std::vector<LockRequest> files = {of_lock_set(file_, false), of_lock_set("/m/a/d/g", false)};
    const Held first = acquire(kA, files);
    for (const LockRequest& file : files) EXPECT_TRUE(increment(first, file.path));
    release(first);
    const Held tree = acquire_as_upstream(tree_lock_.front());
    interrupt({kA, Verb::get, tree_key_}, [&] {
      pass_ms(100);
      upstream.increment(file_);
      release(tree);
    });
    EXPECT_TRUE(increment(acquire(kA, files), file_));
  }

  // --- Nested locks ---

  void outer_lock_is_removed_before_the_nested_one() {
    const Held outer = acquire(kA, mutex_);
    search(kA, file_);
    remove_unlocked(kB, dir_);
    EXPECT_TRUE(acquire_as_upstream(of_lock_set("/m/a", true)));
    acquire(kA, file_lock_, outer);
  }
  void owner_of_the_outer_lock_has_handed_off_a_tree() {
    const Held outer = acquire(kA, mutex_);
    const Held tree = acquire(kA, {of_lock_set("/m/a", true)}, outer);
    hand_off(tree);
    acquire(kA, file_lock_);
  }
  void outer_lock_is_released_during_the_search_of_upstream() {
    end_outer_lock_during_the_search_of_upstream([this](const Held& outer) { release(outer); });
  }
  void outer_lock_is_adopted_during_the_search_of_upstream() {
    end_outer_lock_during_the_search_of_upstream([this](const Held& outer) {
      const Held adopted = adopt(kB, describe_for_handoff(outer));
      EXPECT_TRUE(adopted);
      release(adopted);
    });
  }

  // --- Our own token ---

  void holder_checks_during_an_unlocked_removal() {
    const Held held = acquire(kA, file_lock_);
    interrupt({kB, Verb::erase, file_key_, /*is_reply=*/true}, [&] { check(held); });
    pass_ms(200);
    EXPECT_TRUE(check(held));  // starts a new read lease
    remove_unlocked(kB, dir_);
  }
  void holder_checks_after_an_unlocked_removal() {
    const Held held = acquire(kA, file_lock_);
    remove_unlocked(kB, dir_);
    check(held);
  }
  void holder_checks_after_an_unlocked_move() {
    const Held held = acquire(kA, file_lock_);
    remove_unlocked(kB, dir_, "/m/a/n");
    check(held);
  }
  void token_is_removed_after_the_grant() {
    const Held held = acquire(kA, file_lock_);
    remove_as_stale(kC, file_key_);
    check(held);
  }
  void token_is_removed_before_the_commit_of_its_creation() {
    const Held outer = acquire(kA, mutex_);
    interrupt({kA, Verb::create, file_key_, /*is_reply=*/true}, [this] { remove_as_stale(kC, file_key_); });
    check(acquire(kA, file_lock_, outer));
  }

  // --- Renewals and adoptions ---

  void holder_checks_after_the_adoption_of_a_shared_file() {
    const Held outer = acquire(kA, mutex_);
    const Held held = acquire(kA, file_lock_, outer);
    const Held second = acquire(kA, file_lock_, outer);
    hand_off(second);
    EXPECT_TRUE(adopt(kB, handoff_of(second)));
    check(held);
  }
  void holder_checks_after_an_early_adoption() {
    const Held held = acquire(kA, file_lock_);
    EXPECT_TRUE(adopt(kB, describe_for_handoff(held)));
    check(held);
  }
  void holder_releases_after_an_early_adoption() {
    const Held held = acquire(kA, file_lock_);
    EXPECT_TRUE(adopt(kB, describe_for_handoff(held)));
    release(held);
  }

  void offered_token_is_renewed_before_its_adoption() {
    const Held held = acquire(kA, file_lock_);
    const LockHandoff handoff = describe_for_handoff(held);
    renew(held);
    EXPECT_TRUE(adopt(kB, handoff));
    check(held);
  }
  void token_is_offered_during_its_renewal() {
    const Held held = acquire(kA, file_lock_);
    LockHandoff handoff;
    std::optional<Thread> sender;
    interrupt({kA, Verb::arrival, file_key_}, [&] {
      sender.emplace("sender", [&] { handoff = describe_for_handoff(held); });
      pass_ms(100);
    });
    renew(held);
    sender.reset();
    EXPECT_TRUE(adopt(kB, handoff));
    check(held);
  }
  // Upstream has read the stale token, and the store ignores the condition of its DELETE.
  void stale_token_is_deleted_after_its_renewal() {
    const Held held = acquire(kA, file_lock_);
    stop_beyond_expiry(kA);
    pass_ms(kTokenLifetimeMs + 10'000);
    for (int renewals = 0; renewals < 2; ++renewals) renew(held);
    EXPECT_TRUE(check(held));
    bucket.erase(file_key_);
    check(held);
  }

  void old_handoff_adopts_a_file_that_was_created_anew() {
    const Held outer = acquire(kA, {of_lock_set("/m/a/e", false)});
    const Held offered = acquire(kA, file_lock_, outer);
    const LockHandoff handoff = describe_for_handoff(offered);
    release(offered);
    const Held again = acquire(kA, file_lock_, outer);
    EXPECT_TRUE(adopt(kB, handoff));
    release(again);
  }

  void tree_is_removed_after_a_finished_handoff() {
    const Held held = acquire(kA, tree_lock_);
    const LockHandoff handoff = describe_for_handoff(held);
    hand_off(held);
    release(adopt(kB, handoff));
    const Held above = acquire(kA, {of_lock_set("/m/a", true)});
    EXPECT_TRUE(remove_locked(above, "/m/a"));
    release(above);
    const int64_t ended_ns = Clock::system().wall_ns();
    bucket.put(SimulatedUpstream::kProcess, key_of_path(file_), "0");
    pass_ms(kTokenLifetimeMs);
    oracle.check_for_leaks({handoff.owner_id}, ended_ns);
  }
  void holder_is_paused_inside_a_renewal() {
    const Held held = acquire(kA, file_lock_);
    interrupt({kA, Verb::arrival, file_key_}, [this] {
      pass_ms(kTokenLifetimeMs + 1'000);
      EXPECT_FALSE(acquire_as_upstream(file_lock_.front()));  // removes the stale token
      release(acquire_as_upstream(file_lock_.front()));
    });
    renew(held);
    EXPECT_EQ(bucket.recreated, 1U);
    check(held);
  }

  // --- Releases ---

  void path_is_locked_again_before_the_release() {
    const Held held = acquire(kA, file_lock_);
    remove_tree_and_lock_file();
    release(held);
  }
  void path_is_locked_again_before_the_intent_of_the_release() {
    const Held held = acquire(kA, file_lock_);
    interrupt({kA, Verb::intent}, [this] { remove_tree_and_lock_file(); });
    release(held);
  }

  // --- The steps of an acquisition ---

  void tree_is_locked_before_the_creation() {
    interrupt({kA, Verb::create, file_key_}, [this] { acquire(kB, tree_lock_); });
    acquire(kA, file_lock_);
  }
  void locked_tree_is_removed_during_the_search() {
    Held tree;
    interrupt({kA, Verb::create, file_key_}, [&] { tree = acquire(kB, tree_lock_); });
    interrupt({kA, Verb::get, tree_key_}, [&] { EXPECT_TRUE(remove_locked(tree, dir_)); });
    acquire(kA, file_lock_);
  }
  void file_in_a_listed_tree_is_locked() {
    list(kB, dir_);
    acquire(kA, file_lock_);
    acquire(kB, tree_lock_);
  }
  void cached_file_is_edited_by_another_program() {
    const Held first = acquire(kA, file_lock_);
    EXPECT_TRUE(increment(first, file_));
    release(first);
    bucket.put(SimulatedUpstream::kProcess, key_of_path(file_), "100");
    EXPECT_TRUE(increment(acquire(kA, file_lock_), file_));
  }

 private:
  using Verb = RequestEvent::Verb;
  static constexpr int kA = 0;
  static constexpr int kB = 1;
  static constexpr int kC = 2;

  // Runs `action` once, at the first such `event` after the earlier interruptions.
  void interrupt(RequestEvent event, std::function<void()> action) {
    interruptions_.emplace_back(event, std::move(action));
  }
  void run_interruption(const RequestEvent& event) {
    if (interruptions_.empty() || interruptions_.front().first != event) return;
    const std::function<void()> action = std::move(interruptions_.front().second);
    interruptions_.pop_front();
    action();
  }

  // The removal deletes the tree's lock file before the search reads it, and our own file with it.
  Held acquire_during_a_removal_by_upstream(const std::vector<LockRequest>& locks) {
    search(kA, file_);
    list(kA, "/m/a");
    const Held tree = acquire_as_upstream(of_lock_set("/m/a", true));
    interrupt({kA, Verb::get, "/a/.path.ovlock"}, [&] { remove_as_upstream(tree); });
    return acquire(kA, locks);
  }

  // Upstream lists its tree before the nested file exists, and reads the outer lock's file a second later.
  void end_outer_lock_during_the_search_of_upstream(const std::function<void(const Held&)>& end) {
    Held outer;
    std::optional<Thread> holder;
    interrupt({SimulatedUpstream::kProcess, Verb::create, "/a/.path.ovlock"}, [&] { outer = acquire(kA, mutex_); });
    interrupt({SimulatedUpstream::kProcess, Verb::get, tree_key_}, [&] {
      holder.emplace("holder", [&] {
        EXPECT_TRUE(acquire(kA, file_lock_, outer));
        end(outer);
      });
      pass_ms(1'000);
    });
    search(kA, file_);
    acquire_as_upstream(of_lock_set("/m/a", true));
  }

  // A process does this to a valid token if its clock is ahead.
  void remove_as_stale(int process, const std::string& key) {
    const std::string token = bucket.content_of(key).value();
    EXPECT_EQ(processes[process].cache->compare_and_remove(Context(), PathView::from_normal(key), token), true);
  }

  void remove_tree_and_lock_file() {
    remove_unlocked(kB, dir_);
    EXPECT_TRUE(acquire(kB, file_lock_));
  }

  const std::string dir_ = "/m/a/d";
  const std::string file_ = "/m/a/d/f";
  const std::vector<LockRequest> tree_lock_ = {of_lock_set(dir_, true)};
  const std::vector<LockRequest> mutex_ = {of_lock_set(dir_, false)};
  const std::vector<LockRequest> file_lock_ = {of_lock_set(file_, false)};
  const std::string tree_key_ = key_of_path(directory_lock_path(dir_));
  const std::string file_key_ = key_of_path(sidecar_lock_path(file_));
  std::deque<std::pair<RequestEvent, std::function<void()>>> interruptions_;
};

TEST(LockSimulationOfAMutex, NoticesARemovalByUpstreamAtItsFirstCheck) {
  EXPECT_FALSE(LockScenario(kFixedSeed, LogKind::ring).removed_mutex_passes_its_check());
}

// Upstream's listing cache has hidden the outer lock, so upstream has locked the tree above it.
TEST(LockSimulationOfANestedLock, SearchesItsAncestorsUnlessTheMountTrustsItsLog) {
  LockWorld world(kFixedSeed, {});
  SimulatedProcess process(world.bucket, world.logs, /*number=*/4, ProcessKind::fast,
                           [](MountCacheConfig& mount) { mount.use.shared = true; });
  LockManager& manager = process.locks.manager();
  const LockSetRef outer = manager.acquire({of_lock_set("/m/a/d", false)}, 0, "").value();
  world.bucket.put(SimulatedUpstream::kProcess, "/a/.path.ovlock",
                   lock_token_text({"up", Clock::system().wall_ns(), true}));
  for (const std::string& owner_lock_set : {outer.lease_ref, std::string()}) {
    const Result<LockSetRef> nested = manager.acquire({of_lock_set("/m/a/d/f", false)}, 0, owner_lock_set);
    ASSERT_FALSE(nested.has_value());
    EXPECT_EQ(nested.error().code, ErrorCode::lock_conflict);
  }
}

// The store ignores the condition of a DELETE, so the log must order the new holder with the release of the only other.
TEST(LockSimulationOfHolders, AReleaseDoesNotDeleteAHolderThatJoinsMeanwhile) {
  for (const int joiner : {0, 1}) {
    LockWorld world(kFixedSeed, {.has_holders = true});
    const LockWorld::Held first = world.acquire(0, {of_lock_set("/m/a/d", true)});
    const LockHandoff handoff = world.describe_for_handoff(first);
    LockWorld::Held second;
    std::optional<Thread> job;
    world.bucket.on_request = [&](const RequestEvent& event) {
      if (event.verb != RequestEvent::Verb::erase || job) return;
      job.emplace("job", [&] { second = world.recover(joiner, handoff); });
      pass_ms(1'000);
    };
    world.release(first);
    ASSERT_TRUE(job.has_value());
    job->join();
    EXPECT_TRUE(world.check(second));
    EXPECT_FALSE(world.acquire_as_upstream(of_lock_set("/m/a/d/f", false)));
    EXPECT_EQ(world.oracle.violations(), std::vector<std::string>());
  }
}

TEST(LockSimulationOfHolders, AnExpiredHolderIsNotRevived) {
  LockWorld world(kFixedSeed, {.has_holders = true});
  const LockWorld::Held held = world.acquire(0, {of_lock_set("/m/a/d", true)});
  world.stop_beyond_expiry(0);
  pass_ms(kTokenLifetimeMs + 500);
  const LockWorld::Held theirs = world.acquire_as_upstream(of_lock_set("/m/a/d/f", false));
  ASSERT_TRUE(theirs);
  world.release(theirs);
  pass_ms(kTokenLifetimeMs);
  EXPECT_FALSE(world.check(held));
}

TEST(LockSimulationOfRenewals, ChecksOfARenewedTokenSendNoRequest) {
  for (const LogKind log : {LogKind::ring, LogKind::leased}) {
    LockWorld world(kFixedSeed, {.log = log});
    const LockWorld::Held held = world.acquire(0, {of_lock_set("/m/a/d", true)});
    const SimulatedBucket::Sent& sent = world.processes[0].bucket->sent();
    for (int renewals = 0; renewals < 10; ++renewals) {
      world.renew(held);
      const uint64_t reads = sent.lock_reads;
      EXPECT_TRUE(world.increment(held, "/m/a/d/f"));
      EXPECT_EQ(sent.lock_reads, reads) << renewals;
      pass_ms(7'700);
    }
    EXPECT_TRUE(world.remove_unlocked(1, "/m/a/d"));
    EXPECT_FALSE(world.check(held));
  }
}

// The renewal creates the removed lock file again, although upstream has locked the tree by then.
TEST(LockSimulationOfRenewals, ARecreatedTokenIsCheckedInTheStore) {
  using enum ProcessKind;
  LockWorld world(kFixedSeed, {.kinds = {fast, fast, fast}, .has_holders = true});
  const LockRequest tree = of_lock_set("/m/a/d", true);
  const LockWorld::Held held = world.acquire(2, {tree});
  LockWorld::Held theirs;
  world.bucket.on_request = [&](const RequestEvent& event) {
    if (event.verb != RequestEvent::Verb::arrival || theirs) return;
    EXPECT_TRUE(world.remove_unlocked(1, tree.path));
    theirs = world.acquire_as_upstream(tree);
  };
  pass_ms(1'000);
  world.renew(held);
  ASSERT_TRUE(theirs);
  ASSERT_EQ(world.bucket.recreated, 1U);
  world.check(held);
  world.remove_as_upstream(theirs);
  EXPECT_FALSE(world.check(held));
}

// Process 0 has released a nested lock, whose DELETE takes a second.
class LockSimulationOfAnEarlyRelease : public testing::Test {
 protected:
  void SetUp() override {
    world_.bucket.on_request = [this](const RequestEvent& event) {
      if (event == RequestEvent{0, RequestEvent::Verb::erase, key_}) pass_ms(1'000);
    };
    const LockWorld::Held nested = world_.acquire(0, {file_}, outer_);
    ASSERT_TRUE(world_.increment(nested, file_.path));
    world_.release(nested);
    ASSERT_TRUE(has_nested_file());
  }
  void TearDown() override {
    world_.release(outer_);
    EXPECT_EQ(world_.oracle.violations(), std::vector<std::string>());
  }
  bool has_nested_file() const { return world_.bucket.objects.contains(key_); }

  const LockRequest file_ = of_lock_set("/m/a/d/f", false);
  const std::string key_ = key_of_path(file_.lock_path);
  LockWorld world_{kFixedSeed, {}};
  const LockWorld::Held outer_ = world_.acquire(0, {of_lock_set("/m/a/d", false)});
};

TEST_F(LockSimulationOfAnEarlyRelease, TheSameOwnerLocksThePathAgain) {
  EXPECT_TRUE(world_.increment(world_.acquire(0, {file_}, outer_), file_.path));
}

TEST_F(LockSimulationOfAnEarlyRelease, AnotherOwnerLocksThePath) { EXPECT_TRUE(world_.acquire(0, {file_})); }

TEST_F(LockSimulationOfAnEarlyRelease, ThePathIsNotLocked) {
  EXPECT_EQ(world_.manager(0).is_locked(file_.path), false);
}

TEST_F(LockSimulationOfAnEarlyRelease, OtherPathsDoNotWait) {
  EXPECT_TRUE(world_.acquire(0, {of_lock_set("/m/a/d/g", false)}, outer_));
  EXPECT_TRUE(has_nested_file());
}

TEST_F(LockSimulationOfAnEarlyRelease, ARemovalWaits) {
  EXPECT_TRUE(world_.processes[0].locks.begin_removal(PathView::from_normal("/m/a/d")));
  EXPECT_FALSE(has_nested_file());
}

TEST_F(LockSimulationOfAnEarlyRelease, AHandoffWaits) {
  world_.describe_for_handoff(outer_);
  EXPECT_FALSE(has_nested_file());
}

TEST_F(LockSimulationOfAnEarlyRelease, TheOuterReleaseSendsItsDeleteAndThenWaits) {
  const Thread observer("observer", [this] {
    pass_ms(500);
    EXPECT_TRUE(has_nested_file());
    EXPECT_FALSE(world_.bucket.objects.contains("/a/d/.path.ovlock"));
  });
  world_.release(outer_);
  EXPECT_FALSE(has_nested_file());
}

enum class Found : uint8_t { by_scenarios, also_at_random };

struct LockRule {
  std::string_view name;       // of its patch
  std::string_view violation;  // that each scenario has without the rule; "" = any
  std::vector<void (LockScenario::*)()> scenarios;
  Found found = Found::by_scenarios;
};

std::vector<LockRule> lock_rules() {
  using S = LockScenario;
  return {
      {"search_reads_store", "overlap", {&S::upstream_locks_a_tree_after_a_search}, Found::also_at_random},
      {"token_is_read_from_store",
       "",
       {&S::upstream_removes_its_tree_during_the_search, &S::upstream_locks_the_removed_file}},
      {"revalidation_follows_search", "lost update", {&S::upstream_writes_during_the_search}},
      {"nested_lock_checks_outer", "overlap", {&S::outer_lock_is_removed_before_the_nested_one}},
      {"outer_lock_outlasts_skipped_search",
       "overlap",
       {&S::outer_lock_is_released_during_the_search_of_upstream,
        &S::outer_lock_is_adopted_during_the_search_of_upstream}},
      {"outer_owner_has_no_offer", "overlap", {&S::owner_of_the_outer_lock_has_handed_off_a_tree}},
      {"offered_file_is_not_restored", "leak", {&S::tree_is_removed_after_a_finished_handoff}, Found::also_at_random},
      {"paused_renewal_gives_up", "missed loss", {&S::holder_is_paused_inside_a_renewal}, Found::also_at_random},
      {"table_polls_log", "missed loss", {&S::holder_checks_during_an_unlocked_removal}},
      {"token_ends_with_intent", "missed loss", {&S::token_is_removed_after_the_grant}},
      {"token_ends_with_subtree",
       "missed loss",
       {&S::holder_checks_after_an_unlocked_removal, &S::holder_checks_after_an_unlocked_move},
       Found::also_at_random},
      {"token_needs_undisturbed_commit", "missed loss", {&S::token_is_removed_before_the_commit_of_its_creation}},
      {"token_ends_with_renewal", "missed loss", {&S::holder_checks_after_the_adoption_of_a_shared_file}},
      {"token_ends_with_offer",
       "",
       {&S::holder_checks_after_an_early_adoption, &S::holder_releases_after_an_early_adoption},
       Found::also_at_random},
      {"renewed_token_is_not_offered", "missed loss", {&S::offered_token_is_renewed_before_its_adoption}},
      {"offer_waits_for_renewal", "missed loss", {&S::token_is_offered_during_its_renewal}},
      {"renewed_token_had_no_gap", "missed loss", {&S::stale_token_is_deleted_after_its_renewal}},
      {"offer_covers_new_token", "wrong delete", {&S::old_handoff_adopts_a_file_that_was_created_anew}},
      {"delete_checks_log", "wrong delete", {&S::path_is_locked_again_before_the_release}, Found::also_at_random},
      {"delete_checks_under_intent_lock",
       "wrong delete",
       {&S::path_is_locked_again_before_the_intent_of_the_release},
       Found::also_at_random},
      {"search_follows_creation", "overlap", {&S::tree_is_locked_before_the_creation}, Found::also_at_random},
      {"token_is_read_back", "overlap", {&S::locked_tree_is_removed_during_the_search}},
      {"tree_lock_lists_store", "overlap", {&S::file_in_a_listed_tree_is_locked}, Found::also_at_random},
      {"lock_set_revalidates", "lost update", {&S::cached_file_is_edited_by_another_program}},
  };
}

class LockRules : public testing::TestWithParam<LockRule> {
 protected:
  // Returns the violations with both kinds of log. Further seeds vary the times of the polls.
  static std::vector<std::string> violations_of(void (LockScenario::*steps)(), uint64_t seeds) {
    std::vector<std::string> violations;
    for (uint64_t seed = kFixedSeed; seed < kFixedSeed + seeds; ++seed) {
      for (const LogKind log : {LogKind::ring, LogKind::leased}) {
        LockScenario scenario(seed, log);
        (scenario.*steps)();
        EXPECT_FALSE(scenario.has_pending_interruption());
        std::ranges::copy(scenario.oracle.violations(), std::back_inserter(violations));
      }
    }
    return violations;
  }

  // Shows that RandomLockRun can fail. The slowest of these mutants needs about 100 runs.
  static bool is_found_at_random() {
    constexpr uint64_t kMaxRuns = 2'000;
    LockRunCounts counts;
    for (uint64_t seed = 1; seed <= kMaxRuns; ++seed) {
      const WorldConfig config{.log = seed % 2 == 0 ? LogKind::ring : LogKind::leased};
      if (!RandomLockRun(seed, config, counts).run().empty()) return true;
    }
    return false;
  }
};

TEST_P(LockRules, OnlyTheMutantViolatesTheOracle) {
  const LockRule& rule = GetParam();
  for (const auto steps : rule.scenarios) EXPECT_EQ(violations_of(steps, /*seeds=*/1), std::vector<std::string>());
  if (!can_disable(rule.name)) return;

  const NamedMutant mutant(rule.name);
  for (const auto steps : rule.scenarios) {
    const std::vector<std::string> violations = violations_of(steps, /*seeds=*/5);
    ASSERT_FALSE(violations.empty());
    EXPECT_TRUE(violations.front().starts_with(rule.violation)) << violations.front();
    fmt::print("{}: {}\n", rule.name, violations.front());
  }
  if (rule.found == Found::also_at_random) {
    EXPECT_TRUE(is_found_at_random());
  }
}

INSTANTIATE_TEST_SUITE_P(AllRules, LockRules, testing::ValuesIn(lock_rules()),
                         [](const auto& rule) { return std::string(rule.param.name); });

}  // namespace
}  // namespace ragfs

#endif
