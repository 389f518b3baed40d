// Tests that a failed SSD is fenced and unmounted from a real Mooncake master, while memory keeps serving.
#include <signal.h>

#include <algorithm>
#include <thread>

#include "tests/mooncake_fence/mooncake_fence_fixture.h"

namespace ragfs::engine_test {
namespace {

class MooncakeDiskFailure : public MooncakeFence {
 protected:
  // Injects the fault while `client` reads and writes, and prints the time to the fence and to the unmount.
  void expect_fence(CacheProvider& client, const std::function<void()>& inject_fault) {
    ASSERT_EQ(gauge("disk_fenced"), 0);
    std::jthread workload([&](const std::stop_token& stop) {
      while (!stop.stop_requested()) {
        hits(client, on_disk_);
        EXPECT_EQ(hits(client, in_memory_), in_memory_);
        EXPECT_EQ(put_all(client, keys("busy", 5), 100), "");
      }
    });
    const int64_t start_ns = Clock::system().monotonic_ns();
    inject_fault();
    ASSERT_TRUE(eventually([&] { return gauge("disk_fenced") == 1; }));
    const int64_t fenced_ms = ms_since(start_ns);
    ASSERT_TRUE(eventually([&] { return unmounted(); }));
    fmt::print("fenced after {} ms, unmount acknowledged after {} ms\n", fenced_ms, ms_since(start_ns));
    EXPECT_LT(fenced_ms, 5'000);
    workload = {};
    EXPECT_FALSE(advertised());
    EXPECT_EQ(hits(*peer_, in_memory_), in_memory_);
    EXPECT_EQ(put_all(*peer_, on_disk_, kLargeBytes, '2'), "");
    EXPECT_EQ(hits(*owner_, on_disk_, '2'), on_disk_);
    EXPECT_EQ(metric(*owner_, "host_starts_total"), 1);
    EXPECT_EQ(peer_->disks().at(0).state, State::serving) << "the peer blamed its own disk for the read errors";
    EXPECT_TRUE(owner_->drain_disk(disk_->directory(), 0, soon()));
    EXPECT_EQ(state(), State::fenced);
    EXPECT_TRUE(disk_->unmount());
  }
  // Fences the disk while the master has queued `count` objects of `client` for it.
  void fence_with_queued(CacheProvider& client, size_t count, size_t bytes) {
    ASSERT_EQ(put_all(client, keys("queued", count), bytes), "");
    ASSERT_TRUE(object_files().empty());
    ASSERT_TRUE(disk_->shut_down());
    ASSERT_TRUE(eventually([&] { return unmounted(); }));
  }
  // A full store refuses a large value until eviction has left a gap for it.
  bool put_when_there_is_room(const std::string& key) {
    return eventually([&] { return put_all(*owner_, {key}, kLargeBytes).empty(); });
  }
  static constexpr size_t kFillsSegment = 250;  // large objects; the allocator has room for 256
  static constexpr int kNeverS = 600;           // an offload interval that keeps all objects queued
};

TEST_F(MooncakeDiskFailure, FileSystemShutdownIsFenced) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects());
  expect_fence(*owner_, [&] { EXPECT_TRUE(disk_->shut_down()); });
}

// The owner sees no read error, because only the peer reads.
TEST_F(MooncakeDiskFailure, DeadDeviceIsFenced) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects({.can_die = true}));
  expect_fence(*peer_, [&] { disk_->kill_device(); });
}

// ext4 still answers stat() after a shutdown.
TEST_F(MooncakeDiskFailure, Ext4ShutdownIsFenced_FULL) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects({.file_system = "ext4"}));
  expect_fence(*peer_, [&] { EXPECT_TRUE(disk_->shut_down()); });
}

TEST_F(MooncakeDiskFailure, RemovedDirectoryIsFenced_FULL) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects());
  expect_fence(*peer_, [&] { std::filesystem::rename(disk_->directory(), disk_->directory() + ".moved"); });
}

