// Tests sqlfs against real PostgreSQL and MariaDB servers: lost sessions, other clients and concurrent writers.
#include <atomic>
#include <thread>

#include "ragfs/backends/sql/sql_backend.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"

namespace ragfs::sql_test {
namespace {

using contract::kind;
using contract::P;
using Database = SqlConfig::Database;

std::string name_of(const ::testing::TestParamInfo<Database>& info) {
  return info.param == Database::postgresql ? "postgresql" : "mariadb";
}

class SqlServers : public ::testing::TestWithParam<Database> {
 protected:
  void SetUp() override {
    config_ = SqlServer::shared(GetParam()).fresh_config();
    fs_ = open();
  }
  std::unique_ptr<FileSystem> open() const { return as_file_system(SqlBackend::open(config_)).value(); }
  void put(std::string_view path, std::string_view data) {
    const auto written = fs_->write(ctx_, P(path), data, 0, WriteFlag::create);
    ASSERT_TRUE(written.has_value()) << written.error().text();
  }
  std::string get(std::string_view path) {
    const auto file = fs_->read_file(ctx_, P(path));
    return file ? file->data.str() : "<" + std::string(kind_name(file.error().code)) + ">";
  }

  SqlConfig config_;
  Context ctx_;
  std::unique_ptr<FileSystem> fs_;
};

// Each suite checks for a bug that a similar system has had.
class CaseA38 : public SqlServers {};
class CaseA44 : public SqlServers {};

const auto kServers = ::testing::Values(Database::postgresql, Database::mariadb);
INSTANTIATE_TEST_SUITE_P(Servers, SqlServers, kServers, name_of);
INSTANTIATE_TEST_SUITE_P(Servers, CaseA38, kServers, name_of);
INSTANTIATE_TEST_SUITE_P(Servers, CaseA44, kServers, name_of);

// Regression test: the pool kept sessions that the server had closed, so the first calls after an idle period failed.
TEST_P(CaseA44, ReplacesSessionsClosedByTheServer) {
  put("/f", "x");
  std::vector<std::thread> readers;  // leaves several idle sessions in the pool
  for (int i = 0; i < 4; ++i) readers.emplace_back([&] { EXPECT_EQ(get("/f"), "x"); });
  for (std::thread& reader : readers) reader.join();
  const bool postgres = GetParam() == Database::postgresql;
  const sql::QueryResult sessions = SqlServer::run(
      config_, postgres
                   ? "SELECT pid::bigint FROM pg_stat_activity WHERE datname = current_database() AND "
                     "pid <> pg_backend_pid()"
                   : "SELECT id FROM information_schema.PROCESSLIST WHERE db = DATABASE() AND id <> CONNECTION_ID()");
  ASSERT_FALSE(sessions.rows.empty());
  const auto end_sessions = [&](size_t from, size_t to) {
    for (size_t i = from; i < to; ++i) {
      const std::string id = std::to_string(sessions.rows[i][0].number);
      SqlServer::run(config_, postgres ? "SELECT pg_terminate_backend(" + id + ", 20000)" : "KILL " + id);
    }
  };
  end_sessions(0, sessions.rows.size());
  EXPECT_EQ(get("/f"), "x");
  put("/f", "y");
  EXPECT_EQ(get("/f"), "y");
}

TEST_P(CaseA38, DeadServerIsANetworkError) {
  SqlServer server(GetParam());
  config_ = server.fresh_config();
  fs_ = open();
  put("/f", "kept");
  server.kill();
  ctx_.deadline = Deadline::in_ms(5'000);
  EXPECT_EQ(kind(fs_->stat(ctx_, P("/f"))), "network");
  EXPECT_EQ(kind(fs_->exists(ctx_, P("/f"))), "network");
  EXPECT_EQ(kind(fs_->read_dir(ctx_, P("/"))), "network");
  EXPECT_EQ(kind(fs_->write(ctx_, P("/f"), "lost", 0, WriteFlag::create)), "network");
  EXPECT_EQ(kind(SqlBackend::open(config_)), "network");
  server.start();
  ctx_.deadline = Deadline::never();
  EXPECT_EQ(get("/f"), "kept");
}

// The test servers are configured not to sync their commits.
TEST_P(SqlServers, SafetyReportsAServerThatDoesNotSync) {
  const Result<void> checked = check_durability(fs_->traits(), Durability::sync);
  ASSERT_EQ(kind(checked), "config");
  const char* const setting = GetParam() == Database::postgresql ? "fsync=off" : "innodb_flush_log_at_trx_commit=2";
  EXPECT_NE(checked.error().message.find(setting), std::string::npos) << checked.error().message;
  EXPECT_EQ(kind(fs_->sync(ctx_, P("/"))), "not_supported");
}

TEST_P(SqlServers, ReportsLoginErrors) {
  SqlConfig wrong = config_;
  wrong.server.password = "guessed";
  EXPECT_EQ(kind(SqlBackend::open(wrong)), "permission_denied");
  wrong = config_;
  wrong.server.database = "no_such_database";
  const auto opened = SqlBackend::open(wrong);
  EXPECT_EQ(kind(opened), "config");
  EXPECT_NE(opened.error().message.find("no_such_database"), std::string::npos) << opened.error().message;
  EXPECT_EQ(opened.error().message.find(config_.server.password.value()), std::string::npos);
}

TEST_P(SqlServers, ExternalWritesGetNewVersions) {
  put("/f", "one");
  const std::string first = *fs_->version(ctx_, P("/f"));
  const std::string blob = GetParam() == Database::postgresql ? "'two'::bytea" : "'two'";
  SqlServer::run(config_, "UPDATE files SET data = " + blob + " WHERE path = '/f'");
  EXPECT_EQ(get("/f"), "two");
  EXPECT_NE(*fs_->version(ctx_, P("/f")), first);
  std::set<std::string> versions;
  for (int i = 0; i < 3; ++i) {
    SqlServer::run(
        config_,
        "INSERT INTO files (path, is_dir, mode, size, mod_time, data) VALUES ('/g', 0, 420, 3, 5, " + blob + ")");
    EXPECT_EQ(get("/g"), "two");
    versions.insert(*fs_->version(ctx_, P("/g")));
    SqlServer::run(config_, "DELETE FROM files WHERE path = '/g'");
  }
  EXPECT_EQ(versions.size(), 3U);
}

// Regression test: the file was still read from its old parts.
TEST_P(SqlServers, ExternalWritesReplaceFilesThatAreStoredInParts) {
  config_.max_file_bytes = 2 * kInlineBytes;
  fs_ = open();
  const std::string large(kInlineBytes + 1, 'x');
  const std::pair<std::string, std::string> updates[] = {
      {"data = 'new', size = 3", "new"}, {"data = 'new'", "new"}, {"data = '', size = 0", ""}};
  for (const auto& [assignments, expected] : updates) {
    SCOPED_TRACE(assignments);
    put("/f", large);
    SqlServer::run(config_, "UPDATE files SET mod_time = 5, data = data WHERE path = '/f'");
    EXPECT_TRUE(get("/f") == large) << "an update that keeps the content";
    SqlServer::run(config_, "UPDATE files SET " + assignments + " WHERE path = '/f'");
    ASSERT_EQ(get("/f").substr(0, 10), expected);
    EXPECT_EQ(fs_->read(ctx_, P("/f"), 100, 10)->view(), "");
    const PathView path = P("/f");
    EXPECT_EQ(fs_->read_many(ctx_, {&path, 1}).front()->view(), expected);
    ASSERT_EQ(kind(fs_->write(ctx_, path, "+", 0, WriteFlag::append)), "ok");
    EXPECT_EQ(get("/f").substr(0, 10), expected + "+");
    EXPECT_TRUE(SqlServer::run(config_, "SELECT owner FROM file_parts").rows.empty());
  }
}

// Directories are renamed and removed while another client creates files in them. Every row must keep its parent.
TEST_P(SqlServers, ConcurrentClientsLeaveNoOrphans) {
  const auto other = open();
  std::atomic<bool> done{false};
  std::atomic<int> files_written{0};
  std::vector<std::thread> writers;
  for (int i = 0; i < 3; ++i) {
    writers.emplace_back([&, i] {
      for (int n = 0; !done; ++n) {
        const std::string path = "/a/sub" + std::to_string(n % 3) + "/f" + std::to_string(i);
        const auto parents = other->ensure_parent_dirs(ctx_, P(path), 0755);
        const auto written = other->write(ctx_, P(path), "x", 0, WriteFlag::create);
        for (const std::string& outcome : {kind(parents), kind(written)}) {
          EXPECT_TRUE(outcome == "ok" || outcome == "not_found") << outcome;
        }
        if (written) ++files_written;
      }
    });
  }
  const Deadline deadline = Deadline::in_ms(60'000);
  for (int round = 0; round < 60 || (files_written == 0 && !deadline.expired()); ++round) {
    const std::string moved = kind(fs_->rename(ctx_, P("/a"), P("/b")));
    EXPECT_TRUE(moved == "ok" || moved == "not_found") << moved;
    const std::string removed = kind(fs_->remove_all(ctx_, P("/b")));
    EXPECT_TRUE(removed == "ok" || removed == "not_found") << removed;
  }
  done = true;
  for (std::thread& writer : writers) writer.join();
  EXPECT_GT(files_written.load(), 0);
  const sql::QueryResult orphans =
      SqlServer::run(config_,
                     "SELECT path FROM files f WHERE path <> '/' AND dir <> '/' AND NOT EXISTS "
                     "(SELECT 1 FROM files p WHERE p.is_dir = 1 AND p.path = substr(f.dir, 1, length(f.dir) - 1))");
  for (const sql::Row& row : orphans.rows) ADD_FAILURE() << row[0].text << " has no parent";
}

}  // namespace
}  // namespace ragfs::sql_test
