// Schema and values are the original's, so that one `queue.db` serves both in turn.
//
// What a message that was taken by a process that died is told from: all processes that have the file open hold a lock
// on `queue.db.lock`. Who opens it and finds nobody there gives out again what was never acknowledged.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <utility>

#include "ragfs/backends/queue/message_text.h"
#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/clients/sql/pool.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

using sql::Connection;
using sql::Param;
using sql::QueryResult;

constexpr std::string_view kBegin = "BEGIN IMMEDIATE";

constexpr std::string_view kSchema = R"sql(
CREATE TABLE IF NOT EXISTS queue_metadata (
  queue_name TEXT PRIMARY KEY,
  created_at INTEGER DEFAULT (strftime('%s', 'now')),
  last_updated INTEGER DEFAULT (strftime('%s', 'now'))
);
CREATE TABLE IF NOT EXISTS queue_messages (
  id INTEGER PRIMARY KEY AUTOINCREMENT,
  queue_name TEXT NOT NULL,
  message_id TEXT NOT NULL,
  data TEXT NOT NULL,
  timestamp INTEGER NOT NULL,
  status TEXT NOT NULL DEFAULT 'pending',
  processing_started_at INTEGER,
  created_at INTEGER DEFAULT (strftime('%s', 'now'))
);
)sql";
// After the columns of an old file were completed.
constexpr std::string_view kIndexes = R"sql(
CREATE INDEX IF NOT EXISTS idx_queue_status ON queue_messages(queue_name, status, id);
CREATE INDEX IF NOT EXISTS idx_queue_message_id ON queue_messages(queue_name, message_id);
INSERT OR IGNORE INTO queue_metadata (queue_name) SELECT DISTINCT queue_name FROM queue_messages;
)sql";

// The lock that shows other processes that this one has the queues open. Thread-safe.
class Presence {
 public:
  explicit Presence(std::string path) : path_(std::move(path)), fork_guard_([this] { drop_inherited(); }) {}
  ~Presence() {
    const ForkSafeLock lock(mutex_);
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
  }
  // Takes the lock exclusively if no other process has it, and returns whether it did.
  Result<bool> alone() {
    const Result<void> locked = take(LOCK_EX | LOCK_NB);
    if (!locked && locked.error().sys_errno != EWOULDBLOCK) return std::unexpected(locked.error());
    return locked.has_value();
  }
  // Takes the shared lock, unless this process has it already.
  Result<void> stay() {
    if (staying_) return {};
    const Result<void> locked = take(LOCK_SH);
    if (locked) staying_ = true;
    return locked;
  }

 private:
  Result<void> take(int operation) {
    int fd = -1;
    {
      const ForkSafeLock lock(mutex_);
      if (fd_ < 0) fd_ = ::open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
      fd = fd_;
      if (fd < 0) return std::unexpected(error_from_errno(errno, "queue database " + path_));
    }
    if (::flock(fd, operation) != 0) return std::unexpected(error_from_errno(errno, "queue database " + path_));
    return {};
  }
  // A child's copy of the lock would prevent the recovery of a dead parent's messages.
  void drop_inherited() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
    staying_ = false;
  }

  const std::string path_;
  Mutex mutex_;
  int fd_ RAGFS_GUARDED_BY(mutex_) = -1;
  std::atomic<bool> staying_{false};
  const ForkGuard fork_guard_;
};

class SqliteQueueStore final : public QueueStore {
 public:
  explicit SqliteQueueStore(const QueueConfig& config)
      : config_(config),
        presence_(config.db_path + ".lock"),
        pool_({.connections = 4, .writers = 1, .embedded = true}, [config](Deadline) { return connect(config); }) {}

  Result<void> prepare(bool recover);
  Presence& presence() { return presence_; }

  Result<void> create(std::string_view queue) override;
  Result<uint64_t> remove(std::string_view queue) override;
  Result<std::vector<std::string>> names() override;
  Result<bool> exists(std::string_view queue) override;
  Result<void> push(std::string_view queue, const QueueMessage& message) override;
  Result<std::optional<QueueMessage>> take(std::string_view queue) override;
  Result<std::optional<QueueMessage>> peek(std::string_view queue) override;
  Result<std::vector<QueueMessage>> messages(std::string_view queue) override;
  Result<QueueStatus> status(std::string_view queue) override;
  Result<void> clear(std::string_view queue) override;
  Result<void> acknowledge(std::string_view queue, std::string_view id) override;

