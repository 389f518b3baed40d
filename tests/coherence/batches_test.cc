// Batch calls: each result equals that of the single call, and the provider sees few round trips.
#include <fmt/format.h>

#include <atomic>
#include <string>
#include <vector>

#include "tests/coherence/hooked_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Op = ScriptedProvider::Op;

class Batches : public HookedFixture {
 protected:
  void use_remote_provider(size_t max_batch_keys = 1000) {
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    capabilities.zero_copy = false;
    capabilities.max_batch_keys = max_batch_keys;
    provider->set_capabilities(capabilities);
    open_over({}, {});
  }
  std::vector<Path> files(size_t count) {
    std::vector<Path> paths;
    for (size_t i = 0; i < count; ++i) paths.push_back(path_of(fmt::format("/acct/resources/r/{}.md", i)));
    return paths;
  }
  static std::vector<PathView> views(const std::vector<Path>& paths) { return {paths.begin(), paths.end()}; }
  void put_all(const std::vector<Path>& paths) {
    for (const Path& path : paths) put_in_backend(path.text(), "of " + path.text());
  }
  uint64_t provider_reads() const { return provider->calls(Op::get) + provider->calls(Op::get_many); }
};

TEST_F(Batches, WarmReadTakesOneRoundTripPerProviderBatch) {
  use_remote_provider(100);
  const std::vector<Path> paths = files(250);
  put_all(paths);
  (void)cached->read_many(ctx, views(paths));
  provider->reset_counters();
  hooked->forget_calls();
  const auto results = cached->read_many(ctx, views(paths));
  ASSERT_EQ(results.size(), paths.size());
  for (size_t i = 0; i < paths.size(); ++i) EXPECT_EQ(text_of(results[i]), "of " + paths[i].text());
  EXPECT_EQ(provider->calls(Op::get_many), 3U);
  EXPECT_EQ(provider->calls(Op::get), 0U);
  EXPECT_EQ(hooked->calls("read_file"), 0U);
}

