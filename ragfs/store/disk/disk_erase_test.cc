// DiskTier::erase(): deleted and replaced objects never reappear, in this run or after a restart.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <thread>

#include "tests/support/disk_tier_fixture.h"
#include "tests/support/eventually.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;
using DiskErase = DiskTierTest;

TEST_F(DiskErase, ErasedAndReplacedObjectsStayDeletedAfterRestart) {
  start();
  ASSERT_TRUE(write({record("gone", "old"), record("new", "old")}).has_value());
  EXPECT_TRUE(erase("gone"));
  EXPECT_TRUE(erase("new"));
  ASSERT_TRUE(write({record("new", "now")}).has_value());
  restart();
  EXPECT_EQ(read("gone"), std::nullopt);
  EXPECT_EQ(read("new"), "now");
}

// The erase races with each step of a bucket write.
TEST_F(DiskErase, ObjectErasedDuringItsWriteStaysDeleted) {
  start();
  for (const char* step : {"disk.before_data", "disk.before_datasync", "disk.before_meta", "disk.before_rename",
                           "disk.after_rename", "disk.before_admit"}) {
    const auto paused = PausePoints::arm(step);
    const std::vector<DiskRecord> records = {record(fmt::format("gone at {}", step), "old"),
                                             record(fmt::format("kept at {}", step), "v")};
    std::jthread writer([&] { EXPECT_TRUE(write(records).has_value()) << step; });
    ASSERT_TRUE(paused->wait_for_arrival()) << step;
    EXPECT_TRUE(tier_->erase(records[0].hash, records[0].generation, Deadline::in_ms(10'000)));
    paused->release();
    writer.join();
    EXPECT_EQ(read(records[0].key), std::nullopt) << step;
    EXPECT_EQ(read(records[1].key), "v") << step;
    restart();
    EXPECT_EQ(read(records[0].key), std::nullopt) << step;
    EXPECT_EQ(read(records[1].key), "v") << step;
  }
}

// The erase happens after eviction of the bucket has started, and is followed by a crash.
TEST_F(DiskErase, ObjectErasedDuringEvictionStaysDeleted) {
  DiskTierConfig options = config();
  options.capacity_bytes = 4 << 20;
  ASSERT_TRUE(start(options).has_value());
  const auto paused = PausePoints::arm("disk.evict");
  ASSERT_TRUE(write({record("gone", "old")}).has_value());
  std::jthread writer([&] {
    for (int i = 0; i < 5; ++i) EXPECT_TRUE(write({record(fmt::format("k{}", i), std::string(900'000, 'x'))}));
  });
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_TRUE(tier_->erase(hash64(std::string_view("gone")), generation_, Deadline::in_ms(10'000)));
  const std::string backup = directory_ + "_crash";
  std::filesystem::copy(directory_, backup);  // the state that kill -9 would leave
  paused->release();
  writer.join();
  tier_.reset();
  std::filesystem::remove_all(directory_);
  std::filesystem::rename(backup, directory_);
  start();
  EXPECT_EQ(read("gone"), std::nullopt);
}

TEST_F(DiskErase, MissingTombstoneLogQuarantinesAllBuckets) {
  start();
  ASSERT_TRUE(write({record("gone", "old"), record("kept", "v")}).has_value());
  ASSERT_TRUE(erase("gone"));
  tier_->close(Deadline::in_ms(5'000));
  tier_.reset();
  std::filesystem::remove(directory_ + "/TOMBSTONES");
  start();
  EXPECT_EQ(read("gone"), std::nullopt);
  EXPECT_EQ(read("kept"), std::nullopt);
  restart();  // the new, empty log must not bring the buckets back
  EXPECT_EQ(read("gone"), std::nullopt);
  EXPECT_FALSE(only_file(".data.bad").empty());
}

// A record is marked unreadable, its key is erased, and then the disk works again.
TEST_F(DiskErase, ErasedUnreadableRecordStaysDeleted) {
  DiskTierConfig options = config();
  options.direct_io = false;
  ASSERT_TRUE(start(options).has_value());
  ASSERT_TRUE(write({record("k", "old")}).has_value());
  files_.add(Fault("pread").at_most(10));
  EXPECT_EQ(read("k"), std::nullopt);
  EXPECT_TRUE(erase("k"));
  restart();
  EXPECT_EQ(read("k"), std::nullopt);
}

// The meta file still lists the record, so the erase needs a tombstone.
TEST_F(DiskErase, ErasingAnUnreadableRecordWaitsForTheLog) {
  DiskTierConfig options = config();
  options.direct_io = false;
  ASSERT_TRUE(start(options).has_value());
  ASSERT_TRUE(write({record("k", "old")}).has_value());
  const auto log = PausePoints::arm("disk.tombstone");
  files_.add(Fault("pread").at_most(10));
  EXPECT_EQ(read("k"), std::nullopt);
  EXPECT_EQ(read("k"), std::nullopt) << "still a miss when the disk works again";
  EXPECT_FALSE(tier_->contains(hash64(std::string_view("k")))) << "the key may be written again";
  EXPECT_FALSE(tier_->erase(hash64(std::string_view("k")), generation_, Deadline::in_ms(20)));
  log->release();
}

// A compaction is requested while there is no bucket, and runs after a new object was written and erased.
TEST_F(DiskErase, DelayedCompactionKeepsNewerTombstones) {
  DiskTierConfig options = config();
  options.max_tombstones = 16;
  ASSERT_TRUE(start(options).has_value());
  std::vector<DiskRecord> records;
  for (int i = 0; i < 34; ++i) records.push_back(record(fmt::format("k{}", i), "x"));
  ASSERT_TRUE(write(records).has_value());
  const auto evictor = PausePoints::arm("disk.evict");
  for (int i = 0; i < 33; ++i) ASSERT_TRUE(erase(records[static_cast<size_t>(i)].key));
  ASSERT_TRUE(evictor->wait_for_arrival());  // the log is far above its limit, so the bucket is evicted
  const auto log = PausePoints::arm("disk.tombstone");
  EXPECT_FALSE(tier_->erase(records[33].hash, generation_, Deadline::in_ms(20)));
  ASSERT_TRUE(log->wait_for_arrival());
  const auto compaction = PausePoints::arm("disk.compact");
  evictor->release();
  ASSERT_TRUE(compaction->wait_for_arrival());  // in the next pass, requested by the last erase
  ASSERT_EQ(tier_->buckets(), 0u);
  ASSERT_TRUE(write({record("gone", "old")}).has_value());
  EXPECT_FALSE(tier_->erase(hash64(std::string_view("gone")), tier_->index().latest_generation(), Deadline::in_ms(20)));
  log->release();
  EXPECT_TRUE(eventually([&] { return tier_->tombstones().pending() == 0; }));
  compaction->release();
  restart();
  EXPECT_EQ(read("gone"), std::nullopt);
}

TEST_F(DiskErase, CompactionKeepsTombstonesThatAreStillNeeded) {
  DiskTierConfig options = config();
  options.max_tombstones = 64;
  ASSERT_TRUE(start(options).has_value());
  ASSERT_TRUE(write({record("gone", "old"), record("kept", "v")}).has_value());
  ASSERT_TRUE(tier_->erase(hash64(std::string_view("gone")), generation_, Deadline::in_ms(10'000)));
  for (int i = 0; i < 100; ++i) {
    const std::string key = fmt::format("k{}", i);
    ASSERT_TRUE(write({record(key, "x")}).has_value());
    ASSERT_TRUE(erase(key));
  }
  restart();
  EXPECT_EQ(read("gone"), std::nullopt);
  EXPECT_EQ(read("k99"), std::nullopt);
}

// The lock belongs to the open file description, which a child inherits.
TEST_F(DiskTierTest, ForkedChildDoesNotKeepTheDirectoryLocked) {
  start();
  int ends[2] = {};
  ASSERT_EQ(::pipe(ends), 0);
  const pid_t child = ::fork();
  if (child == 0) {
    char byte = 0;
    ::close(ends[1]);
    ::_exit(::read(ends[0], &byte, 1) == 0 ? 0 : 1);  // runs until the parent closes the pipe
  }
  ::close(ends[0]);
  tier_->close(Deadline::in_ms(5'000));
  tier_.reset();
  const Result<void> again = start(config());
  EXPECT_TRUE(again) << again.error().message;
  ::close(ends[1]);
  int status = -1;
  EXPECT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
}

}  // namespace
}  // namespace ragfs
