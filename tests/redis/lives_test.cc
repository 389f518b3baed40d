// Lives of the cache's process over a real server that stays: closed in order or killed, they leave there what the next
// one must not believe, and provider writes that land in it.
#include <fmt/core.h>

#include <cstdlib>

#include "tests/coherence/seed.h"
#include "tests/redis/redis_fixture.h"
#include "tools/stress/lasting_settings.h"
#include "tools/stress/runner.h"

namespace ragfs::redis_test {
namespace {

TEST(RedisLives, EveryAnswerIsWhatTheBackendHeld) {
  const RedisServer server;
  stress::StressSetting setting = *stress::find_setting("restarts");
  setting.name = "restarts-redis";
  setting.lasting->backend = stress::open_lasting_files;
  setting.lasting->provider = [&](const std::string&) -> Result<std::shared_ptr<CacheProvider>> {
    auto made = RedisProvider::create(config_for(server.unix_endpoint()));
    if (!made) return std::unexpected(std::move(made.error()));
    return std::shared_ptr<CacheProvider>(*std::move(made));
  };
  stress::StressConfig config;
  config.seed = stress::seed_of_run();
  config.operations = std::getenv("RAGFS_TEST_FULL") != nullptr ? 30'000 : 5'000;
  const auto report = stress::run_stress(setting, config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  EXPECT_GT(report->hits, report->operations / 20) << report->text();
  EXPECT_GT(report->lives.warm, 0U) << report->text();
  EXPECT_GT(report->lives.killed, 0U) << report->text();
  EXPECT_GT(report->lives.landed_from_before, 0U) << report->text();
  fmt::print("  {}\n", report->text());
}

}  // namespace
}  // namespace ragfs::redis_test
