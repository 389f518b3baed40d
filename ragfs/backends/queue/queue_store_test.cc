// Tests the in-memory and SQLite queue stores, including recovery after a process is killed.
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <map>
#include <set>
#include <thread>

#include "ragfs/backends/queue/queue_backend.h"
#include "ragfs/base/random.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

// The parameter selects the SQLite store (true) or the in-memory store (false).
class QueueTest : public ::testing::TestWithParam<bool> {
 protected:
  void SetUp() override {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs_queue_XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    dir_ = pattern;
    if (GetParam()) config_.db_path = dir_ + "/queue.db";
  }
  void TearDown() override {
    PausePoints::clear();
    store_.reset();
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }
  std::unique_ptr<QueueStore> open() const {
    return GetParam() ? open_sqlite_queue_store(config_).value() : make_memory_queue_store(config_);
  }
  void push(QueueStore& store, const std::string& data) {
    ASSERT_TRUE(store.push("q", {random_uuid(), data, 1'700'000'000'500'000'000}).has_value());
  }
  // Takes the next message. Returns an empty message if there is none.
  static QueueMessage take(QueueStore& store) {
    const auto taken = store.take("q");
    EXPECT_TRUE(taken.has_value()) << taken.error().text();
    return taken && *taken ? **taken : QueueMessage();
  }

  std::string dir_;
  QueueConfig config_;
  std::unique_ptr<QueueStore> store_;
};

const char* store_name(const ::testing::TestParamInfo<bool>& info) { return info.param ? "sqlite" : "memory"; }
INSTANTIATE_TEST_SUITE_P(Stores, QueueTest, ::testing::Bool(), store_name);

// Each suite checks for a bug that a similar system has had.
class CaseA22 : public QueueTest {};
class CaseA23 : public QueueTest {};
class CaseA25 : public QueueTest {};
INSTANTIATE_TEST_SUITE_P(Stores, CaseA22, ::testing::Bool(), store_name);
INSTANTIATE_TEST_SUITE_P(Stores, CaseA23, ::testing::Bool(), store_name);
INSTANTIATE_TEST_SUITE_P(Stores, CaseA25, ::testing::Bool(), store_name);

TEST_P(QueueTest, DeliversInOrderAndDeletesOnAcknowledge) {
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  EXPECT_EQ(store_->create("q").error().code, ErrorCode::already_exists);
  for (const char* data : {"one", "two", "three"}) push(*store_, data);
  EXPECT_EQ((*store_->peek("q"))->data, "one");
  const QueueMessage one = take(*store_);
  EXPECT_EQ(one.data, "one");
  EXPECT_EQ(one.timestamp_ns, 1'700'000'000'500'000'000);
  EXPECT_EQ(store_->status("q")->pending, 2U);
  EXPECT_EQ(store_->status("q")->processing, 1U);
  EXPECT_EQ(store_->messages("q", UINT64_MAX)->size(), 3U);
  ASSERT_TRUE(store_->acknowledge("q", one.id).has_value());
  EXPECT_EQ(store_->acknowledge("q", "unknown").error().code, ErrorCode::invalid_argument);
  EXPECT_EQ(store_->messages("q", UINT64_MAX)->size(), 2U);
  EXPECT_EQ(take(*store_).data, "two");
  ASSERT_TRUE(store_->clear("q").has_value());
  EXPECT_EQ(take(*store_).data, "");
  EXPECT_EQ(store_->take("no").error().code, ErrorCode::not_found);
  EXPECT_EQ(store_->push("no", {}).error().code, ErrorCode::not_found);
}

TEST_P(QueueTest, StatusIgnoresAnyNumberOfMessagesInOtherQueues) {
  config_.durability = Durability::none;
  store_ = open();
  for (const char* name : {"p", "q", "q/nested"}) ASSERT_TRUE(store_->create(name).has_value());
  for (const char* data : {"one", "two", "three"}) push(*store_, data);
  EXPECT_EQ(take(*store_).data, "one");
  for (int others = 0; others < 80; ++others) {
    EXPECT_EQ(store_->status("q")->pending, 2U) << others;
    EXPECT_EQ(store_->status("q")->processing, 1U) << others;
    ASSERT_TRUE(store_->push(others % 2 == 0 ? "p" : "q/nested", {random_uuid(), "other", 0}).has_value());
  }
  EXPECT_EQ(store_->status("no").error().code, ErrorCode::not_found);
}

