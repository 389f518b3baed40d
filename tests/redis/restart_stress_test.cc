// Restarts the writing process many times over one Redis server, by clean shutdown or SIGKILL. No read may be stale.
#include <fmt/core.h>

#include <cstdlib>

#include "tests/redis/redis_fixture.h"
#include "tests/support/seed.h"
#include "tools/stress/restart_settings.h"
#include "tools/stress/runner.h"

namespace ragfs::redis_test {
namespace {

TEST(RedisRestartStress, ReadsAreNeverStale_SEEDED) {
  const RedisServer server;
  stress::StressSetting setting = *stress::find_setting("restarts");
  setting.name = "restarts-redis";
  setting.persistent->backend = stress::open_persistent_files;
  setting.persistent->provider = [&](const std::string&) -> Result<std::shared_ptr<CacheProvider>> {
    auto created = RedisProvider::create(config_for(server.unix_endpoint()));
    if (!created) return std::unexpected(std::move(created.error()));
    return std::shared_ptr<CacheProvider>(*std::move(created));
  };
  stress::StressConfig config;
  config.seed = seed_of_run();
  config.operations = std::getenv("RAGFS_TEST_FULL") != nullptr ? 30'000 : 5'000;
  const auto report = stress::run_stress(setting, config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  EXPECT_GT(report->hits, report->operations / 20) << report->text();
  EXPECT_GT(report->restarts.killed, 0U) << report->text();
  EXPECT_GT(report->restarts.delayed_across_restarts, 0U) << report->text();
  fmt::print("  {}\n", report->text());
}

}  // namespace
}  // namespace ragfs::redis_test
