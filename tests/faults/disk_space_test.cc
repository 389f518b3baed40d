// SecondTier on a file system that is full, slow or shared. None of these conditions may cause a fence.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sys/statvfs.h>

#include <filesystem>

#include "tests/faults/disk_faults_fixture.h"

namespace ragfs::faults {
namespace {

using CaseB05 = DiskFaults;
using CaseD02 = DiskFaults;
using CaseD40 = DiskFaults;
using CaseD41 = DiskFaults;
using CaseE19 = DiskFaults;

// Another program fills the file system. Buckets are evicted and writes are dropped, but no wrong data is served.
TEST_F(CaseE19, FullFileSystemDoesNotFence_INTEGRATION) {
  NEEDS_DISK({.file_system = "tmpfs", .size_bytes = 24 << 20});
  SecondTierConfig options = config();
  options.disks[0].min_free_bytes = 0;
  start(options);
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  shell(fmt::format("dd if=/dev/zero of={}/others bs=1M", disk_->mount_point()));
  put_many("later", 3'000);
  tier_->flush(Deadline::in_ms(20'000));
  EXPECT_GT(tier().count(DiskCounter::buckets_evicted) + tier().count(DiskCounter::writes_without_space), 0U);
  (void)hits("k");  // verifies the data of every hit
  (void)hits("later", 3'000);
  EXPECT_FALSE(tier().fence().fenced());
  std::filesystem::remove(disk_->mount_point() + "/others");
  EXPECT_TRUE(wait_until([&] {
    put_many("after", 600);
    tier_->flush(Deadline::in_ms(20'000));
    return hits("after", 600) > 200;
  }));
  EXPECT_FALSE(tier().fence().fenced());
}

// Each directory's capacity exceeds the disk, so eviction must follow the actual free space.
TEST_F(CaseB05, TwoDirectoriesOnOneDiskShareTheFreeSpace_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4", .size_bytes = 64 << 20});
  SecondTierConfig options = config();
  options.disks[0].min_free_bytes = 8 << 20;
  options.disks.push_back(options.disks[0]);
  options.disks[1].directory = disk_->mount_point() + "/second";
  std::filesystem::create_directory(options.disks[1].directory);
  start(options);
  const uint64_t min_available = options.disks[0].min_free_bytes - (4 << 20);  // allows for writes in progress
  for (int round = 0; round < 6; ++round) {
    put_many(fmt::format("r{}k", round), 3'000);  // 12 MB
    ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
    EXPECT_GT(std::filesystem::space(disk_->mount_point()).available, min_available) << round;
  }
  for (const auto& shard : tier_->shards()) {
    EXPECT_GT(shard->disk()->count(DiskCounter::buckets_evicted), 0U);
    EXPECT_EQ(shard->disk()->count(DiskCounter::write_failures), 0U) << "no write hit a full disk";
    EXPECT_FALSE(shard->disk()->fence().fenced());
  }
  EXPECT_GT(hits("r5k", 2'700), 1'500);
}

// Blocks reserved for root do not count as free, even when the process runs as root.
TEST_F(CaseD41, ReservedBlocksAreNotUsed_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4", .mkfs_options = "-m 30", .size_bytes = 64 << 20});
  SecondTierConfig options = config();
  options.disks[0].capacity_bytes = uint64_t{1} << 30;
  start(options);
  put_many("k", 15'000);  // 60 MB
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  struct statvfs now{};
  ASSERT_EQ(::statvfs(disk_->mount_point().c_str(), &now), 0);
  EXPECT_GT(now.f_bavail, 0U);
  EXPECT_GT((now.f_bfree - now.f_bavail) * now.f_frsize, 15U << 20) << "the reserved blocks are still free";
  EXPECT_GT(tier().count(DiskCounter::buckets_evicted), 0U);
}

// A real EDQUOT is handled like a full disk, although the file system reports free space.
TEST_F(CaseD40, ExceededQuotaDoesNotFence_INTEGRATION) {
  NEEDS_DISK({.file_system = "btrfs"});
  const std::string limited = disk_->mount_point() + "/limited";
  std::string output;
  ASSERT_EQ(shell(fmt::format("btrfs quota enable {0} && btrfs subvolume create {1} && btrfs qgroup limit 16M {1}",
                              disk_->mount_point(), limited),
                  &output),
            0)
      << output;
  SecondTierConfig options = config();
  options.disks[0].directory = limited;
  start(options);
  EXPECT_TRUE(wait_until([&] {
    put_many("k", 5'000);  // 20 MB
    (void)tier_->flush(Deadline::in_ms(20'000));
    return tier().count(DiskCounter::write_failures) > 0;
  }));
  EXPECT_TRUE(logged("quota exceeded")) << "the log names the cause";
  (void)hits("k", 5'000);  // verifies the data of every hit
  EXPECT_TRUE(wait_until([&] {
    put_many("later");
    (void)tier_->flush(Deadline::in_ms(20'000));
    return hits("later") > 500;
  })) << "older buckets are evicted";
  EXPECT_EQ(tier().fence().stats().checks, 0U);
  EXPECT_FALSE(tier().fence().fenced());
}

// Memory evicts much faster than the disk can write. The disk stays in service and serves its objects.
TEST_F(CaseD02, SlowDiskDropsObjectsButIsNotFenced_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4", .size_bytes = 128 << 20, .write_delay_ms = 5});
  SecondTierConfig options = config();
  options.disks[0].capacity_bytes = 96 << 20;
  options.disks[0].hang_timeout_ms = 5'000;
  options.queue_bytes = 2 << 20;
  start(options);
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(60'000)));
  const int before = hits("k");
  EXPECT_GT(before, 300);
  const Deadline end = Deadline::in_ms(is_full_run() ? 120'000 : 2'000);
  for (int round = 0; !end.expired(); ++round) put_many(fmt::format("later{}k", round % 10));
  EXPECT_GT(tier_->shards()[0]->count(OffloadCounter::shed), 1'000U);
  EXPECT_EQ(tier().state(), DiskState::serving);
  EXPECT_EQ(tier().fence().stats().checks, 0U);
  if (!is_full_run()) {
    EXPECT_GE(hits("k"), before);
  }
}

}  // namespace
}  // namespace ragfs::faults
