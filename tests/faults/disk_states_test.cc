// SecondTier on ext4, on devices that hang or drop writes, and on directories that are unusable at startup.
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

// Returns the errno of stat() on `directory`, or 0 on success.
int stat_errno(const std::string& directory) {
  struct stat unused{};
  return ::stat(directory.c_str(), &unused) == 0 ? 0 : errno;
}

class Ext4Faults : public DiskFaults {
 protected:
  // Injects a fault and puts objects until the directory is fenced. Returns the elapsed milliseconds, or -1 on timeout.
  double ms_until_fenced(const std::function<void()>& inject_fault) {
    inject_fault();
    const int64_t began_ns = Clock::system().monotonic_ns();
    std::atomic<bool> stop{false};
    std::jthread writer([&] {
      for (int i = 0; !stop.load(); ++i) put(fmt::format("later{}", i));
    });
    const bool fenced = wait_until([&] { return tier().fence().fenced(); });
    stop = true;
    writer.join();
    const FenceReason reason = tier().fence().reason();
    GTEST_LOG_(INFO) << fmt::format("fstat: {}; {} ms until fenced; reason: {}, {} with {}",
                                    errno_name(stat_errno(disk_->directory())), ms_since(began_ns), reason.reason,
                                    disk_op_name(reason.op), errno_name(reason.sys_errno));
    return fenced ? ms_since(began_ns) : -1;
  }
  void expect_memory_still_serves() {
    ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
    ASSERT_TRUE(put("fresh"));
    const auto found = memory_->get("fresh", hash64("fresh"));
    ASSERT_TRUE(found);
    EXPECT_EQ(found->view(), value_of("fresh"));
    EXPECT_EQ(hits("k"), 0);
  }
};

// fstat() still succeeds, so only the probe can detect the shutdown.
TEST_F(Ext4Faults, ShutdownIsDetectedByTheProbe_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4"});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  EXPECT_GE(ms_until_fenced([&] { ASSERT_TRUE(disk_->shut_down()); }), 0);
  EXPECT_EQ(stat_errno(disk_->directory()), 0);
  EXPECT_TRUE(tier().fence().reason().reason.starts_with("probe")) << tier().fence().reason().reason;
  expect_memory_still_serves();
}

TEST_F(Ext4Faults, DeadDeviceIsFencedByWritesAlone_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4", .can_die = true});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GE(ms_until_fenced([&] { disk_->kill_device(); }), 0);
  EXPECT_TRUE(is_write_kind(tier().fence().reason().op));
  expect_memory_still_serves();
}

TEST_F(Ext4Faults, ReadOnlyRemountFencesAtTheNextWrite_INTEGRATION) {
  NEEDS_DISK({.file_system = "ext4", .mount_options = "-o errors=remount-ro"});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  if (!disk_->trigger_ext4_error()) GTEST_SKIP() << "this kernel does not allow trigger_fs_error";
  EXPECT_GE(ms_until_fenced([] {}), 0);
  EXPECT_EQ(tier().fence().reason().sys_errno, EROFS);
  expect_memory_still_serves();
}

// The device stops responding. Reads return by their deadline, and the number of blocked threads is bounded.
TEST_F(DiskFaults, HungDeviceIsSuspendedUntilItResumes_INTEGRATION) {
  NEEDS_DISK({.can_hang = true});
  start(watchdog_config(), PosixFiles::system());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 600);
  const auto named = [](std::string_view prefix) {
    return std::ranges::count_if(std::filesystem::directory_iterator("/proc/self/task"), [&](const auto& task) {
      std::string name;
      return std::getline(std::ifstream(task.path() / "comm"), name) && name.starts_with(prefix);
    });
  };
  const auto threads = [&] { return named("") - named("ragfs-disk-read") - named("ragfs-reclaim"); };  // on demand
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
  EXPECT_LE(named("ragfs-disk-read"), DiskTierConfig().read_threads);
  EXPECT_LE(named("ragfs-reclaim"), 1);
  EXPECT_TRUE(wait_until_suspended());
  put_many("later", 300);
  ASSERT_TRUE(memory_->get("later299", hash64("later299")));
  ASSERT_TRUE(disk_->resume());
  EXPECT_TRUE(wait_until([&] { return tier().state() == DiskState::serving; }));
  EXPECT_TRUE(wait_until([&] { return hits("k") > 600; }));
  EXPECT_FALSE(tier().fence().fenced());
}

