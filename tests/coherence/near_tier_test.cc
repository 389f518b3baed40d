// The near cache in front of a remote provider: it saves round trips and never serves stale data.
#include <algorithm>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/watched_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Op = ScriptedProvider::Op;

class NearTierTest : public WatchedFixture {
 protected:
  void SetUp() override { begin({}, {}); }

  // Starts over with a remote provider, a near cache of `near_bytes`, and "old" in /d/f.
  void begin(CacheCoreConfig config, MountCacheConfig mount, uint64_t near_bytes = uint64_t{4} << 20,
             const Clock& clock = Clock::system()) {
    close_watched();
    open({}, {});
    close_watched();
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    capabilities.zero_copy = false;
    capabilities.enumerates = false;
    provider->set_capabilities(capabilities);
    near = EmbeddedProvider::create({.dram_bytes = near_bytes}).value();
    config.guard.first_pause_ms = 1;
    config.guard.max_pause_ms = 5;
    open_watched_over(std::move(config), std::move(mount), 60'000, clock);
    put_in_backend("/d/f", "old");
  }
  double near_objects() const {
    const std::vector<ProviderMetric> metrics = near->metrics();
    return std::ranges::find(metrics, "dram_objects", &ProviderMetric::name)->value;
  }
  uint64_t near_count(NearCounter counter) const { return core->near()->read(counter); }
  // Returns the number of provider calls that `action` makes.
  template <typename Action>
  uint64_t count_provider_calls(const Action& action) {
    const uint64_t before = provider->total_calls();
    action();
    return provider->total_calls() - before;
  }
};

TEST_F(NearTierTest, HitTakesNoRoundTrip) {
  EXPECT_EQ(read("/d/f"), "old");
  EXPECT_EQ(list("/d"), "f");
  EXPECT_EQ(count_provider_calls([&] {
              EXPECT_EQ(read("/d/f"), "old");
              EXPECT_EQ(list("/d"), "f");
              EXPECT_EQ(stat_size("/d/f"), "3");
              EXPECT_TRUE(cached->exists(ctx, path_of("/d/f")).value());
              EXPECT_EQ(cached->read_file(ctx, path_of("/d/f"))->data.str(), "old");
            }),
            0U);
  EXPECT_EQ(near_count(NearCounter::hits), 5U);
}

TEST_F(NearTierTest, SupportsNonBlockingReads) {
  EXPECT_FALSE(cached->try_read(ctx, path_of("/d/f")));
  EXPECT_EQ(read("/d/f"), "old");
  ASSERT_TRUE(cached->try_read(ctx, path_of("/d/f")));
  EXPECT_EQ(cached->try_read(ctx, path_of("/d/f"))->str(), "old");
  EXPECT_EQ(cached->try_stat(ctx, path_of("/d/f"))->size, 3U);
  // Once records exist, the first read validates the entry and later reads skip that.
  ASSERT_TRUE(cached->invalidate(ctx, path_of("/d/g")));
  EXPECT_EQ(read("/d/f"), "old");
  EXPECT_TRUE(cached->try_read(ctx, path_of("/d/f")));
}

TEST_F(NearTierTest, CopiesProviderHits) {
  EXPECT_EQ(read("/d/f"), "old");
  core->near()->clear();
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "old"); }), 1U);
  EXPECT_EQ(near_objects(), 1);
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "old"); }), 0U);
}

TEST_F(NearTierTest, PurgeWorksEvenIfTheProviderCannotEnumerate) {
  put_in_backend("/e/f", "other");
  for (const bool enumerates : {false, true}) {
    EXPECT_EQ(read("/d/f"), "old");
    EXPECT_EQ(read("/e/f"), "other");
    ProviderCapabilities capabilities = provider->capabilities();
    capabilities.enumerates = enumerates;
    provider->set_capabilities(capabilities);
    const auto purged = core->tiers().purge_account("d", Deadline::in_ms(5'000));
    if (enumerates) {
      EXPECT_EQ(purged.value(), 1U);
    } else {
      EXPECT_EQ(purged.error().code, ErrorCode::not_supported);
    }
    EXPECT_GT(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "old"); }), 0U) << "not from memory";
    EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/e/f"), "other"); }), 0U);
  }
}

