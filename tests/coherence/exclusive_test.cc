// Exclusive mounts over hours of simulated time. A write to `store` is an outside change.
#include "ragfs/base/thread.h"
#include "ragfs/cache/read/background_call.h"
#include "ragfs/cache/scan/most_used_queue.h"
#include "ragfs/fs/confirmed_stat.h"
#include "tests/coherence/hooked_file_system.h"
#include "tests/coherence/scan_fixture.h"

namespace ragfs {
namespace {

class Exclusive : public Scans {
 protected:
  static constexpr int64_t kHourMs = 3'600'000;

  Exclusive() { config.exclusive = true; }
  void skip_ms(int64_t ms) { scheduler.advance_ns(ms * kNsPerMs); }
  void make_old() { skip_ms(61'000); }
  void run_checks() { sleep_ms(10); }
  std::string text(const Path& path) { return cached->read(ctx, path, 0, 0).value_or(Bytes::copy("absent")).str(); }
  uint64_t checks() const { return cached->count(CacheCounter::background_check); }
  uint64_t alarms() const { return cached->count(CacheCounter::outside_change); }
  // Caches a tree, and starts a new process on the same provider.
  void restart_with_entries(size_t files) {
    create_tree(files);
    read_files(0, files);
    restart();
  }
  // Returns the number of listings in the backend.
  size_t list_once_a_minute(const Path& directory, int minutes) {
    store->listings = 0;
    for (int minute = 0; minute < minutes; ++minute, run_checks()) {
      make_old();
      EXPECT_TRUE(cached->read_dir(ctx, directory));
    }
    return store->listings;
  }
  // Uses up the budget for listings, and leaves about 100 of them queued.
  void walk_many_old_directories() {
    for (size_t n = 0; n < 360; ++n) put(*store, file(5 * n), "old");
    restart();
    walk_all();
    make_old();
    ASSERT_EQ(walk_all(), 0U);
    run_checks();
  }
  // Mounts `store` again, with the chains of an object store.
  std::shared_ptr<HookedFileSystem> mount_with_hooks() {
    auto hooked = std::make_shared<HookedFileSystem>(store);
    FileSystemTraits& traits = hooked->mutable_traits();
    traits.directories = DirectoryModel::prefixes;
    traits.guarantees.atomic_mutations = false;
    traits.costs.call = CallCost::high_latency;
    cached.reset();
    cached = std::make_unique<CachedFileSystem>(hooked, core, config);
    return hooked;
  }
  // The same, and delays each reply.
  std::shared_ptr<HookedFileSystem> mount_with_delay(int64_t delay_ms) {
    auto hooked = mount_with_hooks();
    hooked->set_after([this, delay_ms](std::string_view, PathView) {
      sleep_ms(delay_ms);
      return std::optional<Error>();
    });
    return hooked;
  }

  const Context uncached{.bypass = {.cache = true}};
};

TEST_F(Exclusive, OldEntriesAreServedAndThenCheckedOnceForADay) {
  create_tree(20);
  read_files(0, 20);
  walk_all();  // 7 listings
  for (const uint64_t day : {1, 2}) {
    skip_ms(23 * kHourMs);
    for (int round = 0; round < 2; ++round, run_checks()) EXPECT_EQ(read_files(0, 20) + walk_all(), 0U);
    EXPECT_EQ(checks(), 27 * day);
  }
  EXPECT_EQ(requests(), 0U);
  skip_ms(24 * kHourMs);
  EXPECT_EQ(read_files(0, 20), 20U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(Exclusive, EveryKindOfReadQueuesACheck) {
  create_tree(5);
  const Path path = file(0);
  const Path missing = at("/r/g00/d0/.abstract.md");
  const PathView paths[] = {path};
  const PathView directories[] = {path.view().parent()};
  const std::vector<std::function<bool()>> reads = {
      [&] { return cached->read_range(ctx, path, {}).has_value(); },
      [&] { return cached->try_read(ctx, path).has_value(); },
      [&] { return cached->read_many(ctx, paths)[0].has_value(); },
      [&] { return cached->stat(ctx, path).has_value(); },
      [&] { return cached->stat_many(ctx, paths)[0].has_value(); },
      [&] { return cached->read_dir_many(ctx, directories)[0].has_value(); },
      [&] { return cached->exists(ctx, file(1)).value(); },
      [&] { return text(missing) == "absent"; },
      [&] { return cached->stat(ctx, directories[0]).has_value(); }};
  for (size_t i = 0; i < reads.size(); ++i) {
    ASSERT_TRUE(reads[i]()) << i;
    run_checks();
    make_old();
    const uint64_t before = checks();
    store->waits = 0;
    EXPECT_TRUE(reads[i]() && store->waits == 0) << i;
    run_checks();
    EXPECT_EQ(checks(), before + 1) << i;
  }
}

TEST_F(Exclusive, OnlyTheNamesOfOtherProgramsCount) {
  create_tree(1);
  walk_all();
  for (const std::string_view name : {"/.path.ovlock", "/ragfs-mirror.id", "/.ragfs-mirror/pairings", "/.ovgit/a/HEAD",
                                      "/locked/below/.path.ovlock", "/backend_meta.json", "/theirs/f"}) {
    EXPECT_EQ(alarms(), 0U) << "before " << name;
    put(*store, at(name), "x");
    ASSERT_TRUE(cached->read_dir(ctx, PathView()));
    make_old();
    for (int round = 0; round < 2; ++round, run_checks()) ASSERT_TRUE(cached->read_dir(ctx, PathView()));
  }
  EXPECT_EQ(alarms(), 1U);
}

TEST_F(Exclusive, ANewDirectoryCountsOnlyIfItIsProvenForeign) {
  create_tree(1);
  const auto hooked = mount_with_hooks();
  const auto alarms_after = [&](std::initializer_list<std::string_view> names) {
    EXPECT_TRUE(cached->read_dir(ctx, PathView()));
    for (const std::string_view name : names) put(*store, at(name), "x");
    EXPECT_TRUE(cached->read_dir(uncached, PathView()));
    return alarms();
  };
  hooked->set_after([&](std::string_view operation, PathView) {
    if (operation == "read_dir") (void)store->remove_all(ctx, at("/released"));
    return std::optional<Error>();
  });
  EXPECT_EQ(alarms_after({"/two/a/.path.ovlock", "/two/b/.path.ovlock"}), 0U);
  EXPECT_EQ(alarms_after({"/released/.path.ovlock"}), 0U);
  EXPECT_EQ(alarms_after({"/mixed/a/theirs", "/mixed/b/.path.ovlock"}), 1U);
}

TEST_F(Exclusive, AWriteDuringAListingExplainsOnlyItsOwnSubdirectory) {
  create_tree(10);
  const auto hooked = mount_with_hooks();
  const Path parent = at("/r/g00");
  const auto list_during_write_of = [&](const Path& written) {
    bool is_first = true;
    hooked->set_before([&](std::string_view operation, PathView) {
      if (operation == "read_dir" && std::exchange(is_first, false)) put(*cached, written, "x");
      return std::optional<Error>();
    });
    EXPECT_TRUE(cached->read_dir(uncached, parent));
    hooked->set_before({});
  };
  ASSERT_TRUE(cached->read_dir(ctx, parent));
  list_during_write_of(at("/r/g00/ours/below/f"));
  EXPECT_EQ(alarms(), 0U);

  ASSERT_TRUE(cached->read_dir(uncached, parent));
  EXPECT_EQ(text(file(5)), "old");
  ASSERT_TRUE(store->remove_all(ctx, at("/r/g00/d1")));
  list_during_write_of(at("/r/g00/ours/below/g"));
  EXPECT_EQ(alarms(), 1U);
  EXPECT_EQ(text(file(5)), "absent");
}

TEST_F(Exclusive, AReadThatBypassesTheCacheAnnouncesWhatItFinds) {
  create_tree(2);
  for (const size_t size : {0, 1}) {  // the whole file, and a range
    read_files(0, 2);
    put(*store, file(size), "new");
    ASSERT_TRUE(cached->read(uncached, file(size), 0, size));
    EXPECT_EQ(alarms(), size + 1);
  }
}

TEST_F(Exclusive, AnOldEntryDoesNotChooseTheLockOfARename) {
  create_tree(1);
  read_files(0, 1);
  ASSERT_TRUE(store->remove(ctx, file(0)));
  ASSERT_TRUE(store->mkdir(ctx, file(0), kDefaultDirMode));
  make_old();
  EXPECT_TRUE(stat_for_lock(*cached, ctx, file(0)).value().is_dir());
}

TEST_F(Exclusive, SystemDirectoriesAreCheckedFirst) {
  for (const bool existed : {true, false}) {
    const Path keys = at(existed ? "/_system/accounts.json" : "/r/_system/users.json");
    if (existed) put(*store, keys, "old");
    create_tree(1);
    walk_all();
    text(keys);
    put(*store, keys, "new");
    make_old();
    EXPECT_EQ(text(keys), "new");
  }
}

TEST_F(Exclusive, TheLateWriteOfAKilledProcessIsNoOutsideChange) {
  create_tree(2);
  ASSERT_TRUE(cached->coordinator().begin({cached->identity().object_id(file(0), ObjectKind::file)}, {}, {}));
  skip_ms(kIntentTtlMs + 1'000);
  read_files(0, 2);
  ASSERT_EQ(read_files(0, 2), 0U);
  put(*store, file(0), "new");
  skip_ms(5 * kHourMs);
  EXPECT_EQ(content(0), "new");
  make_old();
  EXPECT_EQ(read_files(0, 2), 0U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(Exclusive, AKilledBatchDelaysNeitherOtherFilesNorTheListingsFurtherUp) {
  create_tree(50);
  FileSystemTraits traits = store->traits();
  traits.directories = DirectoryModel::prefixes;
  traits.guarantees.atomic_mutations = false;
  std::vector<Path> batch;
  for (int n = 0; n < 400; ++n) batch.push_back(at(fmt::format("/r/g00/d0/new{}", n)));
  MutationPlan plan(cached->identity(), traits);
  plan.declare_no_removal();
  for (const Path& path : batch) plan.affect_file(path);
  ASSERT_TRUE(cached->coordinator().begin(plan.log_objects(), {}, {}));
  skip_ms(kIntentTtlMs + 1'000);
  read_files(0, 50);
  walk_all();
  make_old();
  EXPECT_EQ(read_files(0, 50), 0U);
  for (const std::string_view above : {"/", "/r", "/r/g00"}) EXPECT_TRUE(cached->read_dir(ctx, at(above)));
  EXPECT_EQ(store->waits, 0U);
  put(*store, batch[0], "late");
  EXPECT_EQ(cached->read_dir(ctx, at("/r/g00/d0")).value().size(), 6U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(Exclusive, AWalkKeepsToTheBudgetAndDoesNotDelayAListingInUse) {
  walk_many_old_directories();
  EXPECT_LE(checks(), 305U);
  const Path directory = at("/in_use");
  put(*cached, at("/in_use/ours"), "x");
  ASSERT_TRUE(cached->read_dir(ctx, directory));
  put(*store, at("/in_use/theirs"), "x");
  sleep_ms(61'000);
  EXPECT_LE(checks(), 315U);
  for (int read = 0; read < 5; ++read) ASSERT_TRUE(cached->read_dir(ctx, directory));
  sleep_ms(11'000);
  EXPECT_EQ(alarms(), 1U);
}

TEST_F(Exclusive, ALongListingIsCheckedLessOftenWhileTheBudgetIsLow) {
  walk_many_old_directories();
  const Path directory = at("/long");
  for (int n = 0; n < 2'100; ++n) put(*store, at(fmt::format("/long/{}", n)), "x");
  ASSERT_TRUE(cached->invalidate(ctx, directory));  // or these files would be an outside change
  skip_ms(20 * 60'000);                             // pays for the queued checks
  run_checks();
  ASSERT_TRUE(cached->read_dir(ctx, directory));
  EXPECT_EQ(list_once_a_minute(directory, 9), 3U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(Exclusive, AFailingListingCheckBacksOffAndRecovers) {
  create_tree(1);
  walk_all();
  store->fails_listings = true;
  EXPECT_LE(list_once_a_minute(at("/r"), 60), 12U);
  store->fails_listings = false;
  skip_ms(kHourMs);
  EXPECT_EQ(list_once_a_minute(at("/r"), 3), 3U);
}

TEST_F(Exclusive, ABackgroundCallMayRunOutOfMemory) {
  BackgroundCall background("test");
  for (int call = 0; call < 2; ++call, run_checks()) EXPECT_TRUE(background.try_start([] { throw std::bad_alloc(); }));
}

TEST_F(Exclusive, NoMutationReliesOnAnOldEntry) {
  create_tree(10);
  walk_all();
  const Path directory = at("/r/g00/d1");
  ASSERT_TRUE(cached->stat(ctx, directory));
  ASSERT_TRUE(store->remove_all(ctx, directory));
  put(*store, at("/r/theirs"), "x");
  make_old();
  EXPECT_TRUE(stat_confirming(Unusual::absence, *cached, ctx, at("/r/theirs")));
  EXPECT_TRUE(cached->mkdir(ctx, directory, kDefaultDirMode));
}

TEST_F(Exclusive, InEveryModeAReplyInvalidatesWhatItContradicts) {
  const Path path = file(0);
  const std::vector<std::function<void()>> calls = {
      [&] { (void)cached->stat(uncached, path); }, [&] { (void)cached->read(uncached, path, 0, 0); },
      [&] { (void)cached->read(uncached, path, 1, 1); }, [&] { (void)cached->version(ctx, path); },
      [&] { (void)cached->read_dir(uncached, path.view().parent()); }};
  for (size_t i = 0; i < 2 * calls.size(); ++i) {
    config.exclusive = i % 2 == 0;
    create_tree(2);
    for (const std::string next : {"changed", "absent", "created again"}) {
      walk_all();
      text(path);
      ASSERT_TRUE(store->remove(ctx, path) || next == "created again");
      if (next != "absent") put(*store, path, next);
      calls[i / 2]();
      EXPECT_EQ(cached->stat(ctx, path).value_or(FileInfo()).size, next == "absent" ? 0 : next.size()) << i;
      EXPECT_EQ(text(path), next) << i;
    }
  }
}

TEST_F(Exclusive, OneParallelListingConfirmsTheEntriesOfAnEarlierRun) {
  restart_with_entries(2'500);  // 306 pages, or 35 s in a row
  put(*store, file(2'499), "new");
  sleep_ms(60'000);
  EXPECT_EQ(requests(), 0U);
  EXPECT_EQ(read_files(1, 2), 1U);
  sleep_ms(1'000);
  put(*cached, file(0), "new");  // after its page
  sleep_ms(11'000);
  EXPECT_EQ(read_files(0, 2'499), 0U);
  EXPECT_EQ(content(0) + content(2'499), "newnew");
  EXPECT_EQ(read_twice_a_second(0, 2'500, 130), 0U);
  EXPECT_LE(requests(), 400U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(Exclusive, TheListingYieldsToVersionChecks) {
  restart_with_entries(1'500);
  read_files(0, 1);
  sleep_ms(3'500);  // the first 32 pages are sequential anyway
  for (size_t end = 1'500; end > 500; end -= 8, sleep_ms(16)) read_files(end - 8, end);
  EXPECT_GT(requests(), 0U);
  EXPECT_LE(requests(), 52U);  // one worker for 5.5 s
}

TEST_F(Exclusive, AMarkOutranksTheTreeScan) {
  restart_with_entries(20);
  read_files(0, 1);
  sleep_ms(20'000);
  const uint64_t pages = requests();
  put(*store, file(7), "new");
  cached->require_revalidation(file(7).view().parent());  // as a path lock does
  EXPECT_EQ(content(7), "new");
  sleep_ms(20'000);
  EXPECT_EQ(requests(), pages);
  for (int second = 0; second < 15; ++second, sleep_ms(1'000)) {
    put(*store, file(9), std::to_string(second));
    cached->require_revalidation(PathView());
    EXPECT_EQ(content(9), std::to_string(second));
  }
  EXPECT_EQ(requests(), 3 * pages);
}

TEST_F(Exclusive, TheListingYieldsToThrottlingAndOutlastsErrors) {
  restart_with_entries(50);
  lister->throttles = true;
  read_files(0, 1);
  sleep_ms(5'000);
  EXPECT_EQ(requests(), 0U);
  lister->throttles = false;
  lister->on_page = [&](Result<KeyPage>& page) {
    if (requests() % 2 == 0) page = fail(ErrorCode::network, "reset");
  };
  sleep_ms(20'000);
  EXPECT_EQ(read_files(0, 50), 0U);

  lister->on_page = [](Result<KeyPage>& page) { page = fail(ErrorCode::permission_denied, "denied"); };
  restart();
  read_twice_a_second(0, 50, 60);
  EXPECT_EQ(requests(), 1U);
  EXPECT_TRUE(cached->scan_warning().contains("failed"));
}

TEST_F(Exclusive, AHangingCheckDelaysNoOtherCheck) {
  create_tree(20);
  make_old();  // a check of a racy entry would take a second request
  const auto hooked = mount_with_hooks();
  const Path directory = at("/r/g00/d0");
  read_files(0, 20);
  for (const Path& each : {directory, at("/r")}) ASSERT_TRUE(cached->read_dir(ctx, each));
  make_old();
  hooked->set_before([&](std::string_view, PathView path) {
    if (path == file(0).view() || path == directory.view()) sleep_ms(20'000);
    return std::optional<Error>();
  });
  for (int read = 0; read < 20; ++read, run_checks()) {  // these must not occupy further workers
    content(0);
    EXPECT_TRUE(cached->read_dir(ctx, directory));
  }
  read_files(1, 20);
  EXPECT_TRUE(cached->read_dir(ctx, at("/r")));
  run_checks();
  EXPECT_EQ(checks(), 20U);
  sleep_ms(20'000);
  EXPECT_EQ(checks(), 22U);
}

TEST_F(Exclusive, EightFilesAreCheckedAtATime) {
  create_tree(20);
  make_old();  // a check of a racy entry would take a second request
  const auto hooked = mount_with_delay(100);
  read_files(0, 20);
  make_old();
  read_files(0, 20);
  run_checks();
  EXPECT_EQ(hooked->calls("version"), 8U);
  sleep_ms(300);
  EXPECT_EQ(checks(), 20U);
}

TEST_F(Exclusive, AFailedListingIsReportedAndRepeatedWithBackoff) {
  std::vector<int64_t> pauses_s;
  config.on_tree_scan_failure = [&](const Error&, int64_t pause_ms) { pauses_s.push_back((pause_ms + 500) / 1'000); };
  restart_with_entries(150);
  lister->on_page = [&](Result<KeyPage>& page) {
    if (pauses_s.size() < 2) page = fail(ErrorCode::network, "reset");
  };
  for (size_t second = 0; second < 75; ++second, sleep_ms(1'000)) content(second);  // a listing fails after 17 s
  EXPECT_EQ(pauses_s, (std::vector<int64_t>{10, 20}));
  EXPECT_EQ(read_files(75, 150), 0U);
  EXPECT_EQ(cached->scan_warning(), "");
}

TEST_F(Exclusive, AMemoryCacheListsTheTreeOnlyForEnoughEntries) {
  create_tree(200);  // 25 pages
  const auto lose_the_log = [&] {
    cached->require_revalidation(PathView());
    EXPECT_EQ(read_files(0, 1), 1U);
    sleep_ms(20'000);
  };
  read_files(0, 1);
  for (int loss = 0; loss < 3; ++loss) lose_the_log();
  EXPECT_EQ(requests(), 2U);
  EXPECT_EQ(cached->scan_warning(), "");

  read_files(0, 200, 10);  // less than one entry per page
  lose_the_log();
  EXPECT_EQ(read_files(0, 200, 10), 0U);
}

TEST_F(Exclusive, WithoutALogReadersShareOnlyAReadThatBeginsAfterThem) {
  create_tree(2);
  for (const size_t n : {0, 1}) {
    const int64_t delay_ms = n == 0 ? 100 : 5'000;  // the readers do not wait for the end of a slow read
    const auto hooked = mount_with_delay(delay_ms);
    cached->coordinator().set_unwatched("a test");
    std::vector<Thread> readers;
    readers.emplace_back("first", [&] { EXPECT_EQ(content(n), "old"); });
    sleep_ms(10);
    put(*store, file(n), "new");
    for (int reader = 0; reader < 20; ++reader) readers.emplace_back("later", [&] { EXPECT_EQ(content(n), "new"); });
    sleep_ms(300);
    EXPECT_EQ(hooked->calls("read_file") + hooked->calls("read"), 2U);
  }
}

TEST(MostUsedQueue, AFrequentPathOvertakesAFloodOfOthers) {
  MostUsedQueue queue(8);
  const Path frequent = Path::parse("/frequent").value();
  for (int n = 0; n < 200; ++n) {
    if (n > 100 && n % 4 == 0) queue.add(frequent);
    queue.add(Path::parse(fmt::format("/{}", n)).value());
  }
  EXPECT_TRUE(queue.take() == frequent);
  for (int n = 1; n < 8; ++n) EXPECT_TRUE(queue.take());
  EXPECT_TRUE(queue.empty());
}

TEST(FingerprintSet, SpansSeveralTablesAndCanBeCleared) {
  constexpr uint64_t kCount = 230'000;
  FingerprintSet set;
  for (uint64_t n = 1; n <= kCount; ++n) ASSERT_TRUE(set.insert(mix64(n)));
  for (uint64_t n = 1; n <= 2 * kCount; n += 7) ASSERT_EQ(set.contains(mix64(n)), n <= kCount);
  set.clear();
  ASSERT_TRUE(set.insert(mix64(2)));
  EXPECT_FALSE(set.contains(mix64(1)));
}

}  // namespace
}  // namespace ragfs
