#include "ragfs/runtime/instance.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <nlohmann/json.hpp>
#include <regex>
#include <system_error>
#include <thread>

#include "ragfs/base/memory_limit.h"
#include "ragfs/config/loader.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/metrics/metrics_page.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

PathView P(std::string_view text) { return PathView::from_normal(text); }

class InstanceTest : public ::testing::Test {
 protected:
  void start(const std::string& mounts, const std::string& cache = "") {
    auto config = parse_config("storage:\n  agfs:\n    mounts:\n" + mounts + "    cache:\n" +
                                   (cache.empty() ? "      enabled: true\n" : cache),
                               "t.yaml");
    ASSERT_TRUE(config) << config.error().message;
    opened_ = Instance::open(*config);
  }
  Instance& instance() { return **opened_; }
  CacheManager& cache() { return *instance().cache(); }
  std::string read(std::string_view path) {
    const auto data = instance().fs().read(ctx_, P(path), 0, 0);
    return data ? data->str() : "<" + std::string(kind_name(data.error().code)) + ">";
  }
  bool write(std::string_view path, std::string_view data) {
    return instance().fs().write(ctx_, P(path), data, 0, WriteFlag::create).has_value();
  }

  Context ctx_;
  Result<std::unique_ptr<Instance>> opened_;
};

TEST_F(InstanceTest, MemoryAcceptsFilesUpToTheConfiguredSize) {
  start("      - {path: /a, type: memfs}\n",
        "      max_file_size_bytes: 17MiB\n      embedded: {dram_bytes: 256MiB}\n");
  ASSERT_TRUE(write("/a/f", std::string(17 << 20, 'v')));
  EXPECT_EQ(read("/a/f").size(), 17U << 20);
  EXPECT_EQ(cache().report().hits, 1U);
}

TEST_F(InstanceTest, CloseStopsPrefetchFirstAndMeetsItsDeadline) {
  start("      - {path: /a, type: memfs}\n", "      prefetch: {enabled: true, concurrency: 1}\n");
  ASSERT_TRUE(opened_) << opened_.error().message;
  for (const char* directory : {"/a/d", "/a/d/one", "/a/d/two"})
    ASSERT_TRUE(instance().fs().mkdir(ctx_, P(directory), 0755));
  for (const char* file : {"/a/d/one/.abstract.md", "/a/d/two/.abstract.md"}) ASSERT_TRUE(write(file, "abstract"));
  ASSERT_TRUE(cache().commands().flush(Deadline::never()));
  const auto paused = PausePoints::arm("hung_prefetch");
  const auto resumed = std::make_shared<std::atomic<bool>>(false);
  PausePoints::set_handler("fill.after_backend_read", [resumed] {
    PausePoints::reach("hung_prefetch");
    *resumed = true;
  });
  ASSERT_TRUE(instance().fs().read_dir(ctx_, P("/a/d")));
  ASSERT_TRUE(paused->wait_for_arrival());
  std::vector<std::string> order;
  PausePoints::set_handler("close.prefetch_stopped", [&] { order.emplace_back("prefetch"); });
  (void)instance().close(Deadline::in_ms(400));
  EXPECT_FALSE(resumed->load()) << "close() waited for the prefetch";
  EXPECT_EQ(order, (std::vector<std::string>{"prefetch"}));
  paused->release();
  opened_ = nullptr;
  PausePoints::clear();
}