TEST_F(NearTierTest, StoresWrittenValues) {
  ASSERT_TRUE(write("/d/f", "new"));
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "new"); }), 0U);
}

TEST_F(NearTierTest, EveryMutationInvalidatesIt) {
  const auto warm = [&] {
    (void)read("/d/f");
    (void)read("/d/f");
    (void)list("/d");
  };
  warm();
  ASSERT_TRUE(append("/d/f", "+"));
  EXPECT_EQ(read("/d/f"), "old+");
  warm();
  ASSERT_TRUE(cached->truncate(ctx, path_of("/d/f"), 1));
  EXPECT_EQ(read("/d/f"), "o");
  EXPECT_EQ(stat_size("/d/f"), "1");
  warm();
  ASSERT_TRUE(cached->rename(ctx, path_of("/d/f"), path_of("/d/g")));
  EXPECT_EQ(read("/d/f"), "ERROR not_found");
  EXPECT_EQ(list("/d"), "g");
  EXPECT_EQ(read("/d/g"), "o");
  warm();
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(read("/d/g"), "ERROR not_found");
  ASSERT_TRUE(mkdir("/e"));
  put_in_backend("/e/f", "1");
  EXPECT_EQ(read("/e/f"), "1");
  put_in_backend("/e/f", "2");
  ASSERT_TRUE(cached->invalidate(ctx, path_of("/e")));
  EXPECT_EQ(read("/e/f"), "2");
}

TEST_F(NearTierTest, ServesDuringAProviderOutage) {
  EXPECT_EQ(read("/d/f"), "old");
  put_in_backend("/d/g", "other");
  provider->set_down(true);
  EXPECT_EQ(read("/d/f"), "old");
  for (int i = 0; i < 10; ++i) (void)read("/d/absent");
  EXPECT_NE(core->provider().state(), BreakerState::closed);
  const uint64_t hits_before = near_count(NearCounter::hits);
  EXPECT_EQ(read("/d/f"), "old");
  EXPECT_EQ(near_count(NearCounter::hits), hits_before + 1);
  // Writes and fills still reach the near cache.
  ASSERT_TRUE(write("/d/f", "new"));
  EXPECT_EQ(read("/d/f"), "new");
  EXPECT_EQ(read("/d/g"), "other");
  EXPECT_EQ(near_count(NearCounter::hits), hits_before + 2);
  EXPECT_EQ(read("/d/g"), "other");
  EXPECT_EQ(near_count(NearCounter::hits), hits_before + 3);
  provider->set_down(false);
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(20'000)));
  EXPECT_EQ(read("/d/f"), "new");
  core->near()->clear();
  EXPECT_EQ(read("/d/f"), "new") << "the provider's old entry was deleted or is rejected";
}

TEST_F(NearTierTest, NewEpochClearsIt) {
  EXPECT_EQ(read("/d/f"), "old");
  put_in_backend("/d/f", "changed past the cache");
  EXPECT_EQ(read("/d/f"), "old");
  ASSERT_TRUE(core->flush());
  EXPECT_EQ(near_objects(), 0);
  EXPECT_EQ(read("/d/f"), "changed past the cache");
}

TEST_F(NearTierTest, IsUnusedWhileHitsAreRevalidated) {
  EXPECT_EQ(read("/d/f"), "old");
  cached->coordinator().set_unwatched("a test");
  EXPECT_FALSE(cached->try_read(ctx, path_of("/d/f")));
  put_in_backend("/d/f", "new");
  EXPECT_EQ(read("/d/f"), "new");
  EXPECT_EQ(read("/d/f"), "new");
  EXPECT_EQ(near_count(NearCounter::hits), 0U);
  cached->coordinator().set_unwatched("");
  EXPECT_EQ(read("/d/f"), "new");
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "new"); }), 0U);
  EXPECT_GT(near_count(NearCounter::hits), 0U);
}

