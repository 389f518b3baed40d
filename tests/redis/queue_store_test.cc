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

namespace ragfs::redis {
namespace {

class RedisQueueTest : public testing::Test {
 protected:
  std::unique_ptr<RedisQueueStore> store(RedisQueueStore::Times times = {.beat_ms = 20, .alive_ms = 60'000}) {
    RedisConfig config;
    config.endpoints = {Endpoint::parse(server_.endpoint()).value()};
    return std::make_unique<RedisQueueStore>(RedisClient::create(std::move(config)).value(), "s", times);
  }
  // The next message, waited for; "" when none came.
  static std::string taken(QueueStore& store) {
    const Deadline patience = Deadline::in_ms(10'000);
    while (!patience.expired()) {
      if (const auto message = store.take("q").value()) return message->data;
    }
    return {};
  }
  redis_test::RedisServer server_;
};

std::string shown(const std::optional<QueueMessage>& message) { return message ? message->data : "none"; }

// One random call; its answer as a text.
std::string call(QueueStore& store, uint32_t kind, const std::string& queue, const QueueMessage& message) {
  const auto told = [](const auto& result, const auto& text) {
    return result ? text(*result) : std::string(kind_name(result.error().code));
  };
  const auto done = [](const Result<void>& result) {
    return result ? std::string("done") : std::string(kind_name(result.error().code));
  };
  switch (kind) {
    case 0: return done(store.create(queue));
    case 1: return told(store.remove(queue), [](uint64_t count) { return std::to_string(count); });
    case 2: return told(store.names(), [](const auto& names) { return fmt::format("{}", fmt::join(names, ",")); });
    case 3: return told(store.peek(queue), shown);
    case 4: return told(store.messages(queue), [](const auto& all) { return std::to_string(all.size()); });
    case 5:
      return told(store.status(queue),
                  [](const QueueStatus& status) { return fmt::format("{} {}", status.pending, status.processing); });
    case 6: return done(store.clear(queue));
    case 7: {
      const auto message_taken = store.take(queue);
      if (message_taken && *message_taken && (*message_taken)->data.size() % 2 == 0) {
        EXPECT_TRUE(store.acknowledge(queue, (*message_taken)->id));
      }
      return told(message_taken, shown);
    }
    default: return done(store.push(queue, message));
  }
}

TEST_F(RedisQueueTest, AnswersAsQueuesInMemoryDo) {
  const auto in_redis = store();
  const auto in_memory = make_memory_queue_store({});
  const uint64_t seed = std::random_device()();
  std::mt19937_64 random(seed);
  for (int i = 0; i < 3'000; ++i) {
    const auto kind = static_cast<uint32_t>(random() % 16);
    const std::string queue = std::array{"q", "q/below", "other"}[random() % 3];
    const QueueMessage message = {random_uuid(), std::string(random() % 5, 'x') + std::to_string(i), i};
    ASSERT_EQ(call(*in_redis, kind, queue, message), call(*in_memory, kind, queue, message))
        << "call " << i << " of seed " << seed << ": " << kind << " " << queue;
  }
}

TEST_F(RedisQueueTest, WhatTheDeadHaveTakenComesBackInOrder) {
  const auto alive = store();
  ASSERT_TRUE(alive->create("q"));
  // Taken by a process that was killed: nothing but these keys is left of it.
  std::vector<std::string> left = {"ZADD", "{s}:ov:queue:q:processing"};
  for (int i = 0; i < 3; ++i) {
    const QueueMessage message = {random_uuid(), std::to_string(i), 0};
    server_.cli({"SET", "{s}:ov:queue:q:msg:" + message.id, message_text(message)});
    left.insert(left.end(), {std::to_string(100 + i), message.id + "|dead"});
  }
  server_.cli(left);
  for (const char* next : {"0", "1", "2"}) EXPECT_EQ(taken(*alive), next);
}

using CaseA25 = RedisQueueTest;
TEST_F(CaseA25, RacingConsumersGetEachMessageOnce) {
  constexpr int kMessages = 400;
  const auto ours = store();
  ASSERT_TRUE(ours->create("q"));
  for (int i = 0; i < kMessages; ++i) ASSERT_TRUE(ours->push("q", {random_uuid(), std::to_string(i), 0}));
  std::vector<std::vector<std::string>> got(8);
  std::vector<std::thread> consumers;
  for (std::vector<std::string>& mine : got) {
    consumers.emplace_back([&] {
      // Every second one as another process would.
      const std::unique_ptr<RedisQueueStore> own = (&mine - got.data()) % 2 == 0 ? store() : nullptr;
      QueueStore& from = own ? *own : *ours;
      for (auto message = from.take("q").value(); message; message = from.take("q").value()) {
        mine.push_back(message->data);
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
  EXPECT_TRUE(ours->messages("q")->empty());
}

TEST_F(RedisQueueTest, OrderlyEndLeavesItsMessagesToOthers) {
  auto first = store();
  ASSERT_TRUE(first->create("q"));
  ASSERT_TRUE(first->push("q", {random_uuid(), "m", 0}));
  ASSERT_EQ(taken(*first), "m");
  const auto second = store();
  EXPECT_EQ(shown(second->take("q").value()), "none") << "the first works on it";
  first.reset();
  EXPECT_EQ(taken(*second), "m");
}

TEST_F(RedisQueueTest, MessageWhoseAnswerWasLostComesBack) {
  const auto ours = store({.beat_ms = 20, .alive_ms = 60'000, .lost_secs = -1});
  ASSERT_TRUE(ours->create("q"));
  ASSERT_TRUE(ours->push("q", {random_uuid(), "m", 0}));
  ASSERT_EQ(taken(*ours), "m");
  // As if it had been taken once more for an answer that did not arrive.
  ASSERT_TRUE(server_.wait_for({"EXISTS", "{s}:ov:queue:recovery:leader"}, "1"));
  const std::string instance = server_.cli({"GET", "{s}:ov:queue:recovery:leader"});
  const QueueMessage lost = {random_uuid(), "lost", 0};
  server_.cli({"SET", "{s}:ov:queue:q:msg:" + lost.id, message_text(lost)});
  server_.cli({"ZADD", "{s}:ov:queue:q:processing", "100", lost.id + "|" + instance});
  EXPECT_EQ(taken(*ours), "lost");
  EXPECT_EQ(shown(ours->take("q").value()), "none") << "the first message arrived: it stays taken";
}

// `server` holds the queue's keys. Waits for no time to pass: what was taken is noted as taken long ago.
void expect_late_readers_replaced(RedisConfig config, const redis_test::RedisServer& server) {
  const std::string processing = "{s}:ov:queue:q:processing";
  RedisQueueStore store(RedisClient::create(std::move(config)).value(), "s", {.visibility_timeout_secs = 3'600});
  ASSERT_TRUE(store.create("q"));
  for (const char* data : {"work", "next"}) ASSERT_TRUE(store.push("q", {random_uuid(), data, 7'000'000'000}));
  const QueueMessage stuck = store.take("q").value().value();
  ASSERT_EQ(stuck.data, "work");
  server.cli({"ZADD", processing, "100", server.cli({"ZRANGE", processing, "0", "-1"})});
  // Neither keeps the others back: one was evicted, the other is no message.
  server.cli({"SET", "{s}:ov:queue:instance:other:alive", "1"});
  server.cli({"ZADD", processing, "1", "evicted|other", "2", "odd|other"});
  server.cli({"SET", "{s}:ov:queue:q:msg:odd", "no JSON"});

  const QueueMessage again = store.take("q").value().value();
  EXPECT_EQ(again.data, "work");
  EXPECT_EQ(again.timestamp_ns, stuck.timestamp_ns);
  EXPECT_NE(again.id, stuck.id);
  EXPECT_EQ(shown(store.take("q").value()), "next") << "the second reader has its time";
  ASSERT_TRUE(store.acknowledge("q", stuck.id));
  const std::string kept = "{s}:ov:queue:q:msg:" + again.id;
  EXPECT_EQ(server.cli({"EXISTS", kept}), "1") << "the late acknowledgement has no effect";
  ASSERT_TRUE(store.acknowledge("q", again.id));
  EXPECT_EQ(server.cli({"EXISTS", kept}), "0");
  EXPECT_EQ(server.cli({"EXISTS", "{s}:ov:queue:q:msg:" + stuck.id}), "0");
}

TEST_F(RedisQueueTest, AStuckReadersMessageIsGivenOutAgain) {
  RedisConfig config;
  config.endpoints = {Endpoint::parse(server_.endpoint()).value()};
  expect_late_readers_replaced(std::move(config), server_);
}

TEST(RedisQueueCluster, AStuckReadersMessageIsGivenOutAgain) {
  redis_test::ClusterGroup group(false, 3);
  RedisConfig config;
  config.mode = Mode::cluster;
  config.endpoints.clear();
  for (const std::string& at : group.endpoints()) config.endpoints.push_back(Endpoint::parse(at).value());
  expect_late_readers_replaced(std::move(config), group.node(group.owner(key_slot("{s}"))));
}

TEST_F(RedisQueueTest, EvictedMessageDoesNotBlockTheQueue) {
  const auto ours = store();
  ASSERT_TRUE(ours->create("q"));
  const QueueMessage evicted = {random_uuid(), "evicted", 0};
  ASSERT_TRUE(ours->push("q", evicted));
  ASSERT_TRUE(ours->push("q", {random_uuid(), "kept", 0}));
  server_.cli({"DEL", "{s}:ov:queue:q:msg:" + evicted.id});
  EXPECT_EQ(shown(ours->peek("q").value()), "kept");
  EXPECT_EQ(taken(*ours), "kept");
}

}  // namespace
}  // namespace ragfs::redis
