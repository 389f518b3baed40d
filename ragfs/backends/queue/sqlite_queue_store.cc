// The SQLite queue store. Schema and values match upstream RAGFS, so both can use one `queue.db` alternately.
//
// Crash recovery: a delivered message has the random ID of its consumer in the column `consumer`, which upstream
// ignores. A consumer locks the byte of `queue.db.lock` at that offset, and the kernel releases the lock when the
// process ends. Any other process then makes the consumer's messages pending again. Messages without a consumer come
// from upstream, and are recovered when the file is opened, as upstream does.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <filesystem>
#include <utility>

#include "ragfs/backends/queue/message_text.h"
#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/file_io.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/sql/pool.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

using sql::Connection;
using sql::Param;
using sql::QueryResult;

constexpr std::string_view kBeginImmediate = "BEGIN IMMEDIATE";
constexpr int64_t kRecoveryIntervalMs = 1'000;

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
// Runs after add_missing_columns(), because the indexes use those columns. The last statement registers every queue
// that has messages but no row in queue_metadata.
constexpr std::string_view kIndexes = R"sql(
CREATE INDEX IF NOT EXISTS idx_queue_status ON queue_messages(queue_name, status, id);
CREATE INDEX IF NOT EXISTS idx_queue_message_id ON queue_messages(queue_name, message_id);
CREATE INDEX IF NOT EXISTS idx_queue_consumer ON queue_messages(consumer, processing_started_at)
  WHERE status = 'processing';
INSERT OR IGNORE INTO queue_metadata (queue_name) SELECT DISTINCT queue_name FROM queue_messages;
)sql";

// Returns the numbers of all and of the processing messages of one queue, or no row if there is no such queue.
// SQLite counts a whole table by its pages, but a part of it row by row. Usually only one queue has a backlog, so if
// the other queues have few messages, these are subtracted from the table's count.
constexpr std::string_view kCountMessages = R"sql(
SELECT CASE WHEN others < 32 THEN (SELECT COUNT(*) FROM queue_messages) - others
            ELSE (SELECT COUNT(*) FROM queue_messages WHERE queue_name = ?1) END,
       (SELECT COUNT(*) FROM queue_messages WHERE queue_name = ?1 AND status = 'processing')
FROM (SELECT COUNT(*) AS others
      FROM (SELECT 1 FROM queue_messages WHERE queue_name < ?1
            UNION ALL SELECT 1 FROM queue_messages WHERE queue_name > ?1 LIMIT 32))
WHERE EXISTS (SELECT 1 FROM queue_metadata WHERE queue_name = ?1)
)sql";

// The locks that show which consumers are running. Thread-safe.
class ConsumerLocks {
 public:
  explicit ConsumerLocks(std::string path) : path_(std::move(path)), fork_guard_([this] { close_file(); }) {}
  ~ConsumerLocks() {
    const ForkSafeLock lock(mutex_);
    close_file();
  }
  // Returns the ID of this consumer, which is positive. The first call in each process takes the lock.
  Result<int64_t> own_id() {
    const ForkSafeLock lock(mutex_);
    if (fd_ >= 0) return id_;
    id_ = static_cast<int64_t>(random_u64() >> 2) + 1;
    fd_ = ::open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    struct flock range = byte_at(id_);
    if (fd_ >= 0 && ::fcntl(fd_, F_OFD_SETLK, &range) == 0) return id_;
    const int error = errno;
    close_file();
    return std::unexpected(error_from_errno(error, "queue database " + path_));
  }
  // Requires a successful own_id(). Returns false in case of doubt.
  bool has_ended(int64_t id) {
    const ForkSafeLock lock(mutex_);
    struct flock range = byte_at(id);
    return id != id_ && ::fcntl(fd_, F_OFD_GETLK, &range) == 0 && range.l_type == F_UNLCK;
  }

