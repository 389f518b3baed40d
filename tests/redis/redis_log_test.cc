// Tests the invalidation log on real servers: Redis, Valkey, Sentinel and Cluster.
#include "ragfs/coordination/redis/redis_log.h"

#include <fmt/format.h>

#include <numeric>

#include "ragfs/clients/redis/key_slot.h"
#include "ragfs/clients/redis/redis_client.h"
#include "tests/redis/redis_fixture.h"
#include "tests/redis/redis_groups.h"

namespace ragfs::redis_test {
namespace {

constexpr const char* kLogKey = "t:log:{00000000000000ab}";
constexpr const char* kLogStreamKey = "t:log:{00000000000000ab}:entries";

RedisConfig log_config(redis::Mode mode, const std::vector<std::string>& endpoints) {
  RedisConfig config = config_for(endpoints.front());
  config.mode = mode;
  config.connect_timeout_ms = 20'000;
  if (mode == redis::Mode::sentinel) config.master_name = SentinelGroup::kName;
  for (size_t i = 1; i < endpoints.size(); ++i) config.endpoints.push_back(*Endpoint::parse(endpoints[i]));
  return config;
}
RedisConfig log_config(const RedisServer& server) { return log_config(redis::Mode::standalone, {server.endpoint()}); }

// Each log has its own client, like the log of another host.
Result<std::shared_ptr<InvalidationLog>> open_log(const RedisConfig& config, std::string_view id = "") {
  return open_redis_log(redis::RedisClient::create(config).value(), config.key_prefix, 0xab, id, soon(), 20'000);
}

LogReply append_to(InvalidationLog& log, uint64_t after, LogEntryKind kind, uint64_t id,
                   std::vector<ObjectId> objects = {}, int64_t ttl_ms = 3'600'000) {
  const LogEntry entry{kind, id, std::move(objects), ttl_ms};
  return log.exchange(after, &entry, soon()).value();
}

// Polls the log. Returns "[gap ]HEAD: KIND/ID@POSITION ...", or the kind of error.
std::string poll_log(InvalidationLog& log, uint64_t after) {
  const Result<LogReply> reply = log.exchange(after, nullptr, soon());
  if (!reply) return std::string(kind_name(reply.error().code));
  std::string text = fmt::format("{}{}:", reply->gap ? "gap " : "", reply->head);
  for (const LogEntry& entry : reply->entries) {
    text += fmt::format(" {}/{}@{}", "?icem"[std::to_underlying(entry.kind)], entry.id, entry.position);
  }
  return text;
}

void check_log_entries(const RedisConfig& config) {
  const auto writer = open_log(config).value();
  const auto reader = open_log(config, writer->id()).value();
  EXPECT_EQ(open_log(config).value()->id(), writer->id());
  EXPECT_EQ(open_log(config, "0" + writer->id()).error().code, ErrorCode::not_found);
  EXPECT_EQ(poll_log(*reader, 0), "gap 1:");
  EXPECT_EQ(poll_log(*reader, 1), "1:");

  std::vector<ObjectId> objects(kMaxLogObjects);
  std::iota(objects.begin(), objects.end(), UINT64_MAX - 250);  // includes all bytes 0xff and all bytes 0
  EXPECT_EQ(append_to(*writer, 1, LogEntryKind::intent, UINT64_MAX, objects).entries.at(0).objects, objects);
  EXPECT_EQ(reader->exchange(0, nullptr, soon()).value().entries.at(0).objects, objects);
  EXPECT_TRUE(append_to(*writer, 2, LogEntryKind::commit, UINT64_MAX).intent_was_open);
  EXPECT_FALSE(append_to(*writer, 3, LogEntryKind::commit, UINT64_MAX).intent_was_open);

  append_to(*writer, 4, LogEntryKind::intent, 7);
  append_to(*writer, 4, LogEntryKind::mark, 8);
  append_to(*writer, 4, LogEntryKind::intent, 9, {42}, /*ttl_ms=*/1);
  EXPECT_TRUE(eventually([&] { return poll_log(*reader, 7) == "8: e/9@8"; }));
  EXPECT_EQ(reader->exchange(7, nullptr, soon()).value().entries.at(0).objects, std::vector<ObjectId>{42});
  EXPECT_FALSE(append_to(*writer, 8, LogEntryKind::commit, 9).intent_was_open);
  EXPECT_EQ(poll_log(*reader, 4), "9: i/7@5 m/8@6 i/9@7 e/9@8 c/9@9");
  EXPECT_EQ(poll_log(*reader, 0), "gap 9: i/7@9");
  EXPECT_EQ(poll_log(*reader, 10), "not_found") << "the log has gone back in time";
}

// Waits until `log` is lost, and checks that the server then provides a new one.
void check_log_is_lost(InvalidationLog& log, const RedisConfig& config) {
  ASSERT_TRUE(eventually([&] { return poll_log(log, 1) == "not_found"; })) << poll_log(log, 1);
  Result<std::shared_ptr<InvalidationLog>> next;
  ASSERT_TRUE(eventually([&] { return (next = open_log(config)).has_value(); })) << next.error().text();
  EXPECT_NE((*next)->id(), log.id());
  EXPECT_EQ(poll_log(**next, 0), "gap 1:");
}

void check_log_faults(const std::string& program) {
  RedisServer server({.program = program});
  const RedisConfig config = log_config(server);
  check_log_entries(config);

  auto log = open_log(config).value();
  server.cli({"SCRIPT", "FLUSH"});
  server.cli({"XTRIM", kLogStreamKey, "MAXLEN", "2"});
  EXPECT_EQ(poll_log(*log, 7), "9: e/9@8 c/9@9");
  EXPECT_EQ(poll_log(*log, 6), "gap 9: i/7@9");
  server.cli({"DEL", kLogStreamKey});
  EXPECT_TRUE(append_to(*log, 8, LogEntryKind::mark, 1).gap);
  EXPECT_EQ(poll_log(*log, 9), "10: m/1@10");

  const LogEntry mark{.id = 2};
  server.cli({"CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "1"});
  EXPECT_EQ(log->exchange(10, &mark, soon()).error().code, ErrorCode::unavailable);
  EXPECT_EQ(poll_log(*log, 10), "10:");
  server.cli({"CONFIG", "SET", "maxmemory-policy", "allkeys-lru"});
  ASSERT_TRUE(server.wait_for({"DBSIZE"}, "0"));
  server.cli({"CONFIG", "SET", "maxmemory", "0"});
  check_log_is_lost(*log, config);

  log = open_log(config).value();
  server.cli({"FLUSHALL"});
  check_log_is_lost(*log, config);

  log = open_log(config).value();
  ASSERT_EQ(server.cli({"SAVE"}), "OK");
  server.kill();
  server.start();
  ASSERT_TRUE(server.wait_for({"EXISTS", kLogKey}, "1"));
  check_log_is_lost(*log, config);
}

TEST(RedisInvalidationLog, KeepsEntriesInOrderAndNoticesEveryLoss) { check_log_faults("redis-server"); }
TEST(ValkeyInvalidationLog, KeepsEntriesInOrderAndNoticesEveryLoss_INTEGRATION) { check_log_faults(valkey_server()); }

TEST(RedisInvalidationLog, IsBoundedAndNeedsFewPermissions) {
  const RedisServer server;
  ASSERT_EQ(server.cli({"ACL", "SETUSER", "log", "on", ">secret", "~t:log:*", "+ping", "+role", "+info", "+time",
                        "+eval", "+evalsha", "+hmget", "+hset", "+hdel", "+hgetall", "+del", "+xadd", "+xrange"}),
            "OK");
  RedisConfig config = log_config(server);
  config.credentials.username = "log";
  config.credentials.password = "secret";
  check_log_entries(config);
  const auto log = open_log(config).value();
  // Shortens the test: these entries stand for those of other hosts.
  const char* const add_entries =
      "for i = 10, 10999 do redis.call('XADD', KEYS[2], i .. '-0', 'e', '40000000000000001') end "
      "redis.call('HSET', KEYS[1], 'head', 10999)";
  server.cli({"EVAL", add_entries, "2", kLogKey, kLogStreamKey});
  EXPECT_EQ(append_to(*log, 1'000, LogEntryKind::mark, 1).entries.size(), 10'000U);
  EXPECT_EQ(poll_log(*log, 999), "gap 11000: i/7@11000");
  EXPECT_LE(std::stoi(server.cli({"XLEN", kLogStreamKey})), 10'100);

  server.cli({"ACL", "SETUSER", "log", "-info"});
  EXPECT_EQ(open_log(config).error().code, ErrorCode::not_supported);
  EXPECT_EQ(open_log(config, log->id()).error().code, ErrorCode::not_supported);
  EXPECT_EQ(poll_log(*log, 11'000), "unavailable");
}

TEST(RedisInvalidationLog, ASilentServerTimesOutWithoutADeadline) {
  RedisServer server;
  server.pause();
  const std::shared_ptr<redis::RedisClient> client = redis::RedisClient::create(log_config(server)).value();
  const auto log = open_redis_log(client, "", 1, "", Deadline::never(),
                                  /*timeout_ms=*/50);
  EXPECT_EQ(log.error().code, ErrorCode::timeout);
  server.resume();  // the client's destructor waits for its connection attempt
}

TEST(RedisInvalidationLog, ASentinelFailoverLosesTheLogAlthoughTheReplicaHasItsKeys_INTEGRATION) {
  SentinelGroup group;
  const RedisConfig config = log_config(redis::Mode::sentinel, group.endpoints());
  check_log_entries(config);
  const auto log = open_log(config).value();
  ASSERT_TRUE(group.replica().wait_for({"HGET", kLogKey, "head"}, "9"));
  EXPECT_EQ(open_log(log_config(group.replica()), log->id()).error().code, ErrorCode::unavailable);
  ASSERT_TRUE(group.sentinel(0).wait_for({"SENTINEL", "FAILOVER", SentinelGroup::kName}, "OK"));
  ASSERT_TRUE(group.replica().wait_for({"ROLE"}, "master"));
  EXPECT_EQ(open_log(log_config(group.replica()), log->id()).error().code, ErrorCode::not_found);
  group.primary().kill();
  check_log_is_lost(*log, config);
}

TEST(RedisInvalidationLog, ASlotMigrationInAClusterLosesTheLog_INTEGRATION) {
  ClusterGroup group(/*tls=*/false, ClusterGroup::kPrimaries);
  const RedisConfig config = log_config(redis::Mode::cluster, group.endpoints());
  check_log_entries(config);
  const auto log = open_log(config).value();
  const int slot = redis::key_slot(kLogKey);
  const size_t from = group.owner(slot);
  const size_t to = (from + 1) % ClusterGroup::kPrimaries;
  group.migrate(slot, from, to);
  ASSERT_EQ(group.node(to).cli({"HGET", kLogKey, "id"}), log->id());
  check_log_is_lost(*log, config);
}

}  // namespace
}  // namespace ragfs::redis_test
