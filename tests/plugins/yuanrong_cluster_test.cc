// Tests with a cluster of two openYuanrong workers: visibility of writes, and failover.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/runtime/setup/engine_configs.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/yuanrong_worker.h"
#include "tests/redis/outage_run.h"

namespace ragfs::engine_test {
namespace {

using engine::EngineProvider;

class YuanrongCluster : public ::testing::Test {
 protected:
  void SetUp() override {
    if (const std::string why = missing_plugin("yuanrong"); !why.empty()) GTEST_SKIP() << why;
    // By default, a dead worker's objects can be neither read nor replaced for a minute.
    const std::vector<std::string> flags = {"--node_timeout_s=3", "--node_dead_timeout_s=5"};
    first_ = std::make_unique<YuanrongWorker>(YuanrongWorker::Options{.flags = flags});
    second_ = std::make_unique<YuanrongWorker>(YuanrongWorker::Options{.cluster_of = first_.get(), .flags = flags});
  }
  // All providers of a test share one key prefix.
  static std::shared_ptr<EngineProvider> connect_to(const YuanrongWorker& worker) {
    engine::EngineConfig config = worker.config();
    config.key_prefix = "cluster";
    return EngineProvider::create(std::move(config)).value();
  }

  std::unique_ptr<YuanrongWorker> first_;  // also holds the cluster's metadata
  std::unique_ptr<YuanrongWorker> second_;
};

TEST_F(YuanrongCluster, ConfirmedWritesAreVisibleOnOtherWorker_NOTSAN) {
  const std::array<std::shared_ptr<EngineProvider>, 2> sides = {connect_to(*first_), connect_to(*second_)};
  const auto text = [](EngineProvider& side, const CacheKey& key) {
    const GetResult got = side.get(key, soon());
    return !got ? got.error().text() : got->has_value() ? (*got)->str() : "<miss>";
  };
  for (size_t i = 0; i < 60; ++i) {
    EngineProvider& writer = *sides[i % 2];
    EngineProvider& reader = *sides[(i + 1) % 2];
    const CacheKey key(fmt::format("file:{}", i % 4 / 2));
    const std::string value = fmt::format("{}:{}", i, std::string(i % 3 == 0 ? 600'000 : 400, 'v'));
    ASSERT_TRUE(writer.put(key, {"", value}, {}, soon()));
    ASSERT_TRUE(text(reader, key) == value) << "round " << i;
    if (i % 5 != 4) continue;
    ASSERT_TRUE(writer.erase(key, soon()));
    ASSERT_EQ(text(reader, key), "<miss>") << "round " << i;
  }
}

using YuanrongClusterCoherence = YuanrongCluster;

// The provider switches to the other worker, which holds some of the objects.
TEST_F(YuanrongClusterCoherence, FailsOverWhenWorkerIsKilled_FULL_NOTSAN) {
  YuanrongSection section = second_->section();
  section.other_workers = {first_->address()};
  engine::EngineConfig config = yuanrong_engine(section, {}).value();
  config.start_wait_ms = 20'000;
  const std::shared_ptr<CacheProvider> provider = EngineProvider::create(std::move(config)).value();
  redis_test::OutageRun outage{.provider = provider, .guard = redis_test::default_guard("yuanrong")};
  outage.inject_fault = [&](stress::Stack& stack) { redis_test::expect_recovery(stack, [&] { second_->kill(); }); };
  outage.run();
}

}  // namespace
}  // namespace ragfs::engine_test
