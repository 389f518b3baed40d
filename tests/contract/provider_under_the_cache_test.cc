// Runs CachedFileSystem over every provider, including those that store nothing. Results must match the backend, even
// when several mounts share the provider.
#include <latch>
#include <thread>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "tests/contract/measuring_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/support/as_file_system.h"

namespace ragfs::contract {
namespace {

PathView path(std::string_view text) { return PathView::from_normal(text); }

// On a busy machine, the default timeout would make the cache bypass the provider under test.
CacheCoreConfig config_with_long_timeout() {
  CacheCoreConfig config;
  config.guard.operation_timeout_ms = 20'000;
  return config;
}

struct Mount {
  std::shared_ptr<FileSystem> backend;
  std::shared_ptr<CachedFileSystem> cached;
  Context ctx;

  Mount(const std::shared_ptr<CacheCore>& core, std::string mount_path,
        std::shared_ptr<FileSystem> files = as_file_system(MemBackend::open({})).value())
      : backend(std::move(files)) {
    MountCacheConfig config;
    config.mount_path = std::move(mount_path);
    cached = std::make_shared<CachedFileSystem>(backend, core, config);
  }
  bool write(std::string_view name, std::string_view data) {
    return cached->write(ctx, path(name), data, 0, WriteFlag::create).has_value();
  }
  std::string read(std::string_view name) {
    const Result<Bytes> fetched = cached->read(Context(), path(name), 0, 0);
    return fetched ? fetched->str() : "<" + std::string(kind_name(fetched.error().code)) + ">";
  }
  size_t entries(std::string_view name) {
    const auto listed = cached->read_dir(ctx, path(name));
    return listed ? listed->size() : 0;
  }
};

TEST_P(ProviderUnderTheCache, ResultsMatchTheBackend) {
  const auto core = std::make_shared<CacheCore>(config_with_long_timeout(), harness_.provider);
  Mount mount(core, "/");
  ASSERT_TRUE(mount.cached->mkdir(mount.ctx, path("/d"), kDefaultDirMode));
  for (int pass = 0; pass < 3; ++pass) {
    const std::string content = "content " + std::to_string(pass);
    EXPECT_EQ(mount.read("/d/new"), "<not_found>");
    ASSERT_TRUE(mount.write("/d/f", content));
    for (int repeat = 0; repeat < 3; ++repeat) {
      EXPECT_EQ(mount.read("/d/f"), content);
      EXPECT_EQ(mount.entries("/d"), 1U);
    }
    ASSERT_TRUE(mount.cached->rename(mount.ctx, path("/d/f"), path("/d/new")));
    EXPECT_EQ(mount.read("/d/f"), "<not_found>");
    EXPECT_EQ(mount.read("/d/new"), content);
    ASSERT_TRUE(mount.cached->remove(mount.ctx, path("/d/new")));
    EXPECT_EQ(mount.entries("/d"), 0U);
  }
  EXPECT_EQ(mount.cached->count(CacheCounter::file_hit) > 0, GetParam().name != "disabled");
}

TEST_P(ProviderUnderTheCache, MountsSharingAProviderAreIsolated) {
  const auto core = std::make_shared<CacheCore>(config_with_long_timeout(), harness_.provider);
  std::vector<Mount> mounts;
  mounts.reserve(4);
  for (int i = 0; i < 4; ++i) mounts.emplace_back(core, "/mount" + std::to_string(i));
  for (size_t i = 0; i < mounts.size(); ++i) ASSERT_TRUE(mounts[i].write("/f", "of mount " + std::to_string(i)));
  ASSERT_TRUE(mounts[2].cached->remove(mounts[2].ctx, path("/f")));
  for (int pass = 0; pass < 2; ++pass) {
    for (size_t i = 0; i < mounts.size(); ++i) {
      EXPECT_EQ(mounts[i].read("/f"), i == 2 ? "<not_found>" : "of mount " + std::to_string(i));
    }
  }
}

// Both mounts show the same backend, so only the namespace distinguishes their keys. With equal keys, each mount would
// reject and replace the other's entry, and neither would have a hit.
TEST_P(ProviderUnderTheCache, NamespacesSharingAProviderAreIsolated) {
  CacheCoreConfig first_config = config_with_long_timeout();
  first_config.name_space = "one";
  CacheCoreConfig second_config = config_with_long_timeout();
  second_config.name_space = "two";
  const auto first = std::make_shared<CacheCore>(first_config, harness_.provider);
  const auto second = std::make_shared<CacheCore>(second_config, harness_.provider);
  Mount first_mount(first, "/");
  Mount second_mount(second, "/", first_mount.backend);
  ASSERT_TRUE(first_mount.backend->write(Context(), path("/f"), "data", 0, WriteFlag::create));
  for (int pass = 0; pass < 2; ++pass) {
    EXPECT_EQ(first_mount.read("/f"), "data");
    EXPECT_EQ(second_mount.read("/f"), "data");
  }
  const uint64_t hits = GetParam().name == "disabled" ? 0 : 1;
  EXPECT_EQ(first_mount.cached->count(CacheCounter::file_hit), hits);
  EXPECT_EQ(second_mount.cached->count(CacheCounter::file_hit), hits);
}

TEST_P(ProviderUnderTheCache, ConcurrentReadsStayWithinTheConcurrencyLimit) {
  constexpr uint32_t kLimit = 2;
  const auto measured = std::make_shared<MeasuringProvider>(harness_.provider, kLimit, 2'000);
  CacheCoreConfig config;
  config.guard.concurrency = kLimit;
  config.guard.operation_timeout_ms = 20'000;
  const auto core = std::make_shared<CacheCore>(config, measured);
  Mount mount(core, "/");
  for (int i = 0; i < 64; ++i)
    ASSERT_TRUE(mount.backend->write(mount.ctx, path("/f" + std::to_string(i)), "file " + std::to_string(i), 0,
                                     WriteFlag::create));
  std::atomic<int> violations{0};
  std::latch all_started(16);
  std::vector<std::jthread> threads;
  threads.reserve(16);
  for (int id = 0; id < 16; ++id) {
    threads.emplace_back([&, id] {
      all_started.arrive_and_wait();
      for (int i = 0; i < 64; ++i) {
        const std::string number = std::to_string((i + id * 4) % 64);
        if (mount.read("/f" + number) != "file " + number) ++violations;
      }
    });
  }
  threads.clear();
  EXPECT_EQ(violations, 0);
  EXPECT_EQ(measured->peak_concurrency(), kLimit);
}

}  // namespace
}  // namespace ragfs::contract
