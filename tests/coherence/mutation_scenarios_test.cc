// Scenarios for the rules about mutations (rule_scenarios.h; docs/design.md 3.1 and 3.2).
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <thread>

#include "ragfs/backends/local/local_file_system.h"
#include "tests/coherence/rule_scenarios.h"

namespace ragfs {

// The mutation is paused after its backend call. The backend has the new data, so a cached read must return it too.
bool RuleScenarios::running_mark(bool /*off*/) {
  begin();
  (void)read("/d/f");
  auto paused = PausePoints::arm("mutation.after_backend");
  std::jthread writer([&] { (void)append("/d/f", "+"); });
  EXPECT_TRUE(paused->wait_for_arrival());
  const bool stale = is_stale("/d/f");
  paused->release();  // before the writer is joined
  return stale;
}

bool RuleScenarios::record_before_unmark(bool off) {
  begin();
  (void)read("/d/f");
  auto paused = PausePoints::arm(off ? "mutation.between_unmark_and_record" : "mutation.before_commit");
  std::jthread writer([&] { (void)append("/d/f", "+"); });
  EXPECT_TRUE(paused->wait_for_arrival());
  const bool stale = is_stale("/d/f");
  paused->release();  // before the writer is joined
  return stale;
}

// One file is written concurrently through two names. Reads must return the write that reached the backend last.
bool RuleScenarios::no_put_after_alias_write(bool /*off*/) {
  std::string root = "/tmp/ragfs_alias_XXXXXX";
  EXPECT_NE(::mkdtemp(root.data()), nullptr);
  LocalConfig config;
  config.root_dir = root;
  backend = std::shared_ptr<FileSystem>(LocalFileSystem::open(config).value());
  put_in_backend("/real/f", "old");
  std::filesystem::create_directory_symlink("real", root + "/link");
  open_watched_over({}, {});
  auto paused = PausePoints::arm("mutation.after_backend");
  std::jthread writer([&] { EXPECT_TRUE(write("/real/f", "first")); });
  EXPECT_TRUE(paused->wait_for_arrival());
  EXPECT_TRUE(write("/link/f", "second"));
  paused->release();
  writer.join();
  const bool stale = is_stale("/real/f");
  std::filesystem::remove_all(root);
  return stale;
}

bool RuleScenarios::clock_after_backend(bool /*off*/) {
  begin();
  auto before_backend = PausePoints::arm("mutation.before_backend");
  std::jthread writer([&] { (void)append("/d/f", "+"); });
  EXPECT_TRUE(before_backend->wait_for_arrival());
  auto has_read = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(has_read->wait_for_arrival());
  before_backend->release();
  writer.join();
  has_read->release();
  reader.join();
  return is_stale("/d/f");
}

bool RuleScenarios::failed_mutation_records(bool /*off*/) {
  begin();
  (void)read("/d/f");
  watched->inject_next(Fault::fail_after);
  EXPECT_FALSE(append("/d/f", "+"));
  return is_stale("/d/f");
}

bool RuleScenarios::unknown_backend_keeps_running(bool /*off*/) {
  begin();
  watched->inject_next(Fault::timeout_delayed);
  EXPECT_FALSE(append("/d/f", "+"));
  (void)read("/d/f");
  EXPECT_EQ(watched->apply_delayed(), 1U);
  return is_stale("/d/f");
}

bool RuleScenarios::no_put_during_late_call(bool /*off*/) {
  open_watched({}, {}, kLateBoundMs);
  put_in_backend("/d/f", "old");
  watched->inject_next(Fault::timeout_delayed);
  auto before_late_commit = PausePoints::arm("invalidation.before_late_commit");
  EXPECT_FALSE(write("/d/f", "late"));
  auto publish = PausePoints::arm("mutation.before_publish");
  std::jthread writer([&] { (void)write("/d/f", "second"); });
  EXPECT_TRUE(publish->wait_for_arrival());
  EXPECT_EQ(watched->apply_delayed(), 1U);
  before_late_commit->release();
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  publish->release();
  writer.join();
  return is_stale("/d/f");
}

// Two writes of one path reach the backend and the provider in opposite orders.
bool RuleScenarios::mutation_lock_held(bool /*off*/) {
  begin();
  auto publish = PausePoints::arm("mutation.before_publish");
  std::jthread first([&] { (void)write("/d/f", "one"); });
  EXPECT_TRUE(publish->wait_for_arrival());
  Context short_deadline;
  short_deadline.deadline = Deadline::in_ms(50);  // with the rule, the write times out waiting for the lock
  (void)cached->write(short_deadline, path_of("/d/f"), "two", 0, WriteFlag::create);
  publish->release();
  first.join();
  return is_stale("/d/f");
}

// Of two mutations in one directory, the one with the lower sequence number ends last.
bool RuleScenarios::record_maximum(bool /*off*/) {
  begin();
  auto first_has_clock = PausePoints::arm("mutation.clock_advanced");
  std::jthread first([&] { (void)write("/d/a", "1"); });
  EXPECT_TRUE(first_has_clock->wait_for_arrival());
  auto has_listed = PausePoints::arm("fill.after_backend_list");
  std::jthread reader([&] { (void)list("/d"); });
  EXPECT_TRUE(has_listed->wait_for_arrival());
  EXPECT_TRUE(write("/d/b", "2"));
  first_has_clock->release();
  first.join();
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  has_listed->release();
  reader.join();
  return list("/d") != "a b f";
}

bool RuleScenarios::parent_listing(bool /*off*/) {
  begin();
  EXPECT_EQ(list("/d"), "f");
  EXPECT_TRUE(write("/d/g", "1"));
  return list("/d") != "f g";
}

bool RuleScenarios::grandparent_listing(bool /*off*/) {
  begin();
  (void)list("/");
  EXPECT_TRUE(write("/d/g", "1"));
  return *cached->stat(ctx, path_of("/d")) != *backend->stat(ctx, path_of("/d"));
}

bool RuleScenarios::created_ancestors(bool /*off*/) {
  begin();
  EXPECT_EQ(list("/"), "d");
  EXPECT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/x/y/z"), kDefaultDirMode));
  return list("/") != "d x";
}

bool RuleScenarios::negative_ancestors(bool /*off*/) {
  begin({}, with_negative("x"));
  EXPECT_EQ(read("/x"), "ERROR not_found");
  EXPECT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/x/y/z"), kDefaultDirMode));
  return is_stale("/x");
}

}  // namespace ragfs
