// Tests the circuit breaker with each kind of unreachable Redis server. No call may exceed its deadline, the breaker
// must open, and a probe must close it when Redis recovers.
#include <algorithm>
#include <memory>
#include <optional>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "tests/proxy/fault_proxy.h"
#include "tests/redis/redis_fixture.h"

namespace ragfs::redis_test {
namespace {

using Fault = FaultProxy::Fault;

constexpr int64_t kTimeoutMs = 50;

std::unique_ptr<GuardedProvider> guarded(RedisConfig config) {
  const GuardConfig guard{
      .operation_timeout_ms = kTimeoutMs, .window_ms = 3'600'000, .first_pause_ms = 20, .max_pause_ms = 100};
  return std::make_unique<GuardedProvider>(std::shared_ptr<CacheProvider>(provider_for(std::move(config))), guard);
}

// Returns the maximum latency of twenty failing gets, in milliseconds.
int64_t longest_get_ms(GuardedProvider& provider) {
  int64_t longest_ns = 0;
  for (int i = 0; i < 20; ++i) {
    const int64_t start_ns = Clock::system().monotonic_ns();
    EXPECT_FALSE(provider.get(key_of(1), Deadline::never()));
    longest_ns = std::max(longest_ns, Clock::system().monotonic_ns() - start_ns);
  }
  return longest_ns / 1'000'000;
}

// `stop_server` ends a connection attempt that still hangs.
void expect_breaker_opens(RedisConfig config, const std::function<void()>& stop_server = [] {}) {
  config.connect_timeout_ms = kLongConnectMs;
  const auto provider = guarded(std::move(config));
  EXPECT_LT(longest_get_ms(*provider), kLateMs);
  EXPECT_NE(provider->state(), BreakerState::closed);
  EXPECT_EQ(provider->counts().opened, 1U);
  EXPECT_GT(provider->counts().shed, 0U) << "an open breaker must reject calls";
  stop_server();
}

TEST(RedisBreaker, OpensWhenConnectHangs) {
  std::optional<BlackHole> hole(std::in_place);
  expect_breaker_opens(config_for("redis://127.0.0.1:" + std::to_string(hole->port())), [&] { hole.reset(); });
}

TEST(RedisBreaker, OpensWhenTheServerIsNotRedis) {
  const FixedResponseServer http("HTTP/1.1 400 Bad Request\r\n\r\n");
  expect_breaker_opens(config_for("redis://127.0.0.1:" + std::to_string(http.port())));
}

TEST(RedisBreaker, OpensWhenTheHostIsUnknown) { expect_breaker_opens(config_for("redis://no-such-host.invalid:6379")); }

TEST(RedisBreaker, OpensWhenTlsIsUsedOnAPlainPort) {
  RedisServer plain;
  expect_breaker_opens(config_for("rediss://127.0.0.1:" + std::to_string(plain.port())), [&] { plain.kill(); });
}

TEST(RedisBreaker, OpensWhenPlainTcpIsUsedOnATlsPort) {
  RedisServer::Options options;
  options.tls = true;
  const RedisServer tls(options);
  expect_breaker_opens(config_for("redis://127.0.0.1:" + std::to_string(tls.port())));
}

class RedisBreakerProxy : public ::testing::TestWithParam<Fault> {};

TEST_P(RedisBreakerProxy, OpensAndAProbeClosesIt) {
  const RedisServer server;
  FaultProxy proxy(server.port());
  const auto provider = guarded(config_for(proxy.endpoint(), kShortConnectMs));
  ASSERT_TRUE(eventually([&] { return provider->provider().health(soon()).has_value(); }));
  ASSERT_TRUE(put(provider->provider(), 1));
  EXPECT_TRUE(provider->provider().get(key_of(1), soon()));
  proxy.set(GetParam());

  for (int i = 0; i < 20; ++i) EXPECT_FALSE(provider->get(key_of(1), Deadline::never()));
  EXPECT_EQ(provider->counts().opened, 1U);
  EXPECT_GT(provider->counts().shed, 0U);
  proxy.set(Fault::none);
  EXPECT_TRUE(eventually([&] { return provider->get(key_of(1), Deadline::never()).has_value(); }));
  EXPECT_EQ(provider->state(), BreakerState::closed);
}

INSTANTIATE_TEST_SUITE_P(All, RedisBreakerProxy, ::testing::Values(Fault::silence, Fault::refuse));

}  // namespace
}  // namespace ragfs::redis_test
