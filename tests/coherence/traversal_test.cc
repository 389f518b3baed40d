// tree, glob and grep over the cache match the backend's results: cold, warm and after mutations.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <functional>
#include <random>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

template <typename T>
std::string error_text(const Result<T>& result) {
  return "ERROR " + std::string(kind_name(result.error().code)) + " " + result.error().message;
}

std::string tree_text(const Result<std::vector<TreeEntry>>& entries) {
  if (!entries) return error_text(entries);
  std::string text;
  for (const TreeEntry& entry : *entries) {
    text += fmt::format("{} {} {} {} {}\n", entry.path, entry.rel_path, entry.info.size, entry.info.mode,
                        static_cast<int>(entry.info.kind));
  }
  return text;
}

std::string glob_text(FileSystem& fs, PathView path, std::string_view pattern, GlobOptions options) {
  std::string text;
  while (true) {
    const auto page = fs.glob(Context(), path, pattern, options);
    if (!page) return text + error_text(page);
    for (const GlobEntry& entry : page->entries) text += fmt::format("{} {}\n", entry.path, entry.rel_path);
    if (page->next_token.empty()) return text;
    text += "-- next page\n";
    options.token = page->next_token;
  }
}

std::string grep_text(FileSystem& fs, PathView path, const GrepOptions& options) {
  std::string text;
  const auto done = fs.grep(Context(), path, options, [&](GrepMatch&& match) {
    text += fmt::format("{}:{}:{}\n", match.file, match.line, match.content);
    for (const auto* lines : {&match.before, &match.after}) {
      for (const GrepLine& line : *lines) text += fmt::format("  {} {}\n", line.line, line.content);
    }
    return true;
  });
  return done ? text : text + error_text(done);
}

class CachedTraversal : public HookedFixture {
 protected:
  void TearDown() override {
    HookedFixture::TearDown();
    if (!root.empty()) std::filesystem::remove_all(root);
  }
  static MountCacheConfig cached_grep_config() {
    MountCacheConfig mount;
    mount.cached_grep = true;
    return mount;
  }
  void open_over_directory(const MountCacheConfig& mount, std::shared_ptr<CacheProvider> custom_provider = nullptr) {
    root = (std::filesystem::temp_directory_path() / "ragfs_traversal_XXXXXX").string();
    ASSERT_NE(::mkdtemp(root.data()), nullptr);
    auto local = as_file_system(LocalBackend::open({.root_dir = root, .durability = Durability::none}));
    ASSERT_TRUE(local) << local.error().text();
    hooked = std::make_shared<HookedFileSystem>(std::shared_ptr<FileSystem>(*std::move(local)));
    backend = hooked;
    provider = std::make_shared<ScriptedProvider>();
    open_over({}, mount);
    if (custom_provider == nullptr) return;
    cached.reset();
    core = std::make_shared<CacheCore>(CacheCoreConfig(), std::move(custom_provider));
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
  }

  // Makes one random mutation. Names that walks treat specially are as frequent as ordinary ones.
  void mutate_randomly() {
    static constexpr const char* kNames[] = {"a.md",    "b.txt",        ".hidden",    ".gitignore",
                                             ".ignore", ".abstract.md", "binary.dat", "utf16.md",
                                             "Z.md",    "z.md",         "empty"};
    static constexpr const char* kContents[] = {"needle\nother\nNeedle again\n", "nothing here\n",
                                                "*.txt\n/sub0\n!b.txt\n", "", "needle without an end"};
    const auto directory = [&] {
      std::string path;
      for (size_t depth = random() % 4; depth > 0; --depth) {
        path += fmt::format("/{}sub{}", random() % 8 == 0 ? "." : "", random() % 3);
      }
      return path;
    };
    const std::string path = directory() + "/" + kNames[random() % std::size(kNames)];
    const Path at = path_of(path);
    switch (random() % 10) {
      case 0: (void)cached->remove(ctx, at); return;
      case 1: (void)cached->rename(ctx, path_of(directory().empty() ? "/sub0" : directory()), path_of("/sub1")); return;
      case 2: (void)cached->mkdir(ctx, path_of(directory() + "/new"), kDefaultDirMode); return;
      default: break;
    }
    (void)cached->ensure_parent_dirs(ctx, at, kDefaultDirMode);
    std::string data = kContents[random() % std::size(kContents)];
    if (path.ends_with(".dat")) data = std::string("needle\0needle\n", 14) + data;
    if (path.ends_with("utf16.md")) data = std::string("\xff\xfen\0e\0e\0d\0l\0e\0\n\0", 16);
    if (cached->write(ctx, at, data, 0, WriteFlag::create)) ++writes;
  }
  void expect_matches_backend() {
    for (const char* path : {"/", "/sub0", "/sub1/sub2", "/a.md", "/gone"}) {
      SCOPED_TRACE(path);
      const Path at = path_of(path);
      TreeOptions tree;
      tree.show_hidden = random() % 2 == 0;
      if (random() % 2 == 0) tree.level_limit = random() % 3;
      if (random() % 2 == 0) tree.node_limit = random() % 20;
      EXPECT_EQ(tree_text(cached->tree(ctx, at, tree)), tree_text(backend->tree(ctx, at, tree)));
      GlobOptions glob;
      glob.show_hidden = random() % 2 == 0;
      if (random() % 2 == 0) glob.page_size = 1 + random() % 5;
      for (const char* pattern : {"**/*.md", "*", "**/sub*/*", "[az].md"}) {
        EXPECT_EQ(glob_text(*cached, at, pattern, glob), glob_text(*backend, at, pattern, glob)) << pattern;
      }
      GrepOptions grep;
      grep.pattern = random() % 8 == 0 ? "(" : "needle";
      grep.recursive = random() % 4 != 0;
      grep.case_insensitive = random() % 2 == 0;
      grep.before_context = random() % 2;
      grep.after_context = random() % 2;
      if (random() % 3 == 0) grep.node_limit = random() % 6;
      if (random() % 3 == 0) grep.exclude_path = "/sub1";
      EXPECT_EQ(grep_text(*cached, at, grep), grep_text(*backend, at, grep));
    }
  }
  void run_random_rounds() {
    random.seed(seed_of_run());
    const int rounds = std::getenv("RAGFS_TEST_FULL") != nullptr ? 60 : 12;
    for (int round = 0; (round < rounds || writes < 2 * rounds) && !HasFailure(); ++round) {
      ASSERT_LT(round, 10 * rounds) << "too few writes succeeded";
      for (int i = 0; i < 6; ++i) mutate_randomly();
      expect_matches_backend();  // partly cached
      expect_matches_backend();  // cached
    }
  }

