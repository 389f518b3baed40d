// The second tier: what is left of a fence's open tasks, and what was seen to go wrong with other stores' disks.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

#include "ragfs/base/pause_point.h"
#include "tests/support/second_tier_fixture.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;
using CaseC04 = SecondTierTest;
using CaseC17 = SecondTierTest;

// --- after a fence ---

// What was put just before it can be replaced and evicted right after it: nothing holds on to it.
TEST_F(SecondTierTest, NoKeyIsHeldByATaskThatAFenceEnded) {
  constexpr int kKeys = 1'200;
  SecondTierConfig with = config();
  with.flush_ms = 60'000;  // all of them wait
  start(with);
  for (int i = 0; i < kKeys; ++i) put(fmt::format("k{}", i), "old");
  EXPECT_GT(figure("disk_queue_objects"), kKeys - 100);
  tier_->lanes()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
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
  EXPECT_EQ(figure("disk_queue_objects"), 0);
  EXPECT_EQ(figure("disk_queue_bytes"), 0);
}

// Tasks of a bucket that is being written, of one that was put off, and of none yet: the fence ends them all at once;
// whatever comes later for them changes nothing.
TEST_F(SecondTierTest, AFenceEndsTheTasksOfEveryBucket) {
  SecondTierConfig with = config();
  with.flush_ms = 60'000;
  start(with);
  OffloadQueue& queue = tier_->lanes()[0]->queue();
  flood(150);
  const size_t open_tasks = queue.records();
  ASSERT_GT(open_tasks, 60U);
  const auto put_off = queue.take(500, 0, Deadline::in_ms(0));
  const auto written = queue.take(500, 0, Deadline::in_ms(0));
  ASSERT_FALSE(put_off.empty());
  ASSERT_FALSE(written.empty());
  queue.put_back(put_off);
  EXPECT_EQ(queue.records(), open_tasks);
  tier_->lanes()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  EXPECT_EQ(figure("disk_offload_released_total"), open_tasks);
  EXPECT_FALSE(queue.alive(written.front()));
  queue.complete(written);
  queue.put_back(written);
  EXPECT_EQ(queue.nack(put_off), 0U);
  EXPECT_EQ(queue.release(), 0U) << "what was released is released";
  EXPECT_EQ(queue.records(), 0U);
  EXPECT_EQ(queue.bytes(), 0U);
}

// By the kernel's own way, past the seam at which the other tests count calls: without a descriptor there is no call.
TEST_F(SecondTierTest, AfterAFenceTheProcessHasNothingOpenOnTheDisk) {
  const auto open_there = [&] {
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
  EXPECT_GT(open_there(), 2);
  tier_->lanes()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_TRUE(wait_until([&] { return open_there() == 0; }));
  put("k", "v2");
  EXPECT_EQ(get("k"), "v2");
  flood();
  EXPECT_EQ(get("k"), std::nullopt);
  EXPECT_EQ(open_there(), 0);
}

// An operator takes a disk out while the process goes on: it stays out, though letting it go fails at first, and after
// a restart too; the other one serves on.
TEST_F(SecondTierTest, ADirectoryThatIsDrainedStaysOut) {
  const std::string drained = directory_ + "/drained";
  SecondTierConfig with = config();
  with.disks.push_back(with.disks[0]);
  with.disks[0].directory = drained;
  with.disks[1].directory = directory_ + "/other";
  for (const DiskTierConfig& disk : with.disks) std::filesystem::create_directory(disk.directory);
  start(with);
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
  EXPECT_EQ(tier_->lanes()[0]->disk()->state(), DiskState::fenced);
  EXPECT_EQ(tier_->lanes()[1]->disk()->state(), DiskState::serving);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("taken out of service"), std::string::npos) << tier_->warnings()[0];
  stop();
  start(with);
  EXPECT_EQ(tier_->lanes()[0]->disk(), nullptr);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("remove that file"), std::string::npos) << tier_->warnings()[0];
  stop();
  std::filesystem::remove(drained + "/DRAIN");
  start(with);
  EXPECT_TRUE(wait_until([&] { return tier_->lanes()[0]->disk()->state() == DiskState::serving; }));
  EXPECT_GT(hits(), left);
}

