// SecondTier: offload tasks after a fence, and failures reported for other disk caches.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

#include "tests/support/hooks/pause_points.h"
#include "tests/support/second_tier_fixture.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;
using CaseC04 = SecondTierTest;
using CaseC17 = SecondTierTest;

// --- after a fence ---

// Keys that were queued at the time of the fence can be overwritten and evicted immediately afterwards.
TEST_F(SecondTierTest, FenceLeavesNoKeyPinned) {
  constexpr int kKeys = 1'200;
  SecondTierConfig options = config();
  options.flush_ms = 60'000;  // keeps all objects in the queue
  start(options);
  for (int i = 0; i < kKeys; ++i) put(fmt::format("k{}", i), "old");
  EXPECT_GT(metric("disk_queue_objects"), kKeys - 100);
  tier_->shards()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  for (int i = 0; i < kKeys; ++i) {
    const std::string key = fmt::format("k{}", i);
    put(key, "new");
    ASSERT_EQ(get(key), "new");
  }
  flood();
  int in_memory_still = 0;
  for (int i = 0; i < kKeys; ++i) in_memory_still += in_memory(fmt::format("k{}", i)) ? 1 : 0;
  EXPECT_EQ(in_memory_still, 0);
  EXPECT_EQ(metric("disk_queue_objects"), 0);
  EXPECT_EQ(metric("disk_queue_bytes"), 0);
}

// A fence ends taken, requeued and waiting tasks alike. Later calls for them have no effect.
TEST_F(SecondTierTest, FenceEndsTasksInEveryState) {
  SecondTierConfig options = config();
  options.flush_ms = 60'000;
  start(options);
  OffloadQueue& queue = tier_->shards()[0]->queue();
  flood(150);
  const size_t open_tasks = queue.records();
  ASSERT_GT(open_tasks, 60U);
  const auto requeued = queue.take(500, 0, Deadline::in_ms(0));
  const auto written = queue.take(500, 0, Deadline::in_ms(0));
  ASSERT_FALSE(requeued.empty());
  ASSERT_FALSE(written.empty());
  queue.requeue(requeued);
  EXPECT_EQ(queue.records(), open_tasks);
  tier_->shards()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  EXPECT_EQ(metric("disk_offload_released_total"), open_tasks);
  EXPECT_FALSE(queue.is_live(written.front()));
  queue.complete(written);
  queue.requeue(written);
  EXPECT_EQ(queue.complete(requeued), 0U);
  EXPECT_EQ(queue.release(), 0U) << "release() is idempotent";
  EXPECT_EQ(queue.records(), 0U);
  EXPECT_EQ(queue.bytes(), 0U);
}

// Uses the real system calls, including io_uring, which FaultyFiles cannot count. No descriptor implies no calls.
TEST_F(SecondTierTest, FenceClosesAllDescriptorsOnTheDisk) {
  const auto open_descriptors = [&] {
    int count = 0;
    for (const auto& fd : std::filesystem::directory_iterator("/proc/self/fd")) {
      std::error_code gone;
      count += std::filesystem::read_symlink(fd.path(), gone).string().starts_with(directory_) ? 1 : 0;
    }
    return count;
  };
  start(config(), PosixFiles::system());
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  for (int i = 0; i < 3; ++i) EXPECT_EQ(get("k"), "v");
  EXPECT_GT(open_descriptors(), 2);
  tier_->shards()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_TRUE(wait_until([&] { return open_descriptors() == 0; }));
  put("k", "v2");
  EXPECT_EQ(get("k"), "v2");
  flood();
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_EQ(open_descriptors(), 0);
}

// A drained directory stays out of service even if close() fails, and after a restart. The other one keeps serving.
TEST_F(SecondTierTest, DrainedDirectoryStaysOutOfService) {
  const std::string drained = directory_ + "/drained";
  SecondTierConfig options = config();
  options.disks.push_back(options.disks[0]);
  options.disks[0].directory = drained;
  options.disks[1].directory = directory_ + "/other";
  for (const DiskTierConfig& disk : options.disks) std::filesystem::create_directory(disk.directory);
  start(options);
  for (int i = 0; i < 60; ++i) put(fmt::format("k{}", i), "v");
  flood();
  ASSERT_TRUE(flush());
  const auto hits = [&] {
    int found = 0;
    for (int i = 0; i < 60; ++i) found += get(fmt::format("k{}", i)).has_value() ? 1 : 0;
    return found;
  };
  EXPECT_EQ(hits(), 60);
  files_.add(Fault("close", EIO).on(".data").times(2));
  std::ofstream(drained + "/DRAIN").close();
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue dir=" + drained); }));
  const int left = hits();
  EXPECT_GT(left, 10);
  EXPECT_LT(left, 50);
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(tier_->shards()[0]->disk()->state(), DiskState::fenced);
  EXPECT_EQ(tier_->shards()[1]->disk()->state(), DiskState::serving);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("taken out of service"), std::string::npos) << tier_->warnings()[0];
  stop();
  start(options);
  EXPECT_EQ(tier_->shards()[0]->disk(), nullptr);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("remove that file"), std::string::npos) << tier_->warnings()[0];
  stop();
  std::filesystem::remove(drained + "/DRAIN");
  start(options);
  EXPECT_TRUE(wait_until([&] { return tier_->shards()[0]->disk()->state() == DiskState::serving; }));
  EXPECT_GT(hits(), left);
}

