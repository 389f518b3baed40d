// Exclusive nodes on one log, after pauses and outside changes, in simulated time.
#include "tests/coherence/scan_fixture.h"
#include "tools/stress/shared_log.h"

namespace ragfs {
namespace {

class ExclusiveNodes : public Scans {
 protected:
  static constexpr int64_t kMinuteMs = 60'000;

  ExclusiveNodes() {
    config.exclusive = true;
    config.use.make_coordinator = std::bind_front(&stress::SharedLog::join, std::make_shared<stress::SharedLog>());
  }
  void skip_minutes(int64_t minutes) { scheduler.advance_ns(minutes * kMinuteMs * kNsPerMs); }
  std::unique_ptr<CachedFileSystem> join(
      std::shared_ptr<CacheProvider> entries = EmbeddedProvider::create({}).value()) {
    return std::make_unique<CachedFileSystem>(store, std::make_shared<CacheCore>(CacheCoreConfig(), entries), config);
  }
  size_t count_old(CachedFileSystem& node, size_t files) {
    size_t old = 0;
    for (size_t n = 0; n < files; ++n) old += node.read(ctx, file(n), 0, 0).value_or(Bytes()).view() == "old" ? 1 : 0;
    return old;
  }
  // Another program writes a cached file, and a check of `node` finds that.
  void change_and_find(CachedFileSystem& node, size_t n) {
    ASSERT_TRUE(node.read(ctx, file(n), 0, 0));
    sleep_ms(kMinuteMs);
    put(*store, file(n), "new");
    ASSERT_TRUE(node.read(ctx, file(n), 0, 0));
    sleep_ms(10);
  }
};

TEST_F(ExclusiveNodes, OneScanConfirmsTheEntriesAfterEachWeekend) {
  create_tree(200);  // 25 pages
  read_files(0, 200);
  walk_all();
  for (const uint64_t weekend : {1, 2}) {
    skip_minutes(60 * 60);
    EXPECT_EQ(read_files(0, 1), 1U);
    sleep_ms(5'000);
    EXPECT_EQ(read_twice_a_second(0, 200, 130) + walk_all(), 0U);
    EXPECT_EQ(requests(), 25 * weekend);
  }
}

TEST_F(ExclusiveNodes, ASystemFileThatIsDueStartsNoScan) {
  create_tree(1);
  put(*cached, at("/_system/keys"), "x");
  skip_minutes(2);
  ASSERT_TRUE(cached->read(ctx, at("/_system/keys"), 0, 0));
  sleep_ms(5'000);
  EXPECT_EQ(requests(), 0U);
}

TEST_F(ExclusiveNodes, AnOutsideWriteCostsOneScan) {
  create_tree(1'000);  // 123 pages
  read_files(0, 1'000);
  change_and_find(*cached, 0);
  read_twice_a_second(0, 1'000, 20);
  EXPECT_EQ(content(0), "new");
  const uint64_t pages = requests();
  EXPECT_GE(pages, 123U);
  EXPECT_EQ(read_twice_a_second(0, 1'000, 300), 0U);
  EXPECT_EQ(requests(), pages);
}

TEST_F(ExclusiveNodes, NoNodeServesAnOldEntryOnceARestoreWasNoticed) {
  create_tree(20);
  const std::shared_ptr<CacheProvider> shared = EmbeddedProvider::create({}).value();
  const std::shared_ptr<CacheProvider> disk = EmbeddedProvider::create({}).value();
  std::vector<std::unique_ptr<CachedFileSystem>> nodes;
  read_files(0, 20);
  ASSERT_EQ(count_old(*join(shared), 20) + count_old(*join(disk), 20), 40U);
  skip_minutes(2);
  nodes.push_back(join(shared));
  count_old(*nodes[0], 1);  // its other entries rely on a scan
  sleep_ms(1'000);
  nodes.push_back(join());
  config.exclusive = false;
  nodes.push_back(join());
  config.exclusive = true;
  for (const auto& node : nodes) ASSERT_TRUE(count_old(*node, 20) == 20 && node->tree(ctx, PathView(), {}));

  for (size_t n = 0; n < 15; ++n) put(*store, file(n), "new");
  ASSERT_TRUE(store->remove_all(ctx, file(15).view().parent()));
  put(*store, at("/r/g00/d2/restored"), "new");
  lister->throttles = true;  // the distrust must not depend on a listing
  read_files(0, 4);
  sleep_ms(10);
  nodes.push_back(join(disk));
  nodes.push_back(std::move(cached));
  for (const auto& node : nodes) {
    EXPECT_TRUE(node->stat(ctx, at("/r/g00/d2/restored")));
    EXPECT_FALSE(node->stat(ctx, file(15).view().parent()));
    EXPECT_EQ(count_old(*node, 20), 0U);
    sleep_ms(6'000);
  }
}

TEST_F(ExclusiveNodes, EachOutsideChangeIsReportedAndTheMountStaysExclusive) {
  create_tree(5);
  for (const size_t n : {0, 1, 2}) {
    change_and_find(*cached, n);
    EXPECT_EQ(content(n), "new");
    EXPECT_EQ(cached->count(CacheCounter::outside_change), n + 1);
    EXPECT_TRUE(cached->is_exclusive());
  }
}

}  // namespace
}  // namespace ragfs
