// One scenario or more for each rule of KnownLockFiles. With the rule, the oracle must find no violation. Without it,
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

  // --- The mount ---

  void upstream_locks_during_a_suspension() {
    processes[kA].cache->coordinator().outside_changes().prolong();
    lock_beside_upstream(kA);
  }
  void upstream_locks_beside_a_process_that_must_search() { lock_beside_upstream(kC); }

  // --- Absences ---

  void tree_is_locked_after_a_search() {
    search(kB, file_);
    acquire(kA, tree_lock_);
    acquire(kB, file_lock_);
  }
  void tree_is_locked_before_the_reply_of_a_search() {
    interrupt({kB, Verb::get, tree_key_, /*is_reply=*/true}, [this] { acquire(kA, tree_lock_); });
    search(kB, file_);
    acquire(kB, file_lock_);
  }
  void tree_is_locked_at_the_end_of_an_epoch() {
    search(kB, file_);
    acquire(kA, tree_lock_);
    begin_epoch();
    pass_ms(3 * kLeaseMs);
    acquire(kB, file_lock_);
  }
  void file_has_the_name_of_a_locked_tree() {
    const std::string path = "/m/a/n";
    increment(acquire(kA, {of_lock_set(path, true)}), path);
    EXPECT_TRUE(processes[kB].table->read(Context(), PathView::from_normal(path), 0, 0));
    hold_automatic(kB, path, /*tree=*/false);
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
    interrupt({kA, Verb::create, file_key_, /*is_reply=*/true}, [this] { remove_as_stale(kC, file_key_); });
    check(acquire(kA, file_lock_));
  }

  // --- Renewals and adoptions ---

  void exact_lock_becomes_a_tree_lock() {
    const Held outer = acquire(kA, {of_lock_set(dir_, false)});
    search(kB, file_);
    EXPECT_TRUE(acquire(kA, tree_lock_, outer));
    acquire(kB, file_lock_);
  }
  void adopter_makes_our_parked_lock_a_tree_lock() {
    const Held held = acquire(kA, {of_lock_set(dir_, false)});
    hand_off(held);
    EXPECT_TRUE(acquire(kB, tree_lock_, adopt(kB, handoff_of(held))));
    acquire(kA, file_lock_);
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

  void old_handoff_adopts_a_file_that_was_created_anew() {
    const Held outer = acquire(kA, {of_lock_set("/m/a/e", false)});
    const Held offered = acquire(kA, file_lock_, outer);
    const LockHandoff handoff = describe_for_handoff(offered);
    release(offered);
    const Held again = acquire(kA, file_lock_, outer);
    EXPECT_TRUE(adopt(kB, handoff));
    release(again);
  }

  // --- Lock files that an If-Match PUT creates again ---

  void renewal_recreates_a_file_that_a_search_found_absent() {
    recreate_tree_lock([this] {
      remove_unlocked(kB, dir_);
      search(kB, file_);
    });
  }
  void renewal_recreates_a_directory_that_a_listing_found_missing() {
    recreate_tree_lock([this] {
      remove_unlocked(kB, dir_);
      list(kB, "/m/a");
    });
  }
  void adoption_recreates_a_released_file() {
    const Held held = acquire(kB, tree_lock_);
    interrupt({kC, Verb::replace, tree_key_}, [&] {
      release(held);
      search(kB, file_);
    });
    EXPECT_TRUE(adopt(kC, describe_for_handoff(held)));
    oracle.on_revival_announced(held->holding.owner);
    acquire(kB, file_lock_);
  }
  // The outage makes the announcement of KnownLockFiles::replace_token() fail.
  void renewal_recreates_a_stale_file_during_an_outage_of_the_log() {
    recreate_tree_lock([this] {
      pass_ms(kTokenLifetimeMs + 1'000);
      release(acquire(kB, file_lock_));
      search(kB, file_);
      logs.disconnect(kC, Deadline::in_ms(3'000));
    });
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
    bucket.put(kOtherProgram, key_of_path(file_), "100");
    EXPECT_TRUE(increment(acquire(kA, file_lock_), file_));
  }

 private:
  using Verb = RequestEvent::Verb;
  static constexpr int kA = 0;
  static constexpr int kB = 1;
  static constexpr int kC = 2;
  static constexpr int kOtherProgram = 3;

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

  // OpenViking's own module does not use the log.
  void lock_beside_upstream(int process) {
    search(process, file_);
    bucket.put(kOtherProgram, tree_key_, lock_token_text({"upstream", Clock::system().wall_ns(), true}));
    oracle.on_granted({kOtherProgram, "upstream", tree_lock_, LockOracle::now_ns()});
    acquire(process, file_lock_);
  }

  // A process does this to a valid token if its clock is ahead.
  void remove_as_stale(int process, const std::string& key) {
    const std::string token = bucket.content_of(key).value();
    EXPECT_EQ(processes[process].cache->compare_and_remove(Context(), PathView::from_normal(key), token), true);
  }

  // `remove_file` runs between the GET and the PUT of a renewal. B then tries to lock a file in the tree.
  void recreate_tree_lock(std::function<void()> remove_file) {
    const Held held = acquire(kC, tree_lock_);
    interrupt({kC, Verb::replace, tree_key_}, std::move(remove_file));
    renew(held);
    EXPECT_EQ(bucket.recreated, 1U);
    acquire(kB, file_lock_);
  }

  void remove_tree_and_lock_file() {
    remove_unlocked(kB, dir_);
    EXPECT_TRUE(acquire(kB, file_lock_));
  }

  const std::string dir_ = "/m/a/d";
  const std::string file_ = "/m/a/d/f";
  const std::vector<LockRequest> tree_lock_ = {of_lock_set(dir_, true)};
  const std::vector<LockRequest> file_lock_ = {of_lock_set(file_, false)};
  const std::string tree_key_ = key_of_path(directory_lock_path(dir_));
  const std::string file_key_ = key_of_path(sidecar_lock_path(file_));
  std::deque<std::pair<RequestEvent, std::function<void()>>> interruptions_;
};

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
      {"table_needs_exclusive_mount", "overlap", {&S::upstream_locks_during_a_suspension}},
      {"table_needs_logged_writers", "overlap", {&S::upstream_locks_beside_a_process_that_must_search}},
      {"table_polls_log", "missed loss", {&S::holder_checks_during_an_unlocked_removal}},
      {"absence_stamp_before_get", "overlap", {&S::tree_is_locked_before_the_reply_of_a_search}, Found::also_at_random},
      {"absence_ends_with_intent", "overlap", {&S::tree_is_locked_after_a_search}, Found::also_at_random},
      {"absence_ends_with_epoch", "overlap", {&S::tree_is_locked_at_the_end_of_an_epoch}, Found::also_at_random},
      {"cached_file_proves_no_absence", "overlap", {&S::file_has_the_name_of_a_locked_tree}},
      {"token_ends_with_intent", "missed loss", {&S::token_is_removed_after_the_grant}},
      {"token_ends_with_subtree",
       "missed loss",
       {&S::holder_checks_after_an_unlocked_removal, &S::holder_checks_after_an_unlocked_move},
       Found::also_at_random},
      {"token_needs_undisturbed_commit", "missed loss", {&S::token_is_removed_before_the_commit_of_its_creation}},
      {"foreign_token_is_read", "overlap", {&S::exact_lock_becomes_a_tree_lock}},
      {"token_ends_with_renewal", "overlap", {&S::adopter_makes_our_parked_lock_a_tree_lock}},
      {"token_ends_with_offer",
       "",
       {&S::holder_checks_after_an_early_adoption, &S::holder_releases_after_an_early_adoption},
       Found::also_at_random},
      {"offer_covers_new_token", "wrong delete", {&S::old_handoff_adopts_a_file_that_was_created_anew}},
      {"replacement_is_announced",
       "overlap",
       {&S::renewal_recreates_a_file_that_a_search_found_absent,
        &S::renewal_recreates_a_directory_that_a_listing_found_missing, &S::adoption_recreates_a_released_file}},
      {"gap_is_announced", "overlap", {&S::renewal_recreates_a_stale_file_during_an_outage_of_the_log}},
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
