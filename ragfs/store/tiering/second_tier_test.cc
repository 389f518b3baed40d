#include "ragfs/store/tiering/second_tier.h"

#include <cerrno>
#include <filesystem>

#include "ragfs/store/disk/fence_rules.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/second_tier_fixture.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;

using CaseE05 = SecondTierTest;
using CaseE01SecondTier = SecondTierTest;
using CaseD11 = SecondTierTest;

TEST_F(SecondTierTest, EvictedObjectsAreReadFromDisk) {
  start();
  for (int i = 0; i < 40; ++i) put(fmt::format("k{}", i), fmt::format("value{}", i));
  flood();
  ASSERT_TRUE(flush());
  for (int i = 0; i < 40; ++i) EXPECT_EQ(get(fmt::format("k{}", i)), fmt::format("value{}", i)) << i;
  EXPECT_GE(metric("disk_hits_total"), 40);
}

TEST_F(SecondTierTest, QueuedObjectsAreReadFromTheQueue) {
  SecondTierConfig options = config();
  options.flush_ms = 60'000;
  start(options);
  put("k", "value");
  flood();
  EXPECT_EQ(get("k"), "value");
  EXPECT_GE(metric("disk_queue_hits_total"), 1);
}

TEST_F(SecondTierTest, HotObjectIsPromotedToMemory) {
  SecondTierConfig options = config();
  options.promote_hits = 2;
  start(options);
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("k"), "v");
  EXPECT_FALSE(in_memory("k"));
  EXPECT_EQ(get("k"), "v");
  EXPECT_TRUE(in_memory("k"));
  EXPECT_EQ(metric("disk_promotions_total"), 1);
}

// After an update, the old value is never found, whether it was on disk, queued or being written.
TEST_F(CaseE05, UpdateThatIsShedLeavesNoOldValue) {
  SecondTierConfig options = config();
  start(options);
  put("k", "v1");
  EXPECT_EQ(get("k"), "v1");
  flood();
  ASSERT_TRUE(flush());
  put("k", "v2");
  memory_->erase("k", hash("k"));  // simulates an eviction that is shed
  EXPECT_EQ(get("k"), std::nullopt);
  stop();
  start(options);
  EXPECT_EQ(get("k"), std::nullopt);
}

TEST_F(CaseE05, UpdateDuringWriteLeavesNoOldValue) {
  start();
  const auto paused = PausePoints::arm("disk.before_admit");
  put("k", "v1");
  flood();
  ASSERT_TRUE(paused->wait_for_arrival());
  put("k", "v2");
  memory_->erase("k", hash("k"));
  EXPECT_EQ(get("k"), std::nullopt);
  paused->release();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("k"), std::nullopt);
}

TEST_F(CaseE05, EvictionRacingWithAChangeIsRejected) {
  start();
  const uint64_t before = tier_->before_eviction();
  put("k", "v2");
  tier_->evicted({.key = "k", .hash = hash("k"), .value = "v1"}, before);
  memory_->erase("k", hash("k"));
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_EQ(metric("disk_offload_changed_total"), 1);
}

