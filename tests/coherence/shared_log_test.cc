// Two CacheCores on one ring, as two processes on one host have. `cached` reads, and `other` writes.
#include <gtest/gtest.h>

#include "ragfs/coordination/ring_log.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class OneRingSource final : public LogSource {
 public:
  explicit OneRingSource(std::shared_ptr<InvalidationLog> ring)
      : grant_{.epoch = 1, .mode = CoordinationMode::host, .log = std::move(ring)} {}
  Result<LogGrant> acquire(LogNeed, uint64_t, Deadline) override { return grant_; }

 private:
  const LogGrant grant_;
};

class SharedLogTest : public HookedFixture {
 protected:
  void SetUp() override { open_pair(memory(), memory()); }
  void TearDown() override {
    other.reset();
    HookedFixture::TearDown();
  }

  static std::shared_ptr<CacheProvider> memory() { return EmbeddedProvider::create({.dram_bytes = 16 << 20}).value(); }
  void open_pair(std::shared_ptr<CacheProvider> ours, std::shared_ptr<CacheProvider> theirs,
                 const std::string& their_namespace = CacheCoreConfig().name_space) {
    open_hooked({}, {});
    MountCacheConfig mount;
    mount.policy.negative_ttl_ms = 1'000;
    mount.use.make_coordinator = [ring = private_ring()](CoordinatorOptions options) {
      return std::make_shared<Coordinator>(std::make_unique<OneRingSource>(ring), std::move(options));
    };
    core = std::make_shared<CacheCore>(CacheCoreConfig(), std::move(ours));
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
    other_core = std::make_shared<CacheCore>(CacheCoreConfig{.name_space = their_namespace}, std::move(theirs));
    other = std::make_shared<CachedFileSystem>(backend, other_core, mount);
  }
  bool other_writes(std::string_view path, std::string_view data) {
    return other->write(ctx, path_of(path), data, 0, WriteFlag::create).has_value();
  }
  // Expects `path` to be read correctly, and then to be a hit that does not block.
  void expect_cached(std::string_view path, std::string_view expected) {
    EXPECT_EQ(read(path), expected) << path;
    EXPECT_EQ(cached->try_read(ctx, path_of(path)).value_or(Bytes()).view(), expected) << path;
  }

  std::shared_ptr<CacheCore> other_core;
  std::shared_ptr<CachedFileSystem> other;
};

TEST_F(SharedLogTest, EachMutationOfTheOtherProcessIsSeenAndTheRestStaysCached) {
  open_pair(memory(), memory(), "another_namespace");
  put_in_backend("/a/d/f", "old");
  put_in_backend("/kept/f", "kept");
  expect_cached("/a/d/f", "old");
  expect_cached("/kept/f", "kept");
  EXPECT_EQ(list("/a/d"), "f");
  EXPECT_EQ(read("/a/d/.abstract.md"), "ERROR not_found");

  ASSERT_TRUE(other_writes("/a/d/f", "new"));
  EXPECT_FALSE(cached->try_read(ctx, path_of("/a/d/f")));
  expect_cached("/a/d/f", "new");
  ASSERT_TRUE(other_writes("/a/d/.abstract.md", "summary"));
  expect_cached("/a/d/.abstract.md", "summary");
  EXPECT_EQ(list("/a/d"), ".abstract.md f");
  EXPECT_EQ(list("/a"), "d");
  ASSERT_TRUE(other->copy(ctx, path_of("/a/d/f"), path_of("/a/e/g/f")));
  EXPECT_EQ(list("/a"), "d e");
  ASSERT_TRUE(other->rename(ctx, path_of("/a"), path_of("/b")));
  EXPECT_EQ(read("/a/d/f"), "ERROR not_found");
  expect_cached("/b/d/f", "new");
  ASSERT_TRUE(other->remove_all(ctx, path_of("/b")));
  EXPECT_EQ(read("/b/d/f"), "ERROR not_found");

  hooked->forget_calls();
  expect_cached("/kept/f", "kept");
  EXPECT_EQ(hooked->calls("read_file") + hooked->calls("version"), 0U);
  put_in_backend("/kept/f", "changed outside");
  ASSERT_TRUE(other_core->flush());
  expect_cached("/kept/f", "changed outside");
}

TEST_F(SharedLogTest, OneProcessFillsASharedProviderForTheOther) {
  const std::shared_ptr<CacheProvider> shared = memory();
  open_pair(shared, shared);
  put_in_backend("/filled", "filled");
  ASSERT_TRUE(other->read(ctx, path_of("/filled"), 0, 0));
  ASSERT_TRUE(other_writes("/written", "written"));
  hooked->forget_calls();
  expect_cached("/filled", "filled");
  expect_cached("/written", "written");
  EXPECT_EQ(hooked->calls("read_file") + hooked->calls("version"), 0U);
}

TEST_F(SharedLogTest, ValueThatTheOtherProcessOverwroteIsNotServed) {
  for (const char* step : {"mutation.after_backend", "mutation.before_publish"}) {
    auto paused = PausePoints::arm(step);
    std::jthread writer([&] { EXPECT_TRUE(write("/f", "first")); });
    ASSERT_TRUE(paused->wait_for_arrival());
    EXPECT_TRUE(other_writes("/f", "second"));
    paused->release();
    writer.join();
    expect_cached("/f", "second");
    PausePoints::clear();
  }
}

// The locks of the renaming process do not keep the other one from replacing the source.
TEST_F(SharedLogTest, RenameOfAFileThatBecomesADirectoryInvalidatesTheSubtree) {
  put_in_backend("/a", "a file");
  auto paused = PausePoints::arm("mutation.before_backend");
  std::jthread renamer([&] { EXPECT_TRUE(other->rename(ctx, path_of("/a"), path_of("/b"))); });
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_TRUE(cached->remove(ctx, path_of("/a")) && mkdir("/a") && write("/a/f", "inside"));
  EXPECT_EQ(read("/a/f"), "inside");
  paused->release();
  renamer.join();
  EXPECT_EQ(read("/a/f"), "ERROR not_found");
  expect_cached("/b/f", "inside");
}

TEST_F(SharedLogTest, BatchBeyondOneLogEntryInvalidatesOnlyItsCommonAncestor) {
  put_in_backend("/a/d/f0", "old");
  put_in_backend("/a/kept", "kept");
  expect_cached("/a/d/f0", "old");
  expect_cached("/a/kept", "kept");
  EXPECT_EQ(list("/a/d"), "f0");
  std::vector<Path> paths;
  for (size_t i = 0; i <= kMaxLogObjects; ++i) paths.push_back(path_of("/a/d/f" + std::to_string(i)));
  std::vector<WriteItem> items;
  for (const Path& path : paths) items.push_back({path, "new"});
  for (const Result<WriteResult>& written : other->write_many(ctx, items)) ASSERT_TRUE(written);
  expect_cached("/a/d/f0", "new");
  EXPECT_EQ(cached->read_dir(ctx, path_of("/a/d")).value().size(), paths.size());
  EXPECT_TRUE(cached->try_read(ctx, path_of("/a/kept")));
  EXPECT_TRUE(other->try_read(ctx, paths.back())) << "the batch was written through";
}

TEST_F(SharedLogTest, LastUnmountLeavesTheLog) {
  const std::weak_ptr<Coordinator> coordinator = cached->identity().coordinator;
  auto second = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig());
  cached.reset();
  EXPECT_FALSE(coordinator.expired());
  second.reset();
  EXPECT_TRUE(coordinator.expired());
}

}  // namespace
}  // namespace ragfs
