#include "ragfs/coordination/coordinator.h"

#include <gmock/gmock.h>

#include "ragfs/base/thread.h"
#include "ragfs/coordination/polling_scope.h"
#include "tests/support/simulated_tree.h"

namespace ragfs {
namespace {

#if defined(RAGFS_TEST_HOOKS)

class CoordinatorTest : public SimulatedTree {
 protected:
  using enum CoordinationMode;
};

// --- Keeping entries valid ---

TEST_F(CoordinatorTest, ASlowEpochReadKeepsTheFloorAndEachRiseHasACause) {
  Node& reader = add_node();
  const Stamp old = reader.fill();
  reader.record_delay_ms = 4'000;
  sleep_ms(2'000);
  reader.record_delay_ms = 0;
  sleep_ms(5'000);
  EXPECT_TRUE(reader.serves(old));
  EXPECT_EQ(reader->status().floor_rises, (FloorRises{1}));

  pause_all_ms(3'000);
  EXPECT_FALSE(reader.serves(old));
  change_epoch(private_ring());
  reader.fill();
  EXPECT_EQ(reader->status().floor_rises, (FloorRises{/*start*/ 1, /*new_epoch*/ 1, /*gap*/ 0, /*presence_lapsed*/ 1}));
}

TEST_F(CoordinatorTest, OnlyAFailedAppendIsReportedAsOne) {
  Node& reader = nodes.emplace_back();
  FloorRises expected = {};
  const auto suspect_and_recover = [&](FloorCause cause) {
    reader->require_revalidation({&kFile, 1});
    reader.record_is_unreachable = false;
    reader.unreachable_log = nullptr;
    sleep_ms(10'000);
    reader.fill();
    ++expected[static_cast<size_t>(cause)];
    EXPECT_EQ(reader->status().floor_rises, expected);
  };
  reader.record_is_unreachable = true;
  start_node(reader);
  suspect_and_recover(FloorCause::start);

  reader.record_is_unreachable = true;
  sleep_ms(5'000);
  suspect_and_recover(FloorCause::mark_skipped);

  reader.unreachable_log = record.log;
  suspect_and_recover(FloorCause::append_failed);
}

TEST_F(CoordinatorTest, TheEpochLeaseIsKeptUntilTheIdleTimeout) {
  Node& reader = add_node();
  reader->set_idle_timeout_ms(100'000);
  reader.fill();
  sleep_ms(130'000);
  EXPECT_NEAR(reader.record_reads, 102, 2);
}

TEST_F(CoordinatorTest, PollsDoNotKeepTheEpochLease) {
  Node& reader = add_node();
  sleep_ms(100'000);
  const auto before = reader.record_reads;
  for (int poll = 0; poll < 10; ++poll, sleep_ms(30'000)) {
    const PollingScope polling;
    EXPECT_TRUE(reader->make_current({}));
  }
  EXPECT_NEAR(reader.record_reads - before, 15, 5) << "at most one read for each poll, and one every 30 s";
}

TEST_F(CoordinatorTest, LearningAllIntentsIgnoresTheReadLease) {
  Node& reader = add_node();
  Node& writer = add_node();
  const Stamp old = reader.fill();
  const Coordinator::Intent intent = writer.begin();
  ASSERT_TRUE(reader->learn_all_intents({}));
  EXPECT_EQ(reader->view().check(kFile, old), Validity::open_intent);
  change_epoch(private_ring());
  EXPECT_FALSE(reader->learn_all_intents({}));
  EXPECT_TRUE(reader->unknown_outcomes().may_have_changed(kFile, 0));
  EXPECT_FALSE(reader->unknown_outcomes().may_have_changed(kOtherFile, 0));
}

// --- Writers ---

TEST_F(CoordinatorTest, OnARingAWriteIsVisibleAtOnceAndHitsNeedNoRequest) {
  is_ring = true;
  Node& reader = add_node();
  Node& writer = add_node();
  const Stamp old = reader.fill();
  const int exchanges = reader.exchanges;
  sleep_ms(5'000);
  EXPECT_TRUE(reader.serves(old));
  EXPECT_EQ(reader.exchanges, exchanges);

  Coordinator::Committed written;
  const int64_t write_ms = duration_ms([&] {
    Coordinator::Intent intent = writer.begin();
    EXPECT_FALSE(reader->is_current());
    EXPECT_EQ(reader->view().check(kFile, reader.fill()), Validity::open_intent);
    written = writer.commit(std::move(intent));
  });
  EXPECT_EQ(write_ms, 0);
  EXPECT_FALSE(reader.serves(old));
  EXPECT_TRUE(written.may_store);
  EXPECT_TRUE(reader.serves(written.stamp));
  EXPECT_EQ(reader->view().check(kOtherFile, old), Validity::valid);
}

TEST_F(CoordinatorTest, OnARingNoWriterMakesAReaderBlock) {
  is_ring = true;
  Node& reader = add_node();
  Node& other = add_node();
  for (const Node* writer : {&reader, &other}) {
    const Stamp old = reader.fill();
    Coordinator::Intent intent = writer->begin();
    for (int step = 0; step < 100; ++step) {
      ASSERT_TRUE(reader->try_make_current());
      EXPECT_EQ(reader->view().check(kFile, old), Validity::open_intent);
      EXPECT_EQ(reader->view().check(kOtherFile, old), Validity::valid);
      sleep_ms(17);
    }
    writer->commit(std::move(intent));
    ASSERT_TRUE(reader->try_make_current());
    EXPECT_EQ(reader->view().check(kFile, old), Validity::changed);
  }
}

TEST_F(CoordinatorTest, TryingToBecomeCurrentNeverAsksAServer) {
  Node& reader = add_node();
  reader.fill();
  pause_all_ms(2 * kReadLeaseMs);
  const int requests = reader.exchanges + reader.record_reads;
  EXPECT_FALSE(reader->try_make_current());
  EXPECT_EQ(reader.exchanges + reader.record_reads, requests);
}

TEST_F(CoordinatorTest, AWriteOutlastsTheLeaseOfAReaderThatHearsNothing) {
  Node& writer = add_node();
  Node& reader = add_node();
  const Stamp old = reader.fill();
  reader.reply_delay_ms = 100;
  EXPECT_EQ(duration_ms([&] { writer.write(); }), kReadLeaseMs);
  EXPECT_FALSE(reader->is_current());
  EXPECT_FALSE(reader.serves(old));
}

TEST_F(CoordinatorTest, TheWaitOverlapsTheBackendCallOnlyIfTheIntentProtectedEveryObject) {
  Node& writer = add_node();
  const auto commit_ms = [&](int64_t backend_ms, std::vector<ObjectId> discovered, bool may_store) {
    Coordinator::Intent intent = writer.begin();
    sleep_ms(backend_ms);
    return duration_ms([&] { EXPECT_EQ(writer->commit(std::move(intent), discovered, 0)->may_store, may_store); });
  };
  EXPECT_EQ(commit_ms(15, {}, true), 0);
  EXPECT_EQ(commit_ms(15, {kFile}, true), 0);
  const Stamp old = writer.fill();
  EXPECT_EQ(commit_ms(15, {kOtherFile}, true), kReadLeaseMs);
  EXPECT_EQ(writer->view().check(kOtherFile, old), Validity::changed);
  EXPECT_EQ(commit_ms(kIntentTtlMs + 1, {}, false), kReadLeaseMs);
}

TEST_F(CoordinatorTest, AValueIsStoredOnlyIfNothingCoveredItDuringTheWrite) {
  Node& writer = add_node();
  Node& other = add_node();
  const auto may_store = [&](const std::function<void()>& meanwhile) {
    Coordinator::Intent intent = writer.begin();
    meanwhile();
    return writer.commit(std::move(intent)).may_store;
  };
  EXPECT_FALSE(may_store([&] { other.write(); }));
  EXPECT_FALSE(may_store([&] { other->require_revalidation({&kFile, 1}); }));
  EXPECT_FALSE(may_store([&] { add_node(); }));
  EXPECT_TRUE(may_store([&] { other->require_revalidation({&kOtherFile, 1}); }));
}

TEST_F(CoordinatorTest, AWriterCommitsAgainInANewEpochEvenIfTheOldLogStillAnswers) {
  Node& writer = add_node();
  Coordinator::Intent intent = writer.begin();
  change_epoch(private_ring());
  Node& reader = add_node();
  const Stamp old = reader.fill();
  reader.reply_delay_ms = 100;
  const Coordinator::Committed written = writer.commit(std::move(intent));
  EXPECT_FALSE(reader.serves(old));
  EXPECT_FALSE(written.may_store);
  EXPECT_EQ(written.stamp.epoch, record.epoch);
  EXPECT_EQ(writer->status().epoch_changes, 1u);
}

TEST_F(CoordinatorTest, AWriterThatCannotReachTheLogChangesTheEpoch) {
  for (const bool fails_before_intent : {true, false}) {
    change_epoch(private_ring());
    Node& reader = add_node();
    Node& writer = add_node();
    const Stamp old = reader.fill();
    if (fails_before_intent) writer.unreachable_log = record.log;
    Coordinator::Intent intent = writer.begin();
    writer.unreachable_log = record.log;
    EXPECT_EQ(writer.commit(std::move(intent)).stamp, Stamp{});
    EXPECT_FALSE(reader.serves(old));
    EXPECT_EQ(reader->status().mode, revalidate);
    EXPECT_EQ(reader->status().reason, "no log");
  }
}

TEST_F(CoordinatorTest, WithoutARecordEachWriteReadsItOnceAfterwards) {
  record = {.log = nullptr, .is_missing = true};
  Node& writer = add_node();
  const int reads = writer.record_reads;
  writer.write();
  writer.write();
  EXPECT_EQ(writer.record_reads, reads + 2);

  Coordinator::Intent intent = writer.begin();
  record = {.epoch = 2};  // the first record is active at once
  Node& reader = add_node();
  const Stamp old = reader.fill();
  writer.commit(std::move(intent));
  EXPECT_FALSE(reader.serves(old));
}

TEST_F(CoordinatorTest, AWriterWithoutLogAndRecordFailsWithinItsTimeout) {
  Node& writer = add_node();
  Coordinator::Intent first = writer.begin();
  Coordinator::Intent second = writer.begin();
  writer.unreachable_log = record.log;
  writer.record_is_unreachable = true;
  EXPECT_THAT(writer->begin({kFile}, {}, {}).error().message, testing::HasSubstr("the backend is down"));
  const InterruptScope interrupted([] { return true; });
  const auto commit_ms = [&](Coordinator::Intent intent, int64_t timeout_ms) {
    return duration_ms([&] {
      EXPECT_EQ(writer->commit(std::move(intent), {}, 0, timeout_ms).error().code, ErrorCode::cache_not_updated);
    });
  };
  EXPECT_EQ(commit_ms(std::move(first), kCommitTimeoutMs), kCommitTimeoutMs);
  EXPECT_EQ(commit_ms(std::move(second), kFailedCommitTimeoutMs), kFailedCommitTimeoutMs);
}

TEST_F(CoordinatorTest, TooManyObjectsAreReplacedByTheRoot) {
  Node& writer = add_node();
  const Stamp old = writer.fill();
  std::vector<ObjectId> objects;
  while (objects.size() < kMaxLogObjects) objects.push_back(2 * objects.size() + 100);
  ASSERT_TRUE(writer->commit(writer->begin(objects, {}, {}).value(), {&kFile, 1}, 0));
  EXPECT_EQ(writer->view().check(kRoot, old), Validity::changed);
}

// --- Readers ---

TEST_F(CoordinatorTest, AReadLeaseRunsFromTheRequest) {
  Node& reader = add_node();
  pause_all_ms(kReadLeaseMs);
  EXPECT_FALSE(reader->is_current());
  reader.reply_delay_ms = 2 * kReadLeaseMs;
  EXPECT_TRUE(reader->make_current({}));  // this read started before the request
  EXPECT_FALSE(reader->is_current());
}

TEST_F(CoordinatorTest, ABusyReaderNeverWaitsAndAnIdleOneSendsFewRequests) {
  Node& reader = add_node();
  sleep_ms(100);
  const Stamp stamp = reader.fill();
  for (int ms = 0; ms < 3'000; ++ms) {
    sleep_ms(1);
    ASSERT_TRUE(reader->is_current()) << ms;
  }
  EXPECT_LE(reader.exchanges, 3'000 / (kReadLeaseMs / 2) + 15);

  sleep_ms(62'000);
  reader.exchanges = reader.record_reads = 0;
  sleep_ms(60'000);
  EXPECT_LE(reader.exchanges, 120);
  EXPECT_THAT(reader.record_reads, testing::AllOf(testing::Ge(1), testing::Le(2)));
  EXPECT_TRUE(reader.serves(stamp));
  EXPECT_THAT(reader.reported_modes, testing::ElementsAre(redis));
}

TEST_F(CoordinatorTest, ConcurrentReadersShareOnePoll) {
  Node& reader = add_node();
  pause_all_ms(kReadLeaseMs);
  reader.reply_delay_ms = 1;
  reader.exchanges = 0;
  std::vector<Thread> threads;
  for (int i = 0; i < 8; ++i) threads.emplace_back("reader", [&] { EXPECT_TRUE(reader->make_current({})); });
  threads.clear();
  EXPECT_EQ(reader.exchanges, 1);
}

TEST_F(CoordinatorTest, AReaderRevalidatesWithoutItsLogOrItsRecordAndRecovers) {
  Node& reader = add_node();
  const Stamp stamp = reader.fill();
  reader.unreachable_log = record.log;
  pause_all_ms(kReadLeaseMs);
  EXPECT_FALSE(reader.serves(stamp));
  reader.exchanges = 0;
  EXPECT_FALSE(reader.serves(stamp));
  EXPECT_EQ(reader.exchanges, 0);
  reader.unreachable_log = nullptr;
  sleep_ms(1'000);
  EXPECT_TRUE(reader.serves(stamp));

  reader.record_is_unreachable = true;
  sleep_ms(kLeaseMs);
  EXPECT_FALSE(reader.serves(stamp));
  EXPECT_THAT(reader->status().reason, testing::HasSubstr("the backend is down"));
  reader.record_is_unreachable = false;
  sleep_ms(1'500);
  EXPECT_TRUE(reader.serves(stamp));
  EXPECT_THAT(reader.reported_modes, testing::ElementsAre(redis, revalidate, redis, revalidate, redis));
  EXPECT_EQ(record.epoch, 1u);
}

TEST_F(CoordinatorTest, AReaderRecoversIfItsLogWasWronglyReportedLost) {
  struct MisroutedLog final : InvalidationLog {
    const std::string& id() const override { return log->id(); }
    const std::atomic<uint64_t>* shared_head() const override { return nullptr; }
    bool is_replaced() const override { return false; }
    Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
      if (std::exchange(misroutes_once, false)) return fail(ErrorCode::not_found, "the log is lost");
      return log->exchange(after, entry, deadline);
    }
    const std::shared_ptr<InvalidationLog> log = private_ring();
    bool misroutes_once = false;
  };
  const auto log = std::make_shared<MisroutedLog>();
  record.log = log;
  Node& reader = add_node();
  const Stamp stamp = reader.fill();
  log->misroutes_once = true;
  pause_all_ms(kReadLeaseMs);
  EXPECT_FALSE(reader.serves(stamp));
  sleep_ms(1'000);
  EXPECT_TRUE(reader.serves(reader.fill()));
  EXPECT_FALSE(reader.serves(stamp));
  EXPECT_EQ(record.epoch, 1u);
}

TEST_F(CoordinatorTest, EntriesOfAnEarlierEpochOrRunAreRevalidated) {
  Node& reader = add_node();
  const Stamp stamp = reader.fill();
  EXPECT_FALSE(add_node().serves(stamp));
  EXPECT_TRUE(reader.serves(stamp));
  change_epoch(record.log);
  EXPECT_FALSE(reader.serves({stamp.epoch, 1'000'000}));
  EXPECT_TRUE(reader.serves(reader.fill()));
}

TEST_F(CoordinatorTest, TheIntentOfADeadWriterExpiresAndInvalidates) {
  is_ring = true;
  Node& reader = add_node();
  add_node().begin();
  const Stamp during = reader.fill();
  sleep_ms(kIntentTtlMs - 1'000);
  EXPECT_EQ(reader->view().check(kFile, reader.fill()), Validity::open_intent);
  sleep_ms(1'100);
  EXPECT_FALSE(reader.serves(during));
  EXPECT_TRUE(reader.serves(reader.fill()));
}

// --- Changes that are not in the log ---

TEST_F(CoordinatorTest, AnOutsideChangeReachesAllNodesButMakesNoWriter) {
  is_ring = true;
  Node& finder = add_node();
  Node& other = add_node();
  const Stamp old = other.fill();
  finder.sees_foreign_reader = true;
  EXPECT_EQ(duration_ms([&] { finder->report_outside_change({kOtherFile}, {}); }), 0);
  EXPECT_FALSE(other.serves(old));
  finder.unreachable_log = record.log;
  finder->report_outside_change({kOtherFile}, {});
  EXPECT_EQ(record.epoch, 1u);
}

TEST_F(CoordinatorTest, AnOutsideChangeIsReportedOnceAfterTheLogReturns) {
  Node& finder = add_node();
  Node& other = add_node();
  const Stamp old = other.fill();
  finder.unreachable_log = record.log;
  finder->report_outside_change({kOtherFile}, {});
  EXPECT_FALSE(finder.serves(old));
  EXPECT_TRUE(other.serves(old));
  finder.unreachable_log = nullptr;
  sleep_ms(10'000);
  EXPECT_FALSE(other.serves(old));

  pause_all_ms(3'000);  // both raise their floors for another cause
  for (const Node* node : {&finder, &other}) {
    node->fill();
    EXPECT_EQ((*node)->status().floor_rises[std::to_underlying(FloorCause::outside_change)], 1U);
  }
}

TEST_F(CoordinatorTest, AWriteMayBeMissedAfterANewEpochButNotAfterAStart) {
  Node& reader = add_node();
  reader.fill();
  EXPECT_FALSE(reader->may_have_missed_write(60 * kNsPerSec));
  change_epoch(private_ring());
  reader.fill();
  sleep_ms(60'000);
  EXPECT_TRUE(reader->may_have_missed_write(60 * kNsPerSec));
  EXPECT_FALSE(reader->may_have_missed_write(20 * kNsPerSec));
}

TEST_F(CoordinatorTest, TheFirstWriteWaitsForAForeignReader) {
  is_ring = true;
  Node& writer = add_node();
  writer.sees_foreign_reader = true;
  const int64_t first_ms = duration_ms([&] {
    EXPECT_EQ(writer->begin({kFile}, {}, Deadline::in_ms(100)).error().code, ErrorCode::timeout);
    writer.write();
  });
  EXPECT_EQ(first_ms, kLeaseMs);
  EXPECT_EQ(duration_ms([&] { writer.write(); }), 0);
}

TEST_F(CoordinatorTest, AForeignWriterOrALapsedPresenceLeaseRaisesTheFloor) {
  is_ring = true;
  Node& reader = add_node();
  const Stamp before_pause = reader.fill();
  pause_all_ms(kLeaseMs);
  EXPECT_FALSE(reader.serves(before_pause));
  EXPECT_TRUE(reader.serves(reader.fill()));

  reader.sees_foreign_writer = true;
  sleep_ms(600);
  EXPECT_FALSE(reader->make_current({}));
  EXPECT_EQ(reader->status().reason, "a foreign writer");
  const Stamp meanwhile = reader->view().now();
  reader.sees_foreign_writer = false;
  sleep_ms(600);
  EXPECT_FALSE(reader.serves(meanwhile));
  EXPECT_TRUE(reader.serves(reader.fill()));
}

TEST_F(CoordinatorTest, AnIdleNodeStopsProbingOnlyIfProbesStaySlow) {
  is_ring = true;
  Node& reader = add_node();
  const Stamp old = reader.fill();
  sleep_ms(62'000);
  reader.probe_delay_ms = 2;
  sleep_ms(5'000);
  reader.probe_delay_ms = 0;
  sleep_ms(30'000);
  EXPECT_TRUE(reader.serves(old));

  reader.probe_delay_ms = 2;
  sleep_ms(50'000);
  EXPECT_TRUE(reader.serves(old));

  sleep_ms(62'000);
  reader.probes = 0;
  sleep_ms(60'000);
  EXPECT_EQ(reader.probes, 0);
  EXPECT_FALSE(reader.serves(old));  // a foreign writer may have run
  const Stamp fresh = reader.fill();
  sleep_ms(50'000);
  EXPECT_TRUE(reader.serves(fresh));
  EXPECT_THAT(reader.reported_modes, testing::ElementsAre(host));
}

TEST_F(CoordinatorTest, ASuspicionReachesRunningFillsEvenIfTheMarkFails) {
  is_ring = true;
  Node& reader = add_node();
  const Stamp first = reader.fill();
  reader->require_revalidation({&kFile, 1});
  EXPECT_EQ(reader->view().check(kFile, first), Validity::unconfirmed);
  EXPECT_EQ(reader->view().check(kOtherFile, first), Validity::valid);

  const Stamp second = reader.fill();
  reader.unreachable_log = record.log;
  reader->require_revalidation({&kFile, 1});
  EXPECT_FALSE(reader->make_current({}));
  reader.unreachable_log = nullptr;
  EXPECT_FALSE(reader.serves(second));
  EXPECT_TRUE(reader.serves(reader.fill()));
}

TEST_F(CoordinatorTest, AnUnwatchedTreeIsRevalidatedUntilItsFloorIsRaised) {
  Node& reader = add_node();
  reader->set_unwatched("too many directories");
  EXPECT_FALSE(reader->make_current({}));
  const Stamp meanwhile = reader.write().stamp;
  reader->set_unwatched("");
  const Stamp afterwards = reader.write().stamp;
  EXPECT_EQ(reader->view().check(kOtherFile, meanwhile), Validity::unconfirmed);
  EXPECT_TRUE(reader.serves(afterwards));
  EXPECT_THAT(reader.reported_modes, testing::ElementsAre(redis, revalidate, redis));
}

// --- Start and end ---

TEST_F(CoordinatorTest, ANodeThatDoesNotCacheSendsOnlyItsWrites) {
  Node& reader = add_node();
  Node& writer = add_node(/*caches=*/false);
  const Stamp old = reader.fill();
  sleep_ms(5'000);
  EXPECT_FALSE(writer->make_current({}));
  EXPECT_EQ(writer.record_reads, 0);
  EXPECT_FALSE(writer.write().may_store);
  EXPECT_FALSE(reader.serves(old));
  sleep_ms(5'000);
  EXPECT_FALSE(writer->make_current({}));
  EXPECT_EQ(writer.exchanges, 2);
}

TEST_F(CoordinatorTest, TheDestructorInterruptsTheBackgroundThread) {
  EXPECT_EQ(duration_ms([&] { add_node().coordinator.reset(); }), 0);
  Node& reader = add_node();
  reader.reply_delay_ms = 60'000;
  sleep_ms(1'000);
  EXPECT_LE(duration_ms([&] { reader.coordinator.reset(); }), 100);
}

#endif

TEST(CoordinatorWithoutSource, AnObjectIsNotCachedWhileACallMayStillLand) {
  constexpr ObjectId kFile = 2;
  ManualClock clock;
  Coordinator coordinator(nullptr, {.root = 1, .clock = &clock});
  EXPECT_EQ(coordinator.status().mode, CoordinationMode::host);
  EXPECT_FALSE(coordinator.commit(coordinator.begin({kFile}, {kFile}, {}).value(), {}, 100)->may_store);
  clock.advance_ms(90);
  ASSERT_TRUE(coordinator.make_current({}));
  const Stamp meanwhile = coordinator.view().now();
  EXPECT_EQ(coordinator.view().check(kFile, meanwhile), Validity::open_intent);
  clock.advance_ms(11);
  ASSERT_TRUE(coordinator.make_current({}));
  EXPECT_EQ(coordinator.view().check(kFile, meanwhile), Validity::changed);
}

}  // namespace
}  // namespace ragfs
