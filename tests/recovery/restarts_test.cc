// Restarts of real processes over Redis and the disk tier, including SIGKILL at each step. Entries of earlier runs are
// reused after one version check, and never stale.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>
#include <tuple>

#include "tests/recovery/instance_fixture.h"
#include "tests/redis/redis_server.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

// The providers whose entries survive a restart.
constexpr std::array kEngines{Engine::redis, Engine::disk};
std::string name_of(Engine engine) { return engine == Engine::redis ? "redis" : "disk"; }

class Restarts : public InstanceFixture {
 protected:
  void begin(Engine engine) {
    put("h", "never changed");
    if (engine == Engine::redis) redis.emplace();
    if (engine == Engine::disk) std::filesystem::create_directories(disk());
  }
  std::string disk() const { return root + "/disk"; }
  Config with_cache() const {
    const std::string provider =
        redis ? fmt::format("      provider: redis\n      redis: {{connect_timeout_ms: 20000, endpoints: ['{}']}}\n",
                            redis->unix_endpoint())
              : fmt::format(
                    "      embedded: {{dram_bytes: 16MiB, disk: {{directories: ['{}'], capacity_bytes: 64MiB, "
                    "min_free_bytes: 0}}}}\n",
                    disk());
    return config(provider + "      operation_timeout_ms: 20000\n");
  }
  Config without_cache() const { return config("      enabled: false\n"); }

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
    size_t files = 0;
    for (const std::string name : {"f", "g", "h"}) {
      const bool exists = std::filesystem::exists(root + "/files/" + name);
      files += exists ? 1 : 0;
      if (read(instance, "/" + name) != (exists ? backend_content(name) : "<not_found>")) return false;
    }
    const auto listed = instance.fs().read_dir(Context(), PathView());
    return listed && listed->size() == files;
  }
  // Runs a process that reads everything.
  int run_reader() {
    return run(with_cache(), [&](Instance& instance) { return matches_backend(instance); });
  }
  // The same, but the first read must also reuse an entry of an earlier run.
  int run_warm_reader() {
    return run(with_cache(),
               [&](Instance& instance) { return reuses_entry(instance, "/h") && matches_backend(instance); });
  }
  int run_writer(const Config& config) {
    return run(config, [&](Instance& instance) { return write(instance, "/f", "new").empty(); });
  }

  std::optional<redis_test::RedisServer> redis;
};

class RestartsOf : public Restarts, public ::testing::WithParamInterface<Engine> {
 protected:
  void SetUp() override {
    Restarts::SetUp();
    begin(GetParam());
  }
};
INSTANTIATE_TEST_SUITE_P(Engines, RestartsOf, ::testing::ValuesIn(kEngines),
                         [](const auto& info) { return name_of(info.param); });

class RedisRestarts : public Restarts {
 protected:
  void SetUp() override {
    Restarts::SetUp();
    begin(Engine::redis);
  }
};

TEST_P(RestartsOf, EntriesSurviveACleanShutdown) {
  constexpr int kFiles = 200;
  for (int i = 0; i < kFiles; ++i) put(fmt::format("n{}", i), fmt::format("content {}", i));
  const auto read_all = [&](Instance& instance) {
    for (int i = 0; i < kFiles; ++i) {
      if (read(instance, fmt::format("/n{}", i)) != fmt::format("content {}", i)) return false;
    }
    return true;
  };
  EXPECT_EQ(run(with_cache(), read_all), 0);
  const auto is_warm = [&](Instance& instance) {
    return read_all(instance) && reused_entries(instance) >= kFiles * 99 / 100;
  };
  EXPECT_EQ(run(with_cache(), is_warm), 0);
  EXPECT_EQ(run(with_cache(), is_warm), 0) << "second restart";
}

TEST_P(RestartsOf, EditBetweenRunsIsDetected) {
  EXPECT_EQ(run_reader(), 0);
  put("f", "new");  // same size, and an old modification time
  std::filesystem::remove(root + "/files/g");
  EXPECT_EQ(run_warm_reader(), 0);
}

TEST_P(RestartsOf, WriteOfAnUncachedRunIsDetected) {
  EXPECT_EQ(run_reader(), 0);
  EXPECT_EQ(run_writer(without_cache()), 0);
  EXPECT_EQ(run_warm_reader(), 0);
}

