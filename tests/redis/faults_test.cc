// Tests the Redis provider with network faults and TLS errors. A get must never return another key's value, and failed
// connections must be replaced.
#include <atomic>
#include <vector>

#include "tests/proxy/fault_proxy.h"
#include "tests/redis/outage_run.h"
#include "tests/redis/redis_fixture.h"

namespace ragfs::redis_test {
namespace {

using Fault = FaultProxy::Fault;

// A provider that reaches its server through a FaultProxy.
struct BehindProxy {
  explicit BehindProxy(int64_t pool_size, int64_t connect_timeout_ms = kLongConnectMs) {
    RedisConfig config = config_for(proxy.endpoint(), connect_timeout_ms);
    config.pool_size = pool_size;
    provider = provider_for(config);
  }
  const RedisServer server;
  FaultProxy proxy{server.port()};
  decltype(provider_for(RedisConfig())) provider;
};

struct Outcomes {
  std::atomic<int> correct{0};
  std::atomic<int> wrong{0};
  std::atomic<int> failed{0};
};

// Each thread makes `calls` gets and puts. Every key always has the same value, so each result can be checked.
void run_mixed_load(RedisProvider& provider, int threads, int calls, Outcomes& outcomes) {
  constexpr int kDeadlineMs = 40;
  std::vector<std::jthread> all;
  for (int t = 0; t < threads; ++t) {
    all.emplace_back([&, t] {
      for (int i = 0; i < calls; ++i) {
        const int k = (t * 13 + i) % 50;
        if (i % 7 == 0) {
          (void)put(provider, k, Deadline::in_ms(kDeadlineMs));
        } else {
          const auto got = provider.get(key_of(k), Deadline::in_ms(kDeadlineMs));
          if (!got) ++outcomes.failed;
          if (got && got->has_value()) ++(describe(got) == value_of(k) ? outcomes.correct : outcomes.wrong);
        }
      }
    });
  }
}

class RedisFaults : public ::testing::TestWithParam<Fault> {};

TEST_P(RedisFaults, NeverReturnsAnotherKeysValueAndRecovers) {
  BehindProxy setup(2, kShortConnectMs);
  FaultProxy& proxy = setup.proxy;
  const auto& provider = setup.provider;
  ASSERT_TRUE(eventually([&] { return provider->health(soon()).has_value(); }));
  for (int i = 0; i < 50; ++i) ASSERT_TRUE(put(*provider, i));
  const uint64_t before = proxy.accepted();
  proxy.set(GetParam(), 37, 60);
  Outcomes outcomes;
  EXPECT_TRUE(eventually([&] {
    run_mixed_load(*provider, 8, GetParam() == Fault::delay ? repeated(30, 150) : 150, outcomes);
    return proxy.accepted() > before && (outcomes.correct > 0 || GetParam() == Fault::delay);
  })) << "no connection was replaced, or no get succeeded";
  EXPECT_EQ(outcomes.wrong, 0);
  proxy.set(Fault::none);
  EXPECT_TRUE(eventually([&] { return describe(provider->get(key_of(1), soon())) == value_of(1); }));
}

INSTANTIATE_TEST_SUITE_P(All, RedisFaults, ::testing::Values(Fault::delay, Fault::drop, Fault::cut, Fault::reorder));

// The reply for key 1 arrives after its caller has timed out. The next get must not receive it.
TEST(CaseF01, LateReplyIsDiscarded) {
  BehindProxy setup(1);
  FaultProxy& proxy = setup.proxy;
  const auto& provider = setup.provider;
  ASSERT_TRUE(put(*provider, 1));
  ASSERT_TRUE(put(*provider, 2));
  proxy.set(Fault::hold);
  const auto late = provider->get(key_of(1), Deadline::in_ms(200));
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().code, ErrorCode::timeout);
  proxy.set(Fault::none);
  EXPECT_EQ(describe(provider->get(key_of(2), soon())), value_of(2));
  EXPECT_EQ(provider->stats().read(redis::Event::connections_lost), 1u);
}

// One reply is lost. Later requests must succeed on a new connection.
TEST(CaseF02, LostReplyDoesNotBlockLaterRequests) {
  BehindProxy setup(1);
  FaultProxy& proxy = setup.proxy;
  const auto& provider = setup.provider;
  for (int i = 0; i < 10; ++i) ASSERT_TRUE(put(*provider, i));
  proxy.set(Fault::silence);
  const auto never = provider->get(key_of(1), Deadline::in_ms(200));
  EXPECT_FALSE(never);
  proxy.set(Fault::none);
  std::atomic<int> wrong{0};
  {
    std::vector<std::jthread> threads;
    for (int t = 0; t < 20; ++t) {
      threads.emplace_back([&, t] {
        if (describe(provider->get(key_of(t % 10), soon())) != value_of(t % 10)) ++wrong;
      });
    }
  }
  EXPECT_EQ(wrong, 0);
}

// The server must receive exactly one SET, although the reply is lost.
TEST(RedisWriteFaults, PutIsNeverRetried) {
  const RedisServer server;
  FaultProxy proxy(server.port());
  const auto provider = provider_for(config_for(proxy.endpoint()));
  ASSERT_TRUE(put(*provider, 1));
  const auto calls_of_set = [&] {
    const std::string stats = server.cli({"INFO", "commandstats"});
    const size_t at = stats.find("cmdstat_set:calls=");
    return at == std::string::npos ? 0 : std::stoi(stats.substr(at + 18));
  };
  const int before = calls_of_set();
  proxy.set(Fault::cut, 1);
  const auto unknown = put(*provider, 2);
  ASSERT_FALSE(unknown);
  EXPECT_TRUE(outcome_unknown(unknown.error()));
  proxy.set(Fault::none);
  EXPECT_EQ(calls_of_set(), before + 1);
}

TEST(RedisUnreachable, CallsFailWithinTheDeadline) {
  std::vector<std::unique_ptr<RedisProvider>> providers;  // destroyed after the servers that they wait for
  const RedisServer server;
  FaultProxy proxy(server.port());
  const auto timed = [&](const std::string& endpoint) {
    const auto& provider = providers.emplace_back(provider_for(config_for(endpoint, kLongConnectMs)));
    const int64_t start_ns = Clock::system().monotonic_ns();
    const auto got = provider->get(key_of(1), Deadline::in_ms(100));
    EXPECT_FALSE(got) << endpoint;
    if (!got) {
      EXPECT_FALSE(got.error().message.empty());
    }
    return (Clock::system().monotonic_ns() - start_ns) / 1'000'000;
  };
  const BlackHole hole;
  EXPECT_LT(timed("redis://127.0.0.1:" + std::to_string(hole.port())), kLateMs);
  EXPECT_LT(timed("redis://no-such-host.invalid:6379"), kLateMs);
  proxy.set(Fault::silence);
  EXPECT_LT(timed(proxy.endpoint()), kLateMs);
  EXPECT_LT(timed(proxy.endpoint(true)), kLateMs);
  proxy.set(Fault::refuse);
  EXPECT_LT(timed(proxy.endpoint()), kLateMs);
}

RedisConfig tls_config(const RedisServer& server) {
  RedisConfig config = config_for(server.endpoint());
  config.tls.ca_file = server.dir() / "ca.crt";
  return config;
}

TEST(CaseF14, TlsMismatchIsReported) {
  const RedisServer plain;
  RedisServer::Options options;
  options.tls = true;
  const RedisServer tls(options);
  EXPECT_TRUE(put(*provider_for(tls_config(tls)), 1));

  RedisConfig config = tls_config(tls);
  config.connect_timeout_ms = kShortConnectMs;
  config.endpoints = {*Endpoint::parse("rediss://127.0.0.1:" + std::to_string(plain.port()))};
  const auto tls_to_plain = put(*provider_for(config), 1);
  ASSERT_FALSE(tls_to_plain);
  EXPECT_NE(tls_to_plain.error().message.find("TLS handshake"), std::string::npos) << tls_to_plain.error().message;

  config.endpoints = {*Endpoint::parse("redis://127.0.0.1:" + std::to_string(tls.port()))};
  EXPECT_FALSE(put(*provider_for(config), 1));
}

TEST(CaseF14, InvalidCertificateIsRejected) {
  RedisServer::Options options;
  options.tls = true;
  const RedisServer server(options);
  RedisConfig config = tls_config(server);
  config.tls.ca_file.clear();  // the system does not trust the test CA
  const auto unknown = put(*provider_for(config), 1);
  ASSERT_FALSE(unknown);
  EXPECT_NE(unknown.error().message.find("certificate was rejected"), std::string::npos) << unknown.error().message;
  config.tls.skip_verify = true;
  EXPECT_TRUE(put(*provider_for(config), 1));
  config = tls_config(server);
  config.tls.server_name = "example.org";
  const auto other_name = put(*provider_for(config), 1);
  ASSERT_FALSE(other_name);
  EXPECT_NE(other_name.error().message.find("certificate was rejected"), std::string::npos)
      << other_name.error().message;
  config.tls.ca_file = server.dir() / "none.crt";
  const auto no_file = RedisProvider::create(config);
  ASSERT_FALSE(no_file);
  EXPECT_NE(no_file.error().message.find("tls_ca_file"), std::string::npos);
}

}  // namespace
}  // namespace ragfs::redis_test