 private:
  static Result<std::unique_ptr<Connection>> connect(const QueueConfig& config);
  static Result<QueryResult> run(Connection& connection, std::string_view statement,
                                 std::initializer_list<Param> params) {
    return connection.run(statement, {params.begin(), params.size()}, Deadline::never());
  }
  Deadline patience() const { return Deadline::in_ms(config_.busy_timeout_ms); }
  // One statement that changes nothing.
  Result<QueryResult> ask(std::string_view statement, std::initializer_list<Param> params);
  // `act` in a transaction, committed unless it fails.
  template <typename Act>
  std::invoke_result_t<Act, Connection&> change(Act act);
  // not_found unless the queue is there.
  static Result<void> require(Connection& connection, std::string_view queue);
  Result<void> check_exists(std::string_view queue);
  // A message whose reader has had it too long, given out anew under another id.
  Result<std::optional<QueueMessage>> take_overdue(Connection& connection, std::string_view queue, int64_t now_secs);

  const QueueConfig config_;
  Presence presence_;
  sql::Pool pool_;
};

std::unexpected<Error> no_queue(std::string_view queue) {
  return fail(ErrorCode::not_found, fmt::format("queue '{}' not found", queue));
}

Result<std::unique_ptr<Connection>> SqliteQueueStore::connect(const QueueConfig& config) {
  auto opened = sql::SqliteConnection::open({config.db_path, config.busy_timeout_ms});
  if (!opened) return std::unexpected(std::move(opened.error()));
  auto ready = (*opened)->script(sql::synchronous_pragma(config.durability == Durability::sync), Deadline::never());
  if (!ready) return std::unexpected(std::move(ready.error()));
  return std::unique_ptr<Connection>(std::move(*opened));
}

Result<QueryResult> SqliteQueueStore::ask(std::string_view statement, std::initializer_list<Param> params) {
  auto connection = pool_.take(patience(), false);
  if (!connection) return std::unexpected(std::move(connection.error()));
  return run(**connection, statement, params);
}

template <typename Act>
std::invoke_result_t<Act, Connection&> SqliteQueueStore::change(Act act) {
  auto connection = pool_.take(patience(), true);
  if (!connection) return std::unexpected(std::move(connection.error()));
  auto transaction = sql::Transaction::begin(**connection, kBegin, Deadline::never());
  if (!transaction) return std::unexpected(std::move(transaction.error()));
  auto outcome = act(**connection);
  if (!outcome) return outcome;
  RAGFS_PAUSE_POINT("queue.before_commit");
  if (auto done = transaction->commit(Deadline::never()); !done) return std::unexpected(std::move(done.error()));
  return outcome;
}

// Files of earlier versions lack the columns of at-least-once delivery.
Result<void> complete_columns(Connection& connection) {
  const auto known = connection.run("SELECT name FROM pragma_table_info('queue_messages')", {}, Deadline::never());
  if (!known) return std::unexpected(known.error());
  std::string have;
  for (const sql::Row& row : known->rows) have += fmt::format(" {} ", row.front().text);
  constexpr std::pair<std::string_view, std::string_view> kAdded[] = {
      {" message_id ", "ALTER TABLE queue_messages ADD COLUMN message_id TEXT NOT NULL DEFAULT ''"},
      {" status ", "ALTER TABLE queue_messages ADD COLUMN status TEXT NOT NULL DEFAULT 'pending'"},
      {" processing_started_at ", "ALTER TABLE queue_messages ADD COLUMN processing_started_at INTEGER"},
  };
  for (const auto& [name, statement] : kAdded) {
    if (have.find(name) != std::string::npos) continue;
    if (auto done = connection.script(statement, Deadline::never()); !done) return done;
  }
  // Messages from before the column are acknowledged by the name that they carry.
  return connection.script(
      "UPDATE queue_messages SET message_id = json_extract(data, '$.id') "
      "WHERE message_id = '' AND json_valid(data) AND json_type(data, '$.id') = 'text'",
      Deadline::never());
}

Result<void> SqliteQueueStore::prepare(bool recover) {
  {
    auto connection = pool_.take(patience(), true);
    if (!connection) return std::unexpected(std::move(connection.error()));
    const auto pages = run(**connection, "PRAGMA page_count", {});
    if (!pages) return std::unexpected(pages.error());
    // Only a new file can be told so.
    const bool is_new = pages->rows.front().front().number == 0;
    auto ready =
        (*connection)
            ->script(is_new ? "PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL" : "PRAGMA journal_mode = WAL",
                     Deadline::never());
    if (!ready) return ready;
  }
  return change([&](Connection& connection) -> Result<void> {
    if (auto made = connection.script(kSchema, Deadline::never()); !made) return made;
    if (auto made = complete_columns(connection); !made) return made;
    if (auto made = connection.script(kIndexes, Deadline::never()); !made) return made;
    if (!recover) return {};
    const int64_t before = Clock::system().wall_ns() / kNsPerSec - config_.recover_stale_secs;
    const auto freed = run(connection,
                           "UPDATE queue_messages SET status = 'pending', processing_started_at = NULL "
                           "WHERE status = 'processing' AND coalesce(processing_started_at, 0) <= ?",
                           {before});
    if (!freed) return std::unexpected(freed.error());
    return {};
  });
}