TEST_F(CaseE05, PromotionRacingWithAChangeIsRejected) {
  SecondTierConfig options = config();
  options.promote_hits = 1;
  start(options);
  put("k", "v1");
  flood();
  ASSERT_TRUE(flush());
  const auto paused = PausePoints::arm("disk.read");
  std::jthread reader([&] { EXPECT_EQ(tier_->get("k", hash("k"), Deadline::in_ms(20'000)).value().view(), "v1"); });
  ASSERT_TRUE(paused->wait_for_arrival());
  erase("k");
  paused->release();
  reader.join();
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_EQ(metric("disk_promotions_rejected_total"), 1);
}

TEST_F(SecondTierTest, CleanRestartKeepsMemoryContents) {
  start();
  for (int i = 0; i < 50; ++i) put(fmt::format("k{}", i), fmt::format("value{}", i));
  put("gone", "old");
  erase("gone");
  stop();
  start();
  for (int i = 0; i < 50; ++i) EXPECT_EQ(get(fmt::format("k{}", i)), fmt::format("value{}", i)) << i;
  EXPECT_EQ(get("gone"), std::nullopt);
}

TEST_F(SecondTierTest, FullQueueDropsAndCountsObjects) {
  SecondTierConfig options = config();
  options.queue_records = 10;
  options.flush_ms = 60'000;
  start(options);
  flood(500);
  EXPECT_EQ(metric("disk_queue_objects"), 10);
  EXPECT_GT(metric("disk_offload_shed_total"), 300);
}

TEST_F(SecondTierTest, PartialBucketIsWrittenAfterTheFlushDelay) {
  start();
  put("k", "v");
  flood(80);
  const Deadline deadline = Deadline::in_ms(20'000);
  while (metric("disk_queue_objects") > 0 && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(get("k"), "v");
  EXPECT_GE(metric("disk_buckets_written_total"), 1);
}

TEST_F(CaseD11, FenceAffectsOnlyTheObjectsOfItsDirectory) {
  const std::string second = directory_ + "_second";
  std::filesystem::create_directory(second);
  SecondTierConfig options = config();
  options.disks.push_back(options.disks[0]);
  options.disks[1].directory = second;
  start(options);
  for (int i = 0; i < 60; ++i) put(fmt::format("k{}", i), "v");
  flood();
  ASSERT_TRUE(flush());
  tier_->shards()[0]->disk()->fence().fence("operator", DiskOp::write, EIO);
  int hits = 0;
  for (int i = 0; i < 60; ++i) hits += get(fmt::format("k{}", i)).has_value() ? 1 : 0;
  EXPECT_GT(hits, 10);
  EXPECT_LT(hits, 50);
  EXPECT_EQ(tier_->warnings().size(), 1u);
  stop();
  std::filesystem::remove_all(second);
}

class ObjectPlacement : public SecondTierTest {
 protected:
  static constexpr int kObjects = 1'000;
  // Starts with one directory per character of `names`.
  void start_with_directories(std::string_view names) {
    SecondTierConfig options = config();
    const DiskTierConfig any = options.disks[0];
    options.disks.clear();
    for (const char name : names) {
      options.disks.push_back(any);
      options.disks.back().directory = path(name);
      std::filesystem::create_directory(path(name));
    }
    start(options);
    for (const auto& shard : tier_->shards()) ASSERT_TRUE(shard->disk()->wait_recovered(Deadline::in_ms(20'000)));
  }
  void fill() {
    for (int i = 0; i < kObjects; ++i) put(fmt::format("k{}", i), "v");
  }
  int found() {
    int count = 0;
    for (int i = 0; i < kObjects; ++i) count += get(fmt::format("k{}", i)).has_value() ? 1 : 0;
    return count;
  }
  std::string path(char name) const { return fmt::format("{}/{}", directory_, name); }
};

TEST_F(ObjectPlacement, AddingADirectoryMovesOnlyItsShare) {
  start_with_directories("abcd");
  fill();
  stop();
  start_with_directories("abcde");
  const int left = found();
  EXPECT_GE(left, kObjects * 7 / 10);
  EXPECT_LT(left, kObjects * 9 / 10) << "the new directory has a share";
}

TEST_F(ObjectPlacement, DoesNotDependOnTheOrderOfDirectories) {
  start_with_directories("abcd");
  fill();
  stop();
  start_with_directories("dbca");
  EXPECT_EQ(found(), kObjects);
}

// After a fence, no get, put, erase or eviction makes a system call on the directory.
TEST_F(CaseE01SecondTier, FenceReleasesTheQueueAndStopsDiskAccess) {
  SecondTierConfig options = config();
  options.flush_ms = 60'000;
  start(options);
  EXPECT_EQ(metric(fmt::format("disk_fenced{{dir=\"{}\"}}", directory_)), 0);
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  put("waiting", "v");
  flood();
  EXPECT_GT(metric("disk_queue_objects"), 0);
  tier_->shards()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  const Deadline deadline = Deadline::in_ms(20'000);
  while (!(logged("action=release_offload_queue") && tier_->shards()[0]->disk()->objects() == 0) &&
         !deadline.expired()) {
    std::this_thread::yield();
  }
  EXPECT_EQ(metric("disk_queue_objects"), 0);
  EXPECT_EQ(metric(fmt::format("disk_fenced{{dir=\"{}\"}}", directory_)), 1);
  files_.reset_calls();
  put("m", "v");
  EXPECT_EQ(get("m"), "v");
  EXPECT_EQ(get("k"), std::nullopt);
  put("k", "v2");
  erase("waiting");
  flood();
  EXPECT_TRUE(flush());
  EXPECT_EQ(files_.calls_except("close"), 0);
}

// An eviction sees a usable disk, a fence then releases the queue, and the offer arrives last.
TEST_F(SecondTierTest, OfferAfterQueueReleaseIsRejected) {
  start();
  const auto shards = tier_->shards();
  DiskShard& shard = *shards.front();
  shard.queue().release();
  const DiskRecord late{.hash = hash("k"), .key = "k", .value = Bytes::copy("v")};
  EXPECT_FALSE(shard.queue().has_space(1));
  EXPECT_EQ(shard.offer(late, tier_->before_eviction()), OffloadQueue::Offer::full);
  EXPECT_EQ(shard.queue().records(), 0U);
}

TEST_F(SecondTierTest, WithoutTheRuleAFenceKeepsTheQueue) {
  SecondTierConfig options = config();
  options.flush_ms = 60'000;
  start(options);
  flood();
  const double waiting = metric("disk_queue_objects");
  EXPECT_GT(waiting, 0);
  const FenceRuleSwitch off(FenceRule::kReleaseQueue);
  tier_->shards()[0]->disk()->fence().fence("operator", DiskOp::write, EIO);
  const Deadline deadline = Deadline::in_ms(20'000);
  while (files_.open_fds() > 0 && !deadline.expired()) std::this_thread::yield();  // the last effect of a fence
  EXPECT_EQ(metric("disk_queue_objects"), waiting);
}

TEST_F(CaseE01SecondTier, FenceDuringManyConcurrentCalls) {
  SecondTierConfig options = config();
  options.disks[0].read_threads = 16;
  start(options);
  for (int i = 0; i < 200; ++i) put(fmt::format("k{}", i), fmt::format("value{}", i));
  flood();
  ASSERT_TRUE(flush());
  std::atomic<bool> stop_now{false};
  std::atomic<int> wrong{0};
  std::vector<std::jthread> threads;
  for (int t = 0; t < 24; ++t) {
    threads.emplace_back([&, t] {
      for (int i = t; !stop_now.load(); ++i) {
        const std::string key = fmt::format("k{}", i % 200);
        const auto found = tier_->get(key, hash(key), Deadline::in_ms(5'000));
        if (found && found->view() != fmt::format("value{}", i % 200)) ++wrong;
      }
    });
  }
  threads.emplace_back([&] {
    for (int i = 0; !stop_now.load(); ++i) put(fmt::format("new{}", i), "x");
  });
  const uint64_t before = tier_->shards()[0]->disk()->count(DiskCounter::hits);
  EXPECT_TRUE(wait_until([&] { return tier_->shards()[0]->disk()->count(DiskCounter::hits) >= before + 100; }));
  files_.add(Fault("openat", EROFS).times(-1));
  files_.add(Fault("pwrite", EROFS).times(-1));
  EXPECT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  EXPECT_TRUE(tier_->shards()[0]->disk()->fence().fenced());
  EXPECT_EQ(tier_->get("k1", hash("k1"), Deadline::in_ms(5'000)), std::nullopt);
  stop_now = true;
  threads.clear();
  EXPECT_EQ(wrong, 0);
  EXPECT_EQ(tier_->shards()[0]->disk()->fence().reason().sys_errno, EROFS);
}

TEST_F(SecondTierTest, UnusableDirectoryIsSkippedWithAWarning) {
  SecondTierConfig options = config();
  options.disks[0].directory = directory_ + "/missing";
  start(options);
  put("k", "v");
  EXPECT_EQ(get("k"), "v");
  flood();
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_TRUE(logged("action=disk_not_used"));
  ASSERT_EQ(tier_->warnings().size(), 1u);
}

// As with fsfreeze or a stopped FUSE server, the writer hangs. Gets and puts must not.
TEST_F(SecondTierTest, HungWriteDoesNotBlockRequests) {
  SecondTierConfig options = config();
  options.disks[0].hang_timeout_ms = 20;
  options.clock = &clock_;
  start(options);
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  const auto hung = PausePoints::arm("hung_disk");
  files_.add(Fault("fdatasync").run([] { PausePoints::reach("hung_disk"); }));
  flood();
  ASSERT_TRUE(hung->wait_for_arrival());
  clock_.advance_ms(21);
  const Deadline deadline = Deadline::in_ms(20'000);
  while (tier_->shards()[0]->disk()->state() != DiskState::suspended && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(tier_->shards()[0]->disk()->state(), DiskState::suspended);
  EXPECT_EQ(get("k"), std::nullopt);
  put("k", "v2");
  EXPECT_EQ(get("k"), "v2");
  hung->release();
  ASSERT_TRUE(wait_until([&] { return tier_->shards()[0]->disk()->state() == DiskState::serving; }));
  put("k3", "v3");
  flood();
  ASSERT_TRUE(flush());
  EXPECT_FALSE(in_memory("k3"));
  EXPECT_EQ(get("k3"), "v3");
  EXPECT_EQ(get("k"), "v2");
}

// The tasks of a hung write expire and free their memory. If the write completes later, its records are not readable.
TEST_F(SecondTierTest, TasksOfAHungWriteExpire) {
  SecondTierConfig options = config();
  options.task_timeout_ms = 2'000;  // the write must begin within this time
  options.flush_ms = 1;
  start(options);
  const auto hung = PausePoints::arm("hung_disk");
  files_.add(Fault("fdatasync").run([] { PausePoints::reach("hung_disk"); }));
  put("k", "v");
  flood();
  ASSERT_TRUE(hung->wait_for_arrival());
  const double open_tasks = metric("disk_queue_objects");
  EXPECT_GT(open_tasks, 0);
  const Deadline deadline = Deadline::in_ms(20'000);
  while (metric("disk_queue_objects") > 0 && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(metric("disk_queue_objects"), 0);
  EXPECT_EQ(metric("disk_queue_bytes"), 0);
  // The expiry is counted and logged after the tasks have left the queue.
  EXPECT_TRUE(wait_until([&] { return metric("disk_offload_expired_total") >= open_tasks; }));
  EXPECT_TRUE(wait_until([&] { return logged("action=offload_tasks_expired"); }));
  EXPECT_EQ(get("k"), std::nullopt);
  hung->release();
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("k"), std::nullopt) << "a late write must not complete an expired task";
  put("k", "v2");
  EXPECT_EQ(get("k"), "v2") << "the key can still be changed";
}

TEST_F(SecondTierTest, FailedWriteEndsItsTasks) {
  start();
  files_.add(Fault("fdatasync", ENOSPC).times(-1));
  put("k", "v");
  flood();
  const Deadline deadline = Deadline::in_ms(20'000);
  while (metric("disk_offload_write_dropped_total") == 0 && !deadline.expired()) std::this_thread::yield();
  EXPECT_GT(metric("disk_offload_write_dropped_total"), 0);
  EXPECT_TRUE(flush());
  EXPECT_EQ(metric("disk_queue_bytes"), 0);
  EXPECT_EQ(get("k"), std::nullopt);
  files_.clear();
  put("k", "v2");
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("k"), "v2");
}

TEST_F(SecondTierTest, OffloadKeyWritesWithoutEviction) {
  start();
  put("k", "v1");
  tier_->offload_key("k", hash("k"), Deadline());
  ASSERT_TRUE(flush());
  EXPECT_TRUE(in_memory("k"));
  EXPECT_EQ(metric("disk_offload_written_total"), 1);
  put("k", "v2");
  memory_->erase("k", hash("k"));
  EXPECT_EQ(get("k"), std::nullopt) << "the record on disk is stale";
  put("k", "v3");
  tier_->offload_key("k", hash("k"), Deadline());
  ASSERT_TRUE(flush());
  memory_->erase("k", hash("k"));
  EXPECT_EQ(get("k"), "v3");
}

// Several threads put and offload one key. In the end the disk holds the last value or nothing.
TEST_F(CaseE05, ConcurrentOffloadsLeaveNoOldValue) {
  start();
  for (int round = 0; round < 20; ++round) {
    std::atomic<int> latest{0};
    Mutex put_mutex;  // serializes the puts, so that the last value is known
    {
      std::vector<std::jthread> threads;
      for (int t = 0; t < 4; ++t) {
        threads.emplace_back([&] {
          for (int i = 0; i < 25; ++i) {
            {
              const MutexLock lock(put_mutex);
              put("k", fmt::format("v{}", ++latest));
            }
            tier_->offload_key("k", hash("k"), Deadline());
          }
        });
      }
    }
    ASSERT_TRUE(flush());
    memory_->erase("k", hash("k"));
    const auto found = get("k");
    if (found) {
      EXPECT_EQ(*found, fmt::format("v{}", latest.load()));
    }
  }
  EXPECT_GT(metric("disk_offload_written_total"), 0);
}

}  // namespace
}  // namespace ragfs