  std::string root;
  std::mt19937_64 random;
  int writes = 0;
};

TEST_F(CachedTraversal, MatchesLocalfs_TSANFULL) {
  open_over_directory(cached_grep_config());
  run_random_rounds();
}

TEST_F(CachedTraversal, MatchesLocalfsWithTheEmbeddedProvider_TSANFULL) {
  open_over_directory({}, *EmbeddedProvider::create({}));
  run_random_rounds();
}

TEST_F(CachedTraversal, LocalGrepUsesHitsButDoesNotFill) {
  open_over_directory({}, *EmbeddedProvider::create({}));
  for (const char* file : {"/d/a.md", "/d/b.md", "/d/c.md"}) put_in_backend(file, "needle\n");
  (void)read("/d/b.md");
  for (int i = 0; i < 2; ++i) {
    hooked->forget_calls();
    EXPECT_EQ(std::ranges::count(grep_text(*cached, path_of("/d"), {.pattern = "needle", .recursive = true}), '\n'), 3);
    EXPECT_EQ(hooked->calls("read"), 2U);
  }
  ASSERT_TRUE(write("/d/b.md", "changed\n"));
  EXPECT_EQ(std::ranges::count(grep_text(*cached, path_of("/d"), {.pattern = "needle", .recursive = true}), '\n'), 2);
}

TEST_F(CachedTraversal, MatchesMemfs_TSANFULL) {
  open_hooked({}, cached_grep_config());
  run_random_rounds();
}

// With recursive_listing, misses are fetched as multi-directory listings and batches of files.
TEST_F(CachedTraversal, MatchesABackendWithRecursiveListing_TSANFULL) {
  open_hooked({}, {});
  hooked->mutable_traits().costs = {.call = CallCost::round_trip, .lists_subtrees = true};
  open_over({}, cached_grep_config());
  run_random_rounds();
  EXPECT_GT(hooked->calls("read_dirs_below"), 0U);
}

// A mutation between the backend listing and its fill must keep that directory out of the cache.
TEST_F(CachedTraversal, SeesAMutationDuringARecursiveListing) {
  open_hooked({}, {});
  hooked->mutable_traits().costs = {.call = CallCost::round_trip, .lists_subtrees = true};
  open_over({}, cached_grep_config());
  for (const char* path : {"/acct/a/f.md", "/acct/b/f.md", "/acct/c/f.md"}) put_in_backend(path, "x");
  hooked->set_after([&](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation == "read_dirs_below") {
      hooked->set_after({});
      EXPECT_TRUE(write("/acct/b/new.md", "y"));
    }
    return std::nullopt;
  });
  EXPECT_EQ(cached->tree(ctx, path_of("/acct"), {})->size(), 6U);
  EXPECT_EQ(cached->read_dir(ctx, path_of("/acct/b"))->size(), 2U);
  hooked->forget_calls();
  EXPECT_EQ(cached->tree(ctx, path_of("/acct"), {})->size(), 7U);
  EXPECT_EQ(hooked->calls("read_dirs_below"), 0U) << "the other listings were cached";
}