TEST_F(Batches, ColdReadUsesBoundedConcurrency) {
  CacheCoreConfig config;
  config.batch_width = 4;
  open_hooked(config, {});
  const std::vector<Path> paths = files(60);
  put_all(paths);
  std::atomic<int> active{0};
  std::atomic<int> peak{0};
  hooked->set_before([&](std::string_view operation, PathView) {
    if (operation != "read_file") return std::optional<Error>();
    const int running = ++active;
    int seen = peak.load();
    while (seen < running && !peak.compare_exchange_weak(seen, running)) {
    }
    // Wait for a second concurrent read, to prove that the batch is not read sequentially.
    const Deadline until = Deadline::in_ms(5'000);
    while (peak.load() < 2 && !until.expired()) std::this_thread::yield();
    --active;
    return std::optional<Error>();
  });
  const auto results = cached->read_many(ctx, views(paths));
  for (size_t i = 0; i < paths.size(); ++i) EXPECT_EQ(text_of(results[i]), "of " + paths[i].text());
  EXPECT_GE(peak.load(), 2);
  EXPECT_LE(peak.load(), 4);
  EXPECT_EQ(hooked->calls("read_file"), paths.size());
  hooked->set_before({});
  hooked->forget_calls();
  (void)cached->read_many(ctx, views(paths));
  EXPECT_EQ(hooked->calls("read_file"), 0U) << "the misses were filled";
}

TEST_F(Batches, EachPathHasItsOwnResult) {
  use_remote_provider();
  put_in_backend("/a/b/file", "1");
  put_in_backend("/a/b/x.lock", "lock");
  const std::vector<Path> paths = {path_of("/a/b/file"), path_of("/a/b/none"), path_of("/a/b"), path_of("/a/b/x.lock"),
                                   path_of("/a/b/file")};
  for (const char* state : {"cold", "warm"}) {
    SCOPED_TRACE(state);
    const auto read = cached->read_many(ctx, views(paths));
    const auto infos = cached->stat_many(ctx, views(paths));
    for (size_t i = 0; i < paths.size(); ++i) {
      SCOPED_TRACE(paths[i].text());
      EXPECT_EQ(text_of(read[i]), this->read(paths[i].text()));
      const auto single = backend->stat(ctx, paths[i]);
      EXPECT_EQ(kind_of(infos[i]), kind_of(single));
      if (single && infos[i]) {
        EXPECT_EQ(*infos[i], *single);
      }
    }
  }
}

TEST_F(Batches, ReadsTheBackendIfTheProviderIsDown) {
  use_remote_provider();
  const std::vector<Path> paths = files(20);
  put_all(paths);
  (void)cached->read_many(ctx, views(paths));
  provider->set_down(true);
  const auto results = cached->read_many(ctx, views(paths));
  for (size_t i = 0; i < paths.size(); ++i) EXPECT_EQ(text_of(results[i]), "of " + paths[i].text());
}

TEST_F(Batches, StatManyUsesTheListingInOneRoundTrip) {
  use_remote_provider();
  const std::vector<Path> paths = files(500);
  put_all(paths);
  ASSERT_NE(list("/acct/resources/r"), "");
  provider->reset_counters();
  hooked->forget_calls();
  const auto infos = cached->stat_many(ctx, views(paths));
  for (size_t i = 0; i < paths.size(); ++i) {
    ASSERT_TRUE(infos[i]);
    EXPECT_EQ(*infos[i], *backend->stat(ctx, paths[i]));
  }
  EXPECT_EQ(provider_reads(), 1U) << "500 files and one listing";
  EXPECT_EQ(hooked->calls("stat"), paths.size()) << "only this test's own stat calls";
}

TEST_F(Batches, StatManyFindsAnAbsenceInTheListing) {
  use_remote_provider();
  put_in_backend("/d/here", "1");
  ASSERT_EQ(list("/d"), "here");
  const std::vector<Path> paths = {path_of("/d/here"), path_of("/d/none"), path_of("/other/none")};
  hooked->forget_calls();
  provider->reset_counters();
  const auto infos = cached->stat_many(ctx, views(paths));
  EXPECT_TRUE(infos[0]);
  EXPECT_EQ(kind_of(infos[1]), "not_found");
  EXPECT_EQ(kind_of(infos[2]), "not_found");
  const bool proves = backend->traits().guarantees.listings_prove_absence;
  EXPECT_EQ(hooked->calls("stat"), proves ? 1U : 2U);
  EXPECT_EQ(provider_reads(), 1U);
}

TEST_F(Batches, StatManyIgnoresAStaleListing) {
  use_remote_provider();
  put_in_backend("/d/file", "1");
  ASSERT_EQ(list("/d"), "file");
  ASSERT_TRUE(write("/d/file", "longer", WriteFlag::append));
  const std::vector<Path> paths = {path_of("/d/file"), path_of("/d")};
  const auto infos = cached->stat_many(ctx, views(paths));
  ASSERT_TRUE(infos[0]);
  EXPECT_EQ(infos[0]->size, 7U);
}

TEST_F(Batches, MutationDuringTheLookupLeavesNothingStale) {
  use_remote_provider();
  const std::vector<Path> paths = files(3);
  put_all(paths);
  (void)cached->read_many(ctx, views(paths));
  auto armed = PausePoints::arm("lookup_many.before_get");
  std::vector<Result<Bytes>> results;
  std::thread reader([&] { results = cached->read_many(ctx, views(paths)); });
  ASSERT_TRUE(armed->wait_for_arrival());
  ASSERT_TRUE(write(paths[1].text(), "new"));
  armed.reset();
  reader.join();
  EXPECT_EQ(text_of(results[0]), "of " + paths[0].text());
  EXPECT_EQ(text_of(results[2]), "of " + paths[2].text());
  // The batch overlapped the write, so it may return either value. Later reads must return the new one.
  EXPECT_EQ(read(paths[1].text()), "new");
  EXPECT_EQ(text_of(cached->read_many(ctx, views(paths))[1]), "new");
}

TEST_F(Batches, SlowBatchFillDoesNotOverrideAWrite) {
  const std::vector<Path> paths = files(3);
  put_all(paths);
  auto armed = PausePoints::arm("fill.after_backend_read");
  std::thread reader([&] { (void)cached->read_many(ctx, views(paths)); });
  ASSERT_TRUE(armed->wait_for_arrival());
  for (const Path& path : paths) ASSERT_TRUE(write(path.text(), "new"));
  armed.reset();
  reader.join();
  for (const Path& path : paths) EXPECT_EQ(read(path.text()), "new");
  for (const auto& result : cached->read_many(ctx, views(paths))) EXPECT_EQ(text_of(result), "new");
}

TEST_F(Batches, ListingsOfManyDirectoriesComeInOneRoundTrip) {
  use_remote_provider();
  std::vector<Path> directories;
  for (int i = 0; i < 40; ++i) {
    put_in_backend(fmt::format("/d/{}/file", i), "1");
    directories.push_back(path_of(fmt::format("/d/{}", i)));
  }
  directories.push_back(path_of("/none"));
  (void)cached->read_dir_many(ctx, views(directories));
  provider->reset_counters();
  hooked->forget_calls();
  const auto listings = cached->read_dir_many(ctx, views(directories));
  for (size_t i = 0; i < 40; ++i) {
    ASSERT_TRUE(listings[i]);
    ASSERT_EQ(listings[i]->size(), 1U);
    EXPECT_EQ(listings[i]->front().name, "file");
  }
  EXPECT_EQ(kind_of(listings[40]), "not_found");
  EXPECT_EQ(provider_reads(), 2U) << "the batch, and the parent of the missing directory";
  EXPECT_EQ(hooked->calls("read_dir"), 1U) << "only that parent";
}

// The cache stores the raw listing, so the options of its first caller must not affect later callers.
TEST_F(Batches, OneCachedListingServesCallersWithDifferentOptions) {
  put_in_backend("/d/.abstract.md", "x");
  put_in_backend("/d/page.md", "x");
  EXPECT_EQ(cached->tree(ctx, path_of("/d"), {}).value().size(), 1U);
  hooked->forget_calls();
  EXPECT_EQ(cached->tree(ctx, path_of("/d"), {.show_hidden = true}).value().size(), 2U);
  EXPECT_EQ(list("/d"), ".abstract.md page.md");
  EXPECT_EQ(hooked->calls("read_dir"), 0U);
}

TEST_F(Batches, BypassCacheReadsTheBackend) {
  const std::vector<Path> paths = files(3);
  put_all(paths);
  (void)cached->read_many(ctx, views(paths));
  ASSERT_TRUE(backend->write(ctx, paths[0], "behind the cache", 0, WriteFlag::create));
  Context uncached;
  uncached.bypass.cache = true;
  EXPECT_EQ(text_of(cached->read_many(uncached, views(paths))[0]), "behind the cache");
  const auto infos = cached->stat_many(uncached, views(paths));
  ASSERT_TRUE(infos[0]);
  EXPECT_EQ(infos[0]->size, std::string("behind the cache").size());
}

TEST_F(Batches, EmptyBatchMakesNoCalls) {
  use_remote_provider();
  provider->reset_counters();
  EXPECT_TRUE(cached->read_many(ctx, {}).empty());
  EXPECT_TRUE(cached->stat_many(ctx, {}).empty());
  EXPECT_TRUE(cached->read_dir_many(ctx, {}).empty());
  EXPECT_EQ(provider->total_calls(), 0U);
}

}  // namespace
}  // namespace ragfs
