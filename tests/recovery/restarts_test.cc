// Restarts (docs/design.md, section 3.6) of real processes over Redis and the disk tier, including SIGKILL at each
// step.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <optional>
#include <tuple>

#include "ragfs/base/pause_point.h"
#include "tests/recovery/instance_fixture.h"
#include "tests/redis/redis_server.h"

namespace ragfs {
namespace {

// The providers whose entries survive a restart.
constexpr std::array kEngines{Engine::redis, Engine::disk};
std::string name_of(Engine engine) { return engine == Engine::redis ? "redis" : "disk"; }

class Restarts : public InstanceFixture {
 protected:
  void begin(Engine engine) {
    engine_ = engine;
    if (engine == Engine::redis) redis.emplace();
    if (engine == Engine::disk) std::filesystem::create_directories(root + "/disk");
  }
  // Entries of the previous run are served without a version check, which would hide epoch bugs.
  Config trusting() const { return configured("trust"); }
  Config verifying() const { return configured("verify"); }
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
    bool right = true;
    for (const std::string name : {"f", "g"}) right = right && read(instance, "/" + name) == backend_content(name);
    const auto listed = instance.fs().read_dir(Context(), PathView());
    return right && listed && listed->size() == 2;
  }

  std::optional<redis_test::RedisServer> redis;

 private:
  Config configured(const std::string& warm) const {
    const std::string of_redis =
        redis ? fmt::format("      provider: redis\n      redis: {{endpoints: ['{}']}}\n", redis->unix_endpoint())
              : std::string();
    const std::string of_disk = fmt::format(
        "      embedded: {{dram_bytes: 16MiB, disk: {{directories: ['{}/disk'], capacity_bytes: 256MiB, bucket_bytes: "
        "8MiB, min_free_bytes: 0}}}}\n",
        root);
    return config((engine_ == Engine::redis ? of_redis : of_disk) + "      operation_timeout_ms: 2000\n",
                  ", warm: " + warm);
  }
  Engine engine_ = Engine::redis;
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

TEST_P(RestartsOf, HitRateSurvivesACleanShutdown) {
  constexpr int kFiles = 200;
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
      return read_all(instance) && instance.cache_report().warm && instance.cache_report().hits >= kFiles * 95 / 100;
    };
    EXPECT_EQ(run(config, is_warm), 0);
  }
}