TEST_F(CachedTraversal, MatchesTheBackendForSymlinksAndUnreadableFiles_TSANFULL) {
  open_over_directory(cached_grep_config());
  ASSERT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/d/sub/x"), kDefaultDirMode));
  for (const char* file : {"/d/a.md", "/d/sub/b.md"}) ASSERT_TRUE(write(file, "needle\n"));
  put_in_backend("/d/closed.md", "needle\n");  // not through the cache, which does not see the chmod below
  std::filesystem::create_symlink("a.md", root + "/d/link.md");
  std::filesystem::create_directory_symlink("sub", root + "/d/linked");
  std::filesystem::permissions(root + "/d/closed.md", std::filesystem::perms::none);
  for (int i = 0; i < 2; ++i) expect_matches_backend();
  const GrepOptions grep{.pattern = "needle", .recursive = true};
  for (const char* path : {"/d", "/d/link.md", "/d/linked"}) {
    for (int i = 0; i < 2; ++i) {
      EXPECT_EQ(grep_text(*cached, path_of(path), grep), grep_text(*backend, path_of(path), grep)) << path;
    }
  }
}

TEST_F(CachedTraversal, WarmGrepMakesNoBackendCalls) {
  open_over_directory(cached_grep_config());
  for (int i = 0; i < 20; ++i) put_in_backend(fmt::format("/acct/r/d{}/f.md", i), "needle\n");
  const GrepOptions grep{.pattern = "needle", .recursive = true};
  (void)list("/acct");  // caches the stat of /acct/r
  const std::string cold = grep_text(*cached, path_of("/acct/r"), grep);
  EXPECT_EQ(std::ranges::count(cold, '\n'), 20);
  hooked->forget_calls();
  EXPECT_EQ(grep_text(*cached, path_of("/acct/r"), grep), cold);
  for (const char* operation : {"read", "read_file", "read_dir", "stat", "grep"}) {
    EXPECT_EQ(hooked->calls(operation), 0U);
  }
}

TEST_F(CachedTraversal, CachedGrepDecidesWhetherGrepFills) {
  for (const bool fills : {false, true}) {
    open_hooked({}, fills ? cached_grep_config() : MountCacheConfig());
    put_in_backend("/d/f.md", "needle\n");
    for (int i = 0; i < 2; ++i) (void)grep_text(*cached, path_of("/d"), {.pattern = "needle"});
    EXPECT_EQ(cached->count(CacheCounter::file_hit), fills ? 1U : 0U);
  }
}

TEST_F(CachedTraversal, RepeatedGrepOfATreeLargerThanTheCacheHits_TSANFULL) {
  constexpr int kFiles = 1'440;  // 1.2 times the cache
  open_hooked({}, cached_grep_config());
  core = std::make_shared<CacheCore>(CacheCoreConfig{}, *EmbeddedProvider::create({.dram_bytes = 16 << 20}));
  cached = std::make_shared<CachedFileSystem>(backend, core, cached_grep_config());
  for (int i = 0; i < kFiles; ++i) put_in_backend(fmt::format("/acct/d{}/f{}.md", i / 50, i), std::string(14'000, 's'));
  const auto misses_of_grep = [&] {
    const uint64_t before = cached->count(CacheCounter::file_miss);
    (void)grep_text(*cached, path_of("/acct"), {.pattern = "needle", .recursive = true});
    return cached->count(CacheCounter::file_miss) - before;
  };
  EXPECT_EQ(misses_of_grep(), kFiles);
  for (int pass = 2; pass <= 4; ++pass) EXPECT_LE(misses_of_grep(), kFiles * 4 / 10) << "pass " << pass;
}

// The working set stays cached although grep reads twenty times the cache's capacity.
TEST_F(CachedTraversal, ScanDoesNotEvictTheWorkingSet_TSANFULL) {
  for (const bool prefetch : {false, true}) {
    SCOPED_TRACE(prefetch ? "with prefetching" : "without");
    open_hooked({}, cached_grep_config());
    CacheCoreConfig config;
    config.prefetch.enabled = prefetch;
    core = std::make_shared<CacheCore>(config, *EmbeddedProvider::create({.dram_bytes = 2 << 20}));
    cached = std::make_shared<CachedFileSystem>(backend, core, cached_grep_config());
    constexpr int kWorkingSet = 100;
    for (int i = 0; i < kWorkingSet; ++i) put_in_backend(fmt::format("/acct/work/f{}.md", i), std::string(2'000, 'w'));
    for (int i = 0; i < 10'000; ++i) {
      put_in_backend(fmt::format("/acct/scan/d{}/f{}.md", i / 100, i), std::string(4'000, 's'));
    }
    const auto read_working_set = [&] {
      for (int i = 0; i < kWorkingSet; ++i) (void)read(fmt::format("/acct/work/f{}.md", i));
    };
    for (int round = 0; round < 5; ++round) read_working_set();
    const uint64_t misses = cached->count(CacheCounter::file_miss);
    (void)grep_text(*cached, path_of("/acct/scan"), {.pattern = "needle", .recursive = true});
    EXPECT_GT(cached->count(CacheCounter::file_miss), misses + 9'000) << "the scan does not fit";
    const uint64_t before = cached->count(CacheCounter::file_miss);
    read_working_set();
    EXPECT_LE(cached->count(CacheCounter::file_miss) - before, kWorkingSet / 20);
    EXPECT_TRUE(cached->stop_prefetch(Deadline::in_ms(20'000)));
  }
}

}  // namespace
}  // namespace ragfs