TEST_P(QueueTest, RemoveDeletesOnlyNestedQueues) {
  store_ = open();
  for (const char* name : {"a_b", "a_b/c", "a_bc", "aXb/c", "A_b"}) ASSERT_TRUE(store_->create(name).has_value());
  EXPECT_EQ(*store_->remove("a_b"), 2U);
  EXPECT_EQ(*store_->names(), (std::vector<std::string>{"A_b", "aXb/c", "a_bc"}));
  EXPECT_EQ(*store_->remove("a_b"), 0U);
}

TEST_P(CaseA23, PayloadsAreBytes) {
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  for (const std::string& data : {std::string("\xff\x00\x80\x61", 4), std::string(), std::string("x"),
                                  std::string("\xed\xa0\x80"), std::string(1, '\0')}) {
    push(*store_, data);
    EXPECT_EQ((*store_->peek("q"))->data, data);
    EXPECT_EQ(take(*store_).data, data);
  }
}

TEST_P(CaseA25, RacingConsumersGetEachMessageOnce) {
  constexpr int kMessages = 400;
  constexpr int kConsumers = 8;
  config_.busy_timeout_ms = 120'000;  // SQLite's lock is not fair: a consumer may wait until the others finish
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  for (int i = 0; i < kMessages; ++i) push(*store_, std::to_string(i));
  std::vector<std::vector<std::string>> received(kConsumers);
  std::vector<std::thread> consumers;
  for (int i = 0; i < kConsumers; ++i) {
    consumers.emplace_back([&, i] {
      // Half of the consumers open the file separately, as other processes would.
      const std::unique_ptr<QueueStore> own = GetParam() && i % 2 == 0 ? open() : nullptr;
      QueueStore& store = own ? *own : *store_;
      for (QueueMessage message = take(store); !message.id.empty(); message = take(store)) {
        received[static_cast<size_t>(i)].push_back(message.data);
        EXPECT_TRUE(store.acknowledge("q", message.id).has_value());
      }
    });
  }
  for (std::thread& consumer : consumers) consumer.join();
  std::set<std::string> all;
  size_t count = 0;
  for (const auto& messages : received) {
    count += messages.size();
    all.insert(messages.begin(), messages.end());
  }
  EXPECT_EQ(count, static_cast<size_t>(kMessages));
  EXPECT_EQ(all.size(), static_cast<size_t>(kMessages));
  EXPECT_TRUE(store_->messages("q", UINT64_MAX)->empty());
}

