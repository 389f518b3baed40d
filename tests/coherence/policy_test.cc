// The cache applies its policy: path classes, size limits and per-account memory shares.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/as_file_system.h"

namespace ragfs {
namespace {

class CachePolicyTest : public HookedFixture {
 protected:
  void open_with(CachePolicyConfig policy) {
    MountCacheConfig mount;
    mount.policy = std::move(policy);
    open_hooked({}, mount, clock);
  }
  // True if a second read does not call the backend.
  bool caches_file(std::string_view path) {
    (void)read(path);
    const uint64_t before = hooked->calls("read_file") + hooked->calls("read");
    (void)read(path);
    return hooked->calls("read_file") + hooked->calls("read") == before;
  }
  bool caches_listing(std::string_view path) {
    (void)list(path);
    const uint64_t before = hooked->calls("read_dir");
    (void)list(path);
    return hooked->calls("read_dir") == before;
  }
  bool provider_holds(std::string_view path, ObjectKind kind) {
    const Path at = path_of(path);
    const auto identity = core->backends().get(backend->traits().identity);
    const auto found = provider->get(core->tiers().key(CachePath(*identity, at), kind), Deadline::never());
    return found && found->has_value();
  }
  ManualClock clock;
};

TEST_F(CachePolicyTest, CachesOnlyTheCacheableClass) {
  open_with({.bypass_prefixes = {"/tmp"},
             .permission_dependent_prefixes = {"/private"},
             .negative_only_prefixes = {"/new"},
             .no_prefetch_prefixes = {"/hot"},
             .negative_ttl_ms = 1'000});
  for (const char* directory : {"/tmp", "/private", "/new", "/hot", "/a"}) {
    put_in_backend(std::string(directory) + "/f", "data");
    const bool cacheable = directory == std::string("/hot") || directory == std::string("/a");
    EXPECT_EQ(caches_file(std::string(directory) + "/f"), cacheable) << directory;
    EXPECT_EQ(caches_listing(directory), cacheable) << directory;
    EXPECT_TRUE(write(std::string(directory) + "/w", "new"));
    EXPECT_EQ(provider_holds(std::string(directory) + "/w", ObjectKind::file), cacheable) << directory;
    EXPECT_EQ(provider_holds(directory, ObjectKind::file), false);
    EXPECT_EQ(stat_size(std::string(directory) + "/w"), "3");
  }
}

TEST_F(CachePolicyTest, CacheablePrefixesExcludeOtherPaths) {
  open_with({.cacheable_prefixes = {"/docs"}});
  put_in_backend("/docs/a/f", "1");
  put_in_backend("/other/f", "1");
  EXPECT_TRUE(caches_file("/docs/a/f"));
  EXPECT_TRUE(caches_listing("/docs/a"));
  EXPECT_FALSE(caches_file("/other/f"));
  EXPECT_FALSE(caches_listing("/"));
}

TEST_F(CachePolicyTest, NegativeOnlyPathsCacheOnlyNotFound) {
  open_with({.negative_only_prefixes = {"/new"}, .negative_ttl_ms = 1'000});
  put_in_backend("/new/there", "data");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/new/any.name"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_EQ(cached->count(CacheCounter::negative_hit), 2U);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/new/there"), "data");
  EXPECT_EQ(hooked->calls("read_file"), 4U);
  // The negative entry is invalidated by creating the path.
  EXPECT_TRUE(write("/new/any.name", "x"));
  EXPECT_EQ(read("/new/any.name"), "x");
  // It is invalidated by a rename onto an ancestor.
  put_in_backend("/side/leaf", "renamed");
  EXPECT_EQ(read("/new/dir/leaf"), "ERROR not_found");
  ASSERT_TRUE(cached->rename(ctx, path_of("/side"), path_of("/new/dir")));
  EXPECT_EQ(read("/new/dir/leaf"), "renamed");
  // It expires, and hits do not extend its TTL.
  EXPECT_EQ(read("/new/late"), "ERROR not_found");
  put_in_backend("/new/late", "behind");
  for (int i = 0; i < 9; ++i) {
    clock.advance_ms(100);
    EXPECT_EQ(read("/new/late"), "ERROR not_found");
  }
  clock.advance_ms(100);
  EXPECT_EQ(read("/new/late"), "behind");
  // Other errors are not cached.
  fail_operation("read_file", ErrorCode::io);
  EXPECT_EQ(read("/new/err"), "ERROR io");
  hooked->set_before({});
  put_in_backend("/new/err", "here");
  EXPECT_EQ(read("/new/err"), "here");
}

TEST_F(CachePolicyTest, ConcurrentCreationPreventsANegativeEntry) {
  open_with({.negative_only_prefixes = {"/new"}, .negative_ttl_ms = 1'000});
  put_in_backend("/new/other", "1");
  bool once = true;
  hooked->set_after([&](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation == "read_file" && std::exchange(once, false)) {
      EXPECT_TRUE(write("/new/f", "made meanwhile"));
    }
    return std::nullopt;
  });
  EXPECT_EQ(read("/new/f"), "ERROR not_found") << "this read preceded the write";
  EXPECT_EQ(read("/new/f"), "made meanwhile");
}

TEST_F(CachePolicyTest, SizeLimitsApplyToFillsWritesAndListings) {
  open_with({.max_file_size_bytes = 10, .max_listing_bytes = 200});
  put_in_backend("/d/ten", std::string(10, 'x'));
  put_in_backend("/d/eleven", std::string(11, 'x'));
  EXPECT_TRUE(caches_file("/d/ten"));
  EXPECT_FALSE(caches_file("/d/eleven"));
  EXPECT_TRUE(write("/d/w10", std::string(10, 'w')));
  EXPECT_TRUE(write("/d/w11", std::string(11, 'w')));
  EXPECT_TRUE(provider_holds("/d/w10", ObjectKind::file));
  EXPECT_FALSE(provider_holds("/d/w11", ObjectKind::file));
  // A write over the limit deletes the old entry.
  EXPECT_TRUE(write("/d/w10", std::string(11, 'W')));
  EXPECT_FALSE(provider_holds("/d/w10", ObjectKind::file));
  EXPECT_EQ(read("/d/w10"), std::string(11, 'W'));
  put_in_backend("/one/f", "1");
  EXPECT_TRUE(caches_listing("/one"));
  for (int i = 0; i < 20; ++i) put_in_backend(fmt::format("/many/some-longer-name-{}", i), "1");
  EXPECT_FALSE(caches_listing("/many"));
}

// One account imports and rereads many files. Another account's working set must stay cached.
TEST(AccountShare, ImportDoesNotEvictOtherAccounts_TSANFULL) {
  const auto hit_rate_of_other_account = [](uint32_t share_percent) {
    auto backend = std::shared_ptr<FileSystem>(as_file_system(MemBackend::open({})).value());
    auto provider = std::shared_ptr<CacheProvider>(
        EmbeddedProvider::create({.dram_bytes = 4 << 20, .account_share_percent = share_percent}).value());
    auto core = std::make_shared<CacheCore>(CacheCoreConfig{}, provider);
    CachedFileSystem cached(backend, core, {});
    const Context ctx;
    const auto path = [](const char* account, int i) { return path_of(fmt::format("/{}/f{}", account, i)); };
    constexpr int kWorkingSet = 1'000;
    EXPECT_TRUE(backend->mkdir(ctx, path_of("/quiet"), kDefaultDirMode));
    EXPECT_TRUE(backend->mkdir(ctx, path_of("/loud"), kDefaultDirMode));
    const std::string data(1'000, 'd');
    for (int i = 0; i < kWorkingSet; ++i) {
      EXPECT_TRUE(cached.write(ctx, path("quiet", i), data, 0, WriteFlag::create));
      EXPECT_TRUE(cached.read(ctx, path("quiet", i), 0, 0));
    }
    for (int i = 0; i < 8'000; ++i) {
      EXPECT_TRUE(cached.write(ctx, path("loud", i), data, 0, WriteFlag::create));
      for (int times = 0; times < 3; ++times) EXPECT_TRUE(cached.read(ctx, path("loud", i), 0, 0));
    }
    // An entry whose record collides with that of an imported file is revalidated, but it was not evicted.
    const auto found = [&] {
      return cached.count(CacheCounter::file_hit) + core->counters().read(CacheCounter::revalidate_failed);
    };
    const uint64_t before = found();
    for (int i = 0; i < kWorkingSet; ++i) EXPECT_TRUE(cached.read(ctx, path("quiet", i), 0, 0));
    return static_cast<double>(found() - before) / kWorkingSet;
  };
  EXPECT_GE(hit_rate_of_other_account(50), 0.95);
  EXPECT_LT(hit_rate_of_other_account(100), 0.5) << "without a limit, the working set is evicted";
}

}  // namespace
}  // namespace ragfs