TEST_F(MooncakeDiskFailure, HungDeviceIsFenced) {
  ASSERT_NO_FATAL_FAILURE(make_disk({.can_hang = true}));
  start_owner(1, /*timeout_ms=*/3'000);
  ASSERT_EQ(state(), State::serving);
  ASSERT_TRUE(disk_->hang());
  ASSERT_TRUE(eventually([&] { return unmounted(); }));
  EXPECT_EQ(state(), State::fenced);
  // The client 0.3.15 waits for the disk before it unmounts it, so only a restart of the host gets rid of the disk.
  EXPECT_TRUE(eventually([&] { return put_all(*owner_, {"key"}, 100).empty(); }));
  EXPECT_EQ(owner_->drain_disk(disk_->directory(), 0, Deadline::in_ms(200)).error().code, ErrorCode::timeout);
  owner_.reset();  // must not wait for the disk
  ASSERT_TRUE(disk_->resume());
  EXPECT_TRUE(eventually([&] { return disk_->unmount(); }));
}

TEST_F(MooncakeDiskFailure, BadFilesCauseNoFence_FULL) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects());
  const std::vector<std::filesystem::path> files = object_files("old");
  ASSERT_EQ(files.size(), on_disk_.size());
  for (size_t i = 0; i < 20; ++i) {
    std::filesystem::resize_file(files[i], 1);  // reads fail
    std::filesystem::remove(files[20 + i]);     // opens fail
  }
  Keys readable;
  for (const Deadline until = Deadline::in_ms(2'000); !until.expired();) readable = hits(*owner_, on_disk_);
  EXPECT_EQ(readable.size(), on_disk_.size() - 40);
  EXPECT_GE(metric(*owner_, "disk_read_errors_total"), 40);
  EXPECT_EQ(state(), State::serving);
  EXPECT_EQ(metric(*owner_, "disk_syncfs_total"), 0);
  EXPECT_EQ(put_all(*owner_, on_disk_, kLargeBytes, '2'), "");
  EXPECT_EQ(hits(*peer_, on_disk_, '2'), on_disk_);
}

TEST_F(MooncakeDiskFailure, FenceOutlastsUnmountTimeout_FULL) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects());
  cluster_.pause();
  ASSERT_TRUE(disk_->shut_down());
  ASSERT_TRUE(eventually([&] { return metric(*owner_, "disk_unmount_failures_total") >= 2; }));
  EXPECT_EQ(gauge("disk_unmount_pending"), 1);
  EXPECT_EQ(owner_->attach_disk(disk_->directory(), soon()).error().code, ErrorCode::would_block);
  cluster_.resume();
  ASSERT_TRUE(eventually([&] { return unmounted(); }));
  wait_ms(3'000);  // three heartbeats, each of which could mount the disk again
  EXPECT_FALSE(advertised());
  EXPECT_EQ(hits(*peer_, in_memory_), in_memory_);
}

// The file system is repaired, so a new host that mounted the disk would offload objects to it.
TEST_F(MooncakeDiskFailure, FenceOutlastsHostRestart) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner();
  ASSERT_TRUE(disk_->shut_down());
  ASSERT_TRUE(eventually([&] { return unmounted(); }));
  ASSERT_TRUE(owner_->drain_disk(disk_->directory(), 0, soon()));
  ASSERT_TRUE(disk_->unmount() && disk_->mount());
  signal_host(*owner_, SIGKILL);
  ASSERT_TRUE(wait_for_new_host(1));
  for (const std::string& key : keys("later", 20)) ASSERT_TRUE(put_when_there_is_room(key)) << key;
  wait_ms(3'000);  // three offload intervals
  EXPECT_TRUE(object_files().empty());
  EXPECT_EQ(state(), State::fenced);
}

TEST_F(MooncakeDiskFailure, HostIsRestartedIfUnmountIsNeverConfirmed_FULL) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner(1, /*timeout_ms=*/3'000);
  cluster_.pause();
  ASSERT_TRUE(disk_->shut_down());
  ASSERT_TRUE(eventually([&] { return unmounted(); }));
  cluster_.resume();
  EXPECT_TRUE(wait_for_new_host(1));
  EXPECT_EQ(state(), State::fenced);
}

