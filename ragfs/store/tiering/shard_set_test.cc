// Draining and attaching disks, and requests that must not wait for a disk that hangs.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>

#include "tests/support/hooks/pause_points.h"
#include "tests/support/second_tier_fixture.h"

namespace ragfs {
namespace {

class DiskReplacement : public SecondTierTest {
 protected:
  using State = ProviderDisk::State;

  void put_on_disk(std::initializer_list<std::string> keys, const std::string& value) {
    for (const std::string& key : keys) put(key, value);
    flood();
    ASSERT_TRUE(flush());
    for (const std::string& key : keys) ASSERT_FALSE(in_memory(key));
  }
  Result<void> drain(int64_t grace_ms = 0, int64_t wait_ms = 20'000) {
    return tier_->disks().drain(directory_, grace_ms, Deadline::in_ms(wait_ms));
  }
  Result<void> attach() { return tier_->disks().attach(directory_, Deadline::in_ms(20'000)); }
  State state() { return tier_->disks().describe().at(0).state; }
  double gauge(std::string_view name) { return metric(fmt::format("{}{{dir=\"{}\"}}", name, directory_)); }
  DiskTier& disk() { return *tier_->shards()[0]->disk(); }
  // Makes the next `count` calls block until the result is released.
  std::unique_ptr<PausePoints::Armed> hang(const char* call, const char* path, int count = 1) {
    auto hung = PausePoints::arm("hung_disk", count);
    files_.add(FaultyFiles::Fault(call).on(path).times(count).run([] { PausePoints::reach("hung_disk"); }));
    return hung;
  }
  // The disk is out of service and holds "old" for both keys.
  void expect_attach_brings_nothing_back() {
    put("replaced", "new");
    erase("erased");
    flood();
    const Result<void> attached = attach();
    ASSERT_TRUE(attached) << attached.error().text();
    EXPECT_EQ(state(), State::serving);
    for (int run = 0; run < 2; ++run) {
      ASSERT_TRUE(disk().wait_recovered(Deadline::in_ms(20'000)));
      EXPECT_NE(get("replaced"), "old") << run;
      EXPECT_EQ(get("erased"), std::nullopt) << run;
      EXPECT_EQ(metric("disk_quarantined_buckets_total"), 0) << "the old buckets are deleted";
      if (run == 0) put_on_disk({"later"}, "v");
      EXPECT_EQ(get("later"), "v") << run;
      stop();
      start();
    }
  }
};

// --- drain ---

TEST_F(DiskReplacement, GracePeriodServesAndPromotesButWritesNothing) {
  SecondTierConfig options = config();
  options.promote_hits = 2;
  start(options);
  put_on_disk({"read", "erased", "unread"}, "v");
  EXPECT_EQ(drain(3'600'000, 0).error().code, ErrorCode::timeout);
  EXPECT_EQ(gauge("disk_draining"), 1);
  EXPECT_EQ(attach().error().code, ErrorCode::would_block);
  const double queued = metric("disk_offload_queued_total");
  flood();
  EXPECT_EQ(metric("disk_offload_queued_total"), queued);
  EXPECT_EQ(get("read"), "v");
  erase("erased");
  EXPECT_EQ(get("erased"), std::nullopt);
  ASSERT_TRUE(drain()) << "a second drain shortens the grace period";
  EXPECT_EQ(files_.open_fds(), 0U);
  EXPECT_EQ(get("read"), "v");
  EXPECT_EQ(get("unread"), std::nullopt);
}

TEST_F(DiskReplacement, DrainIsNotReportedAsAFailureAndSurvivesARestart) {
  start();
  ASSERT_TRUE(drain(/*grace_ms=*/20));
  for (int run = 0; run < 2; ++run) {
    EXPECT_EQ(gauge("disk_drained"), 1) << run;
    for (const char* other : {"disk_draining", "disk_fenced", "disk_absent"}) EXPECT_EQ(gauge(other), 0) << other;
    EXPECT_TRUE(drain());
    EXPECT_EQ(files_.open_fds(), 0U);
    stop();
    start();
  }
  EXPECT_TRUE(logged("action=disk_drained"));
  EXPECT_FALSE(logged("action=disk_fenced"));
}

TEST_F(DiskReplacement, DrainWaitsForAHungRead) {
  start();
  put_on_disk({"k"}, "v");
  const auto hung = hang("pread", ".data");
  EXPECT_EQ(tier_->get("k", hash("k"), Deadline::in_ms(1)), std::nullopt);
  ASSERT_TRUE(hung->wait_for_arrival());
  EXPECT_EQ(drain(0, /*wait_ms=*/300).error().code, ErrorCode::timeout);
  EXPECT_EQ(state(), State::draining);
  hung->release();
  ASSERT_TRUE(drain());
  EXPECT_EQ(files_.open_fds(), 0U);
}

// --- attach ---

TEST_F(DiskReplacement, AttachAfterADrainBringsNothingBack) {
  start();
  put_on_disk({"replaced", "erased"}, "old");
  ASSERT_TRUE(drain());
  expect_attach_brings_nothing_back();
}

TEST_F(DiskReplacement, AttachAfterAFenceBringsNothingBack) {
  start();
  put_on_disk({"replaced", "erased"}, "old");
  disk().fence().report(DiskOp::write, EROFS, "x.data");
  EXPECT_EQ(state(), State::fenced);
  expect_attach_brings_nothing_back();
}

TEST_F(DiskReplacement, AttachOfACleanDiskThatWasAbsentBringsNothingBack) {
  start();
  put_on_disk({"replaced", "erased"}, "old");
  stop();
  std::filesystem::rename(directory_, directory_ + "_away");
  start();
  EXPECT_EQ(attach().error().code, ErrorCode::unavailable);
  EXPECT_EQ(state(), State::absent);
  std::filesystem::rename(directory_ + "_away", directory_);
  expect_attach_brings_nothing_back();
}

TEST_F(DiskReplacement, CrashBeforeTheOldBucketsAreDeletedBringsNothingBack) {
  start();
  put_on_disk({"erased"}, "old");
  ASSERT_TRUE(drain());
  erase("erased");
  const auto deleting = PausePoints::arm("disk.recover");
  ASSERT_TRUE(attach());
  ASSERT_TRUE(deleting->wait_for_arrival());
  std::filesystem::copy(directory_, directory_ + "_crash");  // the state that kill -9 would leave
  deleting->release();
  stop();
  std::filesystem::remove_all(directory_);
  std::filesystem::rename(directory_ + "_crash", directory_);
  start();
  ASSERT_TRUE(disk().wait_recovered(Deadline::in_ms(20'000)));
  EXPECT_EQ(get("erased"), std::nullopt);
}

// An eviction has read the old value, the key is erased in the old shard, and the value then reaches the new shard.
TEST_F(DiskReplacement, EvictionThatSpansAnAttachIsRejected) {
  start();
  ASSERT_TRUE(drain());
  const uint64_t ticket = tier_->before_eviction();
  erase("k");
  ASSERT_TRUE(attach());
  tier_->evicted({.key = "k", .hash = hash("k"), .value = "old"}, ticket);
  EXPECT_EQ(metric("disk_offload_changed_total"), 1);
  EXPECT_EQ(get("k"), std::nullopt);
}

TEST_F(DiskReplacement, AttachProbesTheDisk) {
  start();
  ASSERT_TRUE(drain());
  for (const FaultyFiles::Fault& fault : {FaultyFiles::Fault("pwrite").drop(), FaultyFiles::Fault("fdatasync", EIO)}) {
    files_.add(FaultyFiles::Fault(fault).on("PROBE").times(-1));
    files_.add(FaultyFiles::Fault("syncfs", EIO).times(-1));  // the real call can take seconds
    const Result<void> attached = attach();
    ASSERT_FALSE(attached) << fault.call;
    EXPECT_NE(attached.error().message.find("read-back test"), std::string::npos) << attached.error().message;
    EXPECT_EQ(state(), State::drained);
    EXPECT_TRUE(std::filesystem::exists(directory_ + "/DRAIN"));
    EXPECT_EQ(files_.open_fds(), 0U);
    files_.clear();
  }
  EXPECT_TRUE(attach());
}

TEST_F(DiskReplacement, DrainWaitsForATimedOutAttachWhichLeavesTheDiskDrained) {
  start();
  ASSERT_TRUE(drain());
  const auto hung = hang("pwrite", "PROBE");
  ASSERT_FALSE(tier_->disks().attach(directory_, Deadline::in_ms(0)));
  ASSERT_TRUE(hung->wait_for_arrival());
  const Result<void> early = drain(0, /*wait_ms=*/0);
  hung->release();
  ASSERT_FALSE(early);
  EXPECT_EQ(early.error().code, ErrorCode::timeout);
  ASSERT_TRUE(drain());
  EXPECT_EQ(files_.open_fds(), 0U);
  EXPECT_TRUE(std::filesystem::exists(directory_ + "/DRAIN"));
  EXPECT_TRUE(attach());
}

TEST_F(DiskReplacement, AttachBehindAHungOneBlamesNoOtherProcess) {
  start();
  ASSERT_TRUE(drain());
  const auto hung = hang("openat", "LOCK");
  ASSERT_FALSE(tier_->disks().attach(directory_, Deadline::in_ms(0)));
  ASSERT_TRUE(hung->wait_for_arrival());
  const Result<void> second = attach();
  hung->release();
  ASSERT_TRUE(drain());
  ASSERT_FALSE(second);
  EXPECT_TRUE(second.error().message.contains("does not respond")) << second.error().message;
}

TEST_F(DiskReplacement, DrainThatAnAttachOvertakesFails) {
  start();
  ASSERT_TRUE(drain());
  const auto paused = PausePoints::arm("shards.before_drain");
  Result<void> drained;
  std::jthread drainer([&] { drained = drain(); });
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_TRUE(attach());
  paused->release();
  drainer.join();
  ASSERT_FALSE(drained);
  EXPECT_EQ(drained.error().code, ErrorCode::would_block);
  EXPECT_EQ(state(), State::serving);
}

TEST_F(DiskReplacement, AttachKeepsTheCountersAndLeavesAServingDiskAlone) {
  start();
  put_on_disk({"k"}, "v");
  ASSERT_TRUE(attach());
  EXPECT_EQ(get("k"), "v");
  ASSERT_TRUE(drain());
  ASSERT_TRUE(attach());
  EXPECT_EQ(metric("disk_hits_total"), 1);
  EXPECT_EQ(tier_->disks().attach("/other", Deadline::never()).error().code, ErrorCode::not_found);
}

TEST_F(DiskReplacement, IdleDiskIsProbedOnceAMinuteAndOnRequest) {
  SecondTierConfig options = config();
  options.clock = &clock_;
  options.disks[0].hang_timeout_ms = 600'000;  // a call that spans a jump of the clock must not count as hung
  start(options);
  tier_->disks().probe(Deadline::never());
  EXPECT_EQ(state(), State::serving);
  EXPECT_FALSE(logged("action=disk_probe_passed"));
  files_.add(Fault("pwrite", EIO).on("PROBE").times(-1));
  clock_.advance_ms(60'000);
  ASSERT_TRUE(wait_until([&] { return state() == State::fenced; }));

  files_.clear();
  ASSERT_TRUE(attach());
  files_.add(Fault("pwrite", EIO).on("PROBE").times(-1));
  tier_->disks().probe(Deadline::never());
  EXPECT_EQ(state(), State::fenced);
}

TEST_F(DiskReplacement, DiskCanBeAttachedWhileACallOnTheOldOneHangs) {
  SecondTierConfig options = config();
  options.clock = &clock_;
  start(options);
  const auto hung = hang("fdatasync", ".data");
  put("k", "old");
  flood();
  ASSERT_TRUE(hung->wait_for_arrival());
  clock_.advance_ms(options.disks[0].hang_timeout_ms + 1);
  ASSERT_TRUE(wait_until([&] { return state() == State::suspended; }));
  EXPECT_EQ(attach().error().code, ErrorCode::would_block);
  EXPECT_EQ(drain(0, 0).error().code, ErrorCode::timeout);
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  erase("k");
  const std::shared_ptr<DiskShard> old = tier_->shards()[0];
  ASSERT_TRUE(attach());
  hung->release();
  EXPECT_TRUE(old->wait_released(Deadline::in_ms(20'000)));
  EXPECT_EQ(get("k"), std::nullopt);
}

TEST_F(DiskReplacement, NoStaleReadWhileDisksAreDrainedAndAttached) {
  start();
  std::jthread client([&](const std::stop_token& stop_requested) {
    std::array<std::optional<std::string>, 150> latest;
    for (uint64_t step = 0; !stop_requested.stop_requested(); ++step) {
      const size_t number = mix64(step) % latest.size();
      const std::string key = fmt::format("k{}", number);
      const std::optional<std::string> found = get(key);
      ASSERT_TRUE(!found || found == latest[number]) << key;
      latest[number] = step % 5 == 0 ? std::nullopt : std::optional(std::to_string(step));
      latest[number] ? put(key, *latest[number]) : erase(key);
      // On a slow disk, every object would otherwise be replaced before it is written.
      if (step % 500 == 499) (void)tier_->flush(Deadline::in_ms(1'000));
    }
  });
  for (int round = 0; round < 5; ++round) {
    ASSERT_TRUE(wait_until([&] { return disk().count(DiskCounter::hits) > 0; }));
    ASSERT_TRUE(drain(round % 2));
    ASSERT_TRUE(attach());
  }
}

// --- requests during a hang; a request that waited for the disk would return only after the pause point's 60 s ---

class DiskStall : public DiskReplacement {
 protected:
  // Deletes would wait for the tombstone log for ever.
  void start_with_keys_on_disk() {
    SecondTierConfig options = config();
    options.removal_wait_ms = 3'600'000;
    options.read_timeout_ms = 3'600'000;
    options.clock = &clock_;
    start(options);
    put_on_disk({"a", "b", "c"}, "old");
  }
  void erase_within(const std::string& key, Deadline deadline) {
    const SecondTier::ChangeGuard change(*tier_, hash(key), deadline);
  }
};

TEST_F(DiskStall, OnlyTheFirstDeleteWaitsForAHungLog) {
  start_with_keys_on_disk();
  const auto hung = hang("write", "TOMBSTONES");
  erase_within("a", Deadline::in_ms(1));
  ASSERT_TRUE(hung->wait_for_arrival());
  erase_within("b", Deadline::never());
  EXPECT_EQ(disk().tombstones().pending(), 2U);
  EXPECT_EQ(get("b"), std::nullopt);
  hung->release();
  ASSERT_TRUE(wait_until([&] { return disk().tombstones().pending() == 0; }));
  erase_within("c", Deadline::never());
  EXPECT_EQ(metric("disk_late_removals_total"), 2) << "deletes wait again once the log has caught up";
}

TEST_F(DiskStall, FenceWakesADeleteThatWaitsForTheLog) {
  start_with_keys_on_disk();
  const auto hung = hang("write", "TOMBSTONES");
  std::jthread client([&] { erase_within("a", Deadline::never()); });
  ASSERT_TRUE(hung->wait_for_arrival());
  disk().fence().report(DiskOp::write, EROFS, "x.data");
  client.join();
  EXPECT_EQ(disk().tombstones().pending(), 1U);
}

// On NFS and FUSE, close() waits for the server.
TEST_F(DiskStall, HungCloseAfterAFenceHoldsNoLock) {
  start_with_keys_on_disk();
  const auto hung = hang("close", "TOMBSTONES");
  disk().fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(hung->wait_for_arrival());
  EXPECT_EQ(disk().tombstones().pending(), 0U);  // takes the same lock as a delete
  EXPECT_GT(files_.open_fds(), 0U);
}

TEST_F(DiskStall, ReadersLeaveASaturatedDiskThatCompletesNothing) {
  start_with_keys_on_disk();
  constexpr int kReadThreads = 8;
  const auto hung = hang("pread", ".data", kReadThreads);
  const int calls_before = files_.calls("pread");
  std::vector<std::jthread> readers;
  for (int i = 0; i < 2 * kReadThreads; ++i) {
    readers.emplace_back([&] { EXPECT_FALSE(tier_->get("a", hash("a"), Deadline::never())); });
  }
  ASSERT_TRUE(wait_until([&] { return files_.calls("pread") == calls_before + kReadThreads; }));
  // More reads join until the disk is saturated, even if some of the threads above start late.
  EXPECT_FALSE(tier_->get("a", hash("a"), Deadline::in_ms(0)));
  clock_.advance_ms(ReadProgress::kSaturatedStallMs + 1);
  readers.clear();
  const double shed = metric("disk_reads_shed_total");
  EXPECT_FALSE(tier_->get("b", hash("b"), Deadline::never()));
  EXPECT_EQ(metric("disk_reads_shed_total"), shed + 1);
  EXPECT_EQ(state(), State::serving) << "it is not suspended yet";
  hung->release();
  EXPECT_TRUE(wait_until([&] { return get("b") == "old"; }));
}

TEST_F(DiskStall, ReadsSkipADiskWhoseOnlyReadHangs) {
  start_with_keys_on_disk();
  const auto hung = hang("pread", ".data");
  EXPECT_FALSE(tier_->get("a", hash("a"), Deadline::in_ms(0)));
  ASSERT_TRUE(hung->wait_for_arrival());
  clock_.advance_ms(ReadProgress::kStallMs + 1);
  EXPECT_EQ(get("b"), std::nullopt);
  hung->release();
  EXPECT_TRUE(wait_until([&] { return get("b") == "old"; }));
}

}  // namespace
}  // namespace ragfs