TEST_F(NearTierTest, CopyExpiresWithTheProvidersEntry) {
  ManualClock clock(1'000'000'000'000'000'000);
  CacheCoreConfig config;
  config.default_ttl_ms = 10'000;
  begin(config, {}, uint64_t{4} << 20, clock);
  EXPECT_EQ(read("/d/f"), "old");
  put_in_backend("/d/f", "changed past the cache");
  clock.advance_ms(9'000);
  core->near()->clear();
  EXPECT_EQ(read("/d/f"), "old");  // copied now, nine seconds old
  EXPECT_EQ(read("/d/f"), "old");
  clock.advance_ms(2'000);
  EXPECT_EQ(read("/d/f"), "changed past the cache");
  close_watched();  // must be closed before `clock` is destroyed
}

TEST_F(NearTierTest, RevalidationAppliesToCopies) {
  ManualClock clock(1'000'000'000'000'000'000);
  MountCacheConfig mount;
  mount.revalidate_ms = 1'000;
  begin({}, mount, uint64_t{4} << 20, clock);
  EXPECT_EQ(read("/d/f"), "old");
  put_in_backend("/d/f", "changed from outside");
  clock.advance_ms(10'000);
  EXPECT_EQ(read("/d/f"), "changed from outside");
  close_watched();
}

TEST_F(NearTierTest, CorruptCopyFallsBackToTheProvider) {
  EXPECT_EQ(read("/d/f"), "old");
  ASSERT_TRUE(near->put(key_of("/d/f", ObjectKind::file), {"", "no envelope"}, {}, Deadline::never()));
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "old"); }), 1U);
  EXPECT_EQ(core->counters().read(CacheCounter::damaged), 1U);
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/f"), "old"); }), 0U);
}

TEST_F(NearTierTest, LargeEntryComesFromTheProvider) {
  begin({}, {}, uint64_t{1} << 20);
  const std::string large(300'000, 'x');
  put_in_backend("/d/large", large);
  EXPECT_EQ(read("/d/large"), large);
  EXPECT_EQ(count_provider_calls([&] { EXPECT_EQ(read("/d/large"), large); }), 1U);
  EXPECT_EQ(near_count(NearCounter::rejected), 2U);
}

TEST_F(NearTierTest, SkipsSharedBackends) {
  close_watched();
  MountCacheConfig mount;
  mount.use.shared = true;
  open_watched_over({}, mount);
  EXPECT_EQ(read("/d/f"), "old");
  (void)read("/d/f");
  EXPECT_EQ(near_objects(), 0);
}

TEST_F(NearTierTest, WriteDuringACopyNeedsNoSecondProviderDelete) {
  EXPECT_EQ(read("/d/f"), "old");
  core->near()->clear();
  auto copies = PausePoints::arm("near.before_copy");
  std::jthread reader([&] { (void)read("/d/f"); });
  ASSERT_TRUE(copies->wait_for_arrival());
  ASSERT_TRUE(write("/d/f", "new"));
  const uint64_t erases = provider->key_calls(Op::erase, key_of("/d/f", ObjectKind::file).text());
  EXPECT_EQ(read("/d/f"), "new");
  copies->release();
  reader.join();
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(20'000)));
  EXPECT_EQ(read("/d/f"), "new");
  EXPECT_EQ(provider->key_calls(Op::erase, key_of("/d/f", ObjectKind::file).text()), erases);
}

TEST_F(NearTierTest, ReportsMetrics) {
  (void)read("/d/f");
  (void)read("/d/f");
  const std::vector<ProviderMetric> metrics = core->near()->metrics();
  const auto value = [&](std::string_view name) {
    const auto found = std::ranges::find_if(metrics, [&](const ProviderMetric& at) { return at.name == name; });
    return found == metrics.end() ? -1 : found->value;
  };
  EXPECT_EQ(value("near_hits_total"), 1);
  EXPECT_EQ(value("near_misses_total"), 1);
  EXPECT_EQ(value("near_objects"), 1);
  EXPECT_GT(value("near_bytes"), 0);
  EXPECT_GE(value("near_evictions_total"), 0);
  const size_t named = static_cast<size_t>(std::ranges::count_if(metrics, [](const ProviderMetric& at) {
    return at.name.starts_with("near_") && at.name.find("dram") == std::string::npos;
  }));
  EXPECT_EQ(named, metrics.size());
}

}  // namespace
}  // namespace ragfs
