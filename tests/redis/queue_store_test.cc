#include "ragfs/backends/queue/redis_queue_store.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <random>
#include <set>
#include <thread>

#include <fmt/ranges.h>
#include "ragfs/backends/queue/message_text.h"
#include "ragfs/base/random.h"
#include "ragfs/clients/redis/key_slot.h"
#include "tests/redis/redis_groups.h"
#include "tests/support/seed.h"

namespace ragfs::redis {
namespace {

class RedisQueueTest : public testing::Test {
 protected:
  std::unique_ptr<RedisQueueStore> store(RedisQueueStore::Times times = {.heartbeat_interval_ms = 20,
                                                                         .heartbeat_ttl_ms = 60'000}) {
    RedisConfig config;
    config.connect_timeout_ms = 20'000;
    config.endpoints = {Endpoint::parse(server_.endpoint()).value()};
    return std::make_unique<RedisQueueStore>(RedisClient::create(std::move(config)).value(), "s", times);
  }
  // Polls for the next message and returns its data, or "" after 10 s.
  static std::string await_message(QueueStore& store) {
    const Deadline deadline = Deadline::in_ms(10'000);
    while (!deadline.expired()) {
      if (const auto message = store.take("q").value()) return message->data;
    }
    return {};
  }
  redis_test::RedisServer server_;
};

std::string describe(const std::optional<QueueMessage>& message) { return message ? message->data : "none"; }

// Runs the operation selected by `kind` and returns its result as text.
std::string call(QueueStore& store, uint32_t kind, const std::string& queue, const QueueMessage& message) {
  const auto format_result = [](const auto& result, const auto& text) {
    return result ? text(*result) : std::string(kind_name(result.error().code));
  };
  const auto done = [](const Result<void>& result) {
    return result ? std::string("done") : std::string(kind_name(result.error().code));
  };
  switch (kind) {
    case 0: return done(store.create(queue));
    case 1: return format_result(store.remove(queue), [](uint64_t count) { return std::to_string(count); });
    case 2:
      return format_result(store.names(), [](const auto& names) { return fmt::format("{}", fmt::join(names, ",")); });
    case 3: return format_result(store.peek(queue), describe);
    case 4:
      return format_result(store.messages(queue, UINT64_MAX),
                           [](const auto& all) { return std::to_string(all.size()); });
    case 5:
      return format_result(store.status(queue), [](const QueueStatus& status) {
        return fmt::format("{} {}", status.pending, status.processing);
      });
    case 6: return done(store.clear(queue));
    case 7: {
      const auto message_taken = store.take(queue);
      if (message_taken && *message_taken && (*message_taken)->data.size() % 2 == 0) {
        EXPECT_TRUE(store.acknowledge(queue, (*message_taken)->id));
      }
      return format_result(message_taken, describe);
    }
    default: return done(store.push(queue, message));
  }
}

TEST_F(RedisQueueTest, MatchesTheInMemoryStore_SEEDED) {
  const auto in_redis = store();
  const auto in_memory = make_memory_queue_store({});
  const uint64_t seed = seed_of_run();
  std::mt19937_64 random(seed);
  for (int i = 0; i < 3'000; ++i) {
    const auto kind = static_cast<uint32_t>(random() % 16);
    const std::string queue = std::array{"q", "q/below", "other"}[random() % 3];
    const QueueMessage message = {random_uuid(), std::string(random() % 5, 'x') + std::to_string(i), i};
    ASSERT_EQ(call(*in_redis, kind, queue, message), call(*in_memory, kind, queue, message))
        << "call " << i << " of seed " << seed << ": " << kind << " " << queue;
  }
}

TEST_F(RedisQueueTest, RequeuesMessagesOfADeadConsumerInOrder) {
  const auto alive = store();
  ASSERT_TRUE(alive->create("q"));
  // Create the keys that a killed consumer would leave behind.
  std::vector<std::string> left = {"ZADD", "{s}:ov:queue:q:processing"};
  for (int i = 0; i < 3; ++i) {
    const QueueMessage message = {random_uuid(), std::to_string(i), 0};
    server_.cli({"SET", "{s}:ov:queue:q:msg:" + message.id, message_text(message)});
    left.insert(left.end(), {std::to_string(100 + i), message.id + "|dead"});
  }
  server_.cli(left);
  for (const char* next : {"0", "1", "2"}) EXPECT_EQ(await_message(*alive), next);
}

using CaseA25 = RedisQueueTest;
TEST_F(CaseA25, RacingConsumersGetEachMessageOnce) {
  constexpr int kMessages = 400;
  const auto main_store = store();
  ASSERT_TRUE(main_store->create("q"));
  for (int i = 0; i < kMessages; ++i) ASSERT_TRUE(main_store->push("q", {random_uuid(), std::to_string(i), 0}));
  std::vector<std::vector<std::string>> got(8);
  std::vector<std::thread> consumers;
  for (std::vector<std::string>& received : got) {
    consumers.emplace_back([&] {
      // Every second consumer has its own store, like a separate process.
      const std::unique_ptr<RedisQueueStore> own = (&received - got.data()) % 2 == 0 ? store() : nullptr;
      QueueStore& from = own ? *own : *main_store;
      for (auto message = from.take("q").value(); message; message = from.take("q").value()) {
        received.push_back(message->data);
        EXPECT_TRUE(from.acknowledge("q", message->id));
      }
    });
  }
  for (std::thread& consumer : consumers) consumer.join();
  std::multiset<int> all;
  for (const auto& messages : got) {
    for (const std::string& message : messages) all.insert(std::stoi(message));
  }
  EXPECT_EQ(all.size(), static_cast<size_t>(kMessages));
  EXPECT_EQ(std::set<int>(all.begin(), all.end()).size(), static_cast<size_t>(kMessages));
  EXPECT_TRUE(main_store->messages("q", UINT64_MAX)->empty());
}

TEST_F(RedisQueueTest, CleanShutdownReleasesItsMessages) {
  auto first = store();
  ASSERT_TRUE(first->create("q"));
  ASSERT_TRUE(first->push("q", {random_uuid(), "m", 0}));
  ASSERT_EQ(await_message(*first), "m");
  const auto second = store();
  EXPECT_EQ(describe(second->take("q").value()), "none") << "the first store still holds the message";
  first.reset();
  EXPECT_EQ(await_message(*second), "m");
}

TEST_F(RedisQueueTest, RequeuesAMessageWhoseReplyWasLost) {
  const auto main_store = store({.heartbeat_interval_ms = 20, .heartbeat_ttl_ms = 60'000, .lost_reply_secs = 3'600});
  ASSERT_TRUE(main_store->create("q"));
  ASSERT_TRUE(main_store->push("q", {random_uuid(), "m", 0}));
  ASSERT_EQ(await_message(*main_store), "m");
  // Backdate that delivery, and simulate an equally old take() whose reply was lost.
  const std::string processing = "{s}:ov:queue:q:processing";
  server_.cli({"ZADD", processing, "100", server_.cli({"ZRANGE", processing, "0", "-1"})});
  ASSERT_TRUE(server_.wait_for({"EXISTS", "{s}:ov:queue:recovery:leader"}, "1"));
  const std::string instance = server_.cli({"GET", "{s}:ov:queue:recovery:leader"});
  const QueueMessage lost = {random_uuid(), "lost", 0};
  server_.cli({"SET", "{s}:ov:queue:q:msg:" + lost.id, message_text(lost)});
  server_.cli({"ZADD", processing, "100", lost.id + "|" + instance});
  EXPECT_EQ(await_message(*main_store), "lost");
  EXPECT_EQ(describe(main_store->take("q").value()), "none")
      << "the first message was received and must not be requeued";
}

// A script fails at a key of the wrong type, and Redis keeps the changes that it has made before.
TEST_F(RedisQueueTest, ErrorSaysWhatItHasChanged) {
  const auto queues = store();
  for (const char* name : {"q", "q/broken"}) ASSERT_TRUE(queues->create(name));
  ASSERT_TRUE(queues->push("q", {"id", "m", 0}));
  server_.cli({"SET", "{s}:ov:queue:q:msg:id", "no JSON"});
  server_.cli({"SET", "{s}:ov:queue:q/broken:pending", "no list"});
  const auto effect_of = [](const auto& result) { return result ? "ok" : effect_name(result.error().effect); };

  EXPECT_EQ(effect_of(queues->take("missing")), "none");
  EXPECT_EQ(effect_of(queues->take("q")), "unknown");
  EXPECT_EQ(queues->status("q").value().pending, 0U);
  EXPECT_EQ(effect_of(queues->take("q/broken")), "unknown");
  EXPECT_EQ(effect_of(queues->push("q/broken", {random_uuid(), "m", 0})), "unknown");
  EXPECT_EQ(effect_of(queues->remove("q")), "partial");
  EXPECT_FALSE(queues->exists("q").value());
}

// `server` must own the queue's keys. The test backdates the delivery time instead of waiting for the timeout.
void expect_redelivery_after_timeout(RedisConfig config, const redis_test::RedisServer& server) {
  const std::string processing = "{s}:ov:queue:q:processing";
  RedisQueueStore store(RedisClient::create(std::move(config)).value(), "s", {.visibility_timeout_sec = 3'600});
  ASSERT_TRUE(store.create("q"));
  for (const char* data : {"work", "next"}) ASSERT_TRUE(store.push("q", {random_uuid(), data, 7'000'000'000}));
  const QueueMessage stuck = store.take("q").value().value();
  ASSERT_EQ(stuck.data, "work");
  server.cli({"ZADD", processing, "100", server.cli({"ZRANGE", processing, "0", "-1"})});
  // An evicted message and a malformed one must not block redelivery.
  server.cli({"SET", "{s}:ov:queue:instance:other:alive", "1"});
  server.cli({"ZADD", processing, "1", "evicted|other", "2", "odd|other"});
  server.cli({"SET", "{s}:ov:queue:q:msg:odd", "no JSON"});

  const QueueMessage again = store.take("q").value().value();
  EXPECT_EQ(again.data, "work");
  EXPECT_EQ(again.timestamp_ns, stuck.timestamp_ns);
  EXPECT_NE(again.id, stuck.id);
  EXPECT_EQ(describe(store.take("q").value()), "next") << "redelivery restarts the timeout";
  EXPECT_EQ(store.acknowledge("q", stuck.id).error().code, ErrorCode::invalid_argument);
  const std::string kept = "{s}:ov:queue:q:msg:" + again.id;
  EXPECT_EQ(server.cli({"EXISTS", kept}), "1") << "the late acknowledgement has no effect";
  ASSERT_TRUE(store.acknowledge("q", again.id));
  EXPECT_EQ(server.cli({"EXISTS", kept}), "0");
  EXPECT_EQ(server.cli({"EXISTS", "{s}:ov:queue:q:msg:" + stuck.id}), "0");
}

TEST_F(RedisQueueTest, RedeliversAfterTheVisibilityTimeout) {
  RedisConfig config;
  config.connect_timeout_ms = 20'000;
  config.endpoints = {Endpoint::parse(server_.endpoint()).value()};
  expect_redelivery_after_timeout(std::move(config), server_);
}

TEST(RedisQueueCluster, RedeliversAfterTheVisibilityTimeout_INTEGRATION) {
  redis_test::ClusterGroup group(false, 3);
  RedisConfig config;
  config.connect_timeout_ms = 20'000;
  config.mode = Mode::cluster;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(Endpoint::parse(endpoint).value());
  expect_redelivery_after_timeout(std::move(config), group.node(group.owner(key_slot("{s}"))));
}

TEST_F(RedisQueueTest, EvictedMessageDoesNotBlockTheQueue) {
  const auto main_store = store();
  ASSERT_TRUE(main_store->create("q"));
  const QueueMessage evicted = {random_uuid(), "evicted", 0};
  ASSERT_TRUE(main_store->push("q", evicted));
  ASSERT_TRUE(main_store->push("q", {random_uuid(), "kept", 0}));
  server_.cli({"DEL", "{s}:ov:queue:q:msg:" + evicted.id});
  EXPECT_EQ(describe(main_store->peek("q").value()), "kept");
  EXPECT_EQ(await_message(*main_store), "kept");
}

TEST_F(RedisQueueTest, ClosingGivesUpOnlyItsOwnLeadership) {
  const std::string leader = "{s}:ov:queue:recovery:leader";
  store().reset();
  EXPECT_EQ(server_.cli({"DBSIZE"}), "0");
  server_.cli({"SET", leader, "another"});
  store().reset();
  EXPECT_EQ(server_.cli({"GET", leader}), "another");
  EXPECT_EQ(server_.cli({"DBSIZE"}), "1");
}

}  // namespace
}  // namespace ragfs::redis