// The device acknowledges writes but drops them. All calls succeed, but no wrong data is served.
TEST_F(DiskFaults, DroppedWritesAreDetectedByTheProbe_INTEGRATION) {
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

// With each kind of unusable directory, the store starts, serves from memory and reports the reason.
TEST_F(DiskFaults, StartsWithEveryKindOfUnusableDirectory_INTEGRATION) {
  NEEDS_DISK({});
  const std::string good = disk_->directory();
  const auto expect_memory_only = [&](const std::string& directory, const std::string& reason) {
    SecondTierConfig options = config();
    options.disks[0].directory = directory;
    start(options);
    EXPECT_EQ(tier_->shards()[0]->disk(), nullptr) << reason;
    put_many("k", 300);
    const auto found = memory_->get("k299", hash64("k299"));
    EXPECT_TRUE(found && found->view() == value_of("k299"));
    EXPECT_EQ(hits("k", 300), 0);
    const auto warnings = tier_->warnings();
    EXPECT_EQ(warnings.size(), 1U) << reason;
    if (!warnings.empty()) {
      EXPECT_NE(warnings[0].find(reason), std::string::npos) << warnings[0];
    }
    EXPECT_TRUE(logged("action=disk_not_used"));
    stop();
  };
  expect_memory_only(good + "/missing", "opening the directory");
  std::ofstream(good + "/file") << "x";
  expect_memory_only(good + "/file", "opening the directory");
  expect_memory_only(good, "do not belong to RAGFS");
  std::filesystem::remove(good + "/file");
  {
    const auto owner = DiskTier::open({.directory = good, .capacity_bytes = 64 << 20, .bucket_bytes = 1 << 20}, {});
    ASSERT_TRUE(owner);
    expect_memory_only(good, "in use");
  }
  ASSERT_TRUE(disk_->unmount());
  ASSERT_TRUE(disk_->mount("-o ro"));
  expect_memory_only(good, "EROFS");
  ASSERT_TRUE(disk_->unmount());
  ASSERT_TRUE(disk_->mount());
  ASSERT_TRUE(disk_->shut_down());
  expect_memory_only(good, "EIO");
}

// A disk that hangs at startup is skipped. A later start uses it once it responds again.
TEST_F(DiskFaults, StartsWithAHungDisk_INTEGRATION) {
  NEEDS_DISK({});
  start(config());
  put_many("k");
  stop();
  ASSERT_TRUE(disk_->freeze());
  // The thread that hangs may outlive this test, and files_ with it.
  start(watchdog_config(), PosixFiles::system());
  EXPECT_EQ(tier_->shards()[0]->disk(), nullptr);
  ASSERT_EQ(tier_->warnings().size(), 1U);
  EXPECT_NE(tier_->warnings()[0].find("does not respond"), std::string::npos) << tier_->warnings()[0];
  ASSERT_TRUE(put("fresh"));
  EXPECT_TRUE(memory_->get("fresh", hash64("fresh")));
  stop();
  ASSERT_TRUE(disk_->thaw());
  ASSERT_TRUE(wait_until([&] {  // retries until the abandoned open has released the lock
    stop();
    start(config(), PosixFiles::system());
    return tier_->shards()[0]->disk() != nullptr;
  }));
  ASSERT_TRUE(tier().wait_recovered(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k"), 900);
}

// Memory hits do not slow down during or after a disk failure. Measured in alternation with a store on a healthy disk.
TEST_F(DiskFaults, MemoryLatencyIsUnaffectedByDiskFailure_INTEGRATION_SERIAL) {
  NEEDS_DISK({});
  start(config());
  SecondTierConfig healthy = config();
  healthy.disks[0].directory = disk_->mount_point() + "_well";
  std::filesystem::create_directory(healthy.disks[0].directory);
  const auto healthy_tier = SecondTier::open(healthy, {}).value();
  const auto healthy_memory =
      MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 256, .shards = 1, .sink = healthy_tier.get()})
          .value();
  healthy_tier->attach(*healthy_memory);
  const uint64_t hot = hash64("hot");
  // Returns {healthy store, failing store}.
  const auto p99_us = [&] {
    std::array<std::vector<int64_t>, 2> took_ns;
    for (int i = 0; i < 40'000; ++i) {
      const bool failing = i % 2 == 1;
      MemoryTier& memory = failing ? *memory_ : *healthy_memory;
      SecondTier& tier = failing ? *tier_ : *healthy_tier;
      if (i % 40 < 2) {  // keeps evictions going
        const std::string key = i < 2 ? "hot" : fmt::format("flow{}", i);
        const std::string value = value_of(key);
        const SecondTier::ChangeGuard change(tier, hash64(key), Deadline::in_ms(1'000));
        EXPECT_TRUE(memory.put({.key = key, .hash = hash64(key), .head = value}));
      }
      const int64_t start_ns = Clock::system().monotonic_ns();
      EXPECT_TRUE(memory.get("hot", hot));
      took_ns[failing ? 1 : 0].push_back(Clock::system().monotonic_ns() - start_ns);
    }
    std::array<double, 2> p99{};
    for (size_t side = 0; side < 2; ++side) {
      std::ranges::nth_element(took_ns[side], took_ns[side].begin() + 19'800);
      p99[side] = static_cast<double>(took_ns[side][19'800]) / 1e3;
    }
    return p99;
  };
  (void)p99_us();
  std::jthread inject_fault([&] { disk_->shut_down(); });
  const auto dying = p99_us();
  inject_fault.join();
  EXPECT_TRUE(wait_until([&] {
    put_many("more", 300);
    return tier().fence().fenced();
  }));
  const auto fenced = p99_us();
  GTEST_LOG_(INFO) << fmt::format(
      "memory hit p99 in us, healthy / failing disk: {:.2f} / {:.2f} during the failure, "
      "{:.2f} / {:.2f} once fenced",
      dying[0], dying[1], fenced[0], fenced[1]);
  EXPECT_LT(dying[1], 2 * dying[0] + 1);
  EXPECT_LT(fenced[1], 2 * fenced[0] + 1);
  healthy_tier->close(Deadline::in_ms(10'000));
  std::filesystem::remove_all(healthy.disks[0].directory);
}

}  // namespace
}  // namespace ragfs::faults
