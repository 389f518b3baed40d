// The second tier on file systems other than XFS, on a device that hangs, and on directories that are bad from the
// start.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <thread>

#include "tests/faults/disk_faults_fixture.h"

namespace ragfs::faults {
namespace {

// The errno of fstat() on a descriptor of `directory`, 0 = none.
int fstat_says(const std::string& directory) {
  struct stat unused{};
  return ::stat(directory.c_str(), &unused) == 0 ? 0 : errno;
}

class Ext4Faults : public DiskFaults {
 protected:
  // Puts until the directory is fenced; the milliseconds that took, -1 when it was not.
  double ms_until_fenced(const std::function<void()>& harm) {
    harm();
    const int64_t began_ns = Clock::system().monotonic_ns();
    std::atomic<bool> stop{false};
    std::jthread writer([&] {
      for (int i = 0; !stop.load(); ++i) put(fmt::format("later{}", i));
    });
    const bool fenced = wait_until([&] { return tier().fence().fenced(); });
    stop = true;
    writer.join();
    const FenceReason why = tier().fence().reason();
    GTEST_LOG_(INFO) << fmt::format("fstat: {}; {} ms until fenced; reason: {}, {} with {}",
                                    errno_name(fstat_says(disk_->directory())), ms_since(began_ns), why.reason,
                                    disk_op_name(why.op), errno_name(why.sys_errno));
    return fenced ? ms_since(began_ns) : -1;
  }
  void memory_serves_on() {
    ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
    ASSERT_TRUE(put("fresh"));
    const auto found = memory_->get("fresh", hash64("fresh"));
    ASSERT_TRUE(found);
    EXPECT_EQ(found->view(), value_of("fresh"));
    EXPECT_EQ(hits("k"), 0);
  }
};

// fstat() finds nothing wrong with it: it is the probe that finds it out.
TEST_F(Ext4Faults, AShutDownFileSystemIsFencedByTheProbe) {
  NEEDS_DISK({.file_system = "ext4"});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  EXPECT_GE(ms_until_fenced([&] { ASSERT_TRUE(disk_->shut_down()); }), 0);
  EXPECT_EQ(fstat_says(disk_->directory()), 0);
  EXPECT_TRUE(tier().fence().reason().reason.starts_with("probe")) << tier().fence().reason().reason;
  memory_serves_on();
}

TEST_F(Ext4Faults, ADeadDeviceIsFencedByTheWritePathAlone) {
  NEEDS_DISK({.file_system = "ext4", .can_die = true});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GE(ms_until_fenced([&] { disk_->kill_device(); }), 0);
  EXPECT_TRUE(is_write_kind(tier().fence().reason().op));
  memory_serves_on();
}

TEST_F(Ext4Faults, AFileSystemThatTurnsReadOnlyIsFencedAtTheNextWrite) {
  NEEDS_DISK({.file_system = "ext4", .mount_options = "-o errors=remount-ro"});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  if (!disk_->note_ext4_error()) GTEST_SKIP() << "this kernel lets nobody note an error";
  EXPECT_GE(ms_until_fenced([] {}), 0);
  EXPECT_EQ(tier().fence().reason().sys_errno, EROFS);
  memory_serves_on();
}

// The device answers nothing for a while: nobody waits for it, a bounded number of threads is stuck in it.
TEST_F(DiskFaults, ADeviceThatHangsIsSuspendedUntilItGoesOn) {
  NEEDS_DISK({.can_hang = true});
  start(watchdog_config(), PosixFiles::system());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  const auto threads = [] {
    const std::filesystem::directory_iterator tasks("/proc/self/task");
    return std::distance(begin(tasks), end(tasks));
  };
  const auto threads_before = threads();
  ASSERT_TRUE(disk_->hang());
  std::atomic<int64_t> longest_ns{0};
  {
    std::vector<std::jthread> readers;
    for (int t = 0; t < 40; ++t) {
      readers.emplace_back([&, t] {
        for (int i = t; i < 1'000; i += 40) {
          const int64_t start_ns = Clock::system().monotonic_ns();
          (void)get_from_disk(fmt::format("k{}", i), 100);
          const int64_t took_ns = Clock::system().monotonic_ns() - start_ns;
          if (took_ns > longest_ns.load()) longest_ns = took_ns;
          pass_hang_timeout();
        }
      });
    }
  }
  EXPECT_LT(longest_ns.load(), int64_t{5'000} * 1'000'000) << "the deadline was 100 ms";
  EXPECT_LE(threads(), threads_before + 1) << "readers leave no thread behind; the writer may have one";
  EXPECT_TRUE(wait_until_suspended());
  put_many("later", 300);
  ASSERT_TRUE(memory_->get("later299", hash64("later299")));
  ASSERT_TRUE(disk_->go_on());
  EXPECT_TRUE(wait_until([&] { return tier().state() == DiskState::serving; }));
  EXPECT_TRUE(wait_until([&] { return hits("k", 600) > 400; }));
  EXPECT_FALSE(tier().fence().fenced());
}

// The device acknowledges writes and keeps none: every call succeeds, no wrong bytes are served, the probe finds it
// out.
TEST_F(DiskFaults, ADeviceThatDropsWritesIsFoundOutByTheProbe) {
  NEEDS_DISK({.can_drop = true});
  start(config(), PosixFiles::system());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  disk_->drop_writes();
  put_many("later");
  tier_->flush(Deadline::in_ms(20'000));
  EXPECT_TRUE(wait_until(
      [&] {
        (void)hits("later", 700);
        return tier().fence().fenced();
      },
      120'000));
  EXPECT_TRUE(tier().fence().reason().reason.starts_with("probe")) << tier().fence().reason().reason;
  ASSERT_TRUE(put("fresh"));
  EXPECT_TRUE(memory_->get("fresh", hash64("fresh")));
}

// Each kind of directory that cannot be used: the process starts, serves from memory, and says why.
TEST_F(DiskFaults, AProcessStartsOnEveryKindOfBadDirectory) {
  NEEDS_DISK({});
  const std::string good = disk_->directory();
  const auto serves_without = [&](const std::string& directory, const std::string& why) {
    SecondTierConfig with = config();
    with.disks[0].directory = directory;
    start(with);
    EXPECT_EQ(tier_->lanes()[0]->disk(), nullptr) << why;
    put_many("k", 300);
    const auto found = memory_->get("k299", hash64("k299"));
    EXPECT_TRUE(found && found->view() == value_of("k299"));
    EXPECT_EQ(get_from_disk("k0"), 0);
    const auto warnings = tier_->warnings();
    EXPECT_EQ(warnings.size(), 1U) << why;
    if (!warnings.empty()) {
      EXPECT_NE(warnings[0].find(why), std::string::npos) << warnings[0];
    }
    EXPECT_TRUE(logged("action=disk_not_used"));
    EXPECT_EQ(tier_->incarnation(), "");
    stop();
  };
  serves_without(good + "/missing", "opening the directory");
  std::ofstream(good + "/file") << "x";
  serves_without(good + "/file", "opening the directory");
  serves_without(good, "not RAGFS's");
  std::filesystem::remove(good + "/file");
  {
    const auto owner = DiskTier::open({.directory = good, .capacity_bytes = 64 << 20, .bucket_bytes = 1 << 20}, {});
    ASSERT_TRUE(owner);
    serves_without(good, "in use");
  }
  ASSERT_TRUE(disk_->unmount());
  ASSERT_TRUE(disk_->mount("-o ro"));
  serves_without(good, "EROFS");
  ASSERT_TRUE(disk_->unmount());
  ASSERT_TRUE(disk_->mount());
  ASSERT_TRUE(disk_->shut_down());
  serves_without(good, "EIO");
}

// A disk that does not answer when the process starts holds nobody up; once it does, another start takes it.
TEST_F(DiskFaults, AProcessStartsOnADiskThatHangs) {
  NEEDS_DISK({});
  start(config());
  put_many("k");
  stop();
  ASSERT_TRUE(disk_->freeze());
  // The thread that hangs may outlive this test, and files_ with it.
  start(watchdog_config(), PosixFiles::system());
  EXPECT_EQ(tier_->lanes()[0]->disk(), nullptr);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("do not come back"), std::string::npos) << tier_->warnings()[0];
  ASSERT_TRUE(put("fresh"));
  EXPECT_TRUE(memory_->get("fresh", hash64("fresh")));
  stop();
  ASSERT_TRUE(disk_->thaw());
  ASSERT_TRUE(wait_until([&] {  // that it is closed by who opened it in vain
    stop();
    start(config(), PosixFiles::system());
    return tier_->lanes()[0]->disk() != nullptr;
  }));
  ASSERT_TRUE(tier().wait_recovered(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 900);
}

// E1: what memory answers does not get slower while the disk dies, and after: measured beside a store whose disk is
// well, in turn with it.
TEST_F(DiskFaults, MemoryKeepsItsPaceWhileTheDiskDies) {
  NEEDS_DISK({});
  start(config());
  SecondTierConfig well = config();
  well.disks[0].directory = disk_->mount_point() + "_well";
  std::filesystem::create_directory(well.disks[0].directory);
  const auto well_tier = SecondTier::open(well, {}).value();
  const auto well_memory =
      MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 256, .shards = 1, .sink = well_tier.get()}).value();
  well_tier->attach(*well_memory);
  const uint64_t hot = hash64("hot");
  // {of the store whose disk is well, of the one whose disk dies}
  const auto p99_us = [&] {
    std::array<std::vector<int64_t>, 2> took_ns;
    for (int i = 0; i < 40'000; ++i) {
      const bool ours = i % 2 == 1;
      MemoryTier& memory = ours ? *memory_ : *well_memory;
      SecondTier& tier = ours ? *tier_ : *well_tier;
      if (i % 40 < 2) {  // a flow of evictions
        const std::string key = i < 2 ? "hot" : fmt::format("flow{}", i);
        const std::string value = value_of(key);
        const SecondTier::Change change(tier, hash64(key), Deadline::in_ms(1'000));
        EXPECT_TRUE(memory.put({.key = key, .hash = hash64(key), .head = value}));
      }
      const int64_t start_ns = Clock::system().monotonic_ns();
      EXPECT_TRUE(memory.get("hot", hot));
      took_ns[ours ? 1 : 0].push_back(Clock::system().monotonic_ns() - start_ns);
    }
    std::array<double, 2> p99{};
    for (size_t side = 0; side < 2; ++side) {
      std::ranges::nth_element(took_ns[side], took_ns[side].begin() + 19'800);
      p99[side] = static_cast<double>(took_ns[side][19'800]) / 1e3;
    }
    return p99;
  };
  (void)p99_us();
  std::jthread harm([&] { disk_->shut_down(); });
  const auto dying = p99_us();
  harm.join();
  EXPECT_TRUE(wait_until([&] {
    put_many("more", 300);
    return tier().fence().fenced();
  }));
  const auto fenced = p99_us();
  GTEST_LOG_(INFO) << fmt::format(
      "p99 of a hit in memory, us, disk well / not: {:.2f} / {:.2f} while it dies, "
      "{:.2f} / {:.2f} once fenced",
      dying[0], dying[1], fenced[0], fenced[1]);
  EXPECT_LT(dying[1], 2 * dying[0] + 1);
  EXPECT_LT(fenced[1], 2 * fenced[0] + 1);
  well_tier->close(Deadline::in_ms(10'000));
  std::filesystem::remove_all(well.disks[0].directory);
}

}  // namespace
}  // namespace ragfs::faults
