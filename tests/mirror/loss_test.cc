// Tests the trash, the limits of a hold, and the races around them. drills_test.py has the disasters from outside.
#include <fmt/format.h>
#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <fstream>
#include <set>
#include <thread>

#include "ragfs/base/time_text.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/trash_calendar.h"
#include "tests/mirror/mirroring.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Contents = std::multiset<std::string>;

// Makes permissions apply to the calling thread and to those that it starts, also for root.
void drop_capabilities() {
  __user_cap_header_struct header{.version = _LINUX_CAPABILITY_VERSION_3, .pid = 0};
  __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {};
  ASSERT_EQ(::syscall(SYS_capset, &header, none), 0);
}

class MirrorLoss : public Mirroring {
 protected:
  void SetUp() override {
    Mirroring::SetUp();
    config.mounts[0].durability = config.mounts[0].backups[0].durability = "none";
  }

  // Creates equal files on both sides, which is faster than copying them.
  void plant_copies(const std::string& dir, int count) {
    for (int i = 0; i < count; ++i) {
      for (const host::path& side : {root, backup}) plant(side, {{fmt::format("{}/{}", dir, i), "x"}});
    }
  }
  // Leaves the trash and the calendar of a mirror that has run daily until yesterday.
  void plant_trash(const std::set<int>& ages_days) {
    TrashCalendar calendar;
    std::vector<TrashCalendar::Day> days;
    for (int age = *ages_days.rbegin(); age > 0; --age) {
      const std::string date = format_rfc3339(Clock::system().wall_ns() - age * (86'400'000 * kNsPerMs)).substr(0, 10);
      if (ages_days.contains(age)) {
        plant(backup / ".ragfs-trash" / date, {{"000000.0/f", std::to_string(age)}});
        days.push_back({*Path::parse("/.ragfs-trash/" + date), 1});
      }
      calendar.observe(days, date);
    }
    plant(backup, {{".ragfs-mirror/calendar", calendar.encode()}});
  }
  Contents trash() {
    Contents found;
    if (!host::exists(backup / ".ragfs-trash")) return found;
    for (const auto& [name, text] : files_in(backup / ".ragfs-trash")) found.insert(text);
    return found;
  }
  bool holds_after_losing(int lost, int kept) {
    plant_copies("lost", lost);
    plant_copies("kept", kept);
    EXPECT_EQ(repair(), "ok");
    host::remove_all(root / "lost");
    const bool is_held = repair() != "ok";
    EXPECT_EQ(std::ssize(files_in(backup)), is_held ? lost + kept : kept);
    EXPECT_EQ(std::ssize(trash()), is_held ? 0 : lost);
    return is_held;
  }
  // Runs `change` on a tree with 11 files in /d, and loses the directory `lost` before the mirror's next round.
  void expect_hold_after(const std::function<void(FileSystem&)>& change, const std::string& lost) {
    plant_copies("d", 11);
    plant_copies("kept", 1);
    host::create_directory(root / "e");
    ASSERT_EQ(repair(), "ok");
    const auto instance = command();
    mirror_of(*instance).begin_restore(ctx);  // pauses its copying
    change(instance->fs());
    host::remove_all(root / lost);
    ASSERT_TRUE(mirror_of(*instance).end_restore(ctx));
    ASSERT_TRUE(catches_up(*instance));
    EXPECT_EQ(mirror_of(*instance).status().held_files, 11U);
    EXPECT_EQ(trash(), Contents());
  }
  void move_each_file(FileSystem& fs) {
    for (int i = 0; i < 11; ++i) ASSERT_TRUE(fs.rename(ctx, P(fmt::format("/d/{}", i)), P(fmt::format("/e/{}", i))));
  }
};

