// Tests specific to sqlfs: upstream compatibility, files in parts, batching and atomicity. General file system
// behaviour is tested in tests/contract.
#include "ragfs/backends/sql/sql_backend.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <map>
#include <set>

#include "ragfs/clients/sql/sqlite_connection.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/paths.h"

namespace ragfs {
namespace {

// A table and rows as upstream RAGFS writes them.
constexpr const char* kUpstreamTable = R"sql(
CREATE TABLE files (
  path TEXT PRIMARY KEY,
  is_dir INTEGER NOT NULL,
  mode INTEGER NOT NULL,
  size INTEGER NOT NULL,
  mod_time INTEGER NOT NULL,
  data BLOB
);
CREATE INDEX idx_parent ON files(path);
INSERT INTO files VALUES ('/', 1, 493, 0, 1797487093, NULL), ('/d', 1, 493, 0, 1797487093, NULL),
  ('/d/f.md', 0, 384, 3, 1797487094, X'00FF61'), ('/d/empty', 0, 420, 0, 1797487093, X'');
)sql";

class SqlBackendTest : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs_sql_XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    dir_ = pattern;
    config_.db_path = dir_ + "/tree.db";
  }
  void TearDown() override {
    PausePoints::clear();
    fs_.reset();
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }

  void open() {
    fs_.reset();
    auto opened = as_file_system(SqlBackend::open(config_));
    ASSERT_TRUE(opened.has_value()) << opened.error().text();
    fs_ = std::move(*opened);
  }
  // Runs a statement on a separate connection, as another program would.
  sql::QueryResult run_sql(std::string_view statement) {
    auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
    EXPECT_TRUE(connection.has_value());
    auto result = (*connection)->run(statement, {}, Deadline::never());
    EXPECT_TRUE(result.has_value()) << result.error().text();
    return result ? *result : sql::QueryResult();
  }
  void put(std::string_view path, std::string_view data) {
    const auto written = fs_->write(ctx_, P(path), data, 0, WriteFlag::create);
    ASSERT_TRUE(written.has_value()) << written.error().text();
  }
  std::string get(std::string_view path) {
    const auto file = fs_->read_file(ctx_, P(path));
    return file ? file->data.str() : "<" + std::string(kind_name(file.error().code)) + ">";
  }
  // Returns the content of every path in the tree.
  std::map<std::string, std::string> snapshot() {
    std::map<std::string, std::string> all;
    const auto entries = fs_->tree(ctx_, PathView(), {.show_hidden = true});
    EXPECT_TRUE(entries.has_value());
    for (const TreeEntry& entry : *entries) all[entry.path] = entry.info.is_dir() ? "<dir>" : get(entry.path);
    return all;
  }

  std::string dir_;
  SqlConfig config_;
  Context ctx_;
  std::unique_ptr<FileSystem> fs_;
};