TEST_P(RestartsOf, EditBetweenRunsIsDetected) {
  EXPECT_EQ(run(verifying(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  put("f", "new");  // same size, and an old modification time
  EXPECT_EQ(
      run(verifying(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_P(RestartsOf, UncachedWriteEndsTheEpoch) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(run(without_cache(), [&](Instance& instance) { return write(instance, "/f", "new").empty(); }), 0);
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return !instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_P(RestartsOf, UncachedReadKeepsTheEpoch) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(run(without_cache(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_P(RestartsOf, CopiedStateDirectoryCausesAColdStart) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  std::filesystem::copy(root + "/state", root + "/copy", std::filesystem::copy_options::recursive);
  // This updates the original record. The pointer still matches the copy.
  EXPECT_EQ(run(without_cache(), [&](Instance& instance) { return write(instance, "/f", "new").empty(); }), 0);
  state = "./copy";
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return !instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_P(RestartsOf, NewEpochInvalidatesEntriesOfEarlierRuns) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  put("f", "from the backup");
  const auto new_epoch = [&](Instance& instance) {
    return instance.new_epoch(Deadline::in_ms(10'000)).has_value() && matches_backend(instance);
  };
  EXPECT_EQ(run(trusting(), new_epoch), 0);
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

TEST_P(RestartsOf, VerifyInvalidatesExternallyChangedFiles) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  put("f", "behind");
  const auto verify = [&](Instance& instance) {
    const auto report = instance.verify_cache(Context(), PathView());
    if (!report || report->mismatches == 0 || report->objects < 2) return false;
    const auto again = instance.verify_cache(Context(), PathView());
    return again && again->mismatches == 0 && matches_backend(instance);
  };
  EXPECT_EQ(run(trusting(), verify), 0);
}

TEST_F(RedisRestarts, StartWithoutTheProviderActivatesLaterWithANewEpoch) {
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  redis->kill();
  const auto activates = [&](Instance& instance) {
    if (instance.cache_report().availability != "bypassed" || !write(instance, "/f", "new").empty()) return false;
    redis->start();
    return instance.rejoin_cache(Deadline::in_ms(20'000)).has_value() && matches_backend(instance) &&
           hits(instance, "/f");
  };
  Child child([&](Child&) {
    auto instance = open(trusting());
    const bool good = instance && activates(*instance) && close(*instance);
    redis->kill();  // this process started the server
    return good ? 0 : 1;
  });
  EXPECT_EQ(child.wait(), 0);
}

// Running a command must not deactivate the cache of a running server.
TEST_F(RedisRestarts, SecondProcessDoesNotOverwriteThePointer) {
  Child second([&](Child& self) {  // fork before any thread starts
    self.wait_for_parent();
    auto instance = open(trusting());
    const bool refused = instance && !write(*instance, "/f", "behind its back").empty();
    return refused && matches_backend(*instance) && close(*instance) ? 0 : 1;
  });
  auto first = open(trusting());
  ASSERT_TRUE(first);
  EXPECT_TRUE(matches_backend(*first));
  const std::string pointer = redis->cli({"GET", "ragfs-cache:epoch:openviking"});
  EXPECT_GT(pointer.size(), 8U);
  second.resume();
  EXPECT_EQ(second.wait(), 0);
  EXPECT_EQ(redis->cli({"GET", "ragfs-cache:epoch:openviking"}), pointer);
  EXPECT_TRUE(hits(*first, "/f"));
}

TEST_F(RedisRestarts, AnotherWriterDeactivatesTheCacheUntilRejoin) {
  // Simulates another host: different locks, same namespace. Fork before any thread starts.
  Child elsewhere([&](Child& self) {
    self.wait_for_parent();
    Config config = trusting();
    config.cache.state_dir = root + "/elsewhere";
    config.mounts[0].local_dir = root + "/other-host";  // avoids this host's locks
    std::filesystem::create_directory(config.mounts[0].local_dir);
    auto other = open(config);
    put("f", "by the other");
    return other && close(*other) ? 0 : 1;
  });
  auto instance = open(trusting());
  ASSERT_TRUE(instance);
  EXPECT_TRUE(matches_backend(*instance));
  elsewhere.resume();
  EXPECT_EQ(elsewhere.wait(), 0);
  const Deadline until = Deadline::in_ms(30'000);  // the pointer is checked every five seconds
  while (instance->cache_report().availability != "superseded" && !until.expired()) {
    (void)::poll(nullptr, 0, 50);
  }
  EXPECT_EQ(instance->cache_report().availability, "superseded");
  EXPECT_EQ(read(*instance, "/f"), "by the other");
  EXPECT_FALSE(hits(*instance, "/f"));
  EXPECT_TRUE(instance->rejoin_cache(Deadline::in_ms(10'000)));
  EXPECT_TRUE(matches_backend(*instance));
  EXPECT_TRUE(hits(*instance, "/f"));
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
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  Child victim([&](Child&) {
    PausePoints::set_handler(point, [] { (void)::kill(::getpid(), SIGKILL); });
    auto instance = open(trusting());
    if (!instance) return 1;
    (void)matches_backend(*instance);
    (void)write(*instance, "/f", "new");
    (void)instance->invalidate(*Path::parse("/g"));
    (void)matches_backend(*instance);
    (void)instance->new_epoch(Deadline::in_ms(10'000));
    (void)matches_backend(*instance);
    (void)write(*instance, "/g", "newer");
    (void)close(*instance);
    return 0;
  });
  EXPECT_EQ(victim.wait(), -SIGKILL) << point << " was not reached";
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  EXPECT_EQ(
      run(trusting(), [&](Instance& instance) { return instance.cache_report().warm && matches_backend(instance); }),
      0);
}

// A run without the cache must update the last-writer record before its first mutation.
class KilledWithoutTheCache : public Restarts, public ::testing::WithParamInterface<const char*> {};

TEST_P(KilledWithoutTheCache, NextRunIsNeverStale) {
  begin(Engine::disk);
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
  Child victim([&](Child&) {
    PausePoints::set_handler(GetParam(), [] { (void)::kill(::getpid(), SIGKILL); });
    auto instance = open(without_cache());
    if (instance) (void)write(*instance, "/f", "new");
    return 0;
  });
  EXPECT_EQ(victim.wait(), -SIGKILL) << GetParam() << " was not reached";
  EXPECT_EQ(run(trusting(), [&](Instance& instance) { return matches_backend(instance); }), 0);
}

INSTANTIATE_TEST_SUITE_P(Everywhere, KilledWithoutTheCache,
                         ::testing::Values("identity_lock.written", "recovery.before_admission",
                                           "last_writer.before_sync", "last_writer.before_rename",
                                           "last_writer.written", "mutation.before_backend", "mutation.after_backend"),
                         [](const auto& info) {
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
                       ::testing::Values("identity_lock.opened", "identity_lock.written", "recovery.before_begin_epoch",
                                         "recovery.after_begin_epoch", "epoch.before_reset",
                                         "mutation.before_fill_check", "close.prefetch_stopped", "recovery.marker_read",
                                         "last_writer.before_sync", "last_writer.before_rename", "last_writer.written",
                                         "recovery.before_pointer", "recovery.after_pointer", "fill.before_put",
                                         "localfs.before_rename", "mutation.marked", "mutation.before_backend",
                                         "mutation.after_backend", "mutation.before_commit", "mutation.clock_advanced",
                                         "mutation.committed", "mutation.before_publish", "close.stopped",
                                         "close.drained", "close.before_marker", "close.after_marker")),
    name_of_step);
// The disk tier has shutdown steps of its own.
INSTANTIATE_TEST_SUITE_P(AtTheEndOfTheDisk, Killed,
                         ::testing::Combine(::testing::Values(Engine::disk),
                                            ::testing::Values("disk.before_data", "disk.before_datasync",
                                                              "disk.before_meta", "disk.before_rename",
                                                              "disk.after_rename", "disk.close", "disk.before_clean")),
                         name_of_step);

}  // namespace
}  // namespace ragfs