 private:
  static struct flock byte_at(int64_t offset) {
    struct flock range = {};
    range.l_type = F_WRLCK;
    range.l_whence = SEEK_SET;
    range.l_start = offset;
    range.l_len = 1;
    return range;
  }
  // Also runs in a child of fork(), whose copy of the lock would prevent the recovery of a dead parent's messages.
  void close_file() RAGFS_NO_THREAD_SAFETY_ANALYSIS {
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
  }

  const std::string path_;
  Mutex mutex_;
  int fd_ RAGFS_GUARDED_BY(mutex_) = -1;
  int64_t id_ RAGFS_GUARDED_BY(mutex_) = 0;
  const ForkGuard fork_guard_;
};

// Looks at the directory, because closing a descriptor of the file would release SQLite's locks.
bool is_on_non_local_volume(const std::filesystem::path& db_path) {
  const std::filesystem::path directory = db_path.parent_path() / ".";
  const OwnedFd fd(PosixFiles::system(), ::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  return fd && !is_on_local_file_system(fd.get());
}

class SqliteQueueStore final : public QueueStore {
 public:
  explicit SqliteQueueStore(const QueueConfig& config)
      : config_(config),
        consumers_(config.db_path + ".lock"),
        pool_({.connections = is_serialized_ ? 1 : 4, .writers = 1, .embedded = true},
              [config](Deadline) { return connect(config); }) {}

  // Creates or migrates the tables, and recovers the messages of consumers that have ended.
  Result<void> prepare();

  Result<void> create(std::string_view queue) override;
  Result<uint64_t> remove(std::string_view queue) override;
  Result<std::vector<std::string>> names() override;
  Result<bool> exists(std::string_view queue) override;
  Result<void> push(std::string_view queue, const QueueMessage& message) override;
  Result<std::optional<QueueMessage>> take(std::string_view queue) override;
  Result<std::optional<QueueMessage>> peek(std::string_view queue) override;
  Result<std::vector<QueueMessage>> messages(std::string_view queue, uint64_t max_bytes) override;
  Result<QueueStatus> status(std::string_view queue) override;
  Result<void> clear(std::string_view queue) override;
  Result<void> acknowledge(std::string_view queue, std::string_view id) override;

 private:
  // Whether a commit must survive a power cut. The changes of a message's state need not: after a restart, every
  // unacknowledged message is pending again. A lost commit cannot damage the database, because it is in WAL mode.
  enum class Commit : uint8_t { durable, may_be_lost };

  static Result<std::unique_ptr<Connection>> connect(const QueueConfig& config);
  static Result<QueryResult> run(Connection& connection, std::string_view statement,
                                 std::initializer_list<Param> params) {
    return connection.run(statement, {params.begin(), params.size()}, Deadline::never());
  }
  // Runs `operation`, and repeats it while the database is busy.
  template <typename Operation>
  std::invoke_result_t<Operation, Connection&> with_connection(bool for_writing, Operation operation);
  // Runs one read-only statement.
  Result<QueryResult> query(std::string_view statement, std::initializer_list<Param> params);
  // Runs `operation` in a transaction and commits if it succeeds.
  template <typename Operation>
  std::invoke_result_t<Operation, Connection&> transact(Operation operation, Commit commit = Commit::durable);
  // Like check_exists(), inside a transaction.
  static Result<void> require(Connection& connection, std::string_view queue);
  // Makes the messages of ended consumers pending again. Does nothing within kRecoveryIntervalMs of its last run.
  Result<void> recover();
  int64_t recovery_cutoff_secs() const { return Clock::system().wall_ns() / kNsPerSec - config_.recover_stale_sec; }
  // Redelivers, under a new ID, the oldest message whose visibility timeout has expired.
  Result<std::optional<QueueMessage>> take_overdue(Connection& connection, std::string_view queue, int64_t now_secs,
                                                   int64_t consumer);

  const QueueConfig config_;
  // On a network volume, each of SQLite's locks is a round trip, and parallel connections delay each other for seconds.
  // Calls then queue for one connection, as upstream's do, and that wait does not count as a busy database.
  const bool is_serialized_ = is_on_non_local_volume(config_.db_path);
  ConsumerLocks consumers_;
  std::atomic<int64_t> next_recovery_ns_{0};  // monotonic
  sql::Pool pool_;  // `embedded`: SQLite runs in this process, so the pool closes its connections before fork()
};

Result<std::unique_ptr<Connection>> SqliteQueueStore::connect(const QueueConfig& config) {
  RAGFS_ASSIGN_OR_RETURN(auto opened, sql::SqliteConnection::open({config.db_path, config.busy_timeout_ms}));
  RAGFS_RETURN_IF_ERROR(
      opened->script(sql::synchronous_pragma(config.durability == Durability::sync), Deadline::never()));
  return std::unique_ptr<Connection>(std::move(opened));
}

template <typename Operation>
std::invoke_result_t<Operation, Connection&> SqliteQueueStore::with_connection(bool for_writing, Operation operation) {
  const Deadline busy_end = Deadline::in_ms(config_.busy_timeout_ms);
  return sql::retry_while_busy(busy_end, [&]() -> std::invoke_result_t<Operation, Connection&> {
    RAGFS_ASSIGN_OR_RETURN(auto connection, pool_.take(is_serialized_ ? Deadline::never() : busy_end, for_writing));
    return operation(*connection);
  });
}

Result<QueryResult> SqliteQueueStore::query(std::string_view statement, std::initializer_list<Param> params) {
  return with_connection(/*for_writing=*/false,
                         [&](Connection& connection) { return run(connection, statement, params); });
}

template <typename Operation>
std::invoke_result_t<Operation, Connection&> SqliteQueueStore::transact(Operation operation, Commit commit) {
  return with_connection(
      /*for_writing=*/true, [&](Connection& connection) -> std::invoke_result_t<Operation, Connection&> {
        if (config_.durability == Durability::sync) {
          RAGFS_RETURN_IF_ERROR(
              connection.script(sql::synchronous_pragma(commit == Commit::durable), Deadline::never()));
        }
        RAGFS_ASSIGN_OR_RETURN(auto transaction,
                               sql::Transaction::begin(connection, kBeginImmediate, Deadline::never()));
        auto result = operation(connection);
        if (!result) return result;
        RAGFS_PAUSE_POINT("queue.before_commit");
        RAGFS_RETURN_IF_ERROR(transaction.commit(Deadline::never()));
        return result;
      });
}

// Adds the columns for at-least-once delivery, which older files lack.
Result<void> add_missing_columns(Connection& connection) {
  RAGFS_ASSIGN_OR_RETURN(const auto columns,
                         connection.run("SELECT name FROM pragma_table_info('queue_messages')", {}, Deadline::never()));
  std::string existing;
  for (const sql::Row& row : columns.rows) existing += fmt::format(" {} ", row.front().text);
  constexpr std::pair<std::string_view, std::string_view> kAdded[] = {
      {" message_id ", "ALTER TABLE queue_messages ADD COLUMN message_id TEXT NOT NULL DEFAULT ''"},
      {" status ", "ALTER TABLE queue_messages ADD COLUMN status TEXT NOT NULL DEFAULT 'pending'"},
      {" processing_started_at ", "ALTER TABLE queue_messages ADD COLUMN processing_started_at INTEGER"},
      {" consumer ", "ALTER TABLE queue_messages ADD COLUMN consumer INTEGER"},
  };
  for (const auto& [name, statement] : kAdded) {
    if (existing.find(name) != std::string::npos) continue;
    RAGFS_RETURN_IF_ERROR(connection.script(statement, Deadline::never()));
  }
  // Fill in message_id for older rows from the ID in their JSON.
  return connection.script(
      "UPDATE queue_messages SET message_id = json_extract(data, '$.id') "
      "WHERE message_id = '' AND json_valid(data) AND json_type(data, '$.id') = 'text'",
      Deadline::never());
}

Result<void> SqliteQueueStore::prepare() {
  if (const auto id = consumers_.own_id(); !id) return drop_value(id);
  const Result<void> in_wal_mode = with_connection(/*for_writing=*/true, [](Connection& connection) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto pages, run(connection, "PRAGMA page_count", {}));
    // auto_vacuum can be enabled only before the first table is created.
    const bool is_new = pages.rows.front().front().number == 0;
    const std::string_view pragmas =
        is_new ? "PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL" : "PRAGMA journal_mode = WAL";
    return connection.script(pragmas, Deadline::never());
  });
  if (!in_wal_mode) return in_wal_mode;
  const Result<void> migrated = transact([&](Connection& connection) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(connection.script(kSchema, Deadline::never()));
    RAGFS_RETURN_IF_ERROR(add_missing_columns(connection));
    RAGFS_RETURN_IF_ERROR(connection.script(kIndexes, Deadline::never()));
    return drop_value(
        run(connection,
            "UPDATE queue_messages SET status = 'pending', processing_started_at = NULL "
            "WHERE status = 'processing' AND consumer IS NULL AND coalesce(processing_started_at, 0) <= ?",
            {recovery_cutoff_secs()}));
  });
  return migrated ? recover() : migrated;
}

