// Tests the mirror through an Instance, between two local directories.
#include "ragfs/runtime/instance.h"

#include <fmt/format.h>

#include <map>
#include <random>
#include <thread>

#include "ragfs/config/loader.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/mirror/mirrored_file_system.h"
#include "tests/mirror/mirroring.h"
#include "tests/support/fake_file_system.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

TEST_F(Mirroring, CommandCopiesOnlyItsOwnChangesBeforeItExits) {
  plant(root, {{"old", "1"}});
  command().reset();
  EXPECT_TRUE(host::is_empty(backup));
  ASSERT_TRUE(store(*command(), "/a/b/new", "2"));
  ASSERT_TRUE(command()->fs().chmod(ctx, P("/a/b/new"), 0600));
  ASSERT_TRUE(command()->fs().rename(ctx, P("/a"), P("/c")));
  EXPECT_EQ(files_in(backup), (HostFiles{{"c/b/new", "2"}}));
  EXPECT_EQ(host_stat(backup / "c/b/new").st_mode & 0777, 0600U);
}

TEST_F(Mirroring, RacingWritersConvergeWithoutAComparison_SEEDED) {
  const auto mutate = [&](uint64_t seed) {
    std::mt19937 random(seed);
    const auto any_path = [&] {
      std::string path;
      for (auto depth = random() % 3 + 1; depth > 0; --depth) path += fmt::format("/{}", random() % 3);
      return path;
    };
    const auto instance = command();
    // Many calls fail, because a random path may be missing or lead through a file.
    int removals = 0;
    int renames = 0;
    int writes = 0;
    for (int i = 0; i < 200 || removals < 5 || renames < 3 || writes < 50; ++i) {
      ASSERT_LT(i, 5'000) << removals << " removals, " << renames << " renames and " << writes << " writes succeeded";
      if (i % 5 == 0 && instance->fs().remove_all(ctx, P(any_path()))) ++removals;
      if (i % 3 == 0 && instance->fs().rename(ctx, P(any_path()), P(any_path()))) ++renames;
      if (store(*instance, any_path(), std::to_string(random()))) ++writes;
      if (i % 4 == 0) Mirror::close(instance->mirrors());
    }
    EXPECT_TRUE(catches_up(*instance)) << mirror_of(*instance).status().error;
  };
  {
    const uint64_t seed = seed_of_run();
    const std::jthread other(mutate, seed);
    mutate(seed + 1);
  }
  EXPECT_EQ(files_in(backup), files_in(root));
}

TEST_F(Mirroring, RepairsItsLateCopyOfAnOldState) {
  const auto slow = command();
  const auto pause = PausePoints::arm("mirror.read");
  ASSERT_TRUE(store(*slow, "/f", "old"));
  ASSERT_TRUE(pause->wait_for_arrival());
  ASSERT_TRUE(store(*command(), "/f", "newer"));
  ASSERT_EQ(host_read(backup / "f"), "newer");
  pause->release();
  ASSERT_TRUE(catches_up(*slow));
  EXPECT_EQ(host_read(backup / "f"), "newer");
}

TEST_F(Mirroring, PathThatKeepsFailingDoesNotEndTheWaitForTheOthers) {
  plant(backup, {{"taken", "unrelated"}});
  const auto instance = command();
  ASSERT_TRUE(store(*instance, "/taken", "x"));
  ASSERT_TRUE(reports(*instance, "move that away"));
  std::atomic<int> changes{0};
  PausePoints::set_handler("mirror.read", [&] {  // each change needs another round
    if (++changes <= 4) host_write(root / "f", std::string(changes, 'x'));
  });
  EXPECT_TRUE(store(*instance, "/f", "first"));
  Mirror::close(instance->mirrors());
  PausePoints::clear();
  EXPECT_EQ(host_read(backup / "f"), "xxxx");
}

TEST_F(Mirroring, FillsANewBackupButAnEmptiedOneOnlyOnRequest) {
  host::remove(backup);
  const auto instance = server();
  ASSERT_TRUE(store(*instance, "/a/f", "1"));
  ASSERT_TRUE(reports(*instance, backup.string()));
  host::create_directory(backup);
  ASSERT_TRUE(catches_up(*instance));
  for (const std::string& name : host_names(backup)) host::remove_all(backup / name);
  ASSERT_TRUE(store(*instance, "/g", "2"));
  ASSERT_TRUE(reports(*instance, "unmounted, emptied, replaced"));
  EXPECT_EQ(repair(), "invalid_operation");
  EXPECT_TRUE(host::is_empty(backup));
  EXPECT_EQ(repair(/*force=*/true), "ok");
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_EQ(files_in(backup), files_in(root));
  EXPECT_EQ(mirror_of(*instance).status().error, "");
}

TEST_F(Mirroring, ComparesTheTreesAfterAnOverflow) {
  const auto instance = command();
  const auto pause = PausePoints::arm("mirror.read");
  ASSERT_TRUE(store(*instance, "/first", "1"));
  ASSERT_TRUE(pause->wait_for_arrival());
  for (size_t i = 0; i < 2 * ChangeSet::kMaxPaths; ++i) mirror_of(*instance).add_change(P(fmt::format("/d/{}", i)), {});
  ASSERT_TRUE(store(*instance, "/last", "2"));
  EXPECT_LE(mirror_of(*instance).status().pending, ChangeSet::kMaxPaths + 2);
  pause->release();
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_EQ(files_in(backup), files_in(root));
}

TEST_F(Mirroring, VerifiesAndRepairsButCopiesNothingTwice) {
  plant(root, {{"d/a", "1"}, {"d/b", "2"}, {"d/same", "3"}});
  ASSERT_EQ(repair(), "ok");
  host::remove(backup / "d/a");
  plant(backup, {{"d/b", "x"}, {"d/c", "x"}, {"unrelated", "x"}});
  using enum BackupProblem;
  EXPECT_EQ(problems(),
            (std::map<std::string, BackupProblem>{{"/d/a", missing}, {"/d/b", different}, {"/d/c", surplus}}));
  const auto instance = server();
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_EQ(mirror_of(*instance).status().copied_files, 2U);
  EXPECT_TRUE(problems().empty());
}

TEST_F(Mirroring, KeepsUnrelatedDataEvenInASharedDirectory) {
  const HostFiles unrelated = {{"photos/p", "x"}, {"docs/sub/theirs", "x"}, {"docs/both", "x"}};
  plant(backup, unrelated);
  host::create_directory_symlink("photos", backup / "link");
  plant(root, {{"docs/sub/ours", "1"}, {"docs/both", "2"}, {"link/p", "3"}});
  EXPECT_EQ(repair(), "already_exists");
  EXPECT_EQ(host_read(backup / "docs/sub/ours"), "1");
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/docs")));
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/link")));
  EXPECT_EQ(repair(/*force=*/true), "ok");
  EXPECT_EQ(files_in(backup), unrelated);
}

TEST_F(Mirroring, KeepsLaterAdditionsToASharedDirectory) {
  plant(backup, {{"a/b/theirs", "x"}, {"a/equal", "1"}});
  plant(root, {{"a/b/ours", "1"}, {"a/equal", "1"}, {"kept", "1"}});
  ASSERT_EQ(repair(), "ok");
  const HostFiles expected = {{"a/b/theirs", "x"}, {"a/b/later", "x"}, {"a/c/later", "x"}, {"kept", "1"}};
  plant(backup, expected);
  ASSERT_TRUE(store(*command(), "/a/equal", "2"));
  ASSERT_TRUE(store(*command(), "/a/c/new/ours", "2"));
  EXPECT_TRUE(problems().empty());
  host::remove_all(root / "a");
  EXPECT_TRUE(problems().contains("/a"));
  EXPECT_EQ(repair(), "ok");
  EXPECT_EQ(files_in(backup), expected);
  plant(backup, {{"a/b/ours", "now theirs"}});
  EXPECT_TRUE(problems().empty());
}

TEST_F(Mirroring, CopiesTheTargetOfASymlinkButNoLink) {
  plant(root, {{"real/f", "1"}});
  host::create_directory_symlink("real", root / "link");
  host::create_directory_symlink(base, root / "outside");
  const auto instance = command();
  ASSERT_TRUE(store(*instance, "/link/f", "2"));
  mirror_of(*instance).add_change(P("/outside"), {ChangeScope::subtree});
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_EQ(files_in(backup), (HostFiles{{"real/f", "2"}}));
}

TEST_F(Mirroring, GivesUpADeletedName) {
  plant(root, {{"a/f", "1"}, {"b", "2"}});
  ASSERT_EQ(repair(), "ok");
  host::remove_all(root / "a");
  ASSERT_EQ(repair(), "ok");
  plant(backup, {{"a/theirs", "x"}});
  ASSERT_EQ(repair(), "ok");
  EXPECT_EQ(files_in(backup), (HostFiles{{"a/theirs", "x"}, {"b", "2"}}));
}

TEST_F(Mirroring, KeepsTheBackupOfAnEmptyOrReplacedPrimary) {
  const HostFiles data = {{"a/f", "1"}, {"a/g", "2"}};
  plant(root, data);
  ASSERT_EQ(repair(), "ok");
  host::remove_all(root / "a");
  EXPECT_EQ(repair(), "invalid_operation");
  host::remove_all(root);
  host::create_directory(root);
  ASSERT_TRUE(store(*command(), "/a/f", "an application starts anew"));
  EXPECT_EQ(repair(), "invalid_operation");
  EXPECT_EQ(files_in(backup), data);

  plant(root, data);  // a complete restore
  EXPECT_EQ(repair(), "invalid_operation");
  EXPECT_EQ(kind(mirror_of(*command()).take_over(ctx)), "ok");
  host::remove_all(root);
  plant(root, {{"other", "3"}});
  EXPECT_EQ(repair(/*force=*/true), "ok");
  EXPECT_EQ(files_in(backup), files_in(root));
}

TEST_F(Mirroring, EncryptsEachBackupAsConfigured) {
  config.encryption.root_key_file = base / "key";
  host_write(base / "key", std::string(64, 'a'));
  plant(backup, {{"unrelated", "x"}});
  host::create_directory(base / "plain");
  config.mounts[0].backups.push_back({.type = "localfs", .local_dir = base / "plain", .encrypted = false, .name = "p"});
  ASSERT_TRUE(store(*command(), "/f", "secret"));
  EXPECT_TRUE(host_read(backup / "f").starts_with("OVE1"));
  EXPECT_EQ(host_read(base / "plain/f"), "secret");
  EXPECT_TRUE(problems().empty());
  config.mounts[0].backups[0].encrypted = false;
  EXPECT_EQ(repair(), "invalid_data");
}

TEST_F(Mirroring, TakesOverFromUpstream) {
  config.mounts[0].path = "/local";
  plant(root, {{"_system/.multiwrite.json", R"({"protocol_version":"V2","status":"stable"})"},
               {"a/_system/partitions/0/segments/manifest.json", R"({"backend_states":{"b":{"synced_seq":6}}})"},
               {"a/temp/t", "1"},
               {"a/f", "new"}});
  plant(backup, {{"a/f", "old"}, {"a/deleted", "x"}, {"photos/p", "x"}});
  ASSERT_EQ(repair(), "ok");
  EXPECT_EQ(files_in(backup), (HostFiles{{"a/f", "new"}, {"photos/p", "x"}}));
  EXPECT_TRUE(host_read(root / "_system/.multiwrite.json").contains("migrating"));
  EXPECT_EQ(host_read(root / "_system/.multiwrite.reset_import"), "1");
}

TEST_F(Mirroring, MakesUpstreamCopyEverythingEvenWithoutItsStatusFile) {
  config.mounts[0].path = "/local";
  const auto instance = command();
  ASSERT_TRUE(store(*instance, "/local/a/f", "new"));
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_FALSE(host::exists(root / "_system"));
  ASSERT_TRUE(store(*instance, "/local/_system/accounts.json", "{}"));
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_EQ(host_read(root / "_system/.multiwrite.reset_import"), "1");
  EXPECT_EQ(files_in(backup), (HostFiles{{"a/f", "new"}, {"_system/accounts.json", "{}"}}));
}

TEST_F(Mirroring, RejectsOverlappingStorage) {
  host::create_directory_symlink(root, base / "link");
  MountConfig& mount = config.mounts[0];
  for (const host::path& dir : {root, base, root / "missing/", base / "link/missing"}) {
    mount.backups[0].local_dir = dir;
    EXPECT_EQ(kind(config.validate()), "config") << dir;
  }
  mount.backups = {
      {.type = "s3fs", .s3 = {.bucket = "b", .endpoint = "http://localhost:1/", .prefix = "a"}, .name = "1"},
      {.type = "s3fs", .s3 = {.bucket = "b", .endpoint = "127.0.0.1:1", .prefix = "ab"}, .name = "2"}};
  EXPECT_EQ(kind(config.validate()), "ok");
  mount.backups[1].s3.prefix = "a/b";
  EXPECT_EQ(kind(config.validate()), "config");
}

TEST_F(Mirroring, InterruptedMoveIsReportedButRejectedMoveIsNot) {
  ASSERT_EQ(repair(), "ok");
  const auto paths_reported_after = [&](Effect effect) {
    const auto primary = std::make_shared<FakeFileSystem>();
    primary->set_hook(
        [effect](std::string_view, PathView) { return Error{.code = ErrorCode::lock_conflict, .effect = effect}; });
    const auto instance = command();
    mirror_of(*instance).begin_restore(ctx);  // keeps the paths in the queue
    EXPECT_FALSE(with_mirrors(primary, instance->mirrors())->rename(ctx, P("/from"), P("/to")).has_value());
    const auto paths = static_cast<int>(mirror_of(*instance).status().pending);
    EXPECT_EQ(mirror_of(*instance).removals().own_ended().empty(), paths == 0);
    EXPECT_EQ(kind(mirror_of(*instance).end_restore(ctx)), "ok");
    return paths;
  };
  EXPECT_EQ(paths_reported_after(Effect::partial), 2);
  EXPECT_EQ(paths_reported_after(Effect::unknown), 2);
  EXPECT_EQ(paths_reported_after(Effect::none), 0);
}

TEST_F(Mirroring, ReadsTheKeysOfOvConf) {
  const auto parsed = parse_config(R"({"storage": {"workspace": "/srv/ov", "agfs": {"backups": {
      "trash_days": 0, "items": [
      {"name": "near", "backend": "local", "encryption": {"enabled": false}},
      {"name": "far", "backend": "s3", "params": {"bucket": "b", "access_key": "k", "secret_key": "s"}}]}}}})",
                                   "ov.conf");
  ASSERT_TRUE(parsed) << parsed.error().message;
  const std::vector<MountConfig>& backups = parsed->mounts.at(0).backups;
  EXPECT_EQ(backups.at(0).local_dir, "/srv/ov/_backups/near");
  EXPECT_EQ(parsed->mounts.at(0).backup_trash_days, 0);
  EXPECT_FALSE(backups.at(0).encrypted);
  EXPECT_EQ(backups.at(1).s3.bucket, "b");
  EXPECT_EQ(backups.at(1).s3.given_secret_access_key, "s");
}

TEST(ComparisonPause, GrowsWithTheTreeFromFiveMinutesToADay) {
  EXPECT_EQ(comparison_pause_ms(0), 300'000);
  EXPECT_EQ(comparison_pause_ms(1'000'000), 10'000'000);
  EXPECT_EQ(comparison_pause_ms(1'000'000'000), 86'400'000);
}

}  // namespace
}  // namespace ragfs
