// Runs the scenario of each coherence rule (rule_scenarios.h): it must pass with the rule and read stale data without
// it. Also checks that every rule has a scenario, and defines those for reads, fills and dropping records.
#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"  // a false warning in GCC 12's <regex> with sanitizers
#endif

#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <regex>
#include <set>
#include <sstream>

#include "ragfs/backends/local/local_file_system.h"
#include "tests/coherence/rule_scenarios.h"
#include "tests/mutants/mutants.h"
#include "tests/recovery/covered_rules.h"
#include "tests/support/build_paths.h"
#include "tests/support/rules/rule_catalog.h"

namespace ragfs {
namespace {

// These rules only save work (docs/model.md).
constexpr std::array kSafeWithout{Rule::kFillCheck};

// These rules have no rule_enabled() switch.
constexpr std::array kWithoutSwitch{Rule::kFollowerRecheck, Rule::kFreshRunId};

}  // namespace

bool RuleScenarios::stamp_check(bool /*off*/) {
  begin();
  auto put = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(put->wait_for_arrival());
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  EXPECT_TRUE(append("/d/f", "+"));
  put->release();
  reader.join();
  return is_stale("/d/f");
}

bool RuleScenarios::subtree_check(bool /*off*/) {
  begin();
  (void)read("/d/f");
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/d")));
  return is_stale("/d/f");
}

// A subtree record is folded into its parent while a reader looks up the records.
bool RuleScenarios::leaf_before_root(bool /*off*/) {
  CoherenceConfig config;
  config.table.max_subtree_records = 1;
  config.sweep_interval_ms = 0;
  open_watched(config, {});
  put_in_backend("/acct/resources/r/d/f", "old");
  put_in_backend("/acct/resources/r/e/f", "other");
  (void)read("/acct/resources/r/d/f");
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/acct/resources/r/d")));
  auto between = PausePoints::arm("observe.between_leaf_and_root");
  std::string seen;
  std::jthread reader([&] { seen = read("/acct/resources/r/d/f"); });
  EXPECT_TRUE(between->wait_for_arrival());
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/acct/resources/r/e")));
  for (int i = 0; i < 4; ++i) domain->table().enforce_limits();
  between->release();
  reader.join();
  return seen == "old";
}

bool RuleScenarios::records_before_get(bool /*off*/) {
  begin();
  (void)read("/d/f");
  auto hold = fail_next_erase("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  auto after_get = PausePoints::arm("lookup.after_get");
  std::string seen;
  std::jthread reader([&] { seen = read("/d/f"); });
  EXPECT_TRUE(after_get->wait_for_arrival());
  hold->release();
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  after_get->release();
  reader.join();
  return seen == "old";
}

bool RuleScenarios::epoch_on_hit(bool /*off*/) {
  begin();
  (void)read("/d/f");
  auto hold = fail_next_erase("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  domain->new_epoch();
  return is_stale("/d/f");
}

// A failover to a replica that missed the delete happens just before a reader's get.
bool RuleScenarios::epoch_after_get(bool /*off*/) {
  begin();
  (void)read("/d/f");
  const ScriptedProvider::State before = provider->snapshot();
  EXPECT_TRUE(append("/d/f", "+"));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  auto before_get = PausePoints::arm("lookup.before_get");
  std::string seen;
  std::jthread reader([&] { seen = read("/d/f"); });
  EXPECT_TRUE(before_get->wait_for_arrival());
  provider->restore(before);
  domain->new_epoch();
  before_get->release();
  reader.join();
  return seen == "old";
}

// A failover to a replica that missed a delete whose record has been dropped.
bool RuleScenarios::epoch_on_incarnation(bool /*off*/) {
  begin();
  (void)read("/d/f");
  const ScriptedProvider::State before = provider->snapshot();
  EXPECT_TRUE(append("/d/f", "+"));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  provider->restore(before);
  provider->new_incarnation();
  return is_stale("/d/f");
}

bool RuleScenarios::fill_epoch_at_start(bool /*off*/) {
  begin();
  auto has_read = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(has_read->wait_for_arrival());
  EXPECT_TRUE(append("/d/f", "+"));
  domain->new_epoch();
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  has_read->release();
  reader.join();
  return is_stale("/d/f");
}

bool RuleScenarios::stat_plain_entries(bool /*off*/) {
  close_watched();
  char name[] = "/tmp/ragfs_rule_XXXXXX";
  EXPECT_NE(::mkdtemp(name), nullptr);
  const std::string root = name;
  LocalConfig config;
  config.root_dir = root;
  auto local = LocalFileSystem::open(config);
  EXPECT_TRUE(local);
  backend = std::shared_ptr<FileSystem>(*std::move(local));
  provider = std::make_shared<ScriptedProvider>();
  open_watched_over({}, {});
  EXPECT_TRUE(write("/f", "bytes"));
  std::filesystem::create_symlink("f", root + "/l");
  (void)list("/");
  const bool stale = *cached->stat(ctx, path_of("/l")) != *backend->stat(ctx, path_of("/l"));
  std::filesystem::remove_all(root);
  return stale;
}

bool RuleScenarios::negative_true_not_found(bool /*off*/) {
  begin({}, with_negative("f"));
  watched->set_faults_enabled(true);
  EXPECT_EQ(read("/d/f"), "ERROR io");
  watched->set_faults_enabled(false);
  return is_stale("/d/f");
}

// A negative entry is stored after a rename has created the path.
bool RuleScenarios::negative_record(bool /*off*/) {
  open_watched({}, with_negative("f"));
  put_in_backend("/e/f", "moved");
  auto before_negative_put = PausePoints::arm("negative.before_insert");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(before_negative_put->wait_for_arrival());
  EXPECT_TRUE(cached->rename(ctx, path_of("/e"), path_of("/d")));
  before_negative_put->release();
  reader.join();
  return is_stale("/d/f");
}

// Runs `mutate` while the leader is paused, then starts a second read. Returns true if that read is stale.
bool RuleScenarios::second_read_is_stale(const std::function<void()>& mutate, std::jthread& leader,
                                         PausePoints::Armed& leader_paused) {
  EXPECT_TRUE(leader_paused.wait_for_arrival());
  mutate();
  const std::string expected = read_backend("/d/f");
  std::string seen;
  std::atomic<bool> done{false};
  std::jthread second([&] {
    seen = read("/d/f");
    done = true;
  });
  const Deadline deadline = Deadline::in_ms(20'000);
  while (!done && domain->fills().file_flights().counts().followers.load() == 0 && !deadline.expired()) {
    std::this_thread::yield();
  }
  leader_paused.release();
  leader.join();
  second.join();
  return seen != expected;
}

bool RuleScenarios::flight_records(bool /*off*/) {
  begin();
  auto paused = PausePoints::arm("fill.after_backend_read");
  std::jthread leader([&] { (void)read("/d/f"); });
  return second_read_is_stale([&] { EXPECT_TRUE(cached->remove_all(ctx, path_of("/d"))); }, leader, *paused);
}

bool RuleScenarios::no_join_while_running(bool /*off*/) {
  begin();
  auto paused = PausePoints::arm("fill.after_backend_read");
  auto mutation_paused = PausePoints::arm("mutation.after_backend");
  std::jthread leader([&] { (void)read("/d/f"); });
  std::jthread writer;
  const bool stale = second_read_is_stale(
      [&] {
        writer = std::jthread([&] { (void)append("/d/f", "+"); });
        EXPECT_TRUE(mutation_paused->wait_for_arrival());
      },
      leader, *paused);
  mutation_paused->release();
  return stale;
}

bool RuleScenarios::second_erase(bool /*off*/) {
  begin();
  auto put = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(put->wait_for_arrival());
  EXPECT_TRUE(append("/d/f", "+"));
  put->release();
  reader.join();
  return is_stale("/d/f");
}

bool RuleScenarios::records_survive_failed_erase(bool /*off*/) {
  begin();
  (void)read("/d/f");
  auto hold = fail_next_erase("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  return is_stale("/d/f");
}

// The first mutation's delete of a shared listing returns after a second mutation has set a newer record.
bool RuleScenarios::erase_drops_own_record(bool /*off*/) {
  begin();
  scripted::Gate erase_response;
  provider->add_rule({.op = ScriptedProvider::Op::erase,
                      .key_prefix = std::string(key_of("/d", ObjectKind::listing).text()),
                      .times = 1,
                      .after = erase_response.hook()});
  std::jthread first([&] { (void)write("/d/a", "1"); });
  EXPECT_TRUE(erase_response.wait_for_arrivals());
  auto put = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)list("/d"); });
  EXPECT_TRUE(put->wait_for_arrival());
  EXPECT_TRUE(write("/d/b", "2"));
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  put->release();
  reader.join();
  erase_response.open();
  first.join();
  return list("/d") != "a b f";
}

// A put that timed out lands after a removal was confirmed.
bool RuleScenarios::late_put_after_remove(bool /*off*/) {
  begin();
  provider->add_rule({.op = ScriptedProvider::Op::put, .action = ScriptedProvider::Action::land_late, .times = 1});
  (void)read("/d/f");
  EXPECT_TRUE(cached->remove(ctx, path_of("/d/f")));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  EXPECT_EQ(provider->land_all(), 1U);
  return is_stale("/d/f");
}

bool RuleScenarios::mark_until_expiry(bool /*off*/) {
  CoherenceConfig config;
  config.default_ttl_ms = 3'600'000;
  begin(config);
  provider->add_rule({.op = ScriptedProvider::Op::put, .action = ScriptedProvider::Action::land_late, .times = 1});
  (void)read("/d/f");
  domain->table().expire_marks(domain->clock().monotonic_ns());
  EXPECT_TRUE(cached->remove(ctx, path_of("/d/f")));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  EXPECT_EQ(provider->land_all(), 1U);
  return is_stale("/d/f");
}

bool RuleScenarios::resurrect_keeps_records(bool /*off*/) {
  open_watched({}, {});
  ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
  capabilities.may_resurrect = true;
  close_watched();
  provider->set_capabilities(capabilities);
  open_watched_over({}, {});
  put_in_backend("/d/f", "old");
  (void)read("/d/f");
  const ScriptedProvider::State before = provider->snapshot();
  EXPECT_TRUE(append("/d/f", "+"));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  provider->restore(before);
  return is_stale("/d/f");
}

bool RuleScenarios::sweep_after_fills(bool /*off*/) {
  begin();
  auto put = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(put->wait_for_arrival());
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/d")));
  (void)domain->invalidation_worker().sweep();
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  put->release();
  reader.join();
  return is_stale("/d/f");
}

// A mutation takes its sequence number before a sweep, and sets its record after the sweep has passed the entry.
bool RuleScenarios::sweep_sees_running(bool /*off*/) {
  begin();
  (void)read("/d/f");
  auto has_value = PausePoints::arm("mutation.clock_advanced");
  std::jthread remover([&] { EXPECT_TRUE(cached->remove_all(ctx, path_of("/d"))); });
  EXPECT_TRUE(has_value->wait_for_arrival());
  auto swept = PausePoints::arm("invalidation.swept");
  std::jthread sweeper([&] { (void)domain->invalidation_worker().sweep(); });
  EXPECT_TRUE(swept->wait_for_arrival());
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  has_value->release();
  remover.join();
  swept->release();
  sweeper.join();
  return is_stale("/d/f");
}

bool RuleScenarios::fold_parent_first(bool /*off*/) {
  CoherenceConfig config;
  config.table.max_subtree_records = 1;
  config.sweep_interval_ms = 0;
  open_watched(config, {});
  bool stale = false;
  for (const char* directory : {"d", "e", "g"}) {
    const std::string path = std::string("/acct/resources/r/") + directory;
    put_in_backend(path + "/f", "old");
    (void)read(path + "/f");
  }
  PausePoints::set_handler("fold.between_parent_and_child", [&] {
    for (const char* directory : {"d", "e"}) {
      const std::string file = std::string("/acct/resources/r/") + directory + "/f";
      if (read_backend(file) == "ERROR not_found" && read(file) == "old") stale = true;
    }
  });
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/acct/resources/r/d")));
  EXPECT_TRUE(cached->remove_all(ctx, path_of("/acct/resources/r/e")));
  for (int i = 0; i < 4; ++i) domain->table().enforce_limits();
  return stale;
}

bool RuleScenarios::revalidate(bool /*off*/) {
  ManualClock clock(1'000'000'000'000'000'000);
  CachedMountConfig mount;
  mount.revalidate_ms = 1'000;
  open_watched({}, mount, 60'000, clock);
  put_in_backend("/d/f", "old");
  (void)read("/d/f");
  put_in_backend("/d/f", "changed from outside");
  clock.advance_ms(10'000);
  const bool stale = is_stale("/d/f");
  close_watched();  // must be closed before `clock` is destroyed
  return stale;
}

namespace {

struct Scenario {
  Rule rule;
  bool (RuleScenarios::*run)(bool off);
};

constexpr std::array kScenarios{
    Scenario{Rule::kRunningMark, &RuleScenarios::running_mark},
    Scenario{Rule::kRecordBeforeUnmark, &RuleScenarios::record_before_unmark},
    Scenario{Rule::kClockAfterBackend, &RuleScenarios::clock_after_backend},
    Scenario{Rule::kFailedMutationRecords, &RuleScenarios::failed_mutation_records},
    Scenario{Rule::kUnknownBackendKeepsRunning, &RuleScenarios::unknown_backend_keeps_running},
    Scenario{Rule::kNoPutDuringLateCall, &RuleScenarios::no_put_during_late_call},
    Scenario{Rule::kNoPutAfterAliasWrite, &RuleScenarios::no_put_after_alias_write},
    Scenario{Rule::kMutationLockHeld, &RuleScenarios::mutation_lock_held},
    Scenario{Rule::kRecordMaximum, &RuleScenarios::record_maximum},
    Scenario{Rule::kParentListing, &RuleScenarios::parent_listing},
    Scenario{Rule::kGrandparentListing, &RuleScenarios::grandparent_listing},
    Scenario{Rule::kCreatedAncestors, &RuleScenarios::created_ancestors},
    Scenario{Rule::kNegativeAncestors, &RuleScenarios::negative_ancestors},
    Scenario{Rule::kNearErase, &RuleScenarios::near_erase},
    Scenario{Rule::kLocalEraseAfterFills, &RuleScenarios::local_erase_after_fills},
    Scenario{Rule::kNearRegisteredBeforeGet, &RuleScenarios::near_registered_before_get},
    Scenario{Rule::kStampCheck, &RuleScenarios::stamp_check},
    Scenario{Rule::kSubtreeCheck, &RuleScenarios::subtree_check},
    Scenario{Rule::kLeafBeforeRoot, &RuleScenarios::leaf_before_root},
    Scenario{Rule::kRecordsBeforeGet, &RuleScenarios::records_before_get},
    Scenario{Rule::kEpochOnHit, &RuleScenarios::epoch_on_hit},
    Scenario{Rule::kEpochAfterGet, &RuleScenarios::epoch_after_get},
    Scenario{Rule::kEpochOnIncarnation, &RuleScenarios::epoch_on_incarnation},
    Scenario{Rule::kFillEpochAtStart, &RuleScenarios::fill_epoch_at_start},
    Scenario{Rule::kStatPlainEntries, &RuleScenarios::stat_plain_entries},
    Scenario{Rule::kNegativeTrueNotFound, &RuleScenarios::negative_true_not_found},
    Scenario{Rule::kNegativeRecord, &RuleScenarios::negative_record},
    Scenario{Rule::kFlightRecords, &RuleScenarios::flight_records},
    Scenario{Rule::kNoJoinWhileRunning, &RuleScenarios::no_join_while_running},
    Scenario{Rule::kSecondErase, &RuleScenarios::second_erase},
    Scenario{Rule::kRecordsSurviveFailedErase, &RuleScenarios::records_survive_failed_erase},
    Scenario{Rule::kEraseDropsOwnRecord, &RuleScenarios::erase_drops_own_record},
    Scenario{Rule::kUnknownPutMarks, &RuleScenarios::unknown_put_marks},
    Scenario{Rule::kDropOnlyUnmarked, &RuleScenarios::drop_only_unmarked},
    Scenario{Rule::kMarkUntilExpiry, &RuleScenarios::mark_until_expiry},
    Scenario{Rule::kResurrectKeepsRecords, &RuleScenarios::resurrect_keeps_records},
    Scenario{Rule::kSweepAfterFills, &RuleScenarios::sweep_after_fills},
    Scenario{Rule::kSweepSeesRunning, &RuleScenarios::sweep_sees_running},
    Scenario{Rule::kFoldParentFirst, &RuleScenarios::fold_parent_first},
    Scenario{Rule::kRevalidate, &RuleScenarios::revalidate},
    Scenario{Rule::kExpiryNotRearmed, &RuleScenarios::expiry_not_rearmed},
    Scenario{Rule::kFilledAtBeforeBackend, &RuleScenarios::filled_at_before_backend},
    Scenario{Rule::kVersionBeforeBytes, &RuleScenarios::version_before_bytes},
    Scenario{Rule::kStatListingRecord, &RuleScenarios::stat_listing_record},
    Scenario{Rule::kNegativeEpoch, &RuleScenarios::negative_epoch},
    Scenario{Rule::kEpochDropsOlderOnly, &RuleScenarios::epoch_drops_older_only},
    Scenario{Rule::kClockKeptInRun, &RuleScenarios::clock_kept_in_run},
    Scenario{Rule::kFutureExpired, &RuleScenarios::future_expired},
    Scenario{Rule::kRacyTimestamp, &RuleScenarios::racy_timestamp},
};

void PrintTo(const Scenario& scenario, std::ostream* out) { *out << rule_info(scenario.rule).name; }

class RuleSwitchTest : public RuleScenarios, public ::testing::WithParamInterface<Scenario> {};

TEST_P(RuleSwitchTest, IsStaleOnlyWithoutTheRule) {
  const RuleInfo& info = rule_info(GetParam().rule);
  EXPECT_FALSE((this->*GetParam().run)(false)) << "with the rule: " << info.sentence;
  PausePoints::clear();
  close_watched();
  if (!can_disable(info.name)) return;
  const RuleSwitch off(GetParam().rule);
  EXPECT_TRUE((this->*GetParam().run)(true)) << "no stale result without the rule: " << info.sentence;
  PausePoints::clear();
  close_watched();
}

INSTANTIATE_TEST_SUITE_P(AllRules, RuleSwitchTest, ::testing::ValuesIn(kScenarios),
                         [](const auto& info) { return std::string(rule_info(info.param.rule).name); });

// The enumerators that the product and the mutant patches pass to rule_enabled().
std::set<std::string> consulted_rules() {
  std::set<std::string> names;
  const std::regex pattern(R"(rule_enabled\(Rule::(k\w+)\))");
  for (const char* folder : {"ragfs", "tests/mutants"}) {
    for (const auto& file : std::filesystem::recursive_directory_iterator(source_file(folder))) {
      const std::string name = file.path().filename().string();
      const bool is_code = name.ends_with(".cc") || name.ends_with(".h") || name.ends_with(".patch");
      if (!is_code || name == "rules.h" || name.ends_with("_test.cc")) continue;
      std::ifstream stream(file.path());
      std::stringstream text;
      text << stream.rdbuf();
      const std::string source = text.str();
      for (std::sregex_iterator at(source.begin(), source.end(), pattern), end; at != end; ++at) names.insert((*at)[1]);
    }
  }
  return names;
}

// Converts "running_mark" to "kRunningMark".
std::string enumerator_of(Rule rule) {
  std::string name = "k";
  bool upper = true;
  for (const char c : rule_info(rule).name) {
    if (c == '_') {
      upper = true;
      continue;
    }
    name += upper ? static_cast<char>(std::toupper(static_cast<unsigned char>(c))) : c;
    upper = false;
  }
  return name;
}

TEST(RuleCoverage, EveryRuleHasAScenario) {
  const std::set<std::string> consulted = consulted_rules();
  EXPECT_GT(consulted.size(), 30U);
  for (const RuleInfo& info : rules()) {
    const bool has_scenario =
        std::ranges::any_of(kScenarios, [&](const Scenario& scenario) { return scenario.rule == info.rule; });
    const bool is_safe = std::ranges::count(kSafeWithout, info.rule) > 0;
    const bool is_absent = std::ranges::count(kWithoutSwitch, info.rule) > 0;
    const bool is_recovery_rule = std::ranges::count(kRecoveryRules, info.rule) > 0;
    EXPECT_EQ(has_scenario + is_safe + is_absent + is_recovery_rule, 1)
        << info.name << " must be in exactly one of the lists";
    EXPECT_EQ(consulted.contains(enumerator_of(info.rule)), !is_absent) << info.name;
  }
}

}  // namespace
}  // namespace ragfs