Result<void> SqliteQueueStore::require(Connection& connection, std::string_view queue) {
  const auto found = run(connection, "SELECT 1 FROM queue_metadata WHERE queue_name = ?", {queue});
  if (!found) return std::unexpected(found.error());
  return found->rows.empty() ? Result<void>(no_queue(queue)) : Result<void>();
}

Result<void> SqliteQueueStore::check_exists(std::string_view queue) {
  const auto there = exists(queue);
  if (!there) return std::unexpected(there.error());
  return *there ? Result<void>() : no_queue(queue);
}

Result<void> SqliteQueueStore::create(std::string_view queue) {
  return change([&](Connection& connection) -> Result<void> {
    const auto made = run(connection, "INSERT OR IGNORE INTO queue_metadata (queue_name) VALUES (?)", {queue});
    if (!made) return std::unexpected(made.error());
    if (made->changed == 1) return {};
    return fail(ErrorCode::already_exists, fmt::format("queue '{}' already exists", queue));
  });
}

Result<uint64_t> SqliteQueueStore::remove(std::string_view queue) {
  return change([&](Connection& connection) -> Result<uint64_t> {
    // By their place in the order, not LIKE: '_' and '%' in a name stand for themselves. '0' follows '/'.
    const std::string first = fmt::format("{}/", queue);
    const std::string end = fmt::format("{}0", queue);
    uint64_t removed = 0;
    for (const std::string_view table : {"queue_messages", "queue_metadata"}) {
      const auto dropped = run(
          connection, fmt::format("DELETE FROM {} WHERE queue_name = ? OR (queue_name > ? AND queue_name < ?)", table),
          {queue, first, end});
      if (!dropped) return std::unexpected(dropped.error());
      removed = dropped->changed;
    }
    return removed;
  });
}

Result<std::vector<std::string>> SqliteQueueStore::names() {
  auto answer = ask("SELECT queue_name FROM queue_metadata ORDER BY queue_name", {});
  if (!answer) return std::unexpected(std::move(answer.error()));
  std::vector<std::string> names;
  for (sql::Row& row : answer->rows) names.push_back(std::move(row.front().text));
  return names;
}

Result<bool> SqliteQueueStore::exists(std::string_view queue) {
  const auto answer = ask("SELECT 1 FROM queue_metadata WHERE queue_name = ?", {queue});
  if (!answer) return std::unexpected(answer.error());
  return !answer->rows.empty();
}

Result<void> SqliteQueueStore::push(std::string_view queue, const QueueMessage& message) {
  const std::string text = message_text(message);
  return change([&](Connection& connection) -> Result<void> {
    if (auto there = require(connection, queue); !there) return there;
    const auto added =
        run(connection,
            "INSERT INTO queue_messages (queue_name, message_id, data, timestamp, status) "
            "VALUES (?, ?, ?, ?, 'pending')",
            {queue, std::string_view(message.id), std::string_view(text), message.timestamp_ns / kNsPerSec});
    if (!added) return std::unexpected(added.error());
    const auto noted =
        run(connection, "UPDATE queue_metadata SET last_updated = strftime('%s', 'now') WHERE queue_name = ?", {queue});
    if (!noted) return std::unexpected(noted.error());
    return {};
  });
}

Result<std::optional<QueueMessage>> SqliteQueueStore::take_overdue(Connection& connection, std::string_view queue,
                                                                   int64_t now_secs) {
  if (config_.visibility_timeout_secs == 0) return std::nullopt;
  while (true) {
    // Times are truncated to seconds, so "<=" would redeliver a message up to a second early.
    const auto late = run(connection,
                          "SELECT id, data FROM queue_messages WHERE queue_name = ? AND status = 'processing' "
                          "AND processing_started_at < ? ORDER BY id LIMIT 1",
                          {queue, now_secs - config_.visibility_timeout_secs});
    if (!late) return std::unexpected(late.error());
    if (late->rows.empty()) return std::nullopt;
    const int64_t row = late->rows[0][0].number;
    auto message = parse_message(late->rows[0][1].text);
    if (!message) {
      // No message, as who took it first was told. It is taken anew, so that it keeps none of the others back.
      const auto passed =
          run(connection, "UPDATE queue_messages SET processing_started_at = ? WHERE id = ?", {now_secs, row});
      if (!passed) return std::unexpected(passed.error());
      continue;
    }
    // Its late reader's acknowledgement names a message that is no more.
    message->id = random_uuid();
    const std::string text = message_text(*message);
    const auto taken =
        run(connection, "UPDATE queue_messages SET message_id = ?, data = ?, processing_started_at = ? WHERE id = ?",
            {std::string_view(message->id), std::string_view(text), now_secs, row});
    if (!taken) return std::unexpected(taken.error());
    return std::move(*message);
  }
}