TEST_P(RestartsOf, OverwritesAndRemovalsPersist) {
  const auto change = [&](Instance& instance) {
    return matches_backend(instance) && write(instance, "/f", "newer").empty() &&
           instance.fs().remove(Context(), *Path::parse("/g")).has_value();
  };
  EXPECT_EQ(run_reader(), 0);
  EXPECT_EQ(run(with_cache(), change), 0);
  EXPECT_EQ(backend_content("f"), "newer");
  EXPECT_EQ(run_warm_reader(), 0);
}

TEST_P(RestartsOf, RestoredStateDirectoryIsHarmless) {
  EXPECT_EQ(run_reader(), 0);
  std::filesystem::copy(root + "/state", root + "/copy", std::filesystem::copy_options::recursive);
  EXPECT_EQ(run_writer(without_cache()), 0);
  state = "./copy";
  EXPECT_EQ(run_warm_reader(), 0);
}

// The backend is written by another process while a running one has not mounted it yet.
TEST_P(RestartsOf, LateMountDoesNotTrustEntriesOfEarlierRuns) {
  const Config late = with_cache();
  const Config late_uncached = without_cache();
  EXPECT_EQ(run_reader(), 0);
  std::filesystem::create_directories(root + "/early");
  Config early = late;
  early.mounts[0].local_dir = root + "/early";
  Child running([&](Child& self) {
    auto first = open(early);
    self.notify_parent();
    self.wait_for_parent();
    auto second = open(late);
    return first && second && read(*second, "/f") == "new" ? 0 : 1;
  });
  ASSERT_TRUE(running.wait_for_notification());
  EXPECT_EQ(run_writer(late_uncached), 0);
  running.resume();
  EXPECT_EQ(running.wait(), 0);
}

// Another process keeps the log alive, so the restarted process finds entries of its own epoch.
TEST_P(RestartsOf, EditIsDetectedWhileAnotherProcessKeepsTheLog) {
  Child holder([&](Child& self) {
    auto instance = open(without_cache());
    const bool wrote = instance && write(*instance, "/g", "by the holder").empty();
    self.notify_parent();
    if (wrote) (void)::pause();  // until the destructor kills it
    return 1;
  });
  ASSERT_TRUE(holder.wait_for_notification());
  EXPECT_EQ(run_reader(), 0);
  put("f", "new");
  EXPECT_EQ(run_warm_reader(), 0);
}

using DiskRestarts = Restarts;

TEST_F(DiskRestarts, EmptiedOrMissingDirectoryIsHarmless) {
  begin(Engine::disk);
  EXPECT_EQ(run_reader(), 0);
  std::filesystem::remove_all(disk());
  std::filesystem::create_directories(disk());
  put("f", "behind");
  EXPECT_EQ(run_reader(), 0);
  std::filesystem::remove_all(disk());
  put("f", "again");
  EXPECT_EQ(run_reader(), 0);
}

// Simulates restoring the cache directory from a backup.
TEST_F(DiskRestarts, RolledBackDirectoryIsHarmless) {
  begin(Engine::disk);
  EXPECT_EQ(run_reader(), 0);
  std::filesystem::copy(disk(), root + "/backup", std::filesystem::copy_options::recursive);
  EXPECT_EQ(run_writer(with_cache()), 0);
  std::filesystem::remove_all(disk());
  std::filesystem::rename(root + "/backup", disk());
  EXPECT_EQ(run_warm_reader(), 0);
}

// The server returns with entries from before a write that it missed.
TEST_F(RedisRestarts, ProviderThatWasDownAtTheStartIsUsedLater) {
  EXPECT_EQ(run_reader(), 0);
  redis->cli({"SAVE"});
  redis->kill();
  Child child([&](Child&) {
    auto instance = open(with_cache());
    if (!instance || !write(*instance, "/f", "new").empty()) return 1;
    redis->start();
    const bool good = hits_eventually(*instance, "/h") && matches_backend(*instance) && close(*instance);
    redis->kill();  // this process started the server
    return good ? 0 : 2;
  });
  EXPECT_EQ(child.wait(), 0);
}

