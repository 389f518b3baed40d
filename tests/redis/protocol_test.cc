// Tests the provider's use of the protocol: login, pipelining, batch limits, WAIT, metrics and retries.
#include <algorithm>
#include <atomic>
#include <filesystem>
#include <future>
#include <iterator>
#include <vector>

#include "tests/proxy/fault_proxy.h"
#include "tests/redis/redis_fixture.h"

namespace ragfs::redis_test {
namespace {

using Fault = FaultProxy::Fault;

// Returns the number after `name` in INFO output, or 0 if `name` is absent.
uint64_t info_number(const std::string& info, const std::string& name) {
  const size_t at = info.find(name);
  return at == std::string::npos ? 0 : std::stoull(info.substr(at + name.size()));
}

uint64_t calls_of(const RedisServer& server, const std::string& command) {
  return info_number(server.cli({"INFO", "commandstats"}), "cmdstat_" + command + ":calls=");
}

// Counts write pipelines by their final PING. The server's start-up check, the login and MemoryGuard send one each.
uint64_t pipelines_of(const RedisServer& server) { return calls_of(server, "ping") - 3; }

void expect_basic_commands_work(const RedisServer& server, redis::Credentials credentials = {}) {
  RedisConfig config = config_for(server.endpoint());
  config.credentials = std::move(credentials);
  const auto provider = provider_for(config);
  ASSERT_TRUE(put(*provider, 1));
  EXPECT_EQ(describe(provider->get(key_of(1), soon())), value_of(1));
  const std::vector<CacheKey> keys = {key_of(1), key_of(2)};
  const auto got = provider->get_many(keys, soon());
  EXPECT_EQ(describe(got[0]), value_of(1));
  EXPECT_EQ(describe(got[1]), "(absent)");
  EXPECT_TRUE(provider->erase(key_of(1), soon()));
}

TEST(RedisProtocol, WorksWithRedis) { expect_basic_commands_work(RedisServer()); }

TEST(RedisProtocol, WorksWithoutTheHelloCommand) {
  RedisServer::Options options;
  options.arguments = {"--rename-command", "HELLO", ""};
  expect_basic_commands_work(RedisServer(options));
}

TEST(RedisProtocol, AuthenticatesWithoutTheHelloCommand) {
  RedisServer::Options options;
  options.arguments = {"--rename-command", "HELLO", "", "--requirepass", "right"};
  expect_basic_commands_work(RedisServer(options), {"", "right"});
}

TEST(RedisProtocol, AcceptsAPasswordThatTheServerDoesNotNeed) {
  expect_basic_commands_work(RedisServer(), {"", "unused"});
}

TEST(RedisProtocol, WorksWithValkey_INTEGRATION) {
  RedisServer::Options options;
  options.program = valkey_server();
  expect_basic_commands_work(RedisServer(options));
}

TEST(RedisPipeline, SingleCallerNeedsOneRoundTripPerCall) {
  const RedisServer server;
  const auto provider = provider_for(config_for(server.endpoint()));
  ASSERT_TRUE(put(*provider, 1));
  constexpr uint64_t kCalls = 200;
  const uint64_t before = info_number(server.cli({"INFO", "stats"}), "total_reads_processed:");
  for (uint64_t i = 0; i < kCalls; ++i) ASSERT_TRUE(provider->get(key_of(1), soon()));
  const uint64_t reads = info_number(server.cli({"INFO", "stats"}), "total_reads_processed:") - before;
  EXPECT_GE(reads, kCalls);
  EXPECT_LT(reads, kCalls + 20) << "each call needs one read on the server; the margin is for redis-cli";
}

TEST(RedisPipeline, ConcurrentCallsAreCoalesced) {
  const RedisServer server;
  RedisConfig config = config_for(server.endpoint());
  config.pool_size = 1;
  const auto provider = provider_for(config);
  ASSERT_TRUE(put(*provider, 1));
  constexpr uint64_t kThreads = 32;
  constexpr uint64_t kCalls = 300;
  const uint64_t before = info_number(server.cli({"INFO", "stats"}), "total_reads_processed:");
  {
    std::vector<std::jthread> threads;
    for (uint64_t t = 0; t < kThreads; ++t) {
      threads.emplace_back([&] {
        for (uint64_t i = 0; i < kCalls; ++i) EXPECT_EQ(describe(provider->get(key_of(1), soon())), value_of(1));
      });
    }
  }
  const uint64_t reads = info_number(server.cli({"INFO", "stats"}), "total_reads_processed:") - before;
  EXPECT_EQ(provider->stats().read(redis::Event::connects), 1U);
  EXPECT_LT(reads, kThreads * kCalls * 3 / 4) << "for " << kThreads * kCalls << " calls";
}

TEST(RedisPipeline, HasNoBackgroundThread) {
  const auto threads = [] {
    using Entries = std::filesystem::directory_iterator;
    return std::distance(Entries("/proc/self/task"), Entries());
  };
  const RedisServer server;
  // ThreadSanitizer starts a thread of its own together with the program's first one.
  std::jthread first;
  std::promise<void> end_of_test;  // its destructor wakes the thread
  first = std::jthread([ended = end_of_test.get_future()] { ended.wait(); });
  const auto before = threads();
  const auto provider = provider_for(config_for(server.endpoint()));
  ASSERT_TRUE(put(*provider, 1));
  EXPECT_TRUE(eventually([&] { return threads() == before; })) << "the connection thread must exit";
  EXPECT_TRUE(provider->get(key_of(1), soon()));
  EXPECT_EQ(threads(), before);
}

TEST(RedisBatches, RespectMaxBatchKeys) {
  const RedisServer server;
  RedisConfig config = config_for(server.endpoint());
  config.max_batch_keys = 7;
  config.verify_interval_ms = 600'000;  // an identity check would add to the counted commands
  const auto provider = provider_for(config);
  std::vector<CacheKey> keys;
  std::vector<PutItem> items;
  for (int i = 0; i < 100; ++i) keys.push_back(key_of(i));
  for (const CacheKey& key : keys) items.push_back({key, {"", "v"}, {}});
  constexpr uint64_t kBatches = 15;  // 100 keys in batches of 7
  for (const auto& stored : provider->put_many(items, soon())) ASSERT_TRUE(stored);
  EXPECT_EQ(pipelines_of(server), kBatches);
  for (const auto& got : provider->get_many(keys, soon())) EXPECT_EQ(describe(got), "v");
  EXPECT_EQ(calls_of(server, "mget"), kBatches);
  for (const auto& erased : provider->erase_many(keys, soon())) ASSERT_TRUE(erased);
  EXPECT_EQ(pipelines_of(server), 2 * kBatches);
  EXPECT_EQ(calls_of(server, "del"), 100U);
}

TEST(RedisBatches, RespectMaxBatchBytes) {
  const RedisServer server;
  RedisConfig config = config_for(server.endpoint());
  config.max_batch_bytes = 1'024;
  config.verify_interval_ms = 600'000;  // an identity check would add to the counted commands
  const auto provider = provider_for(config);
  std::vector<CacheKey> keys;
  std::vector<PutItem> items;
  for (int i = 0; i < 100; ++i) keys.push_back(CacheKey("file:n:a:" + std::string(100, 'k') + std::to_string(i)));
  const std::string value(1'000, 'v');
  for (const CacheKey& key : keys) items.push_back({key, {"", value}, {}});
  for (const auto& stored : provider->put_many(items, soon())) ASSERT_TRUE(stored);
  EXPECT_EQ(pipelines_of(server), 100U) << "each item exceeds the limit on its own";
  for (const auto& got : provider->get_many(keys, soon())) EXPECT_EQ(describe(got), value);
  EXPECT_GE(calls_of(server, "mget"), 10U) << "120-byte keys in batches of 1024 bytes";
  EXPECT_LE(calls_of(server, "mget"), 13U);
  for (const auto& erased : provider->erase_many(keys, soon())) ASSERT_TRUE(erased);
  EXPECT_GE(pipelines_of(server), 110U);
}

// The server has no replica, so it executes the write but WAIT cannot confirm it.
TEST(RedisWait, WriteFailsWithTooFewReplicas) {
  const RedisServer server;
  RedisConfig config = config_for(server.endpoint());
  config.wait_replicas = 1;
  const auto provider = provider_for(config);
  const auto unconfirmed = put(*provider, 1);
  ASSERT_FALSE(unconfirmed);
  EXPECT_TRUE(outcome_unknown(unconfirmed.error()));
  EXPECT_NE(unconfirmed.error().message.find("0 of 1 replicas"), std::string::npos) << unconfirmed.error().message;
}

TEST(RedisWait, AWriteIsConfirmedWhenItIsInTheAppendOnlyFile_INTEGRATION) {
  RedisServer::Options options;
  options.program = valkey_server();
  options.arguments = {"--appendonly", "yes", "--appendfsync", "always"};
  const RedisServer server(options);
  RedisConfig config = config_for(server.endpoint());
  config.wait_aof = true;
  config.wait_timeout_ms = 5'000;
  const auto provider = provider_for(config);
  ASSERT_TRUE(put(*provider, 1));
  EXPECT_TRUE(provider->erase(key_of(1), soon()));
  EXPECT_EQ(calls_of(server, "waitaof"), 2U);

  config.wait_replicas = 1;
  config.wait_timeout_ms = 1'000;
  const auto unconfirmed = put(*provider_for(config), 2);
  ASSERT_FALSE(unconfirmed);
  EXPECT_NE(unconfirmed.error().message.find("0 of 1 replicas"), std::string::npos) << unconfirmed.error().message;
  server.cli({"CONFIG", "SET", "appendonly", "no"});
  config.wait_replicas = 0;
  const auto no_file = put(*provider_for(config), 3);
  ASSERT_FALSE(no_file);
  EXPECT_NE(no_file.error().message.find("appendonly"), std::string::npos) << no_file.error().message;
}

double metric(const RedisProvider& provider, std::string_view name, std::string_view op = "") {
  const std::vector<ProviderMetric> metrics = provider.metrics();
  const auto found = std::ranges::find_if(metrics, [&](const ProviderMetric& at) {
    return at.name == name && (op.empty() || at.labels.at(0).second == op);
  });
  return found == metrics.end() ? -1 : found->value;
}

TEST(RedisMetrics, CountEachCommand) {
  const RedisServer server;
  const auto provider = provider_for(config_for(server.endpoint()));
  ASSERT_TRUE(put(*provider, 1));
  (void)provider->get(key_of(1), soon());
  (void)provider->get(key_of(2), soon());
  ASSERT_TRUE(provider->erase(key_of(1), soon()));
  EXPECT_EQ(metric(*provider, "calls_total", "get"), 2);
  EXPECT_EQ(metric(*provider, "calls_total", "put"), 1);
  EXPECT_EQ(metric(*provider, "calls_total", "erase"), 1);
  EXPECT_EQ(metric(*provider, "call_timeouts_total", "get"), 0);
  EXPECT_GT(metric(*provider, "call_ns_total", "get"), 0);
  EXPECT_EQ(metric(*provider, "connections"), 1);
  EXPECT_EQ(metric(*provider, "pool_waits_total"), 1) << "the first call waited for the connection";
  EXPECT_GT(metric(*provider, "pool_wait_ns_total"), 0);
}

TEST(RedisMetrics, CountTimeoutsAndReconnects) {
  const RedisServer server;
  FaultProxy proxy(server.port());
  const auto provider = provider_for(config_for(proxy.endpoint()));
  ASSERT_TRUE(put(*provider, 1));
  proxy.set(Fault::silence);
  EXPECT_FALSE(provider->get(key_of(1), Deadline::in_ms(300)));
  proxy.set(Fault::none);
  EXPECT_TRUE(eventually([&] { return provider->get(key_of(1), soon()).has_value(); }));
  EXPECT_EQ(metric(*provider, "call_timeouts_total", "get"), 1);
  EXPECT_GE(metric(*provider, "call_failures_total", "get"), 1);
  EXPECT_EQ(metric(*provider, "connections_lost_total"), 1);
  EXPECT_EQ(metric(*provider, "connects_total"), 2);
}

TEST(RedisMetrics, ReportServerEvictionsAndExpirations) {
  RedisServer::Options options;
  options.arguments = {"--maxmemory", "3mb", "--maxmemory-policy", "allkeys-lru"};
  const RedisServer server(options);
  RedisConfig config = config_for(server.endpoint());
  config.verify_interval_ms = 1;
  const auto provider = provider_for(config);
  ASSERT_TRUE(provider->put(key_of(0), {"", "v"}, {.ttl_ms = 1}, soon()));
  EXPECT_TRUE(eventually([&] {
    EXPECT_EQ(describe(provider->get(key_of(0), soon())).find("error"), std::string::npos);
    return metric(*provider, "server_expired_keys") == 1;
  }));
  const std::string value(100'000, 'v');
  for (int i = 1; i < 60; ++i) ASSERT_TRUE(provider->put(key_of(i), {"", value}, {}, soon()));
  EXPECT_TRUE(eventually([&] {
    (void)provider->get(key_of(1), soon());
    return metric(*provider, "server_evicted_keys") > 0;
  }));
}

class RedisTimedOutWrites : public ::testing::TestWithParam<Fault> {};

// The first attempt may still be executed, so the put must not be resent on another connection.
TEST_P(RedisTimedOutWrites, AreNeverRetried) {
  const RedisServer server;
  FaultProxy proxy(server.port());
  RedisConfig config = config_for(proxy.endpoint());
  config.pool_size = 4;
  const auto provider = provider_for(config);
  ASSERT_TRUE(put(*provider, 1));
  const uint64_t before = calls_of(server, "set");
  proxy.set(GetParam());
  const auto unknown = put(*provider, 2, Deadline::in_ms(300));
  ASSERT_FALSE(unknown);
  EXPECT_TRUE(outcome_unknown(unknown.error()));
  EXPECT_TRUE(eventually([&] { return calls_of(server, "set") > before; }));
  proxy.set(Fault::none);
  EXPECT_TRUE(eventually([&] { return provider->get(key_of(1), soon()).has_value(); }));
  EXPECT_EQ(calls_of(server, "set"), before + 1);
}

INSTANTIATE_TEST_SUITE_P(All, RedisTimedOutWrites, ::testing::Values(Fault::hold, Fault::silence, Fault::drop));

}  // namespace
}  // namespace ragfs::redis_test
