// The non-blocking calls try_read(), try_stat() and try_tree() return either the blocking call's result or nothing.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/fixture.h"

namespace ragfs {
namespace {

class NonBlocking : public CacheFixture {
 protected:
  // Only the embedded provider supports non-blocking lookups.
  void SetUp() override {
    CacheFixture::SetUp();
    open_embedded({});
  }
  void open_embedded(const MountCacheConfig& mount, CacheCoreConfig config = {}) {
    cached.reset();
    core = std::make_shared<CacheCore>(std::move(config), *EmbeddedProvider::create({}));
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
  }
  std::string read_nonblocking(std::string_view path) {
    const std::optional<Bytes> data = cached->try_read(ctx, path_of(path));
    return data ? data->str() : "(nothing)";
  }
  // Fills and validates the entry.
  void warm_up(std::string_view path) {
    read(path);
    read(path);
    read(path);
  }
};

TEST_F(NonBlocking, ReturnsOnlyHits) {
  put_in_backend("/d/a.md", "hello");
  EXPECT_EQ(read_nonblocking("/d/a.md"), "(nothing)") << "not in the cache";
  warm_up("/d/a.md");
  EXPECT_EQ(read_nonblocking("/d/a.md"), "hello");
  EXPECT_EQ(read_nonblocking("/d"), "(nothing)") << "a directory";
  EXPECT_EQ(read_nonblocking("/nope"), "(nothing)");
}

// Regression: any subtree mutation used to send the next read of every entry to the blocking path.
TEST_F(NonBlocking, HitsAfterAMutationOfAnotherSubtree) {
  put_in_backend("/d/a.md", "hello");
  put_in_backend("/other/f", "x");
  warm_up("/d/a.md");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/other")));
  EXPECT_EQ(read_nonblocking("/d/a.md"), "hello");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(read_nonblocking("/d/a.md"), "(nothing)");
}

TEST_F(NonBlocking, DoesNotCopyTheData) {
  put_in_backend("/a.md", std::string(4096, 'x'));
  warm_up("/a.md");
  const auto first = cached->try_read(ctx, path_of("/a.md"));
  const auto second = cached->try_read(ctx, path_of("/a.md"));
  ASSERT_TRUE(first && second);
  EXPECT_EQ(first->data(), second->data()) << "no copy";
}

// Regression: once a checksum sample was due, every later non-blocking read missed.
TEST_F(NonBlocking, KeepsHittingAfterAChecksumSample) {
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  for (int i = 0; i < 5'000; ++i) ASSERT_EQ(read_nonblocking("/a.md"), "hello") << i;
}

TEST_F(NonBlocking, DropsACorruptEntry) {
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  {
    const auto data = cached->try_read(ctx, path_of("/a.md"));
    ASSERT_TRUE(data);
    const_cast<char*>(data->data())[1] = 'a';  // simulates memory corruption
  }
  for (int hits = 1; read_nonblocking("/a.md") != "(nothing)"; ++hits) {
    ASSERT_LT(hits, 1'024) << "one hit in 1,024 is verified";
  }
  EXPECT_EQ(core->counters().read(CacheCounter::damaged), 1U);
  EXPECT_EQ(read("/a.md"), "hello");
  EXPECT_EQ(core->counters().read(CacheCounter::damaged), 1U) << "it was dropped";
  EXPECT_EQ(read_nonblocking("/a.md"), "hello");
}

TEST_F(NonBlocking, IsNeverStale) {
  ASSERT_TRUE(write("/a.md", "one"));
  warm_up("/a.md");
  EXPECT_EQ(read_nonblocking("/a.md"), "one") << "the entry is newer than its record";
  ASSERT_TRUE(write("/a.md", "two"));
  EXPECT_NE(read_nonblocking("/a.md"), "one");
  warm_up("/a.md");
  EXPECT_EQ(read_nonblocking("/a.md"), "two");
  ASSERT_TRUE(cached->remove(ctx, path_of("/a.md")));
  EXPECT_EQ(read_nonblocking("/a.md"), "(nothing)");
  ASSERT_TRUE(write("/a.md", "three"));
  ASSERT_TRUE(cached->rename(ctx, path_of("/a.md"), path_of("/b.md")));
  EXPECT_EQ(read_nonblocking("/a.md"), "(nothing)");
}

TEST_F(NonBlocking, MissesIfTheCacheIsOffOrBypassed) {
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  ASSERT_EQ(read_nonblocking("/a.md"), "hello");
  Context uncached = ctx;
  uncached.bypass.cache = true;
  EXPECT_FALSE(cached->try_read(uncached, path_of("/a.md")));
  cached->set_enabled(false);
  EXPECT_EQ(read_nonblocking("/a.md"), "(nothing)");
  EXPECT_FALSE(backend->try_read(ctx, path_of("/a.md"))) << "backends do not support non-blocking reads";
}

TEST_F(NonBlocking, MissesAfterInvalidationOnARevalidatingMount) {
  MountCacheConfig mount;
  mount.revalidate_ms = 1;
  open_embedded(mount);
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  ASSERT_TRUE(cached->invalidate(ctx, path_of("/a.md")));
  EXPECT_EQ(read_nonblocking("/a.md"), "(nothing)");
}

TEST_F(NonBlocking, PassesThroughAllWrappersAndIsCounted) {
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  auto table = std::make_shared<MountTable>();
  auto per_mount = std::make_shared<StatsFileSystem>(cached);
  ASSERT_TRUE(table->mount(path_of("/m"), per_mount));
  auto counted = std::make_shared<StatsFileSystem>(
      std::make_shared<PathLockFileSystem>(table, std::make_shared<PathLocks>(PathLocksConfig())));
  AgfsView view(counted, table);
  const auto found = view.try_read(ctx, path_of("/m/a.md"));
  ASSERT_TRUE(found);
  EXPECT_EQ(found->str(), "hello");
  EXPECT_FALSE(view.try_read(ctx, path_of("/m/b.md")));
  EXPECT_FALSE(view.try_read(ctx, path_of("/other/a.md"))) << "no mount";
  EXPECT_EQ(counted->stats().snapshot(Operation::read).count, 1U) << "misses are not counted as reads";
  EXPECT_EQ(per_mount->stats().snapshot(Operation::read).count, 1U);
  ASSERT_TRUE(view.try_stat(ctx, path_of("/m/a.md")));
  EXPECT_FALSE(view.try_stat(ctx, path_of("/m/b.md")));
  EXPECT_EQ(counted->stats().snapshot(Operation::stat).count, 1U);
}

TEST_F(NonBlocking, StatUsesTheFileEntryOrTheParentListing) {
  put_in_backend("/d/a.md", "hello");
  put_in_backend("/d/b.md", "b");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/a.md"))) << "not in the cache";
  warm_up("/d/a.md");
  ASSERT_TRUE(cached->try_stat(ctx, path_of("/d/a.md")));
  EXPECT_EQ(cached->try_stat(ctx, path_of("/d/a.md"))->size, 5U);
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/b.md")));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(list("/d"), "a.md b.md");
  ASSERT_TRUE(cached->try_stat(ctx, path_of("/d/b.md")));
  EXPECT_EQ(cached->try_stat(ctx, path_of("/d/b.md"))->name, "b.md");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/nope"))) << "only stat() reports not_found";
  ASSERT_TRUE(cached->chmod(ctx, path_of("/d/b.md"), 0600));
  const auto changed = cached->try_stat(ctx, path_of("/d/b.md"));
  EXPECT_TRUE(!changed || (changed->mode & 0777) == 0600);
  ASSERT_TRUE(cached->remove(ctx, path_of("/d/a.md")));
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/a.md")));
}

// Regression: the call used to block on the backend to revalidate the entry.
TEST_F(NonBlocking, MissesOnASharedBackend) {
  MountCacheConfig mount;
  mount.use.shared = true;
  open_embedded(mount);
  put_in_backend("/a.md", "hello");
  warm_up("/a.md");
  EXPECT_EQ(read_nonblocking("/a.md"), "(nothing)");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/a.md")));
  EXPECT_EQ(read("/a.md"), "hello");
}

class NonBlockingTree : public NonBlocking {
 protected:
  void SetUp() override {
    NonBlocking::SetUp();
    for (const char* file : {"/b.md", "/A.md", "/.hidden", "/d/z.md", "/d/.abstract.md", "/d/e/f/g.md", "/.git/x",
                             "/c/d.md", "/.path.ovlock"}) {
      put_in_backend(file, file);
    }
    ASSERT_TRUE(backend->mkdir(ctx, path_of("/empty"), kDefaultDirMode));
  }
  static std::string line(std::string_view path, const FileInfo& info) {
    return fmt::format("{} {} {} {} {}\n", path, info.size, info.mode, info.mtime_ns, static_cast<int>(info.kind));
  }
  std::string tree(std::string_view path, const TreeOptions& options = {}) {
    const auto entries = cached->tree(ctx, path_of(path), options);
    if (!entries) return "ERROR";
    std::string text;
    for (const TreeEntry& entry : *entries) text += line(entry.path, entry.info);
    return text;
  }
  std::string try_tree(std::string_view path, const TreeOptions& options = {}) {
    std::string text;
    const bool done = cached->try_tree(ctx, path_of(path), options, [&](const TreeNode& node) {
      text += line((node.dir == "/" ? "" : std::string(node.dir)) + "/" + std::string(node.name), node.info());
      return true;
    });
    EXPECT_TRUE(done || text.empty()) << "entries were emitted despite a miss: " << text;
    return done ? text : "(nothing)";
  }
  void warm_up_tree() {
    for (int i = 0; i < 3; ++i) tree("/");
  }
};

TEST_F(NonBlockingTree, MatchesTree) {
  EXPECT_EQ(try_tree("/"), "(nothing)") << "not in the cache";
  warm_up_tree();
  for (const char* path : {"/", "/d", "/d/e/f", "/empty"}) {
    for (const bool hidden : {false, true}) {
      for (const std::optional<uint64_t> nodes : {std::optional<uint64_t>(), {1}, {2}, {5}, {100}}) {
        for (const std::optional<uint64_t> levels : {std::optional<uint64_t>(), {1}, {2}, {3}, {9}}) {
          const TreeOptions options{.show_hidden = hidden, .node_limit = nodes, .level_limit = levels};
          EXPECT_EQ(try_tree(path, options), tree(path, options))
              << path << " hidden " << hidden << " nodes " << nodes.value_or(0) << " levels " << levels.value_or(0);
        }
      }
    }
  }
  EXPECT_EQ(try_tree("/b.md"), "(nothing)") << "a file";
  EXPECT_EQ(try_tree("/none"), "(nothing)");
}

TEST_F(NonBlockingTree, IsNeverStale) {
  warm_up_tree();
  const std::string before = try_tree("/");
  ASSERT_TRUE(write("/d/e/new.md", "new"));
  EXPECT_EQ(try_tree("/"), "(nothing)") << "one listing of many is out of date";
  EXPECT_NE(try_tree("/c"), "(nothing)") << "the others are not";
  warm_up_tree();
  EXPECT_EQ(try_tree("/"), tree("/"));
  EXPECT_NE(try_tree("/"), before);
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(try_tree("/"), "(nothing)");
  EXPECT_EQ(try_tree("/d"), "(nothing)");
}

TEST_F(NonBlockingTree, MissesIfTheCacheIsOffOrBypassed) {
  warm_up_tree();
  ASSERT_NE(try_tree("/"), "(nothing)");
  ctx.bypass.cache = true;
  EXPECT_EQ(try_tree("/"), "(nothing)");
  ctx.bypass.cache = false;
  cached->set_enabled(false);
  EXPECT_EQ(try_tree("/"), "(nothing)");
}

TEST_F(NonBlockingTree, IsCountedAndStopsWhenTheSinkReturnsFalse) {
  warm_up_tree();
  const uint64_t hits = cached->count(CacheCounter::directory_hit);
  StatsFileSystem counted(cached);
  int emitted = 0;
  EXPECT_TRUE(counted.try_tree(ctx, path_of("/"), {}, [&](const TreeNode&) { return ++emitted < 3; }));
  EXPECT_EQ(emitted, 3);
  EXPECT_EQ(counted.stats().snapshot(Operation::tree).count, 1U);
  EXPECT_EQ(cached->count(CacheCounter::directory_hit), hits + 7) << "one hit per directory";
  EXPECT_FALSE(counted.try_tree(ctx, path_of("/none"), {}, [](const TreeNode&) { return true; }));
  EXPECT_EQ(counted.stats().snapshot(Operation::tree).count, 1U);
}

}  // namespace
}  // namespace ragfs
