// A process that ends or is killed, a store that another client changes meanwhile, and the next process with what the
// first had cached: every answer is the store's, and each hit that was compared with it is counted.
#include <fmt/format.h>

#include <chrono>
#include <filesystem>
#include <fstream>

#include "ragfs/runtime/instance.h"
#include "ragfs/config/loader.h"
#include "ragfs/clients/sql/sqlite_connection.h"
#include "tests/contract/backend_contract.h"
#include "tests/recovery/child.h"

namespace ragfs::contract {
namespace {

using Database = SqlConfig::Database;

// A store that a mount of the configuration shows, and that another client reaches.
struct Store {
  std::string mount;  // keys of the mount
  std::unique_ptr<FileSystem> other;
  // Sets a file's time far back: what was changed a moment before it was cached is not trusted by its version.
  std::function<void(const std::string& path)> make_old;
};

std::function<void(const std::string&)> old_files_in(const std::string& dir) {
  return [dir](const std::string& path) {
    std::filesystem::last_write_time(dir + path, std::filesystem::file_time_type::clock::now() - std::chrono::hours(1));
  };
}

Store local_store(const std::string& dir) {
  std::filesystem::create_directory(dir + "/tree");
  return {"type: localfs, local_dir: tree", LocalFileSystem::open({.root_dir = dir + "/tree"}).value(),
          old_files_in(dir + "/tree")};
}

Store s3_store(const std::string& dir) {
  const s3_test::S3Server& server = s3_test::S3Server::shared();
  const s3::S3Config config = server.fresh_config();
  std::ofstream(dir + "/secret") << config.secret_access_key;
  return {fmt::format("type: s3fs, s3: {{bucket: {}, endpoint: '{}', prefix: {}, access_key_id: {}, "
                      "secret_access_key_file: secret}}",
                      config.bucket, config.endpoint, config.prefix, config.access_key_id),
          s3::S3FileSystem::open(config).value(),
          [&server, config](const auto& path) { server.backdate_object(config.prefix + path); }};
}

std::string set_back(const std::string& path) { return "UPDATE files SET mod_time = 5 WHERE path = '" + path + "'"; }

Store sqlite_store(const std::string& dir) {
  SqlConfig config;
  config.db_path = dir + "/tree.db";
  return {"type: sqlfs, sql: {db_path: tree.db}", SqlFileSystem::open(config).value(), [config](const auto& path) {
            auto connection = sql::SqliteConnection::open({config.db_path, 5'000});
            ASSERT_TRUE((*connection)->run(set_back(path), {}, Deadline::never()).has_value());
          }};
}

template <Database kKind>
Store server_store(const std::string& dir) {
  const SqlConfig config = sql_test::SqlServer::shared(kKind).fresh_config();
  std::ofstream(dir + "/secret") << config.server.password << '\n';
  return {fmt::format("type: sqlfs, sql: {{backend: {}, port: {}, user: {}, password_file: secret, database: {}}}",
                      kKind == Database::postgresql ? "postgresql" : "mariadb", config.server.port, config.server.user,
                      config.server.database),
          SqlFileSystem::open(config).value(),
          [config](const auto& path) { sql_test::SqlServer::run(config, set_back(path)); }};
}

struct StoreCase {
  const char* name;
  Store (*open)(const std::string& dir);
};
constexpr StoreCase kStores[] = {{"localfs", local_store},
                                 {"s3fs", s3_store},
                                 {"sqlite", sqlite_store},
                                 {"postgresql", server_store<Database::postgresql>},
                                 {"mariadb", server_store<Database::mariadb>}};

class BackendRestarts : public ::testing::TestWithParam<StoreCase> {
 protected:
  static constexpr int kFiles = 12;
  static constexpr int kChanged = 3;
  static constexpr int kRemoved = 5;

  BackendRestarts() : store_(GetParam().open(dir_.path())) {
    std::filesystem::create_directory(dir_.path() + "/cache");
    for (int i = 0; i < kFiles; ++i) {
      put(name(i), "old " + std::to_string(i));
      store_.make_old(name(i));
    }
  }
  static std::string name(int i) { return fmt::format("/f{}", i); }
  void put(const std::string& path, const std::string& data) const {
    EXPECT_EQ(kind(store_.other->write(Context(), P(path), data, 0, WriteFlag::create)), "ok") << path;
  }
  std::unique_ptr<Instance> open() const {
    const auto config = parse_config(
        fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /, {}}}\n    cache:\n      state_dir: state\n"
                    "      embedded: {{disk: {{directories: [cache], admission: on_put, flush_ms: 10}}}}\n",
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
  // A process that reads everything, and then ends.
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
    ended_ = child.wait();
  }
  void change_behind() const {
    put(name(kChanged), "new 3");  // as long as before
    EXPECT_EQ(kind(store_.other->remove(Context(), P(name(kRemoved)))), "ok");
    put("/added", "new");
  }
  static uint64_t count(const Instance& instance, std::string_view counter) {
    for (const auto& [known, value] : instance.cache_report().counters) {
      if (known == counter) return value;
    }
    ADD_FAILURE() << "no counter " << counter;
    return 0;
  }
  // The hits that were compared with the store, all of them counted.
  uint64_t expect_the_truth() const {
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
    EXPECT_EQ(hits, verified);
    EXPECT_EQ(count(*next, "file_miss"), kFiles + 1 - verified);
    EXPECT_EQ(read_all(), kFiles) << "all but the removed one";
    EXPECT_EQ(count(*next, "revalidated"), verified) << "each was compared once";
    return verified;
  }

  TempDir dir_;
  Store store_;
  mutable int ended_ = -1;
};

INSTANTIATE_TEST_SUITE_P(Stores, BackendRestarts, ::testing::ValuesIn(kStores),
                         [](const auto& info) { return std::string(info.param.name); });

TEST_P(BackendRestarts, AfterAnOrderlyEndWhatIsUnchangedIsServed) {
  first_run([](Instance& instance) { return instance.close(Deadline::in_ms(10'000)) ? 0 : 3; });
  ASSERT_EQ(ended_, 0);
  change_behind();
  EXPECT_EQ(expect_the_truth(), kFiles - 2);
}

// How much of the cache had reached the disk by then is chance.
TEST_P(BackendRestarts, AfterAKillNothingIsStale) {
  first_run([](Instance&) { return ::kill(::getpid(), SIGKILL); });
  ASSERT_EQ(ended_, -SIGKILL);
  change_behind();
  EXPECT_LE(expect_the_truth(), kFiles - 2);
}

}  // namespace
}  // namespace ragfs::contract