Result<void> SqliteQueueStore::recover() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  if (now_ns < next_recovery_ns_) return {};
  next_recovery_ns_ = now_ns + kRecoveryIntervalMs * kNsPerMs;
  if (const auto id = consumers_.own_id(); !id) return drop_value(id);
  const int64_t cutoff_secs = recovery_cutoff_secs();
  RAGFS_ASSIGN_OR_RETURN(const auto consumers,
                         query("SELECT DISTINCT consumer FROM queue_messages "
                               "WHERE status = 'processing' AND consumer > 0 AND processing_started_at <= ?",
                               {cutoff_secs}));
  for (const sql::Row& row : consumers.rows) {
    if (!consumers_.has_ended(row.front().number)) continue;
    const auto make_pending = [&](Connection& connection) {
      return run(connection,
                 "UPDATE queue_messages SET status = 'pending', processing_started_at = NULL, consumer = NULL "
                 "WHERE status = 'processing' AND consumer = ? AND processing_started_at <= ?",
                 {row.front().number, cutoff_secs});
    };
    RAGFS_RETURN_IF_ERROR(transact(make_pending, Commit::may_be_lost));
  }
  return {};
}

Result<void> SqliteQueueStore::require(Connection& connection, std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto found,
                         run(connection, "SELECT 1 FROM queue_metadata WHERE queue_name = ?", {queue}));
  return found.rows.empty() ? Result<void>(queue_not_found(queue)) : Result<void>();
}