class InstanceHotKeys : public InstanceTest {
 protected:
  void SetUp() override {
    std::string name = (std::filesystem::temp_directory_path() / "ragfs_hot_XXXXXX").string();
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    home_ = name;
    std::filesystem::create_directories(home_ + "/tree/docs");
    for (const char* file : {"hot.md", "warm.md", "cold.md"}) std::ofstream(home_ + "/tree/docs/" + file) << file;
  }
  void TearDown() override {
    opened_ = nullptr;
    std::filesystem::remove_all(home_);
  }
  void start_run(const std::string& cache_settings = "") {
    start("      - {path: /t, type: localfs, local_dir: " + home_ + "/tree}\n",
          "      state_dir: " + home_ + "/state\n" + cache_settings);
    ASSERT_TRUE(opened_) << opened_.error().message;
  }
  void end_run() {
    ASSERT_TRUE(instance().close(Deadline::in_ms(5'000)));
    opened_ = nullptr;
  }
  uint64_t count(std::string_view name) {
    for (const auto& [counter, value] : instance().cache_report().counters) {
      if (counter == name) return value;
    }
    return 0;
  }
  std::string home_;
};

TEST_F(InstanceHotKeys, AreCountedAndSurviveARestart) {
  start_run();
  for (int i = 0; i < 5; ++i) EXPECT_EQ(read("/t/docs/hot.md"), "hot.md");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/t/docs/warm.md"), "warm.md");
  const auto keys = cache().commands().hot_keys(P("/"), 10);
  ASSERT_EQ(keys.size(), 2U);
  EXPECT_EQ(keys[0], (HotKey{"/t/docs/hot.md", ObjectKind::file, 5}));
  EXPECT_EQ(keys[1], (HotKey{"/t/docs/warm.md", ObjectKind::file, 3}));
  EXPECT_EQ(cache().commands().hot_keys(P("/t/docs"), 1).size(), 1U);
  EXPECT_TRUE(cache().commands().hot_keys(P("/t/other"), 1).empty());
  end_run();
  start_run();
  EXPECT_EQ(cache().commands().hot_keys(P("/"), 1)[0].path, "/t/docs/hot.md");
  std::filesystem::remove(home_ + "/tree/docs/warm.md");
  const auto report = cache().commands().warm(ctx_, P("/t"));
  ASSERT_TRUE(report);
  EXPECT_EQ(report->keys, 2U);
  EXPECT_EQ(report->read, 1U);
  EXPECT_EQ(report->bytes, 6U);
  EXPECT_EQ(report->not_found, 1U);
  EXPECT_EQ(count("file_miss"), 0U) << "warming does not count as a miss";
  EXPECT_EQ(read("/t/docs/hot.md"), "hot.md");
  EXPECT_EQ(count("file_hit"), 1U);
  EXPECT_EQ(cache().commands().warm(ctx_, P("/t"))->cached, 1U);
}

TEST_F(InstanceHotKeys, WarmOnStartLoadsThemInTheBackground) {
  start_run();
  (void)read("/t/docs/hot.md");
  end_run();
  start_run("      warm_on_start: true\n");
  for (int i = 0; i < 10'000 && count("prefetch_filled") == 0; ++i) std::this_thread::yield();
  const Deadline deadline = Deadline::in_ms(10'000);
  while (count("prefetch_filled") == 0 && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(read("/t/docs/hot.md"), "hot.md");
  EXPECT_EQ(count("file_hit"), 1U);
  EXPECT_EQ(count("file_miss"), 0U);
  EXPECT_EQ(count("prefetch_triggered"), 0U) << "prefetching is still off";
}

TEST_F(InstanceHotKeys, CorruptFileIsIgnored) {
  start_run();
  (void)read("/t/docs/hot.md");
  end_run();
  const std::string file = home_ + "/state/hot_keys";
  ASSERT_TRUE(std::filesystem::exists(file));
  EXPECT_EQ(std::filesystem::status(file).permissions(),
            std::filesystem::perms::owner_read | std::filesystem::perms::owner_write);
  std::fstream(file, std::ios::in | std::ios::out | std::ios::binary).seekp(40).put('!');
  start_run();
  EXPECT_TRUE(cache().commands().hot_keys(P("/"), 10).empty());
  EXPECT_EQ(read("/t/docs/hot.md"), "hot.md");
}

TEST_F(InstanceHotKeys, CanBeDisabled) {
  start_run("      hot_keys: false\n");
  (void)read("/t/docs/hot.md");
  EXPECT_TRUE(cache().commands().hot_keys(P("/"), 10).empty());
  end_run();
  EXPECT_FALSE(std::filesystem::exists(home_ + "/state/hot_keys"));
}

using InstanceMemory = InstanceHotKeys;  // for its directory

TEST_F(InstanceMemory, DefaultIsSmallUntilAMountIsNotLocal) {
  const std::string local = "      - {path: /a, type: localfs, local_dir: " + home_ + "/tree}\n";
  const std::string database = "      - {path: /b, type: sqlfs, sql: {db_path: " + home_ + "/tree.db}}\n";
  const auto capacity_bytes = [&](const std::string& mounts, const std::string& settings = "") {
    opened_ = nullptr;
    start(mounts, settings);
    return dynamic_cast<EmbeddedProvider&>(cache().provider()).memory().capacity_bytes();
  };
  const uint64_t default_bytes = EmbeddedSection().effective_dram_bytes(memory_limit_bytes());
  EXPECT_EQ(capacity_bytes(local), std::min(default_bytes, EmbeddedSection::kLocalDramBytes));
  EXPECT_EQ(capacity_bytes(local + database), default_bytes);
  EXPECT_EQ(capacity_bytes(local, "      embedded: {dram_bytes: 100MiB}\n"), 100U << 20);
}

TEST_F(InstanceTest, CacheCanBeDisabledPerMount) {
  start(
      "      - {path: /a, type: memfs}\n      - {path: /b, type: memfs}\n"
      "      - {path: /off, type: memfs, cache: false}\n");
  ASSERT_TRUE(opened_) << opened_.error().message;
  for (const MountStatus& mount : instance().mounts()) EXPECT_EQ(mount.cached, mount.path != "/off") << mount.path;
  for (const char* file : {"/a/f", "/b/f", "/off/f"}) {
    ASSERT_TRUE(write(file, std::string("of ") + file));
    for (int i = 0; i < 3; ++i) EXPECT_EQ(read(file), std::string("of ") + file);
  }
  const CacheReport report = instance().cache_report();
  EXPECT_EQ(report.provider, "embedded");
  EXPECT_EQ(report.hits, 6U) << "three hits for each of the two cached mounts";
}

TEST_F(InstanceTest, RejectsRenameAcrossMountsAndListsThemAtTheRoot) {
  start("      - {path: /a, type: memfs}\n      - {path: /b, type: memfs}\n");
  ASSERT_TRUE(opened_);
  ASSERT_TRUE(write("/a/f", "x"));
  EXPECT_FALSE(instance().fs().rename(ctx_, P("/a/f"), P("/b/f")));
  EXPECT_EQ(read("/a/f") + read("/b/f"), "x<not_found>");
  const auto root = instance().fs().read_dir(ctx_, P("/"));
  ASSERT_TRUE(root);
  EXPECT_EQ(root->size(), 2U);
}

TEST_F(InstanceTest, UnknownProviderFailsInEveryMode) {
  Config config = *parse_config("storage: {agfs: {mounts: [{path: /, type: memfs}]}}", "t.yaml");
  config.cache.provider = "engine_of_tomorrow";
  for (const char* mode : {"bypass", "strict"}) {
    config.cache.failure_mode = mode;
    const auto opened = Instance::open(config);
    ASSERT_FALSE(opened) << mode;
    EXPECT_EQ(opened.error().code, ErrorCode::config);
    EXPECT_NE(opened.error().message.find("engine_of_tomorrow"), std::string::npos) << opened.error().message;
  }
}

// Nothing listens on port 1. Bypass mode starts and reads from the backends; strict mode fails.
TEST_F(InstanceTest, UnreachableProviderFailsOnlyInStrictMode) {
  const std::string mounts = "      - {path: /, type: memfs}\n";
  const std::string engine =
      "      provider: redis\n      redis: {endpoints: ['redis://127.0.0.1:1']}\n      operation_timeout_ms: 200\n";
  start(mounts, engine + "      failure_mode: strict\n");
  ASSERT_FALSE(opened_);
  EXPECT_NE(opened_.error().message.find("storage.agfs.cache.provider"), std::string::npos) << opened_.error().message;
  start(mounts, engine + "      failure_mode: bypass\n");
  ASSERT_TRUE(opened_) << opened_.error().message;
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(write("/f", std::to_string(i)));
    EXPECT_EQ(read("/f"), std::to_string(i));
  }
  ASSERT_TRUE(instance().fs().remove(ctx_, P("/f")));
  EXPECT_EQ(read("/f"), "<not_found>");
  EXPECT_EQ(instance().cache_report().hits, 3U) << "the near cache needs no provider";
}

TEST_F(InstanceTest, CacheCommandsFailWithoutACache) {
  start("      - {path: /, type: memfs}\n", "      enabled: false\n");
  ASSERT_TRUE(opened_);
  ASSERT_TRUE(write("/f", "x"));
  EXPECT_EQ(read("/f"), "x");
  EXPECT_FALSE(instance().cache_report().configured);
  for (const char* operation : {"cache/off", "cache/flush", "cache/invalidate", "cache/purge", "disks"}) {
    const auto reply =
        Admin(instance(), nullptr).call(operation, {{"path", "/f"}, {"account", "a"}}, ctx_, HostDetails::shown);
    ASSERT_FALSE(reply) << operation;
    EXPECT_EQ(reply.error().code, ErrorCode::not_supported) << operation;
  }
}

TEST_F(InstanceTest, MissingDirectoryErrorNamesTheConfigLine) {
  start("      - {path: /, type: localfs, local_dir: /nowhere/at/all}\n");
  ASSERT_FALSE(opened_);
  EXPECT_EQ(opened_.error().code, ErrorCode::config);
  EXPECT_NE(opened_.error().message.find("t.yaml:4"), std::string::npos) << opened_.error().message;
  EXPECT_NE(opened_.error().message.find("/nowhere/at/all"), std::string::npos) << opened_.error().message;
}

TEST_F(InstanceTest, PurgeErasesOnlyOneAccount) {
  MountConfig mount;
  mount.path = "/";
  mount.type = "memfs";
  Config config;
  config.mounts = {mount};
  const auto instance = Instance::open(config).value();
  const Context ctx;
  const auto hits = [&](const char* path) {
    const uint64_t before = instance->cache_report().hits;
    EXPECT_TRUE(instance->fs().read(ctx, *Path::parse(path), 0, 0));
    return instance->cache_report().hits > before;
  };
  for (const char* account : {"/acct", "/acct2", "/name with spaces that is longer than a key's part"}) {
    EXPECT_TRUE(instance->fs().mkdir(ctx, *Path::parse(account), kDefaultDirMode));
    const Path file = *Path::parse(std::string(account) + "/f");
    EXPECT_TRUE(instance->fs().write(ctx, file, "data", 0, WriteFlag::create));
    EXPECT_TRUE(hits(std::string(file.text()).c_str()));
  }
  EXPECT_EQ(instance->cache()->commands().purge("acct").value(), 1U);
  EXPECT_TRUE(hits("/acct2/f"));
  EXPECT_FALSE(hits("/acct/f"));
  EXPECT_TRUE(hits("/acct/f")) << "the miss cached it again";
  EXPECT_EQ(instance->cache()->commands().purge("name with spaces that is longer than a key's part").value(), 1U);
  EXPECT_EQ(instance->cache()->commands().purge("nobody").value(), 0U);
}

TEST_F(InstanceTest, LogsSlowBackendCalls) {
  std::string name = ::testing::TempDir() + "slow-XXXXXX";
  ASSERT_NE(::mkdtemp(name.data()), nullptr);
  MountConfig mount;
  mount.path = "/m";
  mount.type = "memfs";
  Config config;
  config.mounts = {mount};
  config.cache.name_space = "slow";
  config.log.file = name + "/ragfs.log";
  const auto logged = [&] {
    std::ifstream in(config.log.file);
    return std::string{std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  };
  {
    const auto instance = Instance::open(config).value();
    EXPECT_TRUE(instance->fs().write(Context(), *Path::parse("/m/f"), "data", 0, WriteFlag::create));
  }
  EXPECT_EQ(logged(), "") << "no call exceeds the default threshold";
  std::filesystem::create_directory(name + "/files");
  config.mounts[0].type = "localfs";
  config.mounts[0].local_dir = name + "/files";
  config.cache.state_dir = name + "/state";
  config.log.slow_operation_ms = 5;
  {
    const auto instance = Instance::open(config).value();
    PausePoints::set_handler("localfs.before_rename", [] {
      for (const Deadline wait = Deadline::in_ms(5); !wait.expired();) std::this_thread::yield();
    });
    EXPECT_TRUE(instance->fs().write(Context(), *Path::parse("/m/f"), "data", 0, WriteFlag::create));
    PausePoints::clear();
  }
  const std::regex line(R"(action=slow_operation operation=write path=/m/f took_ms=([5-9]|\d\d+) result=ok)");
  EXPECT_TRUE(std::regex_search(logged(), line)) << logged();
  config.log.file = name + "/none/ragfs.log";
  EXPECT_EQ(Instance::open(config).error().code, ErrorCode::config);
  std::filesystem::remove_all(name);
}

TEST_F(InstanceTest, MetricsReportCacheDiskState) {
  std::string name = ::testing::TempDir() + "disk-XXXXXX";
  ASSERT_NE(::mkdtemp(name.data()), nullptr);
  const std::string disk = name + "/disk";
  std::filesystem::create_directory(disk);
  start("      - {path: /, type: memfs}\n", "      state_dir: " + name +
                                                "/state\n      embedded: {disk: {directories: ['" + disk +
                                                "'], capacity_bytes: 8MiB}}\n");
  ASSERT_TRUE(opened_) << opened_.error().message;
  // Returns the value of a series in /metrics, or -1 if it is absent.
  const auto value = [&](const std::string& series) {
    MetricsPage page;
    add_cache_metrics(page, instance().cache_report());
    const std::string text = page.text();
    const size_t at = text.find("\n" + series + " ");
    return at == std::string::npos ? -1 : std::stod(text.substr(at + series.size() + 2));
  };
  const std::string fenced = "ragfs_store_disk_fenced{dir=\"" + disk + "\"}";
  EXPECT_EQ(value(fenced), 0);
  EXPECT_GT(value("ragfs_store_disk_recovery_seconds"), 0);
  EXPECT_EQ(value("ragfs_store_disk_checks_total"), 0);
  EXPECT_EQ(value("ragfs_store_disk_check_seconds_total"), 0);
  std::ofstream(disk + "/DRAIN").close();
  const Deadline deadline = Deadline::in_ms(20'000);
  const std::string drained = "ragfs_store_disk_drained{dir=\"" + disk + "\"}";
  while (value(drained) != 1 && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(value(drained), 1);
  EXPECT_EQ(value(fenced), 0) << "a drain is not a failure";
  opened_ = nullptr;
  std::filesystem::remove_all(name);
}

TEST_F(InstanceTest, NoStaleReadAfterTurningCacheOffAndOn) {
  start("      - {path: /, type: memfs}\n");
  ASSERT_TRUE(opened_);
  ASSERT_TRUE(write("/f", "one"));
  EXPECT_EQ(read("/f"), "one");
  cache().set_on(false);
  ASSERT_TRUE(write("/f", "two"));
  EXPECT_EQ(read("/f"), "two");
  cache().set_on(true);
  EXPECT_EQ(read("/f"), "two");
  ASSERT_TRUE(cache().commands().flush(Deadline::never()));
  EXPECT_EQ(read("/f"), "two");
  EXPECT_TRUE(cache().provider().health(Deadline::in_ms(20'000)));
  EXPECT_TRUE(instance().close(Deadline::in_ms(20'000)));
  EXPECT_TRUE(instance().close(Deadline::in_ms(20'000)));
}

class OverlappingMounts : public InstanceTest {
 protected:
  void SetUp() override {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs-overlap-XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    directory_ = pattern;
    std::filesystem::create_directories(directory_ + "/a/sub/innermost");
  }
  void TearDown() override {
    opened_ = nullptr;
    std::error_code ignored;
    std::filesystem::remove_all(directory_, ignored);
  }
  std::string local(const std::string& path, const std::string& below) {
    return "      - {path: " + path + ", type: localfs, local_dir: " + directory_ + below + "}\n";
  }
  std::string directory_;
};

TEST_F(OverlappingMounts, AreRejectedInOneConfiguration) {
  const auto error_of = [&](const std::string& first, const std::string& second) {
    const auto config =
        parse_config("storage:\n  agfs:\n    mounts:\n" + local("/x", first) + local("/y", second), "t.yaml");
    return config ? "" : config.error().message;
  };
  std::filesystem::create_directory_symlink("a/sub", directory_ + "/link");
  EXPECT_TRUE(error_of("/a", "/a/sub").contains("/y overlaps that of /x"));
  EXPECT_TRUE(error_of("/a/sub", "/a").contains("/y overlaps that of /x"));
  EXPECT_TRUE(error_of("/a", "/link").contains("overlaps"));
  EXPECT_EQ(error_of("/a", "/ab"), "");
}

TEST_F(OverlappingMounts, MountsOfOneDirectoryShareTheirEntries) {
  start(local("/inner", "/a/sub") + local("/same", "/a/../a/sub"));
  ASSERT_TRUE(opened_) << opened_.error().message;
  EXPECT_TRUE(instance().warnings().empty());
  for (const MountStatus& mount : instance().mounts()) EXPECT_TRUE(mount.cached) << mount.path;
  const std::vector<std::string> names = {"/inner/innermost/f", "/same/innermost/f"};
  for (const std::string& writer : names) {
    ASSERT_TRUE(write(writer, "by " + writer));
    const uint64_t hits = instance().cache_report().hits;
    for (const std::string& reader : names) EXPECT_EQ(read(reader), "by " + writer) << reader;
    EXPECT_EQ(instance().cache_report().hits, hits + names.size()) << "both paths share one cache entry";
  }
  ASSERT_TRUE(instance().fs().remove_all(ctx_, P("/inner/innermost")));
  for (const std::string& reader : names) EXPECT_NE(read(reader), "by " + names.back()) << reader;
}

TEST_F(OverlappingMounts, RemountSeesChangesMadeInBetween) {
  start("      - {path: /mem, type: memfs}\n");
  ASSERT_TRUE(opened_);
  MountConfig inner;
  inner.path = "/x";
  inner.type = "localfs";
  inner.local_dir = directory_ + "/a/sub";
  MountConfig outer = inner;
  outer.local_dir = directory_;
  ASSERT_TRUE(instance().mount(inner));
  ASSERT_TRUE(write("/x/f", "first"));
  EXPECT_EQ(read("/x/f"), "first");
  outer.path = "/y";
  EXPECT_EQ(instance().mount(outer).error().code, ErrorCode::config)
      << "an overlapping mount is rejected after start-up";
  ASSERT_TRUE(instance().unmount(P("/x")) && instance().mount(outer));
  ASSERT_TRUE(write("/y/a/sub/f", "second"));
  ASSERT_TRUE(instance().unmount(P("/y")) && instance().mount(inner));
  EXPECT_EQ(read("/x/f"), "second");
}

TEST_F(OverlappingMounts, ConcurrentMountIsRejected) {
  start("      - {path: /mem, type: memfs}\n");
  ASSERT_TRUE(opened_);
  MountConfig outer;
  outer.path = "/outer";
  outer.type = "localfs";
  outer.local_dir = directory_;
  MountConfig inner = outer;
  inner.path = "/inner";
  inner.local_dir = directory_ + "/a";
  auto armed = PausePoints::arm("mount.reserved");
  Result<void> first;
  std::jthread mounting([&] { first = instance().mount(outer); });
  ASSERT_TRUE(armed->wait_for_arrival());
  EXPECT_EQ(instance().mount(inner).error().code, ErrorCode::config);
  armed->release();
  mounting.join();
  EXPECT_TRUE(first);
  ASSERT_TRUE(instance().unmount(P("/outer")));
  EXPECT_TRUE(instance().mount(inner)) << "the reservation was released";
}

}  // namespace
}  // namespace ragfs
