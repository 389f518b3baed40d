// Tests primary discovery and failover with Redis Sentinel.
#include "tests/redis/redis_fixture.h"
#include "tests/redis/redis_groups.h"

namespace ragfs::redis_test {
namespace {

RedisConfig config_of(const SentinelGroup& group) {
  RedisConfig config = config_for(group.endpoints()[0], kShortConnectMs);
  config.mode = redis::Mode::sentinel;
  config.master_name = SentinelGroup::kName;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(endpoint));
  return config;
}

TEST(RedisSentinel, FindsThePrimaryAndReportsAnUnknownName_INTEGRATION) {
  const SentinelGroup group;
  RedisConfig config = config_of(group);
  const auto provider = provider_for(config);
  ASSERT_TRUE(put(*provider, 1));
  EXPECT_EQ(describe(provider->get(key_of(1), soon())), value_of(1));
  config.master_name = "nobody";
  const auto unknown = provider_for(config)->get(key_of(1), soon());
  ASSERT_FALSE(unknown);
  EXPECT_NE(unknown.error().message.find("does not know redis.master_name \"nobody\""), std::string::npos)
      << unknown.error().message;
}

// The promoted replica may have missed the last delete, so the deleted key can reappear.
TEST(CaseF13, FailoverToALaggingReplicaChangesTheIdentity_INTEGRATION) {
  SentinelGroup group;
  const auto provider = provider_for(config_of(group));
  ASSERT_TRUE(put(*provider, 1));
  ASSERT_TRUE(group.replica().wait_for({"EXISTS", "t:" + std::string(key_of(1).text())}, "1"));
  const uint64_t before = provider->stats().read(redis::Event::identity_changes);
  group.replica().cli({"DEBUG", "SLEEP", "0"});
  group.replica().pause();  // replication is blocked
  ASSERT_TRUE(provider->erase(key_of(1), soon()));
  group.primary().pause();
  group.replica().resume();
  group.enable_failover();
  EXPECT_TRUE(eventually([&] { return provider->get(key_of(1), Deadline::in_ms(200)).has_value(); }));
  EXPECT_NE(provider->stats().read(redis::Event::identity_changes), before);
  EXPECT_EQ(group.primary_port(), std::to_string(group.replica().port()));
}

// In a manual failover, the old primary stays up and becomes a replica.
TEST(RedisSentinel, SwitchesAwayFromADemotedPrimary_INTEGRATION) {
  SentinelGroup group;
  const auto provider = provider_for(config_of(group));
  ASSERT_TRUE(put(*provider, 1));
  const uint64_t before = provider->stats().read(redis::Event::identity_changes);
  ASSERT_EQ(group.sentinel(0).cli({"SENTINEL", "FAILOVER", SentinelGroup::kName}), "OK");
  ASSERT_TRUE(group.primary().wait_for({"ROLE"}, "slave"));
  EXPECT_TRUE(eventually([&] { return put(*provider, 2, Deadline::in_ms(500)).has_value(); }));
  EXPECT_EQ(group.replica().cli({"EXISTS", "t:" + std::string(key_of(2).text())}), "1");
  EXPECT_NE(provider->stats().read(redis::Event::identity_changes), before);
}

TEST(CaseF04, RecoversWhenThePrimaryIsKilledAndRestarted_INTEGRATION) {
  SentinelGroup group;
  const auto provider = provider_for(config_of(group));
  ASSERT_TRUE(put(*provider, 1));
  group.primary().kill();
  group.enable_failover();
  EXPECT_TRUE(eventually([&] { return put(*provider, 2, Deadline::in_ms(200)).has_value(); }));
  EXPECT_EQ(group.primary_port(), std::to_string(group.replica().port()));
  group.primary().start();
  EXPECT_TRUE(group.has_one_primary()) << group.describe_state();
  EXPECT_TRUE(eventually([&] { return put(*provider, 3, Deadline::in_ms(500)).has_value(); }))
      << group.describe_state();
}

}  // namespace
}  // namespace ragfs::redis_test
