// try_read(), try_stat() and try_tree(): a hit for those who must not wait; what read(), stat() and tree()
// give, or nothing.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/fixture.h"

namespace ragfs {
namespace {

class AtOnce : public CacheFixture {
 protected:
  // The embedded provider: the one whose objects are found by their hash alone.
  void SetUp() override {
    CacheFixture::SetUp();
    open_embedded({});
  }
  void open_embedded(const CachedMountConfig& mount, CoherenceConfig config = {}) {
    cached.reset();
    domain = std::make_shared<CoherenceDomain>(std::move(config), *EmbeddedProvider::create({}));
    cached = std::make_shared<CachedFileSystem>(backend, domain, mount);
  }
  std::string at_once(std::string_view path) {
    const std::optional<Bytes> whole = cached->try_read(ctx, path_of(path));
    return whole ? whole->str() : "(nothing)";
  }
  // Until the records of what was written let a hit be judged without them.
  void settle(std::string_view path) {
    read(path);
    read(path);
    read(path);
  }
};

TEST_F(AtOnce, GivesAHitAndNothingElse) {
  put_in_backend("/d/a.md", "hello");
  EXPECT_EQ(at_once("/d/a.md"), "(nothing)") << "not in the cache";
  settle("/d/a.md");
  EXPECT_EQ(at_once("/d/a.md"), "hello");
  EXPECT_EQ(at_once("/d"), "(nothing)") << "a directory";
  EXPECT_EQ(at_once("/nope"), "(nothing)");
}

// Each object was left to the slow way once after every such mutation: on a tree of thousands, thousands of slow reads.
TEST_F(AtOnce, IsStillAHitAfterAMutationOfAnotherTree) {
  put_in_backend("/d/a.md", "hello");
  put_in_backend("/other/f", "x");
  settle("/d/a.md");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/other")));
  EXPECT_EQ(at_once("/d/a.md"), "hello");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(at_once("/d/a.md"), "(nothing)");
}

TEST_F(AtOnce, SharesTheMemoryOfTheCache) {
  put_in_backend("/a.md", std::string(4096, 'x'));
  settle("/a.md");
  const auto first = cached->try_read(ctx, path_of("/a.md"));
  const auto second = cached->try_read(ctx, path_of("/a.md"));
  ASSERT_TRUE(first && second);
  EXPECT_EQ(first->data(), second->data()) << "no copy";
}

// The thread's turn to check a sum came once, and every later call was left to a thread that never took it.
TEST_F(AtOnce, ItsTurnToCheckASumDoesNotStopIt) {
  put_in_backend("/a.md", "hello");
  settle("/a.md");
  for (int i = 0; i < 5'000; ++i) ASSERT_EQ(at_once("/a.md"), "hello") << i;
}

TEST_F(AtOnce, ADamagedObjectIsRefusedAndDropped) {
  CoherenceConfig config;
  config.verify_dram = VerifyDram::always;
  open_embedded({}, config);
  put_in_backend("/a.md", "hello");
  settle("/a.md");
  {
    const auto whole = cached->try_read(ctx, path_of("/a.md"));
    ASSERT_TRUE(whole);
    const_cast<char*>(whole->data())[1] = 'a';  // as failing memory does
  }
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
  EXPECT_EQ(domain->counters().read(CacheCounter::damaged), 1U);
  EXPECT_EQ(read("/a.md"), "hello");
  EXPECT_EQ(domain->counters().read(CacheCounter::damaged), 1U) << "it was dropped";
  EXPECT_EQ(at_once("/a.md"), "hello");
}

TEST_F(AtOnce, IsNeverStale) {
  ASSERT_TRUE(write("/a.md", "one"));
  settle("/a.md");
  EXPECT_EQ(at_once("/a.md"), "one") << "a record covers it, and the hit was judged by it";
  ASSERT_TRUE(write("/a.md", "two"));
  EXPECT_NE(at_once("/a.md"), "one");
  settle("/a.md");
  EXPECT_EQ(at_once("/a.md"), "two");
  ASSERT_TRUE(cached->remove(ctx, path_of("/a.md")));
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
  ASSERT_TRUE(write("/a.md", "three"));
  ASSERT_TRUE(cached->rename(ctx, path_of("/a.md"), path_of("/b.md")));
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
}

TEST_F(AtOnce, NotWhereTheCacheIsOffOrPassedBy) {
  put_in_backend("/a.md", "hello");
  settle("/a.md");
  ASSERT_EQ(at_once("/a.md"), "hello");
  Context past = ctx;
  past.bypass_cache = true;
  EXPECT_FALSE(cached->try_read(past, path_of("/a.md")));
  cached->set_enabled(false);
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
  EXPECT_FALSE(backend->try_read(ctx, path_of("/a.md"))) << "a backend may have to wait";
}

TEST_F(AtOnce, NotPastItsTimeToRevalidate) {
  CachedMountConfig mount;
  mount.revalidate_ms = 1;
  open_embedded(mount);
  put_in_backend("/a.md", "hello");
  settle("/a.md");
  ASSERT_TRUE(cached->invalidate(ctx, path_of("/a.md")));
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
}

TEST_F(AtOnce, GoesThroughEveryLayerAndIsCounted) {
  put_in_backend("/a.md", "hello");
  settle("/a.md");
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
  EXPECT_EQ(counted->stats().snapshot(Operation::read).count, 1U) << "what was no answer is no read";
  EXPECT_EQ(per_mount->stats().snapshot(Operation::read).count, 1U);
  ASSERT_TRUE(view.try_stat(ctx, path_of("/m/a.md")));
  EXPECT_FALSE(view.try_stat(ctx, path_of("/m/b.md")));
  EXPECT_EQ(counted->stats().snapshot(Operation::stat).count, 1U);
}

TEST_F(AtOnce, StatsWhatAFileOrItsDirectoryTells) {
  put_in_backend("/d/a.md", "hello");
  put_in_backend("/d/b.md", "b");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/a.md"))) << "not in the cache";
  settle("/d/a.md");
  ASSERT_TRUE(cached->try_stat(ctx, path_of("/d/a.md")));
  EXPECT_EQ(cached->try_stat(ctx, path_of("/d/a.md"))->size, 5U);
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/b.md")));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(list("/d"), "a.md b.md");
  ASSERT_TRUE(cached->try_stat(ctx, path_of("/d/b.md")));
  EXPECT_EQ(cached->try_stat(ctx, path_of("/d/b.md"))->name, "b.md");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/nope"))) << "what is absent is for stat() to say";
  ASSERT_TRUE(cached->chmod(ctx, path_of("/d/b.md"), 0600));
  const auto changed = cached->try_stat(ctx, path_of("/d/b.md"));
  EXPECT_TRUE(!changed || (changed->mode & 0777) == 0600);
  ASSERT_TRUE(cached->remove(ctx, path_of("/d/a.md")));
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/d/a.md")));
}

// A caller that held a lock waited for the backend's version of a file that others write too.
TEST_F(AtOnce, NeverAsksTheBackendOfASharedTree) {
  CachedMountConfig mount;
  mount.use.shared = true;
  open_embedded(mount);
  put_in_backend("/a.md", "hello");
  settle("/a.md");
  EXPECT_EQ(at_once("/a.md"), "(nothing)");
  EXPECT_FALSE(cached->try_stat(ctx, path_of("/a.md")));
  EXPECT_EQ(read("/a.md"), "hello");
}

class TreeAtOnce : public AtOnce {
 protected:
  void SetUp() override {
    AtOnce::SetUp();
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
    EXPECT_TRUE(done || text.empty()) << "shown, though it was no answer: " << text;
    return done ? text : "(nothing)";
  }
  void settle_tree() {
    for (int i = 0; i < 3; ++i) tree("/");
  }
};

TEST_F(TreeAtOnce, GivesWhatTreeGives) {
  EXPECT_EQ(try_tree("/"), "(nothing)") << "not in the cache";
  settle_tree();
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

TEST_F(TreeAtOnce, IsNeverStale) {
  settle_tree();
  const std::string before = try_tree("/");
  ASSERT_TRUE(write("/d/e/new.md", "new"));
  EXPECT_EQ(try_tree("/"), "(nothing)") << "one listing of many is out of date";
  EXPECT_NE(try_tree("/c"), "(nothing)") << "the others are not";
  settle_tree();
  EXPECT_EQ(try_tree("/"), tree("/"));
  EXPECT_NE(try_tree("/"), before);
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(try_tree("/"), "(nothing)");
  EXPECT_EQ(try_tree("/d"), "(nothing)");
}

TEST_F(TreeAtOnce, NotWhereTheCacheIsOffOrPassedBy) {
  settle_tree();
  ASSERT_NE(try_tree("/"), "(nothing)");
  ctx.bypass_cache = true;
  EXPECT_EQ(try_tree("/"), "(nothing)");
  ctx.bypass_cache = false;
  cached->set_enabled(false);
  EXPECT_EQ(try_tree("/"), "(nothing)");
}

TEST_F(TreeAtOnce, IsCountedAndEndsWhenItIsTold) {
  settle_tree();
  const uint64_t hits = cached->count(CacheCounter::directory_hit);
  StatsFileSystem counted(cached);
  int shown = 0;
  EXPECT_TRUE(counted.try_tree(ctx, path_of("/"), {}, [&](const TreeNode&) { return ++shown < 3; }));
  EXPECT_EQ(shown, 3);
  EXPECT_EQ(counted.stats().snapshot(Operation::tree).count, 1U);
  EXPECT_EQ(cached->count(CacheCounter::directory_hit), hits + 7) << "as many as there are directories";
  EXPECT_FALSE(counted.try_tree(ctx, path_of("/none"), {}, [](const TreeNode&) { return true; }));
  EXPECT_EQ(counted.stats().snapshot(Operation::tree).count, 1U);
}

}  // namespace
}  // namespace ragfs
