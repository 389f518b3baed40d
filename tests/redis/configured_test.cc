// Tests Redis through the configuration file: its settings, a server that starts late, and queue mounts.
#include <stdlib.h>

#include <fstream>
#include <set>
#include <thread>
#include <vector>

#include "ragfs/config/loader.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/setup/factories.h"
#include "tests/contract/measuring_provider.h"
#include "tests/redis/redis_fixture.h"
#include "tests/redis/redis_groups.h"

namespace ragfs::redis_test {
namespace {

Config configured(const std::string& redis) {
  auto config = parse_config(
      "storage:\n  agfs:\n    mounts:\n      - {path: /m, type: memfs}\n    cache:\n      provider: redis\n"
      "      near_cache_bytes: 0\n      operation_timeout_ms: 5000\n      redis: {" +
          redis + "}\n",
      "t.yaml");
  EXPECT_TRUE(config) << config.error().message;
  return *std::move(config);
}

TEST(RedisConfigured, ReadsThePasswordFromTheEnvironmentOrAFile) {
  RedisServer::Options options;
  options.arguments = {"--requirepass", "s3cret"};
  const RedisServer server(options);
  const std::string endpoint = "endpoints: ['" + server.endpoint() + "'], ";
  const auto try_put = [&](const std::string& secret) -> std::string {
    auto provider = open_provider(configured(endpoint + secret).cache);
    if (!provider) return provider.error().message;
    const auto stored = put(**provider, 1);
    return stored ? "stored" : stored.error().message;
  };
  ::setenv("RAGFS_TEST_SECRET", "s3cret", 1);
  EXPECT_EQ(try_put("password_env: RAGFS_TEST_SECRET"), "stored");
  const std::string file = server.dir() / "secret";
  std::ofstream(file) << "s3cret\n";
  EXPECT_EQ(try_put("password_file: '" + file + "'"), "stored");

  ::unsetenv("RAGFS_TEST_SECRET");
  EXPECT_NE(try_put("password_env: RAGFS_TEST_SECRET").find("RAGFS_TEST_SECRET is not set"), std::string::npos);
  EXPECT_NE(try_put("password_file: '" + file + ".none'").find("cannot be read"), std::string::npos);
  std::ofstream(file) << "another";
  const std::string wrong = try_put("password_file: '" + file + "'");
  EXPECT_NE(wrong.find("WRONGPASS"), std::string::npos) << wrong;
  EXPECT_EQ(wrong.find("another"), std::string::npos) << "the message must not contain the password";
}

Result<WriteResult> write_file(Instance& instance, const std::string& path) {
  return instance.fs().write(Context(), PathView::from_normal(path), "text", 0, WriteFlag::create);
}

TEST(RedisConfigured, EntriesHaveTheNamespaceAndTheTtl) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "'], key_prefix: p, default_ttl_seconds: 3600");
  config.cache.name_space = "mine";
  config.cache.failure_mode = "strict";  // so that the write waits for its put
  const std::unique_ptr<Instance> instance = Instance::open(config).value();
  ASSERT_TRUE(write_file(*instance, "/m/f"));
  const std::string key = server.cli({"KEYS", "p:file:*"});
  ASSERT_TRUE(key.starts_with("p:file:mine:")) << key;
  const int ttl_s = std::stoi(server.cli({"TTL", key}));
  EXPECT_GT(ttl_s, 3'000);
  EXPECT_LE(ttl_s, 3'600);
}

TEST(RedisConfigured, LargeFilesAndBypassedPathsAreNotStored) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "'], key_prefix: p");
  config.cache.failure_mode = "strict";  // so that each write waits for its put
  config.cache.max_file_size_bytes = 4;
  config.cache.bypass_prefixes = {"/m/bypassed"};
  const std::unique_ptr<Instance> instance = Instance::open(config).value();
  ASSERT_TRUE(write_file(*instance, "/m/bypassed"));
  ASSERT_TRUE(instance->fs().write(Context(), PathView::from_normal("/m/large"), "12345", 0, WriteFlag::create));
  EXPECT_EQ(server.cli({"KEYS", "p:file:*"}), "");
  ASSERT_TRUE(write_file(*instance, "/m/f"));
  EXPECT_NE(server.cli({"KEYS", "p:file:*"}), "");
}