// Running a command must not take the cache from a running server.
TEST_F(RedisRestarts, ShortLivedProcessLeavesTheCacheInUse) {
  Child command([&](Child& self) {  // fork before any thread starts
    self.wait_for_parent();
    auto instance = open(with_cache());
    return instance && write(*instance, "/f", "new").empty() && matches_backend(*instance) && close(*instance) ? 0 : 1;
  });
  auto server = open(with_cache());
  ASSERT_TRUE(server);
  EXPECT_TRUE(matches_backend(*server));
  command.resume();
  EXPECT_EQ(command.wait(), 0);
  EXPECT_EQ(read(*server, "/f"), "new");
  EXPECT_TRUE(reuses_entry(*server, "/h"));
}

using Step = std::tuple<Engine, const char*>;
class Killed : public Restarts, public ::testing::WithParamInterface<Step> {
 protected:
  void SetUp() override {
    Restarts::SetUp();
    begin(std::get<Engine>(GetParam()));
  }
};

// After a clean shutdown, the next run is killed during its start, a mutation or its close. The third run must never
// read stale data.
TEST_P(Killed, NextRunIsNeverStale) {
  const char* const point = std::get<const char*>(GetParam());
  EXPECT_EQ(run_reader(), 0);
  Child victim([&](Child&) {
    PausePoints::set_handler(point, [] { (void)::kill(::getpid(), SIGKILL); });
    auto instance = open(with_cache());
    if (!instance) return 1;
    (void)matches_backend(*instance);
    (void)write(*instance, "/f", "new");
    (void)instance->cache()->commands().invalidate(*Path::parse("/g"));
    (void)matches_backend(*instance);
    (void)instance->cache()->commands().flush(Deadline::in_ms(10'000));
    (void)matches_backend(*instance);
    (void)write(*instance, "/g", "newer");
    (void)close(*instance);
    return 0;
  });
  EXPECT_EQ(victim.wait(), -SIGKILL) << point << " was not reached";
  EXPECT_EQ(run_reader(), 0);
  EXPECT_EQ(run_warm_reader(), 0);
}

class KilledWithoutTheCache : public Restarts, public ::testing::WithParamInterface<const char*> {};

TEST_P(KilledWithoutTheCache, NextRunIsNeverStale) {
  begin(Engine::disk);
  EXPECT_EQ(run_reader(), 0);
  Child victim([&](Child&) {
    PausePoints::set_handler(GetParam(), [] { (void)::kill(::getpid(), SIGKILL); });
    auto instance = open(without_cache());
    if (instance) (void)write(*instance, "/f", "new");
    return 0;
  });
  EXPECT_EQ(victim.wait(), -SIGKILL) << GetParam() << " was not reached";
  EXPECT_EQ(run_reader(), 0);
}

INSTANTIATE_TEST_SUITE_P(Everywhere, KilledWithoutTheCache,
                         ::testing::Values("mutation.before_backend", "mutation.after_backend"), [](const auto& info) {
                           std::string name = info.param;
                           std::ranges::replace(name, '.', '_');
                           return name;
                         });

std::string name_of_step(const ::testing::TestParamInfo<Step>& info) {
  std::string name = name_of(std::get<Engine>(info.param)) + "_" + std::get<const char*>(info.param);
  std::ranges::replace(name, '.', '_');
  return name;
}

INSTANTIATE_TEST_SUITE_P(
    Everywhere, Killed,
    ::testing::Combine(::testing::ValuesIn(kEngines),
                       ::testing::Values("close.prefetch_stopped", "fill.before_put", "localfs.before_rename",
                                         "mutation.marked", "mutation.before_backend", "mutation.after_backend",
                                         "mutation.before_commit", "mutation.committed", "mutation.before_publish")),
    name_of_step);
// The disk tier has steps of its own.
INSTANTIATE_TEST_SUITE_P(InTheDiskTier, Killed,
                         ::testing::Combine(::testing::Values(Engine::disk),
                                            ::testing::Values("disk.recover", "disk.tombstone", "disk.before_data",
                                                              "disk.before_datasync", "disk.before_meta",
                                                              "disk.before_rename", "disk.after_rename", "disk.close",
                                                              "disk.before_clean")),
                         name_of_step);

}  // namespace
}  // namespace ragfs
