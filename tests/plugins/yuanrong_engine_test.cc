// Tests of the provider with openYuanrong workers that are suspended, dead or unreachable.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "ragfs/runtime/setup/engine_configs.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/real_engine_checks.h"
#include "tests/plugins/yuanrong_worker.h"
#include "tests/redis/outage_run.h"

namespace ragfs::engine_test {
namespace {

class Yuanrong : public ::testing::Test {
 protected:
  void SetUp() override {
    if (const std::string why = missing_plugin("yuanrong"); !why.empty()) GTEST_SKIP() << why;
  }
  static std::shared_ptr<EngineProvider> open(engine::EngineConfig config) {
    return EngineProvider::create(std::move(config)).value();
  }
};
using CaseC07 = Yuanrong;
using CaseC08 = Yuanrong;
using CaseC11 = Yuanrong;
using CaseC13 = Yuanrong;

// These checks share a cluster, because it takes seven seconds to start.
TEST_F(Yuanrong, StoresWholeValuesLargeBatchesAndLongKeys_NOTSAN) {
  const YuanrongWorker worker;
  const engine::EngineConfig config = worker.config();
  expect_no_torn_reads(*open(config), *open(config));
  expect_large_batches(*open(worker.config()));
  expect_long_keys(worker.config());
}

TEST_F(Yuanrong, SuspendedWorkerCausesBoundedDelay_NOTSAN) {
  YuanrongWorker worker;
  expect_bounded_delay(open(worker.config()), [&] { worker.pause(); });
}

TEST_F(Yuanrong, DeadWorkerCausesBoundedDelay_FULL_NOTSAN) {
  YuanrongWorker worker;
  expect_bounded_delay(open(worker.config()), [&] { worker.kill(); });
}

TEST_F(Yuanrong, BypassesCacheUntilEngineStarts_NOTSAN) {
  YuanrongWorker worker;
  worker.kill();
  expect_late_connection("yuanrong",
                         fmt::format("yuanrong: {{port: {}, sdk_dir: '{}', connect_timeout_ms: 500}}", worker.port(),
                                     worker.section().sdk_dir),
                         [&] { worker.start(); });
}

TEST_F(Yuanrong, ConnectsWhenWorkerStarts_FULL_NOTSAN) {
  YuanrongWorker worker;
  worker.kill();
  engine::EngineConfig config = worker.config();
  config.start_wait_ms = 0;
  config.max_pause_ms = 200;
  const auto provider = open(std::move(config));
  EXPECT_FALSE(provider->get(CacheKey("file:a"), Deadline::in_ms(50)));
  worker.start();
  EXPECT_TRUE(eventually([&] { return provider->health(Deadline::in_ms(1'000)).has_value(); }));
  EXPECT_TRUE(provider->put(CacheKey("file:a"), {"", "v"}, {}, soon()));
}

TEST_F(Yuanrong, FindsWorkerByServiceDiscovery_NOTSAN) {
  const YuanrongWorker worker;
  YuanrongSection section = worker.section();
  section.port = 1;  // unused port
  section.etcd_address = worker.metadata_address();
  engine::EngineConfig config = yuanrong_engine(section, {}).value();
  config.start_wait_ms = 20'000;
  const auto provider = open(std::move(config));
  ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", "v"}, {}, soon()));
}

TEST_F(Yuanrong, RequiresCorrectSecretKey_NOTSAN) {
  const YuanrongWorker worker({.flags = {"--system_access_key=ragfs", "--system_secret_key=right-secret"}});
  const auto put_result = [&](const std::string& secret) {
    YuanrongSection section = worker.section();
    section.access_key = "ragfs";
    engine::EngineConfig config = yuanrong_engine(section, {.token = "", .secret_key = secret}).value();
    config.start_wait_ms = 20'000;
    const auto put = open(std::move(config))->put(CacheKey("file:a"), {"", "v"}, {}, soon());
    return put ? "stored" : put.error().message;
  };
  EXPECT_EQ(put_result("right-secret"), "stored");
  const std::string rejection = put_result("wrong-secret");
  EXPECT_NE(rejection.find("Not authorized"), std::string::npos) << rejection;
  EXPECT_EQ(rejection.find("wrong-secret"), std::string::npos) << "the message must not contain the secret";
}

// C07: the client always tried the same dead worker first.
TEST_F(CaseC07, UsesNextWorkerWhenFirstIsDead_NOTSAN) {
  YuanrongWorker first;
  const YuanrongWorker second;
  YuanrongSection section = first.section();
  section.other_workers = {second.address()};
  first.kill();
  engine::EngineConfig config = yuanrong_engine(section, {}).value();
  config.start_wait_ms = 20'000;
  const auto at_start = open(config);
  EXPECT_TRUE(at_start->put(CacheKey("file:a"), {"", "v"}, {}, soon()));

  first.start();
  const auto later = open(config);
  first.kill();
  EXPECT_TRUE(eventually([&] { return later->health(Deadline::in_ms(1'000)).has_value(); }));
  EXPECT_TRUE(later->put(CacheKey("file:b"), {"", "w"}, {}, soon()));
}

// C08: the client chose shared memory although it was inaccessible, and most gets timed out.
TEST_F(CaseC08, FallsBackToSocketWithoutSharedMemory_NOTSAN) {
  const YuanrongWorker worker;
  engine::EngineConfig config = worker.config();
  // Run the host in a mount namespace that hides the worker's socket directory.
  std::vector<std::string> command = {"unshare",          "-m", "sh", "-c", "mount -t tmpfs none \"$0\" && exec \"$@\"",
                                      worker.socket_dir()};
  command.insert(command.end(), config.command.begin(), config.command.end());
  config.command = command;
  const auto provider = open(config);
  for (const size_t size : {size_t{100}, size_t{100'000}, size_t{1} << 20}) {
    const std::string value(size, 'v');
    ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", value}, {}, soon()));
    EXPECT_TRUE(provider->get(CacheKey("file:a"), soon()).value().value().view() == value) << size;
  }
}

// C11: a failed transfer freed a buffer that its retry still used.
TEST_F(CaseC11, HostSurvivesWorkerCrashDuringLargeReads_NOTSAN) {
  YuanrongWorker worker;
  const auto provider = open(worker.config());
  const std::string value(4 << 20, 'v');
  for (int round = 0; round < redis_test::repeated(2, 3); ++round) {
    ASSERT_TRUE(eventually([&] { return provider->health(Deadline::in_ms(1'000)).has_value(); }));
    ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", value}, {}, soon()));
    std::atomic<int> values{0};
    std::jthread reading([&](const std::stop_token& stop) {
      while (!stop.stop_requested()) {
        const GetResult got = provider->get(CacheKey("file:a"), Deadline::in_ms(200));
        if (got && got->has_value()) {
          EXPECT_TRUE((*got)->view() == value);
          ++values;
        }
      }
    });
    ASSERT_TRUE(eventually([&] { return values > 0; }));
    worker.kill();
    worker.start();
  }
  EXPECT_EQ(metric(*provider, "host_exits_total"), 0) << "the host must not crash";
}

// C13: the client kept reading the old shared memory of a worker that had restarted.
TEST_F(CaseC13, NoStaleReadAfterQuickRestart_NOTSAN) {
  YuanrongWorker worker;
  const auto provider = open(worker.config());
  for (int round = 0; round < redis_test::repeated(2, 3); ++round) {
    const std::string value(700'000, static_cast<char>('a' + round));  // large enough to use shared memory
    // A worker of 0.10.1 that has just restarted can drop a value whose put it has confirmed, which is only a miss.
    ASSERT_TRUE(eventually([&] {
      if (!provider->put(CacheKey("file:a"), {"", value}, {}, soon())) return false;
      const GetResult got = provider->get(CacheKey("file:a"), soon());
      const bool is_hit = got && got->has_value();
      EXPECT_TRUE(!is_hit || (*got)->view() == value) << "the value is of an earlier round";
      return is_hit;
    }));
    worker.kill();
    worker.start();
    EXPECT_TRUE(eventually([&] {
      const GetResult got = provider->get(CacheKey("file:a"), soon());
      EXPECT_FALSE(got && got->has_value()) << "the value must be lost with the worker";
      return got.has_value();
    }));
  }
}

}  // namespace
}  // namespace ragfs::engine_test