// Puts enough keys to reach every node of a cluster. Returns the first error, or "stored".
std::string put_with_settings(const std::string& endpoint, const std::string& settings) {
  const auto provider = open_provider(configured("endpoints: ['" + endpoint + "'], " + settings).cache);
  if (!provider) return provider.error().message;
  for (int i = 0; i < 20; ++i) {
    if (const Result<void> stored = put(**provider, i); !stored) return stored.error().message;
  }
  return "stored";
}

TEST(RedisConfigured, UsesTheTlsSettings) {
  RedisServer::Options options;
  options.tls = true;
  const RedisServer server(options);
  const std::string ca_file = server.dir() / "ca.crt";
  const std::string trusted = "tls_ca_file: '" + ca_file + "'";
  const std::string other_name = trusted + ", tls_server_name: example.org";
  EXPECT_EQ(put_with_settings(server.endpoint(), trusted), "stored");
  const std::string rejected = put_with_settings(server.endpoint(), other_name);
  EXPECT_TRUE(rejected.contains("certificate was rejected")) << rejected;
  EXPECT_EQ(put_with_settings(server.endpoint(), "tls_insecure_skip_verify: true"), "stored");
}

TEST(RedisConfigured, UsesSentinelMode_INTEGRATION) {
  const SentinelGroup group;
  const std::string settings = std::string("mode: sentinel, master_name: ") + SentinelGroup::kName;
  EXPECT_EQ(put_with_settings(group.endpoints().front(), settings), "stored");
}

TEST(RedisConfigured, UsesClusterMode_INTEGRATION) {
  const ClusterGroup group(/*tls=*/false, ClusterGroup::kPrimaries);
  EXPECT_EQ(put_with_settings(group.endpoints().front(), "mode: cluster"), "stored");
}

// The server has no replica, so it can confirm no put.
TEST(RedisConfigured, UnconfirmedPutFailsTheWriteOnlyInStrictMode) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "'], wait_replicas: 1");
  EXPECT_TRUE(write_file(*Instance::open(config).value(), "/m/f"));
  config.cache.failure_mode = "strict";
  const Result<WriteResult> written = write_file(*Instance::open(config).value(), "/m/f");
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code, ErrorCode::cache_not_updated);
}

// Each call waits for a third concurrent one, which must never come. That wait is longer than the default timeout.
TEST(RedisConfigured, CallsUseTheConcurrencyLimitAndTheTimeout_NOSLACK) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "']");
  const auto measured = std::make_shared<contract::MeasuringProvider>(open_provider(config.cache).value(),
                                                                      /*target=*/3, /*max_wait_ms=*/100);
  config.cache.custom_provider = measured;
  config.cache.failure_mode = "strict";
  config.cache.sdk_concurrency = 2;
  config.cache.operation_timeout_ms = 20'000;
  const std::unique_ptr<Instance> instance = Instance::open(config).value();
  std::vector<std::jthread> writers;
  for (int i = 0; i < 4; ++i) {
    writers.emplace_back([&, i] { EXPECT_TRUE(write_file(*instance, "/m/f" + std::to_string(i))); });
  }
  writers.clear();
  EXPECT_GE(measured->calls(), 4U);
  EXPECT_LE(measured->peak_concurrency(), 2U);
}

