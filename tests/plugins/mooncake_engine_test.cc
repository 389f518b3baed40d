// Tests of the provider with a Mooncake Store that is suspended, dead or misconfigured.
#include <gtest/gtest.h>

#include <algorithm>

#include "ragfs/runtime/setup/engine_configs.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/mooncake_cluster.h"
#include "tests/plugins/real_engine_checks.h"

namespace ragfs::engine_test {
namespace {

TEST(Mooncake, NeverReturnsTornValues) {
  const MooncakeCluster cluster;
  const engine::EngineConfig config = cluster.config();
  expect_no_torn_reads(*connected_provider(config), *connected_provider(config));
}

TEST(Mooncake, SuspendedMasterCausesBoundedDelay) {
  MooncakeCluster cluster;
  expect_bounded_delay(connected_provider(cluster.config()), [&] { cluster.pause(); });
}

TEST(Mooncake, DeadMasterCausesBoundedDelay) {
  MooncakeCluster cluster;
  expect_bounded_delay(connected_provider(cluster.config()), [&] { cluster.kill(); });
}

// B26: a batch of 6,722 keys outlasted its read leases, and the whole batch failed.
TEST(CaseB26, LargeBatchesAreSplit) {
  const MooncakeCluster cluster;
  expect_large_batches(*connected_provider(cluster.config()));
}

TEST(Mooncake, BypassesCacheUntilEngineStarts) {
  MooncakeCluster cluster;
  cluster.kill();
  expect_late_connection("mooncake", "mooncake: {python: '" + cluster.python() + "', global_segment_size: 64MiB}",
                         [&] { cluster.start(); });
}

// All other tests use peer-to-peer metadata. The master serves the HTTP variant.
TEST(Mooncake, SupportsHttpAndEtcdMetadata) {
  MooncakeCluster cluster;
  cluster.add_etcd();
  for (const std::string server : {"http://127.0.0.1:8080/metadata", "etcd://127.0.0.1:2379"}) {
    engine::EngineConfig config = cluster.config();
    config.options.push_back("metadata_server=" + server);  // overrides the earlier value
    const auto provider = connected_provider(std::move(config));
    const auto put = provider->put(CacheKey("file:a"), {"", server}, {}, Deadline::in_ms(20'000));
    ASSERT_TRUE(put) << server << ": " << put.error().text();
    EXPECT_EQ(provider->get(CacheKey("file:a"), Deadline::in_ms(20'000)).value().value().str(), server);
  }
}

TEST(Mooncake, AcceptsKeysOf255Characters) {
  const MooncakeCluster cluster;
  expect_long_keys(cluster.config());
}

TEST(Mooncake, ErasesExpiredKeysInBackground) {
  const MooncakeCluster cluster;
  const auto provider = connected_provider(cluster.config());
  const Deadline soon = Deadline::in_ms(20'000);
  ASSERT_TRUE(provider->put(CacheKey("file:short"), {"", "v"}, {.ttl_ms = 500}, soon));
  ASSERT_TRUE(provider->put(CacheKey("file:long"), {"", "v"}, {.ttl_ms = 600'000}, soon));
  EXPECT_TRUE(eventually([&] {
    const GetResult got = provider->get(CacheKey("file:short"), soon);
    return got && !got->has_value();
  }));
  EXPECT_TRUE(provider->get(CacheKey("file:long"), soon).value().has_value());
}

TEST(Mooncake, InvalidConfigurationFailsAtStart) {
  const MooncakeCluster cluster;
  const auto rejection = [&](const std::string& option) -> std::string {
    engine::EngineConfig config = cluster.config();
    config.options.push_back(option);  // overrides the earlier value
    const auto made = EngineProvider::create(config);
    if (made) return "no error";
    EXPECT_EQ(made.error().code, ErrorCode::config) << made.error().text();
    return made.error().message;
  };
  EXPECT_NE(rejection("colour=blue").find("option colour: unknown option"), std::string::npos);
  EXPECT_NE(rejection("protocol=rdma").find("there is no device"), std::string::npos);
  EXPECT_NE(rejection("protocol=ub").find("/sys/class/ubcore"), std::string::npos);
  EXPECT_NE(rejection("metadata_server=redis://127.0.0.1:6379").find("built without redis"), std::string::npos);
  EXPECT_NE(rejection("ssd_dir=/none").find("is not a directory"), std::string::npos);
  engine::EngineConfig config = cluster.config();
  *std::ranges::find(config.command, config.command.end()[-2]) = "/usr/bin/python3";
  const auto without = EngineProvider::create(config);
  ASSERT_FALSE(without);
  EXPECT_NE(without.error().message.find("pip install"), std::string::npos) << without.error().text();
}

}  // namespace
}  // namespace ragfs::engine_test
