// The SQL statements that warm calls of the Python module's client run. Reads of the epoch record are not counted.
#include <fmt/format.h>

#include <atomic>
#include <nlohmann/json.hpp>

#include "openviking/client/client.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::sql_test {
namespace {

using contract::kind;
using contract::P;
using openviking::Client;

// `ours_` is a node with a cache. `outside_` is another program.
class WarmStatements : public ::testing::TestWithParam<std::string> {
 protected:
  void SetUp() override {
    SqlConfig config;
    config.db_path = dir_.path() + "/tree.db";
    parameters_ = {{"backend", GetParam()}, {"db_path", config.db_path}};
    if (GetParam() != "sqlite") {
      using enum SqlConfig::Database;
      config = SqlServer::shared(GetParam() == "postgresql" ? postgresql : mariadb).fresh_config();
      parameters_ = {{"backend", GetParam()},
                     {"port", config.server.port},
                     {"user", config.server.user},
                     {"password", config.server.password.value()},
                     {"database", config.server.database}};
    }
    outside_ = as_file_system(SqlBackend::open(config)).value();
    for (const char* path : {"/top", "/a/d/f", "/a/d/g", "/a/e/f"}) {
      ASSERT_EQ(kind(outside_->ensure_parent_dirs(ctx_, P(path), 0750)), "ok");
      ASSERT_EQ(kind(outside_->write(ctx_, P(path), "needle", 0, WriteFlag::create)), "ok");
    }
    ours_ = open_node("ours");
    PausePoints::set_handler("sql.statement", [this] { ++statements_; });
  }
  void TearDown() override { PausePoints::clear(); }

  std::unique_ptr<Client> open_node(const std::string& name_space, bool caches = true) const {
    openviking::Options options;
    options.cache_enabled = caches;
    options.config.cache.provider = "embedded";
    options.config.cache.name_space = name_space;
    options.config.cache.prefetch.enabled = false;  // its statements would run in the background
    options.config.python.content_revalidate_ms = kDefaultRevalidateMs;
    options.pathlock.provider = "memory";
    std::unique_ptr<Client> client = Client::open(std::move(options)).value();
    EXPECT_TRUE(client->mounts().mount("sqlfs", "/m", parameters_).has_value());
    return client;
  }
  uint64_t count_statements(const std::function<void()>& call) {
    const uint64_t before = statements_;
    call();
    return statements_ - before;
  }
  // Compares our node's stat with the database. `path` is relative to the mount.
  void expect_current(const std::string& path) {
    const Result<FileInfo> expected = outside_->stat(ctx_, P(path));
    const auto info = ours_->reader().stat(ctx_, "/m" + path);
    ASSERT_EQ(info.has_value(), expected.has_value()) << path;
    if (!info) return;
    EXPECT_EQ(std::tie(info->kind, info->mode, info->size, info->mtime_ns),
              std::tie(expected->kind, expected->mode, expected->size, expected->mtime_ns))
        << path;
  }
  size_t count_matches(const char* path) {
    GrepOptions options;
    options.pattern = "needle";
    options.recursive = true;
    return ours_->reader().grep(ctx_, path, options).value().size();
  }
  void lock(const char* path, bool tree) {
    LockManager& manager = ours_->locks().manager();
    const LockSetRef lock_set = ours_->locks().acquire({ours_->locks().request_for(path, tree).value()}, 0, "").value();
    EXPECT_EQ(kind(manager.release(lock_set.lease_ref, lock_set.ownership_ref)), "ok");
  }