TEST_P(CaseA22, RedeliversAfterTheVisibilityTimeout) {
  config_.visibility_timeout_sec = 1;
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  push(*store_, "work");
  const Deadline visibility_deadline = Deadline::in_ms(1'000);
  const QueueMessage stuck = take(*store_);
  QueueMessage redelivered;
  for (const Deadline deadline = Deadline::in_ms(20'000); redelivered.id.empty() && !deadline.expired();)
    redelivered = take(*store_);
  EXPECT_TRUE(visibility_deadline.expired()) << "redelivered before the visibility timeout";
  EXPECT_EQ(redelivered.data, "work");
  EXPECT_NE(redelivered.id, stuck.id);
  EXPECT_EQ(store_->acknowledge("q", stuck.id).error().code, ErrorCode::invalid_argument);
  EXPECT_EQ(store_->messages("q", UINT64_MAX)->size(), 1U) << "the late acknowledgement has no effect";
  ASSERT_TRUE(store_->acknowledge("q", redelivered.id).has_value());
  EXPECT_TRUE(store_->messages("q", UINT64_MAX)->empty());
}

class QueueFileTest : public QueueTest {};
class CaseA22File : public QueueTest {};
class CaseA38 : public QueueTest {};
INSTANTIATE_TEST_SUITE_P(Stores, QueueFileTest, ::testing::Values(true), store_name);
INSTANTIATE_TEST_SUITE_P(Stores, CaseA22File, ::testing::Values(true), store_name);
INSTANTIATE_TEST_SUITE_P(Stores, CaseA38, ::testing::Values(true), store_name);

TEST_P(CaseA22File, RecoversTheMessagesOfAKilledConsumer) {
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  for (const char* data : {"one", "two", "three"}) push(*store_, data);
  for (const bool before_commit : {true, false}) {
    store_.reset();  // SQLite connections must not cross a fork
    const pid_t child = ::fork();
    if (child == 0) {
      const auto store = open();
      if (before_commit) PausePoints::set_handler("queue.before_commit", [] { ::kill(::getpid(), SIGKILL); });
      if (!store->take("q") || before_commit) ::_exit(1);
      ::kill(::getpid(), SIGKILL);
    }
    int status = 0;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    ASSERT_TRUE(WIFSIGNALED(status));
    store_ = open();
    EXPECT_EQ(store_->status("q")->pending, 3U);
    EXPECT_EQ(store_->status("q")->processing, 0U);
  }
  EXPECT_EQ(take(*store_).data, "one");
  // Opening the file a second time does not recover a message that a live consumer is processing.
  const auto other = open();
  EXPECT_EQ(take(*other).data, "two");
}

// Regression test: a failing store was reported as a missing or empty queue.
TEST_P(CaseA38, DatabaseFailureIsAnIoError) {
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
  ASSERT_TRUE((*connection)->script("DROP TABLE queue_messages; DROP TABLE queue_metadata", Deadline::never()));
  EXPECT_EQ(store_->take("q").error().code, ErrorCode::io);
  EXPECT_EQ(store_->status("q").error().code, ErrorCode::io);
  EXPECT_EQ(store_->exists("q").error().code, ErrorCode::io);
  EXPECT_EQ(store_->names().error().code, ErrorCode::io);
  EXPECT_EQ(store_->push("q", {}).error().code, ErrorCode::io);
}

TEST_P(QueueFileTest, MalformedRowDoesNotBlockTheQueue) {
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
  ASSERT_TRUE(
      (*connection)
          ->script(
              "INSERT INTO queue_messages (queue_name, message_id, data, timestamp) "
              "VALUES ('q', 'x', 'no JSON', 1), ('q', 'old', '{\"id\":\"old\",\"data\":\"text\",\"timestamp\":7}', 7)",
              Deadline::never())
          .has_value());
  EXPECT_EQ(store_->take("q").error().code, ErrorCode::serialization);
  EXPECT_EQ(take(*store_).data, "text");
}

TEST_P(QueueFileTest, OverdueMalformedRowDoesNotBlockTheQueue) {
  config_.visibility_timeout_sec = 1;
  store_ = open();
  ASSERT_TRUE(store_->create("q").has_value());
  auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
  ASSERT_TRUE((*connection)
                  ->script("INSERT INTO queue_messages (queue_name, message_id, data, timestamp, status, "
                           "processing_started_at) VALUES ('q', 'x', 'no JSON', 1, 'processing', 1)",
                           Deadline::never())
                  .has_value());
  push(*store_, "text");
  EXPECT_EQ(take(*store_).data, "text");
}

// The old schema has no columns for acknowledgements.
TEST_P(QueueFileTest, AcknowledgesMessagesFromTheOldSchema) {
  {
    auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
    ASSERT_TRUE((*connection)
                    ->script("CREATE TABLE queue_metadata (queue_name TEXT PRIMARY KEY, "
                             "created_at INTEGER DEFAULT 0, last_updated INTEGER DEFAULT 0);"
                             "CREATE TABLE queue_messages (id INTEGER PRIMARY KEY AUTOINCREMENT, queue_name TEXT NOT "
                             "NULL, data TEXT NOT NULL, timestamp INTEGER NOT NULL, created_at INTEGER DEFAULT 0);"
                             "INSERT INTO queue_metadata (queue_name) VALUES ('q');"
                             "INSERT INTO queue_messages (queue_name, data, timestamp) VALUES "
                             "('q', '{\"id\":\"old\",\"data\":\"text\",\"timestamp\":7}', 7)",
                             Deadline::never())
                    .has_value());
  }
  store_ = open();
  const QueueMessage message = take(*store_);
  EXPECT_EQ(message.data, "text");
  ASSERT_TRUE(store_->acknowledge("q", message.id).has_value());
  EXPECT_TRUE(store_->messages("q", UINT64_MAX)->empty());
}

}  // namespace
}  // namespace ragfs