Result<void> SqliteQueueStore::create(std::string_view queue) {
  return transact([&](Connection& connection) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const auto inserted,
                           run(connection, "INSERT OR IGNORE INTO queue_metadata (queue_name) VALUES (?)", {queue}));
    if (inserted.changed == 1) return {};
    return queue_already_exists(queue);
  });
}

Result<uint64_t> SqliteQueueStore::remove(std::string_view queue) {
  return transact([&](Connection& connection) -> Result<uint64_t> {
    // Use a range ('0' follows '/') instead of LIKE, which would treat '_' and '%' in a name as wildcards.
    const std::string first = fmt::format("{}/", queue);
    const std::string end = fmt::format("{}0", queue);
    uint64_t removed = 0;
    for (const std::string_view table : {"queue_messages", "queue_metadata"}) {
      RAGFS_ASSIGN_OR_RETURN(
          const auto dropped,
          run(connection,
              fmt::format("DELETE FROM {} WHERE queue_name = ? OR (queue_name > ? AND queue_name < ?)", table),
              {queue, first, end}));
      removed = dropped.changed;  // the last table has one row per queue
    }
    return removed;
  });
}

Result<std::vector<std::string>> SqliteQueueStore::names() {
  RAGFS_ASSIGN_OR_RETURN(auto result, query("SELECT queue_name FROM queue_metadata ORDER BY queue_name", {}));
  std::vector<std::string> names;
  for (sql::Row& row : result.rows) names.push_back(std::move(row.front().text));
  return names;
}

