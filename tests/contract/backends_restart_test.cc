// A process fills the cache and exits or is killed, and another client then modifies the backend. The next process must
// return the backend's current data, and must revalidate and count each cache entry that it reuses.
#include <fmt/format.h>

#include <chrono>
#include <filesystem>
#include <fstream>

#include "ragfs/clients/sql/sqlite_connection.h"
#include "ragfs/config/loader.h"
#include "ragfs/runtime/instance.h"
#include "tests/contract/backend_contract.h"
#include "tests/recovery/child.h"
#include "tests/support/as_file_system.h"

namespace ragfs::contract {
namespace {

using Database = SqlConfig::Database;

// A backend that is both mounted by the test's configuration and accessible to a second client.
struct Store {
  std::string mount;  // YAML keys of the mount
  std::unique_ptr<FileSystem> second_client;
  // Moves a file's mtime into the past. The cache does not trust the version of a file that was modified just before it
  // was cached.
  std::function<void(const std::string& path)> backdate;
};

std::function<void(const std::string&)> backdate_files_in(const std::string& dir) {
  return [dir](const std::string& path) {
    std::filesystem::last_write_time(dir + path, std::filesystem::file_time_type::clock::now() - std::chrono::hours(1));
  };
}

Store local_store(const std::string& dir) {
  std::filesystem::create_directory(dir + "/tree");
  return {"type: localfs, local_dir: tree", as_file_system(LocalBackend::open({.root_dir = dir + "/tree"})).value(),
          backdate_files_in(dir + "/tree")};
}

Store s3_store(const std::string& dir) {
  const s3_test::S3Server& server = s3_test::S3Server::shared();
  const s3::S3Config config = server.fresh_config();
  std::ofstream(dir + "/secret") << config.secret_access_key.value();
  return {fmt::format("content_revalidate_ms: 60000, type: s3fs, "
                      "s3: {{bucket: {}, endpoint: '{}', prefix: {}, access_key_id: {}, "
                      "secret_access_key_file: secret}}",
                      config.bucket, config.endpoint, config.prefix, config.access_key_id),
          as_file_system(s3::S3Backend::open(config)).value(),
          [&server, config](const auto& path) { server.backdate_object(config.prefix + path); }};
}

std::string backdate_statement(const std::string& path) {
  return "UPDATE files SET mod_time = 5 WHERE path = '" + path + "'";
}

Store sqlite_store(const std::string& dir) {
  SqlConfig config;
  config.db_path = dir + "/tree.db";
  return {"content_revalidate_ms: 60000, type: sqlfs, sql: {db_path: tree.db}",
          as_file_system(SqlBackend::open(config)).value(), [config](const auto& path) {
            auto connection = sql::SqliteConnection::open({config.db_path, 5'000});
            ASSERT_TRUE((*connection)->run(backdate_statement(path), {}, Deadline::never()).has_value());
          }};
}

template <Database kKind>
Store server_store(const std::string& dir) {
  const SqlConfig config = sql_test::SqlServer::shared(kKind).fresh_config();
  std::ofstream(dir + "/secret") << config.server.password.value() << '\n';
  return {fmt::format("content_revalidate_ms: 60000, "
                      "type: sqlfs, sql: {{backend: {}, port: {}, user: {}, password_file: secret, database: {}}}",
                      kKind == Database::postgresql ? "postgresql" : "mariadb", config.server.port, config.server.user,
                      config.server.database),
          as_file_system(SqlBackend::open(config)).value(),
          [config](const auto& path) { sql_test::SqlServer::run(config, backdate_statement(path)); }};
}

struct StoreCase {
  const char* name;
  Store (*open)(const std::string& dir);
};
constexpr StoreCase kStores[] = {{"localfs", local_store},
                                 {"s3fs_INTEGRATION", s3_store},
                                 {"sqlite", sqlite_store},
                                 {"postgresql_INTEGRATION", server_store<Database::postgresql>},
                                 {"mariadb_INTEGRATION", server_store<Database::mariadb>}};

class BackendRestarts : public ::testing::TestWithParam<StoreCase> {
 protected:
  static constexpr int kFiles = 12;
  static constexpr int kChanged = 3;
  static constexpr int kRemoved = 5;

  BackendRestarts() : store_(GetParam().open(dir_.path())) {
    std::filesystem::create_directory(dir_.path() + "/cache");
    for (int i = 0; i < kFiles; ++i) {
      put(name(i), "old " + std::to_string(i));
      store_.backdate(name(i));
    }
  }
  static std::string name(int i) { return fmt::format("/f{}", i); }
  void put(const std::string& path, const std::string& data) const {
    EXPECT_EQ(kind(store_.second_client->write(Context(), P(path), data, 0, WriteFlag::create)), "ok") << path;
  }
  std::unique_ptr<Instance> open() const {
    const auto config = parse_config(
        fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /, {}}}\n    cache:\n      state_dir: state\n"
                    "      scan_requests_per_minute: 0\n"  // so that each file needs its own version check
                    "      embedded: {{disk: {{directories: [cache]}}}}\n",
                    store_.mount),
        dir_.path() + "/t.yaml");
    EXPECT_TRUE(config.has_value()) << config.error().message;
    auto opened = Instance::open(*config);
    EXPECT_TRUE(opened.has_value()) << opened.error().message;
    return opened ? std::move(*opened) : nullptr;
  }
  static std::string get(Instance& instance, const std::string& path) {
    const auto data = instance.fs().read(Context(), P(path), 0, 0);
    return data ? data->str() : "<" + std::string(kind_name(data.error().code)) + ">";
  }
  // Runs a child process that reads all files and then calls `end`. Stores its exit status in exit_status_.
  void first_run(const std::function<int(Instance&)>& end) const {
    Child child([&](Child&) {
      const std::unique_ptr<Instance> instance = open();
      for (int round = 0; round < 2; ++round) {
        for (int i = 0; i < kFiles; ++i) {
          if (get(*instance, name(i)) != "old " + std::to_string(i)) return 1;
        }
      }
      if (instance->fs().read_dir(Context(), PathView())->size() != kFiles) return 2;
      return end(*instance);
    });
    exit_status_ = child.wait();
  }
  void modify_backend() const {
    put(name(kChanged), "new 3");  // same length as before
    EXPECT_EQ(kind(store_.second_client->remove(Context(), P(name(kRemoved)))), "ok");
    put("/added", "new");
  }
  static uint64_t count(const Instance& instance, std::string_view counter) {
    for (const auto& [counter_name, value] : instance.cache_report().counters) {
      if (counter_name == counter) return value;
    }
    ADD_FAILURE() << "no counter " << counter;
    return 0;
  }
  // Starts a new instance and checks that it returns the current data. Returns the number of revalidated entries.
  uint64_t expect_current_data() const {
    const std::unique_ptr<Instance> next = open();
    const auto read_all = [&] {
      const uint64_t before = count(*next, "file_hit");
      for (int i = 0; i < kFiles; ++i) {
        const std::string expected = i == kChanged   ? "new 3"
                                     : i == kRemoved ? "<not_found>"
                                                     : "old " + std::to_string(i);
        EXPECT_EQ(get(*next, name(i)), expected);
      }
      EXPECT_EQ(get(*next, "/added"), "new");
      EXPECT_EQ(next->fs().read_dir(Context(), PathView())->size(), kFiles);
      return count(*next, "file_hit") - before;
    };
    const uint64_t hits = read_all();
    const uint64_t verified = count(*next, "revalidated");
    EXPECT_LT(hits, uint64_t{kFiles - kRemoved}) << "each read waits, until the removed file causes a listing";
    EXPECT_EQ(count(*next, "file_miss"), kFiles + 1 - hits);
    EXPECT_EQ(read_all(), kFiles) << "all but the removed one";
    EXPECT_EQ(count(*next, "revalidated"), verified) << "each entry is revalidated only once";
    return verified;
  }

  TempDir dir_;
  Store store_;
  mutable int exit_status_ = -1;
};

INSTANTIATE_TEST_SUITE_P(Stores, BackendRestarts, ::testing::ValuesIn(kStores),
                         [](const auto& info) { return std::string(info.param.name); });

TEST_P(BackendRestarts, ReusesUnchangedEntriesAfterACleanShutdown) {
  first_run([](Instance& instance) { return instance.close(Deadline::in_ms(10'000)) ? 0 : 3; });
  ASSERT_EQ(exit_status_, 0);
  modify_backend();
  EXPECT_EQ(expect_current_data(), kFiles - 2);
}

// The number of entries that reached the disk before the kill varies.
TEST_P(BackendRestarts, NothingIsStaleAfterAKill) {
  first_run([](Instance& instance) {
    // Writes the entries to the disk.
    if (!instance.cache()->commands().warm_subtree(Context(), PathView(), "", WarmPass::load)) return 3;
    return ::kill(::getpid(), SIGKILL);
  });
  ASSERT_EQ(exit_status_, -SIGKILL);
  modify_backend();
  EXPECT_LE(expect_current_data(), kFiles - 2);
}

}  // namespace
}  // namespace ragfs::contract