TEST_F(MirrorLoss, TenFilesAreRemoved_INTEGRATION) { EXPECT_FALSE(holds_after_losing(10, 1)); }
TEST_F(MirrorLoss, ATenthIsRemoved_INTEGRATION) { EXPECT_FALSE(holds_after_losing(11, 99)); }
TEST_F(MirrorLoss, MoreThanATenthIsHeld_INTEGRATION) { EXPECT_TRUE(holds_after_losing(11, 98)); }
TEST_F(MirrorLoss, MoreThanAThousandFilesAreHeld_INTEGRATION) { EXPECT_TRUE(holds_after_losing(1'001, 9'100)); }

TEST_F(MirrorLoss, OnlyAnOverwriteThroughRagfsIsFinal_INTEGRATION) {
  plant(root, {{"written", "1"}, {"outside", "2"}, {"touched", "3"}, {"again", "4"}, {"d/again", "5"}, {"kind", "6"}});
  ASSERT_EQ(repair(), "ok");
  plant(root, {{"outside", "x"}, {"touched", "x"}});
  host::remove(root / "kind");
  {
    const auto instance = command();
    const auto pause = PausePoints::arm("mirror.read");  // puts the other changes into one round
    ASSERT_TRUE(store(*instance, "/written", "x"));
    ASSERT_TRUE(pause->wait_for_arrival());
    ASSERT_TRUE(instance->fs().touch(ctx, P("/touched")));
    ASSERT_TRUE(instance->fs().remove(ctx, P("/again")));
    ASSERT_TRUE(instance->fs().remove_all(ctx, P("/d")));
    for (const char* path : {"/again", "/d/again", "/kind/f"}) ASSERT_TRUE(store(*instance, path, "x"));
    pause->release();
  }
  ASSERT_EQ(repair(), "ok");
  EXPECT_EQ(files_in(backup), files_in(root));
  EXPECT_EQ(trash(), (Contents{"2", "3", "4", "5", "6"}));
}

TEST_F(MirrorLoss, AppendToADamagedFileKeepsItsCopy_INTEGRATION) {
  ASSERT_TRUE(store(*command(), "/log", "1"));
  ASSERT_TRUE(command()->fs().write(ctx, P("/log"), "2", 0, WriteFlag::append));
  plant(root, {{"log", "xx"}});
  ASSERT_TRUE(command()->fs().write(ctx, P("/log"), "3", 0, WriteFlag::append));
  EXPECT_EQ(trash(), Contents{"12"});
}

TEST_F(MirrorLoss, NewFileOfAnotherProcessDoesNotMakeARemovalFinal_INTEGRATION) {
  ASSERT_TRUE(store(*command(), "/d/f", "removed"));
  const auto remover = command();
  mirror_of(*remover).begin_restore(ctx);  // pauses its copying
  ASSERT_TRUE(remover->fs().remove_all(ctx, P("/d")));
  ASSERT_TRUE(store(*command(), "/d/f", "new"));
  EXPECT_EQ(trash(), Contents{"removed"});
  EXPECT_TRUE(mirror_of(*remover).end_restore(ctx));
}

TEST_F(MirrorLoss, TrashExpiresButNotDuringAHold_INTEGRATION) {
  ASSERT_TRUE(holds_after_losing(11, 1));
  plant_trash({6, 8});
  ASSERT_EQ(repair(), "invalid_operation");
  EXPECT_EQ(trash(), (Contents{"6", "8"}));
  plant_copies("lost", 11);
  ASSERT_EQ(repair(), "ok");
  EXPECT_EQ(trash(), Contents{"6"});

  config.mounts[0].backup_trash_days = 0;
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/lost")));
  EXPECT_EQ(trash(), Contents{"6"});
  ASSERT_EQ(repair(), "ok");
  EXPECT_EQ(trash(), Contents());
}

TEST_F(MirrorLoss, FirstOverwriteOfAHeldCopyIsKept_INTEGRATION) {
  ASSERT_TRUE(holds_after_losing(11, 1));
  for (const char* text : {"first", "second"}) ASSERT_TRUE(store(*command(), "/lost/0", text));
  EXPECT_EQ(host_read(backup / "lost/0"), "second");
  EXPECT_TRUE(trash().contains("x"));
}