Result<bool> SqliteQueueStore::exists(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto result, query("SELECT 1 FROM queue_metadata WHERE queue_name = ?", {queue}));
  return !result.rows.empty();
}

Result<void> SqliteQueueStore::push(std::string_view queue, const QueueMessage& message) {
  const std::string text = message_text(message);
  return transact([&](Connection& connection) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(require(connection, queue));
    RAGFS_RETURN_IF_ERROR(
        run(connection,
            "INSERT INTO queue_messages (queue_name, message_id, data, timestamp, status) "
            "VALUES (?, ?, ?, ?, 'pending')",
            {queue, std::string_view(message.id), std::string_view(text), message.timestamp_ns / kNsPerSec}));
    return drop_value(run(
        connection, "UPDATE queue_metadata SET last_updated = strftime('%s', 'now') WHERE queue_name = ?", {queue}));
  });
}

Result<std::optional<QueueMessage>> SqliteQueueStore::take_overdue(Connection& connection, std::string_view queue,
                                                                   int64_t now_secs, int64_t consumer) {
  if (config_.visibility_timeout_sec == 0) return std::nullopt;
  while (true) {
    // Times are truncated to seconds, so "<=" would redeliver a message up to a second early.
    RAGFS_ASSIGN_OR_RETURN(const auto overdue,
                           run(connection,
                               "SELECT id, data FROM queue_messages WHERE queue_name = ? AND status = 'processing' "
                               "AND processing_started_at < ? ORDER BY id LIMIT 1",
                               {queue, now_secs - config_.visibility_timeout_sec}));
    if (overdue.rows.empty()) return std::nullopt;
    const int64_t row = overdue.rows[0][0].number;
    auto message = parse_message(overdue.rows[0][1].text);
    if (!message) {
      // The first consumer of this malformed row got an error. Restart its timeout, so that it does not block others.
      RAGFS_RETURN_IF_ERROR(
          run(connection, "UPDATE queue_messages SET processing_started_at = ? WHERE id = ?", {now_secs, row}));
      continue;
    }
    // With a new ID, a late acknowledgement from the previous consumer has no effect.
    message->id = random_uuid();
    const std::string text = message_text(*message);
    RAGFS_RETURN_IF_ERROR(
        run(connection,
            "UPDATE queue_messages SET message_id = ?, data = ?, processing_started_at = ?, consumer = ? WHERE id = ?",
            {std::string_view(message->id), std::string_view(text), now_secs, consumer, row}));
    return std::move(*message);
  }
}

Result<std::optional<QueueMessage>> SqliteQueueStore::take(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const int64_t consumer, consumers_.own_id());
  RAGFS_RETURN_IF_ERROR(recover());
  const auto take_next = [&](Connection& connection) -> Result<std::optional<std::string>> {
    RAGFS_RETURN_IF_ERROR(require(connection, queue));
    const int64_t now_secs = Clock::system().wall_ns() / kNsPerSec;
    RAGFS_ASSIGN_OR_RETURN(auto overdue, take_overdue(connection, queue, now_secs, consumer));
    if (overdue) return message_text(*overdue);
    RAGFS_ASSIGN_OR_RETURN(
        auto taken,
        run(connection,
            "UPDATE queue_messages SET status = 'processing', processing_started_at = ?, consumer = ? WHERE id = "
            "(SELECT id FROM queue_messages WHERE queue_name = ? AND status = 'pending' ORDER BY id LIMIT 1) "
            "RETURNING data",
            {now_secs, consumer, queue}));
    if (taken.rows.empty()) return std::nullopt;
    return std::move(taken.rows.front().front().text);
  };
  const auto text = transact(take_next, Commit::may_be_lost);
  RAGFS_RETURN_IF_ERROR(text);
  if (!*text) return std::nullopt;
  // Parse after the commit, so that a malformed row stays in "processing" and does not block the queue.
  RAGFS_ASSIGN_OR_RETURN(auto message, parse_message(**text));
  return message;
}