  contract::TempDir dir_;
  Context ctx_;
  nlohmann::json parameters_;
  std::atomic<uint64_t> statements_{0};
  std::unique_ptr<FileSystem> outside_;
  std::unique_ptr<Client> ours_;
};

INSTANTIATE_TEST_SUITE_P(Databases, WarmStatements, ::testing::Values("sqlite", "postgresql", "mariadb"),
                         [](const auto& info) { return info.param; });

TEST_P(WarmStatements, RepeatedReadsRunNone) {
  const auto reader = [&]() -> openviking::ClientReader& { return ours_->reader(); };
  const std::vector<std::string> batch = {"/m", "/m/a/d", "/m/a/d/f", "/m/a/none"};
  const std::map<std::string, std::function<bool()>> calls = {
      {"read", [&] { return reader().read(ctx_, "/m/a/d/f", 0, 0).has_value(); }},
      {"stat file", [&] { return reader().stat(ctx_, "/m/a/d/f").has_value(); }},
      {"stat directory", [&] { return reader().stat(ctx_, "/m/a/d").has_value(); }},
      {"stat root", [&] { return reader().stat(ctx_, "/m").has_value(); }},
      {"stat batch", [&] { return reader().stat_many(ctx_, batch).front().has_value(); }},
      {"stat missing", [&] { return !reader().stat(ctx_, "/m/a/no/such/file"); }},
      {"read missing", [&] { return !reader().read(ctx_, "/m/a/d/none", 0, 0); }},
      {"ls missing", [&] { return !reader().list(ctx_, "/m/a/none", {}); }},
      {"ls", [&] { return reader().list(ctx_, "/m/a", {}).value().size() == 2; }},
      {"tree", [&] { return reader().tree(ctx_, "/m/a", {}).value().size() == 5; }},
      {"glob", [&] { return reader().glob(ctx_, "/m/a", "**/f", {}, false).value().entries.size() == 2; }},
      {"grep", [&] { return count_matches("/m/a") == 3; }},
      {"grep root", [&] { return count_matches("/m") == 4; }}};
  for (const auto& named : calls) {
    SCOPED_TRACE(named.first);
    const auto call = [&] { EXPECT_TRUE(named.second()); };
    ASSERT_TRUE(ours_->mounts().invalidate("/m").has_value());
    EXPECT_GT(count_statements(call), 0U);
    EXPECT_EQ(count_statements(call), 0U);
  }
  ASSERT_TRUE(open_node("theirs")->writer().write(ctx_, "/m/a/d/f", "other").has_value());
  EXPECT_EQ(count_matches("/m"), 3U);
}

TEST_P(WarmStatements, WalksWithoutACacheListSiblingsTogether) {
  for (int i = 0; i < 40; ++i) ASSERT_EQ(kind(outside_->mkdir(ctx_, P("/a/s" + std::to_string(i)), 0750)), "ok");
  ours_ = open_node("ours", /*caches=*/false);
  openviking::ClientReader& reader = ours_->reader();
  EXPECT_LT(count_statements([&] { EXPECT_EQ(reader.tree(ctx_, "/m/a", {}).value().size(), 45U); }), 10U);
  EXPECT_LT(count_statements([&] { EXPECT_TRUE(reader.glob(ctx_, "/m/a", "**/f", {}, false).has_value()); }), 10U);
  EXPECT_LT(count_statements([&] { EXPECT_EQ(count_matches("/m/a"), 3U); }), 10U);
}

TEST_P(WarmStatements, MemoryLocksAndParentChecksRunNoneAfterAWrite) {
  const auto ensure = [&](const char* path) { EXPECT_TRUE(ours_->writer().ensure_parent_dirs(ctx_, path, 0755)); };
  const std::map<std::string, std::function<void()>> calls = {
      {"file", [&] { lock("/m/a/d/f", false); }},    {"missing file", [&] { lock("/m/a/d/none", false); }},
      {"directory", [&] { lock("/m/a/d", false); }}, {"tree", [&] { lock("/m/a/d", true); }},
      {"parents", [&] { ensure("/m/a/d/f"); }},      {"parents in the root", [&] { ensure("/m/top"); }}};
  EXPECT_EQ(count_statements([&] { lock("/m/a/d/f", false); }), 2U) << "the parent, and the check for a promotion";
  EXPECT_EQ(count_statements([&] { ensure("/m/top"); }), 1U);
  for (const auto& [name, call] : calls) {
    for (const char* path : {"/m/a/d/f", "/m/a/beside", "/m/top"}) ASSERT_TRUE(ours_->writer().write(ctx_, path, "x"));
    EXPECT_EQ(count_statements(call), 0U) << name;
  }
}

TEST_P(WarmStatements, KnownDirectoriesFollowEveryChange) {
  const std::unique_ptr<Client> theirs = open_node("theirs");
  for (Client* node : {ours_.get(), theirs.get()}) {
    openviking::ClientWriter& writer = node->writer();
    const std::vector<std::function<bool()>> changes = {
        [&] {
          return writer.chmod(ctx_, "/m/p/q", 0700) && writer.chmod(ctx_, "/m", node == ours_.get() ? 0711 : 0700);
        },
        [&] { return writer.remove(ctx_, "/m/p/q", false).has_value(); },
        [&] { return writer.remove(ctx_, "/m/p", true).has_value(); },
        [&] { return writer.rename(ctx_, "/m/p", "/m/moved") && writer.remove(ctx_, "/m/moved", true); },
        [&] { return writer.remove(ctx_, "/m/p/q", false) && writer.write(ctx_, "/m/p/q", "a file"); }};
    for (const auto& change : changes) {
      ASSERT_TRUE(ours_->writer().ensure_parent_dirs(ctx_, "/m/p/q/f", 0750));
      for (const char* path : {"/", "/p", "/p/q"}) expect_current(path);
      ASSERT_TRUE(change());
      for (const char* path : {"/", "/p", "/p/q"}) expect_current(path);
    }
    EXPECT_FALSE(ours_->writer().ensure_parent_dirs(ctx_, "/m/p/q/f", 0750)) << "the parent is now a file";
    ASSERT_TRUE(writer.remove(ctx_, "/m/p", true));
  }
  expect_current("/a/d");
  ASSERT_EQ(kind(outside_->remove_all(ctx_, P("/a"))), "ok");
  EXPECT_TRUE(ours_->writer().write(ctx_, "/m/a/d/f", "x")) << "recreates a parent that another program has removed";
}

TEST_P(WarmStatements, AnAncestorIsListedOnlyIfItIsSmall) {
  ReadDirOptions bounded;
  bounded.max_entries = 2;
  EXPECT_EQ(outside_->read_dir(ctx_, P("/a/d"), bounded).value().size(), 2U);
  bounded.max_entries = 1;
  EXPECT_EQ(kind(outside_->read_dir(ctx_, P("/a/d"), bounded)), "too_large");
  EXPECT_EQ(kind(outside_->read_dir(ctx_, P("/a/none"), bounded)), "not_found");

  std::vector<Path> paths;
  for (int i = 0; i < 1'000; ++i) paths.push_back(Path::parse(fmt::format("/a/e/{}", i)).value());
  std::vector<WriteItem> items;
  for (const Path& path : paths) items.push_back({path, ""});
  ASSERT_EQ(kind(outside_->write_many(ctx_, items).back()), "ok");
  const auto stat_missing = [&] { EXPECT_FALSE(ours_->reader().stat(ctx_, "/m/a/e/none")); };
  EXPECT_EQ(count_statements(stat_missing), 2U) << "a listing that stops early, and the path's own row";
  EXPECT_EQ(count_statements(stat_missing), 1U);
  EXPECT_EQ(ours_->reader().list(ctx_, "/m/a/e", {}).value().size(), 1'001U);
}

}  // namespace
}  // namespace ragfs::sql_test
