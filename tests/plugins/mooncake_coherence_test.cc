// Checks for stale reads with a real Mooncake Store while its master is suspended or killed, a segment owner with an
// SSD is killed, its memory is full, or the host process is killed.
#include <gtest/gtest.h>
#include <signal.h>

#include <algorithm>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/mooncake_cluster.h"
#include "tests/redis/outage_run.h"
#include "tests/support/as_file_system.h"

namespace ragfs::engine_test {
namespace {

using redis_test::expect_recovery;
using redis_test::OutageRun;
using redis_test::repeated;
using redis_test::run_workload_for;
using stress::Stack;

class MooncakeCoherence : public ::testing::TestWithParam<bool> {
 protected:
  void run(const std::shared_ptr<CacheProvider>& provider, const std::function<void(Stack&)>& inject_fault,
           int64_t default_ttl_ms = 0) {
    OutageRun{.provider = provider,
              .near_tier = GetParam(),
              .inject_fault = inject_fault,
              .guard = redis_test::default_guard("mooncake"),
              .default_ttl_ms = default_ttl_ms}
        .run();
  }
};

TEST_P(MooncakeCoherence, MasterIsSuspendedAndResumed) {
  MooncakeCluster cluster;
  run(connected_provider(cluster.config()), [&](Stack&) {
    for (int i = 0; i < repeated(2, 5); ++i) {
      cluster.pause();
      run_workload_for(600);  // longer than the timeout
      cluster.resume();
      run_workload_for(300);
    }
  });
}

TEST_P(MooncakeCoherence, MasterIsKilledAndStartsEmpty) {
  MooncakeCluster cluster;
  run(connected_provider(cluster.config()), [&](Stack& stack) {
    expect_recovery(stack, [&] {
      cluster.kill();
      run_workload_for(300);
      cluster.start();
    });
  });
}

// The provider's host owns the only segment.
TEST_P(MooncakeCoherence, SegmentOwnerIsKilled_FULL) {
  const MooncakeCluster cluster;
  const auto provider = connected_provider(cluster.config());
  run(provider, [&](Stack&) {
    for (int i = 0; i < repeated(1, 3); ++i) {
      signal_host(*provider, SIGKILL);
      run_workload_for(1'500);
    }
  });
}

// When the owner of an SSD restarts, erased objects reappear.
class MooncakeWithSsd {
 public:
  MooncakeWithSsd() : owner_(connected_provider(cluster_.config_with_ssd())) {
    provider_ = connected_provider(cluster_.config(0));
    for (int i = 0; i < 100; ++i) markers_.emplace_back("marker:" + std::to_string(i));
  }
  const std::shared_ptr<CacheProvider>& provider() const { return provider_; }
  // Waits until all earlier puts have reached the SSD.
  void wait_for_ssd() {
    for (const CacheKey& key : markers_) (void)provider_->put(key, {"", "marker"}, {}, Deadline::in_ms(1'000));
    EXPECT_TRUE(
        eventually([&] { return redis_test::run_program({"grep", "-rqs", "marker:", cluster_.dir() / "ssd"}) == 0; }));
    wait_ms(1'000);  // the offload interval
  }
  void restart_owner() {
    (void)provider_->erase_many(markers_, Deadline::in_ms(5'000));
    signal_host(*owner_, SIGKILL);
    EXPECT_TRUE(eventually([&] {
      const auto got = provider_->get_many(markers_, Deadline::in_ms(1'000));
      return std::ranges::any_of(got, [](const GetResult& one) { return one && one->has_value(); });
    })) << "no erased object reappeared, so the test proves nothing";
  }

 private:
  const MooncakeCluster cluster_{true};
  const std::shared_ptr<CacheProvider> owner_;
  std::shared_ptr<CacheProvider> provider_;
  std::vector<CacheKey> markers_;
};

TEST_P(MooncakeCoherence, SegmentOwnerIsKilledWithItsSsd_FULL) {
  MooncakeWithSsd store;
  run(
      store.provider(),
      [&](Stack&) {
        for (int i = 0; i < repeated(1, 3); ++i) {
          store.wait_for_ssd();
          store.restart_owner();
          run_workload_for(500);
        }
      },
      3'000);
}

TEST(MooncakeSsdCoherence, RemovedFilesStayRemovedWhenObjectsReappear_FULL) {
  MooncakeWithSsd store;
  CacheCoreConfig config;
  config.guard = redis_test::default_guard("mooncake");
  config.default_ttl_ms = 600'000;
  const auto core = std::make_shared<CacheCore>(config, store.provider());
  CachedFileSystem files(as_file_system(MemBackend::open({})).value(), core, {});
  std::vector<Path> paths;
  for (int i = 0; i < 50; ++i) paths.push_back(Path::parse("/f" + std::to_string(i)).value());
  for (const Path& path : paths) ASSERT_TRUE(files.write(Context(), path, "removed", 0, WriteFlag::create));
  store.wait_for_ssd();
  for (const Path& path : paths) ASSERT_TRUE(files.remove(Context(), path));
  store.restart_owner();
  for (const Path& path : paths) {
    const auto got = files.read(Context(), path, 0, 0);
    EXPECT_FALSE(got) << path.text() << " reappeared";
  }
}

// Writes more than the store holds, to evict everything else. With `leased`, each value is also read, which prevents
// its eviction until the lease expires.
void fill_up(CacheProvider& provider, bool leased) {
  const std::string value(1 << 20, 'x');
  int stored = 0;
  for (int i = 0; i < 100; ++i) {
    const CacheKey key("fill:" + std::to_string(i));
    if (provider.put(key, {"", value}, {}, Deadline::in_ms(1'000))) ++stored;
    if (!leased) continue;
    if (metric(provider, "results_total{status=\"full\"}") >= 3) break;
    (void)provider.get(key, Deadline::in_ms(1'000));
  }
  EXPECT_GT(stored, 0);
}

TEST_P(MooncakeCoherence, SegmentIsFull) {
  const MooncakeCluster cluster;
  const auto provider = connected_provider(cluster.config());
  run(provider, [&](Stack&) { fill_up(*provider, false); });
}

TEST_P(MooncakeCoherence, SegmentIsFullOfLeasedObjects) {
  // The first lease must last until the segment is full, also under a sanitizer.
  const MooncakeCluster cluster(/*offload=*/false, /*lease_ttl_s=*/10);
  const auto provider = connected_provider(cluster.config(/*segment_bytes=*/uint64_t{32} << 20));
  run(provider, [&](Stack&) { fill_up(*provider, true); });
  EXPECT_GT(metric(*provider, "results_total{status=\"full\"}"), 0);
}

INSTANTIATE_TEST_SUITE_P(Near, MooncakeCoherence, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "WithNearTier_FULL" : "WithoutNearTier"; });

}  // namespace
}  // namespace ragfs::engine_test