TEST(CaseF17, ServesWithoutRedisAndCachesOnceItIsUp) {
  RedisServer server;
  server.kill();
  auto opened = Instance::open(configured("endpoints: ['" + server.endpoint() + "']"));
  ASSERT_TRUE(opened) << opened.error().message;
  Instance& instance = **opened;
  const Context ctx;
  const PathView file = PathView::from_normal("/m/f");
  ASSERT_TRUE(instance.fs().write(ctx, file, "text", 0, WriteFlag::create));
  const auto read = [&] {
    const auto got = instance.fs().read(ctx, file, 0, 0);
    return got ? got->str() : got.error().text();
  };
  EXPECT_EQ(read(), "text");
  EXPECT_EQ(instance.cache_report().hits, 0U);
  server.start();
  EXPECT_TRUE(eventually([&] {
    EXPECT_EQ(read(), "text");
    return instance.cache_report().hits > 0;
  }));
  server.kill();
  for (int i = 0; i < 5; ++i) EXPECT_EQ(read(), "text");
}

// Two instances mount the same queue. Each message must be delivered to exactly one consumer.
TEST(RedisConfigured, SharedQueueDeliversEachMessageOnce) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "']");
  config.mounts.push_back({.path = "/queue", .type = "queuefs"});
  config.mounts.back().queue.in_redis = true;
  config.cache.provider = "disabled";
  const auto open = [&] { return Instance::open(config).value(); };
  const std::unique_ptr<Instance> instances[] = {open(), open()};
  const auto at = [](std::string_view path) { return PathView::from_normal(path); };
  ASSERT_TRUE(instances[0]->fs().mkdir(Context(), at("/queue/jobs"), kDefaultDirMode));
  constexpr size_t kMessages = 200;
  for (size_t i = 0; i < kMessages; ++i) {
    ASSERT_TRUE(
        instances[i % 2]->fs().write(Context(), at("/queue/jobs/enqueue"), std::to_string(i), 0, WriteFlag::create));
  }
  EXPECT_EQ(instances[1]->fs().read(Context(), at("/queue/jobs/size"), 0, 0)->str(), "200");
  std::vector<std::vector<std::string>> taken(6);
  std::vector<std::thread> readers;
  for (size_t i = 0; i < taken.size(); ++i) {
    readers.emplace_back([&, i] {
      FileSystem& fs = instances[i % 2]->fs();
      while (true) {
        const auto message = fs.read(Context(), at("/queue/jobs/dequeue"), 0, 0);
        if (!message || message->view().starts_with("{}")) return;
        taken[i].push_back(message->str());
      }
    });
  }
  for (std::thread& reader : readers) reader.join();
  std::set<std::string> all;
  size_t count = 0;
  for (const auto& messages : taken) {
    count += messages.size();
    all.insert(messages.begin(), messages.end());
  }
  EXPECT_EQ(count, kMessages);
  EXPECT_EQ(all.size(), kMessages);
}

// Regression test: visibility_timeout_sec was applied only to SQLite and in-memory queues.
TEST(RedisConfigured, QueueRedeliversAfterTheVisibilityTimeout) {
  const RedisServer server;
  Config config = configured("endpoints: ['" + server.endpoint() + "']");
  config.mounts.push_back({.path = "/queue", .type = "queuefs"});
  config.mounts.back().queue.in_redis = true;
  config.mounts.back().queue.visibility_timeout_sec = 3'600;
  config.cache.provider = "disabled";
  const std::unique_ptr<Instance> instance = Instance::open(config).value();
  const auto at = [](std::string_view path) { return PathView::from_normal(path); };
  const auto take = [&] { return instance->fs().read(Context(), at("/queue/jobs/dequeue"), 0, 0)->str(); };
  ASSERT_TRUE(instance->fs().mkdir(Context(), at("/queue/jobs"), kDefaultDirMode));
  ASSERT_TRUE(instance->fs().write(Context(), at("/queue/jobs/enqueue"), "work", 0, WriteFlag::create));
  EXPECT_NE(take().find("work"), std::string::npos);
  EXPECT_EQ(take(), "{}");
  const std::string processing = server.cli({"KEYS", "*:queue:jobs:processing"});
  server.cli({"ZADD", processing, "100", server.cli({"ZRANGE", processing, "0", "-1"})});
  EXPECT_NE(take().find("work"), std::string::npos);
}

}  // namespace
}  // namespace ragfs::redis_test