TEST_F(MooncakeDiskFailure, KeysWrittenJustBeforeTheFenceStayWritable_FULL) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner(kNeverS);
  start_peer();
  ASSERT_NO_FATAL_FAILURE(fence_with_queued(*owner_, 1'200, 4'096));
  const auto overwrite_ms = [&](const Keys& all) {
    const int64_t start_ns = Clock::system().monotonic_ns();
    EXPECT_EQ(put_all(*owner_, {all.begin(), all.begin() + 600}, 4'096, '2'), "");
    EXPECT_EQ(put_all(*peer_, {all.begin() + 600, all.end()}, 4'096, '2'), "");
    return ms_since(start_ns);
  };
  const Keys queued = keys("queued", 1'200);
  const int64_t queued_ms = overwrite_ms(queued);
  EXPECT_EQ(hits(*peer_, queued, '2').size(), queued.size());

  // Keys that were never queued show the speed of this machine. A retry would add 20 ms to each put.
  const Keys control = keys("control", 1'200);
  EXPECT_EQ(put_all(*owner_, control, 4'096), "");
  const int64_t control_ms = overwrite_ms(control);
  fmt::print("1,200 keys overwritten in {} ms, and as many others in {} ms\n", queued_ms, control_ms);
  EXPECT_LT(queued_ms, 2 * control_ms + int64_t{1'200} * 10) << "each put waited for a retry";
  wait_ms(2'000);  // the read leases, which prevent eviction
  for (const std::string& key : keys("later", 2 * kLargePerSegment)) ASSERT_TRUE(put_when_there_is_room(key)) << key;
  EXPECT_EQ(metric(*owner_, "host_starts_total"), 1);
}

TEST_F(MooncakeDiskFailure, OwnQueuedObjectsDoNotBlockTheSegment_FULL) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner(kNeverS);
  ASSERT_NO_FATAL_FAILURE(fence_with_queued(*owner_, kFillsSegment, kLargeBytes));
  const Keys later = keys("later", 2 * kLargePerSegment);
  EXPECT_EQ(put_all(*owner_, later, kLargeBytes), "");
  EXPECT_GT(hits(*owner_, later).size(), kLargePerSegment / 2);
  EXPECT_EQ(metric(*owner_, "host_starts_total"), 1);
}

TEST_F(MooncakeDiskFailure, QueuedObjectsOfAnotherClientDoNotBlockTheSegment_FULL) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner(kNeverS);
  peer_ = connect(cluster_.config(/*segment_bytes=*/0));
  ASSERT_NO_FATAL_FAILURE(fence_with_queued(*peer_, kFillsSegment, kLargeBytes));
  ASSERT_TRUE(wait_for_new_host(1));
  const Keys later = keys("later", kLargePerSegment / 2);
  EXPECT_EQ(put_all(*peer_, later, kLargeBytes), "");
  EXPECT_EQ(hits(*peer_, later), later);
}

// A full cache is fragmented, because eviction follows the reads. That must not pass for a blocked segment.
TEST_F(MooncakeDiskFailure, FragmentedSegmentIsKept) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner(kNeverS);
  ASSERT_NO_FATAL_FAILURE(fence_with_queued(*owner_, 1, 100));
  const Keys hot = keys("hot", kFillsSegment / 2);
  for (const std::string& key : hot) {
    ASSERT_TRUE(put_when_there_is_room("cold:" + key));
    ASSERT_TRUE(put_when_there_is_room(key));
    hits(*owner_, {key});
  }
  // Twice as long as the probes that would lead to a restart.
  for (const Deadline until = Deadline::in_ms(6'000); !until.expired(); wait_ms(100)) {
    ASSERT_GT(hits(*owner_, hot).size(), hot.size() / 2);
  }
  EXPECT_EQ(metric(*owner_, "host_starts_total"), 1);
}

TEST_F(MooncakeDiskFailure, StartsOnADeadDisk) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  ASSERT_TRUE(disk_->shut_down());
  start_owner();
  EXPECT_EQ(gauge("disk_absent"), 1);
  EXPECT_EQ(put_all(*owner_, {"key"}, 100), "");
  EXPECT_TRUE(owner_->warnings(soon()).back().contains("is absent"));
  EXPECT_EQ(owner_->attach_disk(disk_->directory(), soon()).error().code, ErrorCode::unavailable);
  EXPECT_EQ(metric(*owner_, "host_starts_total"), 1);
  EXPECT_TRUE(disk_->unmount());
}

}  // namespace
}  // namespace ragfs::engine_test