TEST_F(SqlBackendTest, MigratesAnUpstreamTable) {
  {
    auto connection = sql::SqliteConnection::open({config_.db_path, 5'000});
    ASSERT_TRUE((*connection)->script(kUpstreamTable, Deadline::never()).has_value());
  }
  open();
  EXPECT_EQ(get("/d/f.md"), std::string("\0\xff\x61", 3));
  EXPECT_EQ(get("/d/empty"), "");
  const FileInfo info = *fs_->stat(ctx_, P("/d/f.md"));
  EXPECT_EQ(info.mode, 0600U);
  EXPECT_EQ(info.mtime_ns, 1797487094'000'000'000);
  EXPECT_EQ(fs_->read_dir(ctx_, P("/d"))->size(), 2U);
  EXPECT_EQ(fs_->read_dir(ctx_, P("/"))->size(), 1U);
  const std::string identity = fs_->traits().identity;
  open();
  EXPECT_EQ(fs_->traits().identity, identity);
  EXPECT_EQ(get("/d/f.md").size(), 3U);
}

// These are the statements that upstream runs.
TEST_F(SqlBackendTest, SeesConcurrentUpstreamWrites) {
  open();
  ASSERT_TRUE(fs_->mkdir(ctx_, P("/d"), 0755).has_value());
  run_sql("INSERT INTO files (path, is_dir, mode, size, mod_time, data) VALUES ('/d/new', 0, 420, 1, 5, X'31')");
  EXPECT_EQ(fs_->read_dir(ctx_, P("/d"))->at(0).name, "new");
  const std::string first = *fs_->version(ctx_, P("/d/new"));
  run_sql("UPDATE files SET data = X'32', size = 1, mod_time = 5 WHERE path = '/d/new'");
  EXPECT_EQ(get("/d/new"), "2");
  EXPECT_NE(*fs_->version(ctx_, P("/d/new")), first) << "the content changed, although size and time did not";
  run_sql("UPDATE files SET path = '/d/moved' WHERE path = '/d/new'");
  EXPECT_EQ(get("/d/moved"), "2");
  EXPECT_EQ(fs_->read_dir(ctx_, P("/d"))->at(0).name, "moved");
  run_sql("DELETE FROM files WHERE path = '/d/moved'");
  EXPECT_TRUE(fs_->read_dir(ctx_, P("/d"))->empty());
}

TEST_F(SqlBackendTest, RejectsAnUnrelatedFilesTable) {
  run_sql("CREATE TABLE files (name TEXT, blob BLOB)");
  const auto opened = SqlBackend::open(config_);
  ASSERT_FALSE(opened.has_value());
  EXPECT_EQ(opened.error().code, ErrorCode::config);
  EXPECT_NE(opened.error().message.find("has no column `path`"), std::string::npos) << opened.error().message;
  config_.db_path = dir_ + "/no/tree.db";
  EXPECT_EQ(SqlBackend::open(config_).error().code, ErrorCode::io);
}

// Regression test: LIKE treated '_' and '%' as wildcards and ignored case, and rename confused bytes with characters.
TEST_F(SqlBackendTest, MatchesNamesLiterally) {
  open();
  for (const char* dir : {"/a_b", "/aXb", "/100%", "/100 per cent", "/Foo", "/foo", "/\xe4\xb8\xad\xe6\x96\x87"}) {
    ASSERT_TRUE(fs_->mkdir(ctx_, P(dir), 0755).has_value());
    put(std::string(dir) + "/f", dir);
  }
  ASSERT_TRUE(fs_->remove_all(ctx_, P("/a_b")).has_value());
  ASSERT_TRUE(fs_->remove_all(ctx_, P("/100%")).has_value());
  EXPECT_EQ(get("/aXb/f"), "/aXb");
  EXPECT_EQ(get("/100 per cent/f"), "/100 per cent");
  ASSERT_TRUE(fs_->remove_all(ctx_, P("/Foo")).has_value());
  EXPECT_EQ(get("/foo/f"), "/foo");
  ASSERT_TRUE(fs_->rename(ctx_, P("/\xe4\xb8\xad\xe6\x96\x87"), P("/plain")).has_value());
  EXPECT_EQ(get("/plain/f"), "/\xe4\xb8\xad\xe6\x96\x87");
  ASSERT_TRUE(fs_->rename(ctx_, P("/plain"), P("/caf\xc3\xa9")).has_value());
  EXPECT_EQ(fs_->read_dir(ctx_, P("/caf\xc3\xa9"))->at(0).name, "f");
}

TEST_F(SqlBackendTest, StoresLargeFilesInParts) {
  config_.max_file_bytes = 16 << 20;
  open();
  std::string large;
  while (large.size() < (11U << 20) + 5) large += std::to_string(large.size()) + " ";
  put("/f", large);
  EXPECT_EQ(get("/f"), large);
  for (const uint64_t offset :
       {uint64_t{0}, uint64_t{1}, (uint64_t{1} << 20) - 3, uint64_t{5} << 20, large.size() - 2}) {
    EXPECT_EQ(fs_->read(ctx_, P("/f"), offset, 7)->view(), std::string_view(large).substr(offset, 7)) << offset;
  }
  EXPECT_TRUE(fs_->read(ctx_, P("/f"), large.size(), 0)->empty());
  EXPECT_EQ(fs_->read_range(ctx_, P("/f"), {.offset = 6 << 20, .size = 7})->meta.size, large.size());
  EXPECT_EQ(fs_->read_many(ctx_, std::vector<PathView>{P("/f")}).front()->view(), large);
  ASSERT_TRUE(fs_->write(ctx_, P("/f"), "end", 0, WriteFlag::append).has_value());
  EXPECT_EQ(get("/f"), large + "end");
  EXPECT_EQ(run_sql("SELECT count(*) FROM file_parts").rows[0][0].number, 12);
  put("/f", "small");
  EXPECT_EQ(get("/f"), "small");
  EXPECT_EQ(run_sql("SELECT count(*) FROM file_parts").rows[0][0].number, 0);
  // No parts are left over when upstream overwrites or removes the file.
  put("/f", large);
  run_sql("UPDATE files SET data = X'31', size = 1, mod_time = 5 WHERE path = '/f'");
  EXPECT_EQ(get("/f"), "1");
  put("/f", large);
  run_sql("DELETE FROM files WHERE path = '/f'");
  open();
  EXPECT_EQ(run_sql("SELECT count(*) FROM file_parts").rows[0][0].number, 0);
  EXPECT_EQ(fs_->write(ctx_, P("/f"), std::string((16 << 20) + 1, 'x'), 0, WriteFlag::create).error().code,
            ErrorCode::invalid_operation);
}

TEST_F(SqlBackendTest, BatchesManyPathsPerStatement) {
  open();
  std::vector<std::string> names;
  for (int i = 0; i < 300; ++i) names.push_back("/d" + std::to_string(i));
  for (const std::string& name : names) {
    ASSERT_TRUE(fs_->mkdir(ctx_, P(name), 0755).has_value());
    put(name + "/.abstract.md", name);
  }
  std::vector<std::string> files;
  for (const std::string& name : names) files.push_back(name + "/.abstract.md");
  std::vector<PathView> dirs;
  std::vector<PathView> paths;
  for (const std::string& name : names) dirs.push_back(P(name));
  for (const std::string& file : files) paths.push_back(P(file));
  std::atomic<int> statements{0};
  PausePoints::set_handler("sql.statement", [&] { ++statements; });
  const auto take_statement_count = [&] { return statements.exchange(0); };
  const auto contents = fs_->read_many(ctx_, paths);
  EXPECT_EQ(take_statement_count(), 1);
  for (size_t i = 0; i < names.size(); ++i) ASSERT_EQ(contents[i]->view(), names[i]);
  EXPECT_EQ(fs_->stat_many(ctx_, paths).size(), paths.size());
  EXPECT_EQ(take_statement_count(), 1);
  for (const auto& listing : fs_->read_dir_many(ctx_, dirs)) ASSERT_EQ(listing->size(), 1U);
  EXPECT_EQ(take_statement_count(), 1);
  EXPECT_EQ(fs_->tree(ctx_, PathView(), {.show_hidden = true})->size(), 600U);
  EXPECT_LE(take_statement_count(), 3) << "the root, and its directories 256 at a time";
  for (int i = 0; i < 100; ++i) put("/d0/f" + std::to_string(i), i % 10 == 0 ? "a needle\n" : "hay\n");
  (void)take_statement_count();
  std::set<std::string> found;
  const auto collect = [&](GrepMatch&& match) { return found.insert(match.file).second; };
  ASSERT_TRUE(fs_->grep(ctx_, P("/d0"), {.pattern = "needle", .recursive = true}, collect).has_value());
  EXPECT_EQ(found.size(), 10U);
  EXPECT_LE(take_statement_count(), 4) << "a stat, a listing, and 64 files at a time";
}

// Kills a process between any two statements of an operation.
TEST_F(SqlBackendTest, MutationsAreAtomicWhenTheProcessIsKilled) {
  config_.max_file_bytes = 16 << 20;
  const std::string large((6 << 20) + 1, 'l');
  using Operation = std::function<void(FileSystem&, const Context&)>;
  const std::vector<std::pair<const char*, Operation>> operations = {
      {"rename", [](FileSystem& fs, const Context& ctx) { (void)fs.rename(ctx, P("/from"), P("/to")).has_value(); }},
      {"remove_all", [](FileSystem& fs, const Context& ctx) { (void)fs.remove_all(ctx, P("/from")).has_value(); }},
      {"replace", [](FileSystem& fs, const Context& ctx) { (void)fs.replace(ctx, P("/from/f"), P("/g")).has_value(); }},
      {"copy",
       [](FileSystem& fs, const Context& ctx) { (void)fs.copy(ctx, P("/from/f"), P("/new/dir/f")).has_value(); }},
      {"write", [&](FileSystem& fs,
                    const Context& ctx) { (void)fs.write(ctx, P("/g"), large, 0, WriteFlag::create).has_value(); }},
  };
  for (const auto& [name, operation] : operations) {
    open();
    ASSERT_TRUE(fs_->remove_all(ctx_, PathView()).has_value());
    ASSERT_TRUE(fs_->ensure_parent_dirs(ctx_, P("/from/sub/f"), 0755).has_value());
    put("/from/f", "moved");
    put("/from/sub/f", large);
    put("/g", "old");
    const auto before = snapshot();
    bool finished = false;
    for (int killed_at = 1; !finished; ++killed_at) {
      SCOPED_TRACE(std::string(name) + " killed at statement " + std::to_string(killed_at));
      ASSERT_LT(killed_at, 40);
      fs_.reset();  // SQLite connections must not cross a fork
      const pid_t child = ::fork();
      if (child == 0) {
        auto fs = as_file_system(SqlBackend::open(config_));
        int statements = 0;
        const auto count = [&] {
          if (++statements == killed_at) ::kill(::getpid(), SIGKILL);
        };
        PausePoints::set_handler("sql.statement", count);
        PausePoints::set_handler("sql.commit", count);
        operation(**fs, ctx_);
        ::_exit(0);
      }
      int status = 0;
      ASSERT_EQ(::waitpid(child, &status, 0), child);
      finished = WIFEXITED(status);
      ASSERT_FALSE(finished && killed_at == 1) << "no pause point was reached";
      open();
      if (!finished) {
        ASSERT_EQ(snapshot(), before);
      }
    }
    EXPECT_NE(snapshot(), before) << name;
  }
}

TEST_F(SqlBackendTest, WriteTimesOutWhileTheDatabaseIsLocked) {
  config_.busy_timeout_ms = 50;
  open();
  put("/f", "x");
  auto other = sql::SqliteConnection::open({config_.db_path, 5'000});
  ASSERT_TRUE((*other)->script("BEGIN IMMEDIATE", Deadline::never()).has_value());
  EXPECT_EQ(get("/f"), "x") << "readers do not wait";
  const auto blocked = fs_->write(ctx_, P("/f"), "y", 0, WriteFlag::create);
  ASSERT_FALSE(blocked.has_value());
  EXPECT_EQ(blocked.error().code, ErrorCode::timeout);
  EXPECT_NE(blocked.error().message.find("locked"), std::string::npos) << blocked.error().message;
  ASSERT_TRUE((*other)->script("COMMIT", Deadline::never()).has_value());
  put("/f", "y");
  EXPECT_EQ(get("/f"), "y");
}

}  // namespace
}  // namespace ragfs
