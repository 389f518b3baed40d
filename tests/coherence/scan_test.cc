// Scans over minutes of simulated time, with the default budget.
#include "ragfs/cache/scan/scan_plan.h"
#include "tests/coherence/scan_fixture.h"

namespace ragfs {
namespace {

// A tree of 100 pages in OpenViking's layout. Each user has four files, so a page covers two users.
class UserScans : public Scans {
 protected:
  static constexpr size_t kUsers = 200;
  static constexpr int64_t kIdleMs = 20 * 60'000;

  static Path user_file(size_t user, size_t n) { return at(fmt::format("/a/user/u{:03}/f{}", user, n)); }
  // Caches all files, and lets their entries become old.
  void create_users() {
    for (size_t n = 0; n < 4 * kUsers; ++n) put(*store, user_file(n / 4, n % 4), "old");
    restart();
    for (size_t user = 0; user < kUsers; ++user) read_user(user);
    sleep_ms(kIdleMs);
  }
  // Returns the number of backend calls that the reads waited for.
  size_t read_user(size_t user, size_t files = 4) {
    store->waits = 0;
    for (size_t n = 0; n < files; ++n) EXPECT_TRUE(cached->read(ctx, user_file(user, n), 0, 0));
    return store->waits;
  }
  // Every fourth user is in a session, and reads all files every 30 s.
  size_t run_sessions(size_t sessions, int turns) {
    size_t waits = 0;
    for (int turn = 0; turn < turns; ++turn) {
      for (size_t session = 0; session < sessions; ++session, sleep_ms(30'000 / static_cast<int64_t>(sessions))) {
        waits += read_user(4 * session);
      }
    }
    return waits;
  }
  uint64_t requests_during(const std::function<void()>& work) {
    const uint64_t before = requests();
    work();
    return requests() - before;
  }
};

TEST_F(UserScans, AWaitingReadListsOnePageFromTheStartOfItsScope) {
  create_users();
  const uint64_t pages = requests_during([&] {
    ASSERT_TRUE(cached->read(ctx, user_file(50, 3), 0, 0));
    sleep_ms(1'000);
  });
  EXPECT_EQ(pages, 1U);
  EXPECT_EQ(read_user(50), 0U);
  EXPECT_EQ(read_user(49), 4U);
}

TEST_F(UserScans, SessionsPayForMorePagesThanTheClockGives) {
  create_users();
  run_sessions(25, 10);
  size_t waits = 0;
  const uint64_t pages = requests_during([&] { waits = run_sessions(25, 10); });
  EXPECT_EQ(waits, 0U);
  EXPECT_EQ(pages, 25 * 10U);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(UserScans, ScatteredReadsGetOnlyThePagesOfTheClockAndAWarning) {
  create_users();
  const auto read_scattered = [&] {
    for (size_t n = 0; n < 600; ++n, sleep_ms(500)) read_user(n % kUsers * 7 % kUsers, 1);  // each one every 100 s
  };
  read_scattered();
  const uint64_t used_before = cached->count(CacheCounter::file_hit);
  const uint64_t pages = requests_during(read_scattered);
  EXPECT_LE(pages, 5 * 4 + 1 + cached->count(CacheCounter::file_hit) - used_before);
  EXPECT_LT(pages, 60U);
  EXPECT_TRUE(cached->scan_warning().contains("raise revalidate_ms"));
  sleep_ms(3 * 60'000);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(UserScans, TheSettingIsACeilingThatMountsShareAndTheWarningNamesIt) {
  requests_per_minute = 20;
  create_users();
  run_sessions(25, 10);
  EXPECT_NEAR(static_cast<double>(requests_during([&] { run_sessions(25, 10); })), 5 * 20, 2);
  EXPECT_TRUE(cached->scan_warning().contains("cache.scan_requests_per_minute"));

  const std::unique_ptr<CachedFileSystem> second = mount();
  put(*second, user_file(0, 9), "new");
  EXPECT_NEAR(static_cast<double>(requests_during([&] { run_sessions(25, 10); })), 5 * 10, 3);
}

TEST_F(UserScans, ACheckedReadStartsAndEarnsNothing) {
  config.content_revalidate_ms = 0;
  create_users();
  run_sessions(5, 6);
  const std::vector<PathView> batch{PathView::from_normal("/a/user/u100/f0")};
  EXPECT_TRUE(cached->read_many(ctx, batch).front());
  put(*cached, user_file(0, 0), "new");
  sleep_ms(60'000);
  EXPECT_EQ(requests(), 0U);

  ASSERT_TRUE(cached->stat(ctx, user_file(100, 1)));
  sleep_ms(1'000);
  EXPECT_GT(requests(), 0U) << "a stat can use a confirmation";
}

TEST_F(UserScans, OnlyTheTenPagesThatWereUsedLastOutlastAPause) {
  create_users();
  run_sessions(25, 10);
  sleep_ms(60'000);
  EXPECT_EQ(requests_during([&] { sleep_ms(2 * 46'000); }), 2 * 10U);
  EXPECT_EQ(read_user(4 * 24) + read_user(4 * 15), 0U);
  EXPECT_EQ(read_user(4 * 14), 4U);
}

TEST_F(Scans, KeepFilesAndListingsValidWithoutStoringThem) {
  create_tree(10);  // two pages, and three listings that span them
  read_files(0, 10);
  walk_all();
  const uint64_t fills = core->counters().read(CacheCounter::fill);
  sleep_ms(130'000);
  EXPECT_TRUE(cached->try_read(ctx, file(7)));
  EXPECT_EQ(read_files(0, 10), 0U);
  EXPECT_EQ(walk_all(), 0U);
  EXPECT_LE(requests(), 2 * 7U);
  EXPECT_EQ(core->counters().read(CacheCounter::fill), fills);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(Scans, ConfirmFilesWhileTheirSiblingsAreWritten) {
  create_tree(40);
  read_files(0, 40);
  size_t waits = 0;
  for (int second = 0; second < 240; ++second) {
    put(*cached, Path::join(file(random() % 40).view().parent(), "other").value(), "new");
    waits += read_twice_a_second(0, 40, 1);
  }
  EXPECT_EQ(waits, 0U);
  EXPECT_LE(requests(), 8 * 10U) << "each page every 30 s";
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
  EXPECT_EQ(read_files(0, 200), 0U);
  EXPECT_EQ(requests(), 25U);
}

TEST_F(Scans, ALargeTreeIsSweptOnlyOnce) {
  create_tree(1'000);  // 123 pages
  read_files(0, 1'000);
  restart();
  EXPECT_EQ(read_files(900, 901), 1U);
  sleep_ms(20'000);
  EXPECT_EQ(read_files(0, 400), 0U);
  EXPECT_EQ(read_files(901, 902), 1U);
  sleep_ms(20 * 60'000);
  const uint64_t before = requests();
  cached->require_revalidation(PathView());
  EXPECT_EQ(read_files(900, 901), 1U);
  sleep_ms(20'000);
  EXPECT_EQ(requests() - before, 1U);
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
  sleep_ms(51'000);  // just after the first scan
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
  restart();
  lister->on_page = [&](Result<KeyPage>&) {
    if (requests() != 2) return;
    put(*store, at("/r/g00/a"), "new");  // belongs to the first page
    cached->require_revalidation(at("/r/g00"));
  };
  read_files(0, 1);
  sleep_ms(5'000);
  EXPECT_GE(requests(), 7U);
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

TEST_F(Scans, APageStartsNearerToTheKeyIfItsScopeIsLarger) {
  create_tree(1'000);
  read_files(500, 505);
  ASSERT_TRUE(cached->read_dir(ctx, at("/r")));
  sleep_ms(200'000);
  EXPECT_EQ(read_files(500, 505), 0U);
  EXPECT_TRUE(cached->try_read_dir(ctx, at("/r"), {.max_entries = 100}));
  EXPECT_LE(requests(), 2 + 4 * 2U) << "the root and the scope once, and then one page and one listing";
}

TEST_F(Scans, PauseAfterFifteenIdleMinutes) {
  create_tree(5);
  read_files(0, 5);
  sleep_ms(14 * 60'000);
  EXPECT_EQ(read_files(0, 5), 0U);
  sleep_ms(15 * 60'000);
  const uint64_t before = requests();
  sleep_ms(60 * 60'000);
  EXPECT_EQ(requests(), before);
  EXPECT_EQ(read_files(0, 1), 1U);
  sleep_ms(1'000);
  EXPECT_EQ(read_files(0, 5), 0U);
}

TEST_F(Scans, ThePollsOfOpenVikingAreNoUse) {
  config.is_openviking_storage = true;
  create_tree(5);
  put(*store, at("/r/_system/users.json"), "{}");
  read_files(0, 5);
  const auto poll = [&](int minutes) {
    for (int n = 0; n < 2 * minutes; ++n, sleep_ms(30'000)) {
      EXPECT_TRUE(cached->read(ctx, at("/r/_system/users.json"), 0, 0));
      EXPECT_TRUE(cached->stat(ctx, at("/r/_system/users.json")));
      EXPECT_FALSE(cached->read_dir(ctx, at("/_system/tasks")));
      EXPECT_TRUE(cached->read_dir(ctx, PathView()));
      put(*cached, at("/r/_system/state.json"), "{}");
    }
  };
  poll(15);
  const uint64_t before = requests();
  EXPECT_GT(before, 0U);
  poll(10);
  EXPECT_EQ(requests(), before);
}

TEST_F(Scans, PollsOfMissingSettingsShareOneListingButSeeANewFileAtOnce) {
  config.is_openviking_storage = true;
  create_tree(1);
  put(*store, at("/r/_system/users.json"), "{}");
  Context bypassing;
  bypassing.bypass.cache = true;
  const auto poll = [&](std::string_view name) {
    return cached->read(bypassing, Path::join(at("/r/_system"), name).value(), 0, 0);
  };
  for (int n = 0; n < 22; ++n, sleep_ms(30'000)) {
    if (n == 2) store->listings = store->reads_without_hint = 0;
    for (const char* name : {"setting.json", "setting.backup.json"}) {
      EXPECT_EQ(poll(name).error().code, ErrorCode::not_found);
    }
  }
  EXPECT_EQ(store->listings, 10U);
  EXPECT_EQ(store->reads_without_hint, 0U);
  put(*store, at("/r/_system/setting.json"), "new");
  EXPECT_EQ(poll("setting.json").value().view(), "new");
  store->reads_without_hint = 0;
  ASSERT_TRUE(cached->mkdir(ctx, at("/r/_system/setting.backup.json"), kDefaultDirMode));
  EXPECT_EQ(poll("setting.backup.json").error().code, ErrorCode::is_a_directory);
  EXPECT_EQ(store->reads_without_hint, 1U);
}

TEST_F(Scans, AListingRevalidatesOldAbstractsInParallel) {
  requests_per_minute = 0;
  core_config.prefetch = {.enabled = true, .defaults_only = true, .concurrency = 32, .max_objects = 64};
  core_config.prefetch.busy_reads_per_second = 0;  // so that the prefetch does not first measure the read rate
  const auto abstract = [](int n) { return at(fmt::format("/r/d{:02}/.abstract.md", n)); };
  for (int n = 0; n < 20; ++n) put(*store, abstract(n), "old");
  restart();
  const auto ls = [&] {
    EXPECT_TRUE(cached->read_dir(ctx, at("/r")));
    sleep_ms(1);
    std::string text;
    for (int n = 0; n < 20; ++n) text += cached->read(ctx, abstract(n), 0, 0).value().str();
    return text;
  };
  ls();
  sleep_ms(61'000);
  put(*store, abstract(19), "new");
  store->version_delay_ms = 40;
  const int64_t start_ns = scheduler.monotonic_ns();
  EXPECT_TRUE(ls().ends_with("oldnew"));
  EXPECT_LT(scheduler.monotonic_ns() - start_ns, 2 * 40 * kNsPerMs);
  EXPECT_EQ(store->version_checks, 20U);
  EXPECT_EQ(core->counters().read(CacheCounter::revalidated), 19U);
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
