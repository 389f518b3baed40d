// Restarts over the disk tier: a clean shutdown allows a warm start, and a crash never causes a stale read.
#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/pause_point.h"
#include "tests/recovery/instance_fixture.h"

namespace ragfs {
namespace {

class DiskRestarts : public InstanceFixture {
 protected:
  void SetUp() override {
    InstanceFixture::SetUp();
    std::filesystem::create_directories(disk());
  }
  std::string disk() const { return root + "/disk"; }
  // Entries of the previous run are served without a version check, which would hide epoch bugs.
  Config trusting() const { return configured("trust"); }
  Config verifying() const { return configured("verify"); }

  // Runs `work` in a child process that then shuts down cleanly. Returns the exit status.
  int run(const Config& config, const std::function<bool(Instance&)>& work) {
    Child child([&](Child&) {
      auto instance = open(config);
      if (!instance || !work(*instance)) return 1;
      return close(*instance) ? 0 : 2;
    });
    return child.wait();
  }
  bool matches_backend(Instance& instance) const {
    bool right = true;
    for (const std::string name : {"f", "g"}) right = right && read(instance, "/" + name) == backend_content(name);
    return right;
  }

 private:
  Config configured(const std::string& warm) const {
    return config(fmt::format("      provider: embedded\n      embedded: {{dram_bytes: 16MiB, disk: {{directories: "
                              "['{}'], capacity_bytes: 64MiB, bucket_bytes: 1MiB, min_free_bytes: 0}}}}\n",
                              disk()),
                  ", warm: " + warm);
  }
};

TEST_F(DiskRestarts, HitRateSurvivesACleanShutdown) {
  constexpr int kFiles = 300;
  for (int i = 0; i < kFiles; ++i) put(fmt::format("n{}", i), fmt::format("content {}", i));
  const auto read_all = [&](Instance& instance) {
    for (int i = 0; i < kFiles; ++i) {
      if (read(instance, fmt::format("/n{}", i)) != fmt::format("content {}", i)) return false;
    }
    return true;
  };
  for (const Config& config : {trusting(), verifying()}) {
    EXPECT_EQ(run(config, read_all), 0);
    const auto is_warm = [&](Instance& instance) {
      return read_all(instance) && instance.cache_report().warm && instance.cache_report().hits >= kFiles * 99 / 100;
    };
    EXPECT_EQ(run(config, is_warm), 0);
    EXPECT_EQ(run(config, is_warm), 0) << "second warm start";
  }
}

// A process locks only the backends that it has mounted, so others may write a backend that it mounts later.
TEST_F(DiskRestarts, LateMountDoesNotTrustEntriesOfEarlierRuns) {
  std::filesystem::create_directories(root + "/files/late");
  put("late/f", "old");
  shown = "/late";
  const Config late = trusting();
  const Config late_uncached = config("      enabled: false\n");
  shown = "";
  std::filesystem::create_directories(root + "/files/early");
  put("early/f", "early");
  shown = "/early";
  const Config early = trusting();
  EXPECT_EQ(run(early,
                [&](Instance& first) {
                  auto second = open(late);
                  return second && read(first, "/f") == "early" && read(*second, "/f") == "old" && close(*second);
                }),
            0);
  Child warm([&](Child& self) {
    auto first = open(early);
    const bool good = first && first->cache_report().warm && read(*first, "/f") == "early";
    self.notify_parent();
    self.wait_for_parent();
    auto second = open(late);
    return good && second && read(*second, "/f") == "new" ? 0 : 1;
  });
  ASSERT_TRUE(warm.wait_for_notification());
  EXPECT_EQ(run(late_uncached, [&](Instance& other) { return write(other, "/f", "new").empty(); }), 0);
  warm.resume();
  EXPECT_EQ(warm.wait(), 0);
}

TEST_F(DiskRestarts, EditBetweenRunsIsDetected) {
  EXPECT_EQ(run(verifying(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  put("f", "new");  // same size, and an old modification time
  EXPECT_EQ(
      run(verifying(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_F(DiskRestarts, OverwritesAndRemovalsPersist) {
  const auto change = [&](Instance& instance) {
    return matches_backend(instance) && write(instance, "/f", "newer").empty() &&
           instance.fs().remove(Context(), *Path::parse("/g")).has_value();
  };
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(run(trusting(), change), 0);
  const auto stays = [&](Instance& instance) {
    return instance.cache_report().warm && read(instance, "/f") == "newer" && read(instance, "/g") == "<not_found>";
  };
  EXPECT_EQ(run(trusting(), stays), 0);
}

TEST_F(DiskRestarts, AnEmptiedOrMissingDirectoryIsAColdStart) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  std::filesystem::remove_all(disk());
  std::filesystem::create_directories(disk());
  put("f", "behind");
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return !instance.cache_report().warm && matches_backend(instance); }),
      0);
  std::filesystem::remove_all(disk());
  put("f", "again");
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return !instance.cache_report().warm && matches_backend(instance); }),
      0);
}

// Simulates restoring the cache directory from a backup.
TEST_F(DiskRestarts, RestoredCacheDirectoryIsNotTrusted) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  std::filesystem::copy(disk(), root + "/backup", std::filesystem::copy_options::recursive);
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return write(instance, "/f", "new").empty(); }), 0);
  std::filesystem::remove_all(disk());
  std::filesystem::rename(root + "/backup", disk());
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
}

class DiskKilled : public DiskRestarts, public ::testing::WithParamInterface<const char*> {};

// After a clean shutdown, the next run is killed during its start, a mutation or its close.
TEST_P(DiskKilled, NextRunIsNeverStale) {
  const char* const point = GetParam();
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  Child victim([&](Child&) {
    PausePoints::set_handler(point, [] { (void)::kill(::getpid(), SIGKILL); });
    auto instance = open(trusting());
    if (!instance) return 1;
    (void)matches_backend(*instance);
    (void)write(*instance, "/f", "new");
    (void)instance->invalidate(*Path::parse("/g"));
    (void)matches_backend(*instance);
    (void)close(*instance);
    return 0;
  });
  EXPECT_EQ(victim.wait(), -SIGKILL) << point << " was not reached";
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

INSTANTIATE_TEST_SUITE_P(Everywhere, DiskKilled,
                         ::testing::Values("disk.recover", "disk.tombstone", "mutation.before_backend",
                                           "mutation.after_backend", "mutation.committed", "close.stopped",
                                           "close.drained", "disk.before_data", "disk.before_rename",
                                           "disk.after_rename", "disk.close", "disk.before_clean",
                                           "close.after_marker"),
                         [](const auto& info) {
                           std::string name = info.param;
                           std::ranges::replace(name, '.', '_');
                           return name;
                         });

}  // namespace
}  // namespace ragfs