// A read hangs and close() fails. The directory stays fenced, and its descriptors are closed once the read returns.
TEST_F(SecondTierTest, DescriptorsAreClosedAfterTheLastCallReturns) {
  start();
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  const auto hung = PausePoints::arm("hung_disk");
  files_.add(Fault("pread").run([] { PausePoints::reach("hung_disk"); }));
  std::jthread reader([&] { EXPECT_EQ(get("k"), std::nullopt); });
  ASSERT_TRUE(hung->wait_for_arrival());
  files_.add(Fault("close", EIO).times(2));
  tier_->shards()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  files_.reset_calls();
  EXPECT_GT(files_.open_fds(), 0U) << "the hung call still uses them";
  EXPECT_EQ(tier_->shards()[0]->disk()->state(), DiskState::fenced);
  hung->release();
  reader.join();
  EXPECT_TRUE(wait_until([&] { return files_.open_fds() == 0; }));
  EXPECT_EQ(files_.calls_except("close"), 0);
  EXPECT_EQ(tier_->shards()[0]->disk()->state(), DiskState::fenced);
}

// --- erases that race with a transfer ---

TEST_F(CaseC04, ObjectErasedDuringReinsertionStaysDeleted) {
  SecondTierConfig options = config();
  options.disks[0].capacity_bytes = 4 << 20;
  start(options);
  put("hot", "old");
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("hot"), "old");  // the hit makes eviction reinsert it
  const auto rewriting = PausePoints::arm("disk.evict_unlink");
  std::jthread writer([&] {
    for (int i = 0; i < 12; ++i) {
      put(fmt::format("large{}", i), std::string(900'000, 'x'));
      flood(80);
      (void)flush();
    }
  });
  ASSERT_TRUE(rewriting->wait_for_arrival());
  erase("hot");
  rewriting->release();
  writer.join();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("hot"), std::nullopt);
  EXPECT_GE(metric("disk_records_reinserted_total"), 1);
  stop();
  start(options);
  EXPECT_EQ(get("hot"), std::nullopt);
}

// --- sizes ---

TEST_F(CaseC17, ObjectSizeIsLimitedByBucketSize) {
  SecondTierConfig options = config();
  options.disks[0].bucket_bytes = DiskTierConfig::kMinBucketBytes;
  start(options);
  const std::string key = "key";
  const size_t limit = tier_->shards()[0]->disk()->max_record_bytes() - record_bytes(key.size(), 0);
  for (const size_t bytes : {limit - 1, limit, limit + 1}) {
    const std::string value(bytes, 'v');
    put(key, value);
    flood();
    ASSERT_TRUE(flush());
    EXPECT_FALSE(in_memory(key));
    EXPECT_EQ(get(key), bytes <= limit ? std::optional(value) : std::nullopt) << bytes;
  }
  EXPECT_EQ(metric("disk_offload_too_large_total"), 1);
}

// --- failures reported for another store's disk tier on a healthy disk ---

// Reported: a quarter of a burst of puts was lost silently.
TEST_F(SecondTierTest, EveryObjectDroppedUnderLoadIsCounted) {
  constexpr int kObjects = 500;
  const std::string body(64'000, 'v');
  for (const int queue_mib : {64, 1}) {
    SecondTierConfig options = config();
    options.disks[0].capacity_bytes = 128 << 20;
    options.queue_bytes = static_cast<uint64_t>(queue_mib) << 20;
    start(options);
    for (int i = 0; i < kObjects; ++i) put(fmt::format("{}k{}", queue_mib, i), fmt::format("{}:{}", i, body));
    ASSERT_TRUE(flush());
    int found = 0;
    for (int i = 0; i < kObjects; ++i) {
      const auto value = get(fmt::format("{}k{}", queue_mib, i));
      EXPECT_TRUE(!value || value->starts_with(fmt::format("{}:", i)));
      found += value ? 1 : 0;
    }
    EXPECT_EQ(found + metric("disk_offload_shed_total"), kObjects);
    if (queue_mib == 64) {
      EXPECT_EQ(found, kObjects) << "a burst that fits into the queue is not lost";
    }
    stop();
  }
}

// Reported: a key that was only on disk became unreadable after an overwrite with a value of the same size.
TEST_F(SecondTierTest, DiskOnlyKeyCanBeOverwritten) {
  start();
  for (int i = 0; i < 20; ++i) put(fmt::format("k{}", i), "old");
  flood();
  ASSERT_TRUE(flush());
  for (int i = 0; i < 20; ++i) {
    const std::string key = fmt::format("k{}", i);
    ASSERT_FALSE(in_memory(key));
    put(key, "new");
    EXPECT_EQ(get(key), "new");
  }
  flood();
  ASSERT_TRUE(flush());
  for (int i = 0; i < 20; ++i) EXPECT_EQ(get(fmt::format("k{}", i)), "new");
  stop();
  start();
  for (int i = 0; i < 20; ++i) EXPECT_EQ(get(fmt::format("k{}", i)), "new");
}

}  // namespace
}  // namespace ragfs