TEST_F(MirrorLoss, OldOrRejectedRemovalExplainsNoLaterLoss_INTEGRATION) {
  ASSERT_TRUE(store(*command(), "/lost/f", "1"));
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/lost")));
  ASSERT_FALSE(command()->fs().remove_all(ctx, P("/lost")));
  host::remove_all(backup / ".ragfs-trash");
  EXPECT_TRUE(holds_after_losing(11, 1));
}

TEST_F(MirrorLoss, RemovalThatIsRetiredDuringAComparisonIsNoLoss_INTEGRATION) {
  plant_copies("kept", 1);
  for (const int count : {3, 20}) {  // too few for a hold, and enough
    plant_copies("d", count);
    plant_copies("lost", 1);
    ASSERT_EQ(repair(), "ok");
    host::remove_all(root / "lost");
    const auto remover = command();
    mirror_of(*remover).begin_restore(ctx);  // pauses its copying
    for (int i = 0; i < count; ++i) ASSERT_TRUE(remover->fs().remove(ctx, P(fmt::format("/d/{}", i))));

    config.log = {.file = base / fmt::format("{}.log", count)};
    const auto pause = PausePoints::arm("mirror.prune");
    std::jthread comparer([&] { EXPECT_EQ(repair(), "ok"); });
    EXPECT_TRUE(pause->wait_for_arrival());
    EXPECT_TRUE(mirror_of(*remover).end_restore(ctx));
    EXPECT_TRUE(catches_up(*remover));
    pause->release();
    comparer.join();
    const std::string log = host_read(config.log.file);
    EXPECT_TRUE(log.contains(" lost=1\n")) << log;
  }
}

TEST_F(MirrorLoss, LostFileThatCannotBeLookedUpDoesNotKeepTheOthers_INTEGRATION) {
  for (const char* dir : {"kept", "lost", "denied"}) plant_copies(dir, 1);
  ASSERT_EQ(repair(), "ok");
  for (const char* file : {"lost/0", "denied/0"}) host::remove(root / file);

  const auto pause = PausePoints::arm("mirror.prune");
  std::jthread comparer([&] {
    drop_capabilities();
    EXPECT_NE(repair(), "ok");
  });
  EXPECT_TRUE(pause->wait_for_arrival());
  host::permissions(root / "denied", host::perms::none);
  pause->release();
  comparer.join();
  host::permissions(root / "denied", host::perms::owner_all);
  EXPECT_EQ(files_in(backup), HostFiles({{"kept/0", "x"}, {"denied/0", "x"}}));
}

TEST_F(MirrorLoss, RenameExplainsOnlyTheFilesThatArrive_INTEGRATION) {
  for (const char* dir : {"d/lost", "d/removed", "d/kept"}) plant_copies(dir, 11);
  ASSERT_EQ(repair(), "ok");
  host::remove_all(root / "d/lost");
  const auto mover = command();
  mirror_of(*mover).begin_restore(ctx);  // pauses its copying
  ASSERT_TRUE(mover->fs().rename(ctx, P("/d"), P("/e")));
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/e/removed")));
  ASSERT_TRUE(mirror_of(*mover).end_restore(ctx));
  ASSERT_TRUE(catches_up(*mover));
  EXPECT_EQ(mirror_of(*mover).status().held_files, 11U);
  EXPECT_EQ(files_in(backup / "d").size(), 11U);
}

TEST_F(MirrorLoss, RenameOfAFileDoesNotExplainItsLoss_INTEGRATION) {
  expect_hold_after([&](FileSystem& fs) { move_each_file(fs); }, "e");
}

TEST_F(MirrorLoss, RemovalOfAnEmptiedDirectoryExplainsNoLoss_INTEGRATION) {
  const auto change = [&](FileSystem& fs) {
    move_each_file(fs);
    ASSERT_TRUE(fs.remove_all(ctx, P("/d")));
  };
  expect_hold_after(change, "e");
}