// A call hangs in the dead disk, and closing fails: the directory is let go step by step, never taken again.
TEST_F(SecondTierTest, ADirectoryIsLetGoOnceItsLastCallIsBack) {
  start();
  put("k", "v");
  flood();
  ASSERT_TRUE(flush());
  const auto hung = PausePoints::arm("hung_disk");
  files_.add(Fault("pread").run([] { PausePoints::reach("hung_disk"); }));
  std::jthread reader([&] { EXPECT_EQ(get("k"), std::nullopt); });
  ASSERT_TRUE(hung->wait_for_arrival());
  files_.add(Fault("close", EIO).times(2));
  tier_->lanes()[0]->disk()->fence().report(DiskOp::write, EROFS, "x.data");
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  files_.reset_calls();
  EXPECT_GT(files_.open_fds(), 0U) << "the call that hangs uses them";
  EXPECT_EQ(tier_->lanes()[0]->disk()->state(), DiskState::fenced);
  hung->release();
  reader.join();
  EXPECT_TRUE(wait_until([&] { return files_.open_fds() == 0; }));
  EXPECT_EQ(files_.calls_except("close"), 0);
  EXPECT_EQ(tier_->lanes()[0]->disk()->state(), DiskState::fenced);
}

// --- removals that meet a copy on its way ---

TEST_F(CaseC04, WhatIsRemovedWhileItsBucketIsRewrittenStaysAway) {
  SecondTierConfig with = config();
  with.disks[0].capacity_bytes = 4 << 20;
  start(with);
  put("hot", "old");
  flood();
  ASSERT_TRUE(flush());
  EXPECT_EQ(get("hot"), "old");  // so that it is kept when its bucket goes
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
  EXPECT_GE(figure("disk_records_reinserted_total"), 1);
  stop();
  start(with);
  EXPECT_EQ(get("hot"), std::nullopt);
}

// --- sizes ---

TEST_F(CaseC17, AnObjectAsLongAsABucketIsWrittenALongerOneIsRefused) {
  SecondTierConfig with = config();
  with.disks[0].bucket_bytes = DiskTierConfig::kMinBucketBytes;
  start(with);
  const std::string key = "key";
  const size_t most = tier_->lanes()[0]->disk()->most_record_bytes() - record_bytes(key.size(), 0);
  for (const size_t bytes : {most - 1, most, most + 1}) {
    const std::string value(bytes, 'v');
    put(key, value);
    flood();
    ASSERT_TRUE(flush());
    EXPECT_FALSE(in_memory(key));
    EXPECT_EQ(get(key), bytes <= most ? std::optional(value) : std::nullopt) << bytes;
  }
  EXPECT_EQ(figure("disk_offload_too_large_total"), 1);
}

// --- what went wrong with another store's disk tier, each time on a healthy disk ---

// A quarter of what was put in a hurry was gone, and nothing said so.
TEST_F(SecondTierTest, NothingIsLostUnderPressureThatIsNotCounted) {
  constexpr int kObjects = 500;
  const std::string body(64'000, 'v');
  for (const int queue_mib : {64, 1}) {
    SecondTierConfig with = config();
    with.disks[0].capacity_bytes = 128 << 20;
    with.queue_bytes = static_cast<uint64_t>(queue_mib) << 20;
    start(with);
    for (int i = 0; i < kObjects; ++i) put(fmt::format("{}k{}", queue_mib, i), fmt::format("{}:{}", i, body));
    ASSERT_TRUE(flush());
    int found = 0;
    for (int i = 0; i < kObjects; ++i) {
      const auto value = get(fmt::format("{}k{}", queue_mib, i));
      EXPECT_TRUE(!value || value->starts_with(fmt::format("{}:", i)));
      found += value ? 1 : 0;
    }
    EXPECT_EQ(found + figure("disk_offload_shed_total"), kObjects);
    if (queue_mib == 64) {
      EXPECT_EQ(found, kObjects) << "a burst that the queue takes is not lost";
    }
    stop();
  }
}

// An overwrite, of the same length, of a key that only the disk had: the key could not be read any more.
TEST_F(SecondTierTest, AKeyThatOnlyTheDiskHasCanBeOverwritten) {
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