Result<std::optional<QueueMessage>> SqliteQueueStore::peek(std::string_view queue) {
  RAGFS_RETURN_IF_ERROR(check_exists(queue));
  RAGFS_RETURN_IF_ERROR(recover());
  RAGFS_ASSIGN_OR_RETURN(
      const auto first,
      query("SELECT data FROM queue_messages WHERE queue_name = ? AND status = 'pending' ORDER BY id LIMIT 1",
            {queue}));
  if (first.rows.empty()) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(auto message, parse_message(first.rows.front().front().text));
  return message;
}

Result<std::vector<QueueMessage>> SqliteQueueStore::messages(std::string_view queue, uint64_t max_bytes) {
  RAGFS_RETURN_IF_ERROR(check_exists(queue));
  // The stored text is four times as large as a message, so the rows are read one by one.
  RAGFS_ASSIGN_OR_RETURN(const auto ids,
                         query("SELECT id FROM queue_messages WHERE queue_name = ? ORDER BY id", {queue}));
  std::vector<QueueMessage> all;
  uint64_t bytes = 0;
  for (const sql::Row& id : ids.rows) {
    RAGFS_ASSIGN_OR_RETURN(const auto text, query("SELECT data FROM queue_messages WHERE id = ?", {id.front().number}));
    if (text.rows.empty()) continue;  // acknowledged meanwhile
    RAGFS_ASSIGN_OR_RETURN(auto message, parse_message(text.rows.front().front().text));
    bytes += message.size_bytes();
    if (bytes > max_bytes) return queue_too_large(max_bytes);
    all.push_back(std::move(message));
  }
  return all;
}

Result<QueueStatus> SqliteQueueStore::status(std::string_view queue) {
  RAGFS_RETURN_IF_ERROR(recover());
  RAGFS_ASSIGN_OR_RETURN(const auto counts, query(kCountMessages, {queue}));
  if (counts.rows.empty()) return queue_not_found(queue);
  const auto all = static_cast<uint64_t>(counts.rows.front()[0].number);
  const auto processing = static_cast<uint64_t>(counts.rows.front()[1].number);
  return QueueStatus{.pending = all - processing, .processing = processing};
}

Result<void> SqliteQueueStore::clear(std::string_view queue) {
  return transact([&](Connection& connection) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(require(connection, queue));
    return drop_value(run(connection, "DELETE FROM queue_messages WHERE queue_name = ?", {queue}));
  });
}

Result<void> SqliteQueueStore::acknowledge(std::string_view queue, std::string_view id) {
  return transact([&](Connection& connection) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(require(connection, queue));
    RAGFS_ASSIGN_OR_RETURN(
        const auto deleted,
        run(connection, "DELETE FROM queue_messages WHERE queue_name = ? AND message_id = ?", {queue, id}));
    if (deleted.changed == 0) return unknown_message_id();
    return {};
  });
}

}  // namespace

Result<std::unique_ptr<QueueStore>> open_sqlite_queue_store(const QueueConfig& config) {
  QueueConfig absolute = config;
  absolute.db_path = sql::absolute_sqlite_path(config.db_path);
  auto store = std::make_unique<SqliteQueueStore>(absolute);
  RAGFS_RETURN_IF_ERROR(store->prepare());
  return std::unique_ptr<QueueStore>(std::move(store));
}

}  // namespace ragfs