TEST_F(MirrorLoss, RemovalThatMakesRoomForARenameExplainsNoLoss_INTEGRATION) {
  const auto change = [&](FileSystem& fs) {
    ASSERT_TRUE(fs.remove_all(ctx, P("/e")));
    ASSERT_TRUE(fs.rename(ctx, P("/d"), P("/e")));
  };
  expect_hold_after(change, "e");
}

TEST_F(MirrorLoss, EarlierRemovalExplainsNoCopyThatTheRoundHasMade_INTEGRATION) {
  plant_copies("d", 11);
  host::create_directory(root / "e");
  ASSERT_EQ(repair(), "ok");
  const auto mover = command();
  mirror_of(*mover).begin_restore(ctx);  // pauses its copying
  ASSERT_TRUE(mover->fs().remove_all(ctx, P("/e")));
  ASSERT_TRUE(mover->fs().rename(ctx, P("/d"), P("/e")));
  std::atomic<int> reads{0};
  PausePoints::set_handler("mirror.read", [&] {  // the round copies each file, and then checks each destination
    if (++reads == 2 * 11) host::rename(root / "e", base / "lost");
  });
  EXPECT_TRUE(mirror_of(*mover).end_restore(ctx));
  EXPECT_TRUE(catches_up(*mover));
  PausePoints::clear();
  EXPECT_GE(mirror_of(*mover).status().held_files, 11U);
  EXPECT_EQ(files_in(backup / "e").size(), 11U);
}

TEST_F(MirrorLoss, CircleOfRenamesExplainsNoLoss_INTEGRATION) {
  const auto change = [&](FileSystem& fs) {
    ASSERT_TRUE(fs.rename(ctx, P("/d"), P("/tmp")));
    ASSERT_TRUE(fs.mkdir(ctx, P("/d"), kDefaultDirMode));
    ASSERT_TRUE(fs.rename(ctx, P("/tmp"), P("/d/inner")));
  };
  expect_hold_after(change, "d/inner");
}

TEST_F(MirrorLoss, RoundThatSeesOneFileOfALargeLossRemovesNothing_INTEGRATION) {
  expect_hold_after([&](FileSystem& fs) { ASSERT_TRUE(fs.write(ctx, P("/d/0"), "y", 0, WriteFlag::create)); }, "d");
}

TEST_F(MirrorLoss, FilesThatReturnAndAreThenRemovedAreNoLoss_INTEGRATION) {
  plant_copies("d", 11);
  plant_copies("e", 1);
  ASSERT_EQ(repair(), "ok");
  const auto mover = command();
  mirror_of(*mover).begin_restore(ctx);  // pauses its copying
  move_each_file(mover->fs());
  ASSERT_TRUE(mover->fs().remove_all(ctx, P("/d")));
  ASSERT_TRUE(mover->fs().rename(ctx, P("/e"), P("/d")));
  ASSERT_TRUE(mover->fs().remove_all(ctx, P("/d")));
  ASSERT_TRUE(mirror_of(*mover).end_restore(ctx));
  ASSERT_TRUE(catches_up(*mover));
  EXPECT_EQ(files_in(backup), HostFiles());
}

TEST_F(MirrorLoss, FilesThatAreMovedAndThenRemovedAreNoLoss_INTEGRATION) {
  plant_copies("d", 11);
  plant_copies("e", 1);
  plant_copies("kept", 1);
  ASSERT_EQ(repair(), "ok");
  const auto mover = command();
  mirror_of(*mover).begin_restore(ctx);  // pauses its copying
  move_each_file(mover->fs());
  ASSERT_TRUE(command()->fs().remove_all(ctx, P("/e")));
  ASSERT_TRUE(mirror_of(*mover).end_restore(ctx));
  ASSERT_TRUE(catches_up(*mover));
  EXPECT_EQ(mirror_of(*mover).status().held_files, 0U);
  EXPECT_EQ(files_in(backup), files_in(root));
}

TEST_F(MirrorLoss, DirectoryThatBecomesASymlinkIsLost_INTEGRATION) {
  plant_copies("d", 11);
  ASSERT_EQ(repair(), "ok");
  host::rename(root / "d", base / "elsewhere");
  host::create_directory_symlink(base / "elsewhere", root / "d");
  EXPECT_EQ(repair(), "invalid_operation");
  EXPECT_EQ(repair(/*force=*/true), "ok");
  EXPECT_EQ(trash().size(), 11U);
}

