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

TEST_F(ExclusiveNodes, OneOutsideWriteCostsTwoScansAndNoSuspension) {
  create_tree(1'000);  // 123 pages, too many for periodic scans
  read_files(0, 1'000);
  change_and_find(*cached, 0);
  read_twice_a_second(0, 1'000, 20);
  EXPECT_EQ(content(0), "new");
  const uint64_t pages = requests();
  const auto other = join();
  put(*cached, at("/ours/file"), "x");
  put(*other, at("/moved/below/file"), "x");
  ASSERT_TRUE(other->rename(ctx, at("/moved"), at("/renamed")));
  for (const auto* unlogged : {"/r/.path.ovlock", "/.ovgit/HEAD"}) put(*store, at(unlogged), "x");
  EXPECT_EQ(read_twice_a_second(0, 1'000, 300), 0U);
  EXPECT_NEAR(static_cast<double>(requests()) / static_cast<double>(pages), 2, 0.3);
  EXPECT_TRUE(cached->is_exclusive());
}

TEST_F(ExclusiveNodes, ASecondOutsideWriteIsFoundWithoutAStaleRead) {
  create_tree(200);
  for (const size_t second : {199, 200}) {  // an existing file, and a new one
    restart();
    read_files(0, 200);
    const auto other = join();
    count_old(*other, 200);
    change_and_find(*cached, second - 199);
    sleep_ms(kMinuteMs);
    EXPECT_TRUE(cached->is_exclusive());
    count_old(*other, 200);
    put(*store, file(second), "new");
    sleep_ms(15'000);
    for (CachedFileSystem* node : {other.get(), cached.get()}) {
      EXPECT_EQ(node->read(ctx, file(second), 0, 0).value().view(), "new");
      EXPECT_FALSE(node->is_exclusive());
    }
  }
}

TEST_F(ExclusiveNodes, TheFirstChangeSuspendsANodeThatCannotListTheTreeTwice) {
  create_tree(200);
  size_t changed = 0;
  const auto node_after_change = [&](size_t entries) {
    auto node = join();
    count_old(*node, entries);
    change_and_find(*node, changed++);
    sleep_ms(5'000);
    return node;
  };
  EXPECT_FALSE(node_after_change(1)->is_exclusive()) << "too few entries for a scan";

  const auto listed_once = node_after_change(200);
  EXPECT_TRUE(listed_once->is_exclusive());
  lister->on_page = [](Result<KeyPage>& page) { page = fail(ErrorCode::permission_denied, "denied"); };
  sleep_ms(70'000);
  EXPECT_FALSE(listed_once->is_exclusive());
  EXPECT_FALSE(node_after_change(200)->is_exclusive());

  config.key_lister = nullptr;  // as in a database
  EXPECT_FALSE(node_after_change(200)->is_exclusive());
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
  EXPECT_TRUE(nodes.back()->is_exclusive()) << "a restore is one change";
}

TEST_F(ExclusiveNodes, RepeatedChangesSuspendAllNodesForAnHour) {
  create_tree(5);
  read_files(0, 5);
  const auto other = join();
  const auto exclusive_nodes = [&] {
    EXPECT_TRUE(cached->coordinator().make_current({}) && other->coordinator().make_current({}));
    return int{cached->is_exclusive()} + int{other->is_exclusive()};
  };
  change_and_find(*cached, 0);
  EXPECT_EQ(exclusive_nodes(), 2);
  sleep_ms(2 * kMinuteMs);
  skip_minutes(180);
  change_and_find(*cached, 1);
  EXPECT_EQ(exclusive_nodes(), 2);
  change_and_find(*other, 2);
  EXPECT_EQ(exclusive_nodes(), 0);

  read_files(0, 5);
  EXPECT_EQ(read_twice_a_second(0, 5, 130), 0U);
  skip_minutes(57);
  EXPECT_EQ(exclusive_nodes(), 0);
  skip_minutes(1);
  EXPECT_EQ(exclusive_nodes(), 2);
  read_twice_a_second(0, 5, 60);
  const uint64_t before = requests();
  EXPECT_EQ(read_twice_a_second(0, 5, 130), 0U);
  EXPECT_EQ(requests(), before);
}

TEST_F(ExclusiveNodes, ASuspendedNodeChecksItsEntriesBeforeAReaderMustWait) {
  create_tree(2);
  config.key_lister = nullptr;
  cached = join();
  change_and_find(*cached, 0);
  ASSERT_FALSE(cached->is_exclusive());
  read_files(0, 2);
  EXPECT_EQ(read_twice_a_second(0, 2, 180), 0U);
  put(*store, file(1), "new");
  sleep_ms(kMinuteMs + 1);
  EXPECT_EQ(content(1), "new");
}

TEST_F(ExclusiveNodes, OnlyAnotherProgramProlongsASuspension) {
  create_tree(5);
  read_files(0, 5);
  change_and_find(*cached, 0);
  change_and_find(*cached, 1);
  skip_minutes(50);
  put(*store, file(2), "new");
  EXPECT_EQ(content(2), "new");
  skip_minutes(50);
  EXPECT_FALSE(cached->is_exclusive());

  put(*join(), file(3), "new");
  const ObjectId written = cached->identity().object_id(file(3), ObjectKind::file);
  cached->coordinator().require_revalidation({&written, 1});  // replaces the record of the commit
  EXPECT_EQ(content(3), "new");
  skip_minutes(11);
  EXPECT_TRUE(cached->is_exclusive());
}

TEST_F(ExclusiveNodes, OneOutsideWriteAMinuteCausesFewStaleReads_TSANFULL) {
  constexpr size_t kMaxStaleReads = 235;  // of 14,400; a simpler policy had this mean over eight seeds
  std::vector<std::string> stored(20, "old");
  create_tree(stored.size());
  const auto other = join();
  size_t stale = 0;
  for (int tick = 0; tick < 2 * 3'600; ++tick, sleep_ms(500)) {
    if (tick % 120 == 60) {
      const size_t n = random() % stored.size();
      put(*store, file(n), stored[n] = std::to_string(tick));
    }
    for (CachedFileSystem* node : {cached.get(), other.get()}) {
      const size_t n = random() % stored.size();
      stale += node->read(ctx, file(n), 0, 0).value().view() != stored[n] ? 1 : 0;
    }
  }
  EXPECT_GT(stale, 0U);
  EXPECT_LT(stale, kMaxStaleReads);
}

}  // namespace
}  // namespace ragfs
