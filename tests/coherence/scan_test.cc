// Scans over minutes of simulated time, with the default budget.
#include "ragfs/cache/scan/scan_plan.h"
#include "tests/coherence/scan_fixture.h"

namespace ragfs {
namespace {

TEST_F(Scans, KeepFilesAndListingsValidWithoutStoringThem) {
  create_tree(200);  // 25 pages
  read_files(0, 200);
  walk_all();
  const uint64_t fills = core->counters().read(CacheCounter::fill);
  sleep_ms(130'000);
  EXPECT_TRUE(cached->try_read(ctx, file(7)));
  EXPECT_EQ(read_files(0, 200), 0U);
  EXPECT_EQ(walk_all(), 0U);
  EXPECT_EQ(requests(), 2 * 25U);
  EXPECT_EQ(core->counters().read(CacheCounter::fill), fills);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(Scans, ConfirmFilesWhileTheirSiblingsAreWritten) {
  create_tree(200);
  read_files(0, 200);
  size_t waits = 0;
  for (int second = 0; second < 240; ++second) {
    put(*cached, Path::join(file(random() % 200).view().parent(), "other").value(), "new");
    waits += read_twice_a_second(0, 200, 1);
  }
  EXPECT_EQ(waits, 0U);
  EXPECT_LE(requests(), 5 * 32U);
}

TEST_F(Scans, OneVersionCheckAfterARestartConfirmsTheTree) {
  create_tree(200);
  read_files(0, 200);
  put(*store, file(199), "new");
  restart();
  EXPECT_EQ(read_files(120, 121), 1U);
  EXPECT_EQ(cached->count(CacheCounter::file_hit), 0U);
  EXPECT_EQ(cached->count(CacheCounter::file_miss), 1U);
  sleep_ms(4'000);
  EXPECT_EQ(content(199), "new");
  EXPECT_EQ(read_twice_a_second(0, 200, 150), 0U);
}

TEST_F(Scans, StartAgainWhenTheFloorRises) {
  create_tree(100);
  read_files(0, 100);
  sleep_ms(65'000);
  put(*store, file(50), "new");
  cached->require_revalidation(PathView());
  EXPECT_EQ(content(50), "new");
  sleep_ms(3'000);
  EXPECT_EQ(read_files(0, 100), 0U);
}

TEST_F(Scans, ShowOutsideChangesWithinRevalidateMs) {
  create_tree(20);
  read_files(0, 20);
  walk_all();
  sleep_ms(46'000);  // just after the first scan
  put(*store, file(0), "new");
  put(*store, at("/r/g00/d1/created"), "new");
  ASSERT_TRUE(store->remove(ctx, file(10)));
  ASSERT_TRUE(store->remove_all(ctx, at("/r/g00/d3")));
  sleep_ms(60'000);
  EXPECT_EQ(content(0), "new");
  EXPECT_FALSE(cached->stat(ctx, at("/r/g00/d3")));
  EXPECT_TRUE(cached->stat(ctx, at("/r/g00/d1/created")));
  EXPECT_FALSE(cached->read(ctx, file(10), 0, 0));
  EXPECT_EQ(cached->read_dir(ctx, at("/r/g00")).value().size(), 3U);
}

TEST_F(Scans, AListingHasTheStampOfItsFirstPage) {
  create_tree(50);
  read_files(0, 50);
  walk_all();
  lister->on_page = [&](Result<KeyPage>&) {
    if (requests() != 2) return;
    put(*store, at("/r/g00/a"), "new");  // belongs to the first page
    cached->require_revalidation(at("/r/g00"));
  };
  sleep_ms(50'000);
  EXPECT_EQ(cached->read_dir(ctx, at("/r/g00")).value().size(), 11U);
}

TEST_F(Scans, APageThatMayOmitKeysConfirmsNoListing) {
  create_tree(5);
  read_files(0, 5);
  walk_all();
  put(*store, at("/r/g00/d0/omitted"), "new");
  lister->on_page = [](Result<KeyPage>& page) {
    page->keys.pop_back();
    page->may_omit_keys = true;
  };
  sleep_ms(61'000);
  EXPECT_EQ(read_files(0, 5), 0U);
  EXPECT_EQ(cached->read_dir(ctx, at("/r/g00/d0")).value().size(), 6U);
}

TEST_F(Scans, DoNotTrustARacyVersion) {
  store->has_content_hashes = false;
  create_tree(1);
  read_files(0, 1);
  sleep_ms(61'000);
  EXPECT_GT(read_files(0, 1), 0U);
  sleep_ms(61'000);
  EXPECT_EQ(read_files(0, 1), 0U);
}

TEST_F(Scans, CoverScatteredObjectsOfALargeTree) {
  create_tree(1'500);
  read_files(0, 1'500, 40);
  ASSERT_TRUE(cached->read_dir(ctx, at("/r")));
  sleep_ms(200'000);
  EXPECT_EQ(read_files(0, 1'500, 40), 0U);
  EXPECT_TRUE(cached->try_read_dir(ctx, at("/r"), {.max_entries = 100}));
  EXPECT_LE(requests(), 4 * 40U);
}

TEST_F(Scans, BeyondTheBudgetPreferTheMostUsedAndNameTheSetting) {
  create_tree(1'000);  // 123 pages
  read_files(0, 1'000);
  read_twice_a_second(900, 1'000, 200);
  const uint64_t before = requests();
  EXPECT_EQ(read_twice_a_second(900, 1'000, 180), 0U);
  EXPECT_LE(requests() - before, 181U);
  EXPECT_TRUE(cached->scan_warning().contains("cache.scan_requests_per_minute"));
}

TEST_F(Scans, MountsShareTheBudget) {
  create_tree(800);
  const std::unique_ptr<CachedFileSystem> second = mount();
  read_files(0, 400);
  for (size_t n = 400; n < 800; ++n) ASSERT_TRUE(second->read(ctx, file(n), 0, 0));
  const auto total = [&] { return requests() + second->count(CacheCounter::scan_requests); };
  sleep_ms(150'000);
  const uint64_t before = total();
  sleep_ms(180'000);
  EXPECT_NEAR(static_cast<double>(total() - before), 180, 2);
}

TEST_F(Scans, PauseAfterFifteenIdleMinutes) {
  create_tree(20);
  read_files(0, 20);
  sleep_ms(14 * 60'000);
  EXPECT_EQ(read_files(0, 20), 0U);
  sleep_ms(16 * 60'000);
  const uint64_t before = requests();
  sleep_ms(60 * 60'000);
  EXPECT_EQ(requests(), before);
  EXPECT_EQ(read_files(0, 1), 1U);
  sleep_ms(1'000);
  EXPECT_EQ(read_files(0, 20), 0U);
}

TEST_F(Scans, CoverOnlyTheRangesThatWereReadInTheLastFifteenMinutes) {
  create_tree(200);  // 25 pages
  read_files(0, 200);
  walk_all();
  EXPECT_EQ(read_twice_a_second(100, 101, 17 * 60), 0U);
  const uint64_t before = requests();
  EXPECT_EQ(read_twice_a_second(100, 101, 10 * 45), 0U);
  EXPECT_EQ(requests() - before, 10U) << "one page for each scan";
}

TEST_F(Scans, OneReadAfterAnIdleHourDoesNotKeepTheTreeScanned) {
  create_tree(200);
  read_files(0, 200);
  sleep_ms(60 * 60'000);
  EXPECT_EQ(read_files(100, 101), 1U);
  sleep_ms(4 * 60'000);
  const uint64_t before = requests();
  sleep_ms(10 * 45'000);
  EXPECT_LE(requests() - before, 10U);
}

TEST_F(Scans, AFileThatOnlyListingsHaveConfirmedIsCheckedOnceAfterItsRead) {
  config.checks_access = true;
  const auto checks = [&] { return cached->count(CacheCounter::background_check); };
  for (const bool is_scanned : {true, false}) {
    create_tree(5);
    read_files(0, 5);
    lister->on_page = [&](Result<KeyPage>& page) {
      if (!is_scanned) page = fail(ErrorCode::permission_denied, "denied");
    };
    for (const uint64_t period : {1, 2}) {
      sleep_ms(130'000);
      EXPECT_EQ(checks(), 3 * (period - 1)) << "no check without a read";
      ASSERT_TRUE(cached->read_dir(ctx, file(0).view().parent()));
      for (int round = 0; round < 3; ++round, sleep_ms(1'000)) EXPECT_EQ(read_files(0, 3), 0U);
      EXPECT_EQ(checks(), 3 * period) << is_scanned;
    }
    cached.reset();
  }
}

TEST_F(Scans, AReadOfARemovedFileNeedsOnlyItsVersionCheck) {
  create_tree(2);
  read_files(0, 2);
  for (const size_t n : {0, 1}) ASSERT_TRUE(store->remove(ctx, file(n)));
  sleep_ms(60'000);
  store->waits = 0;
  EXPECT_EQ(cached->read(ctx, file(0), 0, 0).error().code, ErrorCode::not_found);
  EXPECT_FALSE(cached->exists(ctx, file(1)).value());
  EXPECT_EQ(store->waits, 2U);
}

TEST_F(Scans, AFailedScanIsRepeatedBeforeEntriesAreDue) {
  create_tree(20);
  read_files(0, 20);
  lister->on_page = [](Result<KeyPage>& page) { page = fail(ErrorCode::network, "reset"); };
  sleep_ms(47'000);
  EXPECT_TRUE(cached->scan_warning().contains("failed"));
  lister->on_page = nullptr;
  sleep_ms(14'000);
  EXPECT_EQ(read_files(0, 20), 0U);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(Scans, ConfirmationsAreBoundedAndTheirSlotsReused) {
  restart();
  const AgePolicy ages(core->clock(), cached->identity(), kNsPerSec, /*exclusive=*/false);
  Confirmations table(*store, ages, 4'096, /*checks_access=*/false);
  const auto add_many = [&](size_t from) {
    const ReadStart start{cached->coordinator().view().now(), core->clock().now_ns()};
    size_t found = 0;
    for (size_t n = from; n < from + 5'000; ++n) table.add({cached->identity(), file(n)}, ObjectKind::file, n, start);
    for (size_t n = from; n < from + 5'000; ++n) {
      found += table.find({cached->identity(), file(n)}, ObjectKind::file, n) ? 1 : 0;
      EXPECT_FALSE(table.find({cached->identity(), file(n)}, ObjectKind::file, n + 1));
    }
    return static_cast<double>(found);
  };
  EXPECT_NEAR(add_many(0), 4'000, 96);
  sleep_ms(1'000);
  EXPECT_NEAR(add_many(5'000), 4'000, 96);
}

TEST(ScanKeys, AListingStartsJustBeforeItsKey) {
  for (const std::string key : {"a", "a/0", "a/.0", "a/ ", "a/\t", "a/~", "a/\x7f", "a/\xe4\xb8\xad", "a/b.md"}) {
    EXPECT_LT(key_before(key), key);
  }
  EXPECT_GT(key_before("a/f19"), "a/f18999");
  EXPECT_EQ(key_before("\xe4\xb8\xad\xe4\xb8\xad"), "\xe4\xb8\xad~");
}

}  // namespace
}  // namespace ragfs