TEST_F(MirrorLoss, EmptyingTheRootIsNoLoss_INTEGRATION) {
  plant_copies("d", 20);
  ASSERT_EQ(repair(), "ok");
  ASSERT_TRUE(command()->table().remove_all(ctx, PathView()));
  EXPECT_EQ(trash().size(), 20U);
  EXPECT_EQ(repair(), "ok");
}

TEST_F(MirrorLoss, FileThatGrowsDuringEveryAttemptIsCopied_FULL) {
  const std::string start(33 << 20, 'a');
  plant(root, {{"log", start}});
  const auto instance = command();
  mirror_of(*instance).add_change(P("/log"), {});
  std::ofstream log(root / "log", std::ios::app);
  ASSERT_TRUE(eventually([&] {
    log << 'b' << std::flush;
    return mirror_of(*instance).status().copied_files >= 2;
  }));
  ASSERT_TRUE(catches_up(*instance));
  EXPECT_TRUE(host_read(backup / "log") == host_read(root / "log"));
  EXPECT_TRUE(trash().empty());
}

TEST_F(MirrorLoss, FileThatGrowsDuringARepairLeavesNoTrash_INTEGRATION) {
  plant(root, {{"log", "a"}});
  const auto pause = PausePoints::arm("mirror.read");
  std::jthread repairing([&] { EXPECT_EQ(repair(), "ok"); });
  EXPECT_TRUE(pause->wait_for_arrival());
  std::ofstream(root / "log", std::ios::app) << 'b';
  pause->release();
  repairing.join();
  EXPECT_EQ(host_read(backup / "log"), "ab");
  EXPECT_TRUE(trash().empty());
}

TEST_F(MirrorLoss, CopyThatHasBegunIsNotWrittenAfterAPromotion_INTEGRATION) {
  ASSERT_EQ(repair(), "ok");
  const auto old_primary = command();
  const auto pause = PausePoints::arm("mirror.read");
  ASSERT_TRUE(store(*old_primary, "/f", "old primary"));
  ASSERT_TRUE(pause->wait_for_arrival());
  EXPECT_TRUE(store(*Instance::open(Config::for_root(backup)).value(), "/f", "new primary"));
  pause->release();
  EXPECT_TRUE(reports(*old_primary, "was promoted"));
  EXPECT_EQ(host_read(backup / "f"), "new primary");
}

TEST_F(MirrorLoss, OnlyTheFirstOfTwoClonesContinues_INTEGRATION) {
  ASSERT_TRUE(store(*command(), "/f", "1"));
  host::copy(root, base / "clone", host::copy_options::recursive);
  ASSERT_TRUE(store(*command(), "/f", "2"));
  config.mounts[0].local_dir = base / "clone";
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(store(*command(), "/f", "clone"));
  EXPECT_EQ(host_read(backup / "f"), "2");
  config.mounts[0].local_dir = root;
  ASSERT_TRUE(store(*command(), "/f", "3"));
  EXPECT_EQ(host_read(backup / "f"), "3");
}

TEST_F(MirrorLoss, LeavesABackupOfAnUnsupportedVersionUnchanged_INTEGRATION) {
  const RecordFile record{.numbers = {hash64("id\n")}, .texts = {"+/d"}};
  plant(root, {{"ragfs-mirror.id", "id\n"}, {"d/f", "new"}});
  plant(backup, {{".ragfs-mirror.owned", record.encode("ragfs-mirror 9")}, {"d/f", "old"}, {"d/removed", "x"}});
  EXPECT_TRUE(reports(*server(), "has an unsupported version"));
  EXPECT_EQ(host_read(backup / "d/f"), "old");
  EXPECT_EQ(host_read(backup / "d/removed"), "x");
}

}  // namespace
}  // namespace ragfs