Result<std::optional<QueueMessage>> SqliteQueueStore::take(std::string_view queue) {
  // A child of fork() takes its own lock before its first message.
  if (auto present = presence_.stay(); !present) return std::unexpected(std::move(present.error()));
  const auto text = change([&](Connection& connection) -> Result<std::optional<std::string>> {
    if (auto there = require(connection, queue); !there) return std::unexpected(std::move(there.error()));
    const int64_t now_secs = Clock::system().wall_ns() / kNsPerSec;
    auto overdue = take_overdue(connection, queue, now_secs);
    if (!overdue) return std::unexpected(std::move(overdue.error()));
    if (*overdue) return message_text(**overdue);
    auto taken = run(connection,
                     "UPDATE queue_messages SET status = 'processing', processing_started_at = ? WHERE id = "
                     "(SELECT id FROM queue_messages WHERE queue_name = ? AND status = 'pending' ORDER BY id LIMIT 1) "
                     "RETURNING data",
                     {now_secs, queue});
    if (!taken) return std::unexpected(std::move(taken.error()));
    if (taken->rows.empty()) return std::nullopt;
    return std::move(taken->rows.front().front().text);
  });
  if (!text) return std::unexpected(text.error());
  if (!*text) return std::nullopt;
  // A row that is no message stays taken: it must not keep back those behind it.
  auto message = parse_message(**text);
  if (!message) return std::unexpected(std::move(message.error()));
  return std::move(*message);
}

Result<std::optional<QueueMessage>> SqliteQueueStore::peek(std::string_view queue) {
  if (auto there = check_exists(queue); !there) return std::unexpected(std::move(there.error()));
  const auto first =
      ask("SELECT data FROM queue_messages WHERE queue_name = ? AND status = 'pending' ORDER BY id LIMIT 1", {queue});
  if (!first) return std::unexpected(first.error());
  if (first->rows.empty()) return std::nullopt;
  auto message = parse_message(first->rows.front().front().text);
  if (!message) return std::unexpected(std::move(message.error()));
  return std::move(*message);
}

Result<std::vector<QueueMessage>> SqliteQueueStore::messages(std::string_view queue) {
  if (auto there = check_exists(queue); !there) return std::unexpected(std::move(there.error()));
  const auto rows = ask("SELECT data FROM queue_messages WHERE queue_name = ? ORDER BY id", {queue});
  if (!rows) return std::unexpected(rows.error());
  std::vector<QueueMessage> all;
  for (const sql::Row& row : rows->rows) {
    auto message = parse_message(row.front().text);
    if (!message) return std::unexpected(std::move(message.error()));
    all.push_back(std::move(*message));
  }
  return all;
}

Result<QueueStatus> SqliteQueueStore::status(std::string_view queue) {
  if (auto there = check_exists(queue); !there) return std::unexpected(std::move(there.error()));
  const auto rows = ask("SELECT status, COUNT(*) FROM queue_messages WHERE queue_name = ? GROUP BY status", {queue});
  if (!rows) return std::unexpected(rows.error());
  QueueStatus status;
  for (const sql::Row& row : rows->rows) {
    (row[0].text == "processing" ? status.processing : status.pending) += static_cast<uint64_t>(row[1].number);
  }
  return status;
}

Result<void> SqliteQueueStore::clear(std::string_view queue) {
  return change([&](Connection& connection) -> Result<void> {
    if (auto there = require(connection, queue); !there) return there;
    const auto dropped = run(connection, "DELETE FROM queue_messages WHERE queue_name = ?", {queue});
    if (!dropped) return std::unexpected(dropped.error());
    return {};
  });
}

Result<void> SqliteQueueStore::acknowledge(std::string_view queue, std::string_view id) {
  return change([&](Connection& connection) -> Result<void> {
    if (auto there = require(connection, queue); !there) return there;
    const auto dropped =
        run(connection, "DELETE FROM queue_messages WHERE queue_name = ? AND message_id = ? AND status = 'processing'",
            {queue, id});
    if (!dropped) return std::unexpected(dropped.error());
    return {};
  });
}

}  // namespace

Result<std::unique_ptr<QueueStore>> open_sqlite_queue_store(const QueueConfig& config) {
  QueueConfig absolute = config;
  absolute.db_path = sql::absolute_sqlite_path(config.db_path);
  auto store = std::make_unique<SqliteQueueStore>(absolute);
  const Result<bool> alone = store->presence().alone();
  if (!alone) return std::unexpected(alone.error());
  if (auto prepared = store->prepare(*alone); !prepared) return std::unexpected(std::move(prepared.error()));
  if (auto present = store->presence().stay(); !present) return std::unexpected(std::move(present.error()));
  return std::unique_ptr<QueueStore>(std::move(store));
}

}  // namespace ragfs
