// The disk tier on real file systems whose device fails, is frozen or has bad blocks
// (docs/internals/cache.md#the-fence, rule 6).
#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <set>
#include <thread>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/bucket_format.h"
#include "tests/faults/disk_faults_fixture.h"

namespace ragfs::faults {
namespace {

// After the fence, memory keeps serving, every key can be overwritten, and the file system can be unmounted.
TEST_F(DiskFaults, XfsShutdownFencesAtTheFirstFailingCall_INTEGRATION_SERIAL) {
  NEEDS_DISK({});
  start(config());
  put_many("k", 1'200);
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  EXPECT_GT(hits("k", 1'200), 800);
  ASSERT_TRUE(disk_->shut_down());
  const int64_t began_ns = Clock::system().monotonic_ns();
  std::jthread writer([&] { put_many("later"); });
  ASSERT_TRUE(wait_until([&] { return tier().fence().fenced(); }));
  writer.join();
  const double fenced_after_ms = static_cast<double>(tier().fence().stats().fenced_after_ns) / 1e6;
  EXPECT_LT(fenced_after_ms, 50);
  GTEST_LOG_(INFO) << fmt::format("fenced {:.1f} ms after the first failing call, {:.1f} ms after the first put, by {}",
                                  fenced_after_ms, ms_since(began_ns), disk_op_name(tier().fence().reason().op));
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue") && tier().objects() == 0; }));
  // The prober may fence the disk while a check is still running.
  ASSERT_TRUE(tier().fence().wait_idle(Deadline::in_ms(20'000)));
  files_.reset_calls();
  put_many("k", 1'200);
  EXPECT_EQ(hits("k", 1'200), 0);
  int in_memory = 0;
  for (int i = 0; i < 1'200; ++i) {
    const std::string key = fmt::format("k{}", i);
    const auto found = memory_->get(key, hash64(key));
    in_memory += found && found->view() == value_of(key) ? 1 : 0;
  }
  EXPECT_GT(in_memory, 200);
  EXPECT_EQ(files_.calls_except("close"), 0);
  EXPECT_TRUE(wait_until([&] { return files_.open_fds() == 0; }, 5'000)) << files_.open_fds();
  EXPECT_TRUE(disk_->unmount()) << "the file system can be unmounted while the process runs";
}

TEST_F(DiskFaults, ProviderReportsTheFenceAndServesFromMemory_INTEGRATION) {
  NEEDS_DISK({});
  const auto provider = EmbeddedProvider::create({.dram_bytes = 4 << 20, .disk = config()}).value();
  const auto fenced_gauge = [&] {
    const std::vector<ProviderMetric> metrics = provider->metrics();
    const auto found = std::ranges::find(metrics, "disk_fenced", &ProviderMetric::name);
    return found == metrics.end() ? -1 : found->value;
  };
  const CacheKey key("file:n:a:1");
  ASSERT_TRUE(wait_until([&] { return provider->disks().at(0).state == ProviderDisk::State::serving; }));
  EXPECT_EQ(fenced_gauge(), 0);
  ASSERT_TRUE(provider->put(key, {"", "before"}, {}, Deadline::in_ms(20'000)));
  ASSERT_TRUE(disk_->shut_down());
  provider->offload({&key, 1}, Deadline::in_ms(20'000));
  ASSERT_TRUE(wait_until([&] { return fenced_gauge() == 1; }));

  const auto stored_value = [&] { return provider->get(key, Deadline::in_ms(20'000)).value().value_or(Bytes()).str(); };
  EXPECT_EQ(stored_value(), "before");
  EXPECT_TRUE(provider->put(key, {"", "after"}, {}, Deadline::in_ms(20'000)));
  EXPECT_EQ(stored_value(), "after");
}

// A fence discards the objects that are queued or being written, so each key can be overwritten and evicted at once.
TEST_F(DiskFaults, FenceLeavesNoKeyPinned_INTEGRATION) {
  NEEDS_DISK({});
  constexpr int kKeys = 1'200;
  start(config());
  const int64_t began_ns = Clock::system().monotonic_ns();
  const int64_t interval_ns = is_full_run() ? 10'000'000 : 0;
  for (int i = 0; i < kKeys; ++i) {
    while (Clock::system().monotonic_ns() < began_ns + i * interval_ns) std::this_thread::yield();
    ASSERT_TRUE(put(fmt::format("k{}", i)));
  }
  ASSERT_TRUE(disk_->shut_down());
  int later = 0;
  ASSERT_TRUE(wait_until([&] { return put(fmt::format("later{}", later++)) && tier().fence().fenced(); }));
  ASSERT_TRUE(wait_until([&] { return logged("action=release_offload_queue"); }));
  const auto in_memory = [&](const std::string& key) { return memory_->contains(key, hash64(key)); };
  for (int i = 0; i < kKeys; ++i) {
    const std::string key = fmt::format("k{}", i);
    ASSERT_TRUE(put(key) && in_memory(key));
  }
  for (int i = 0; i < 1'000; ++i) {
    const std::string key = fmt::format("flood{}", i);
    // Without two hits, these objects would only evict each other.
    ASSERT_TRUE(put(key) && memory_->get(key, hash64(key)) && memory_->get(key, hash64(key)));
  }
  for (int i = 0; i < kKeys; ++i) EXPECT_FALSE(in_memory(fmt::format("k{}", i)));
  EXPECT_EQ(tier_->shards()[0]->queue().records(), 0U);
}

// The device fails while there are no reads.
TEST_F(DiskFaults, DeadDeviceIsFencedByWritesAlone_INTEGRATION_SERIAL) {
  NEEDS_DISK({.can_die = true});
  start(config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  const int64_t died_ns = Clock::system().monotonic_ns();
  disk_->kill_device();
  std::atomic<bool> stop{false};
  std::jthread writer([&] {
    for (int i = 0; !stop.load(); ++i) put(fmt::format("later{}", i));
  });
  EXPECT_TRUE(wait_until([&] { return tier().fence().fenced(); }));
  stop = true;
  writer.join();
  EXPECT_LT(ms_since(died_ns), 500);
  const FenceReason reason = tier().fence().reason();
  GTEST_LOG_(INFO) << fmt::format("fenced {:.1f} ms after the device died, by {} with {}", ms_since(died_ns),
                                  disk_op_name(reason.op), errno_name(reason.sys_errno));
  EXPECT_TRUE(is_write_kind(reason.op));
}

// Returns the hashes of a bucket's records that overlap an unreadable block.
std::set<uint64_t> unreadable_objects(std::filesystem::path data) {
  std::set<uint64_t> hashes;
  const int fd = ::open(data.c_str(), O_RDONLY | O_DIRECT | O_CLOEXEC);
  std::ifstream meta(data.replace_extension(".meta"), std::ios::binary);
  const std::string bytes{std::istreambuf_iterator<char>(meta), {}};
  const auto decoded = decode_meta(bytes);
  if (fd < 0 || !decoded) return hashes;
  AlignedBuffer block(kBlockBytes);
  for (const MetaEntry& entry : decoded->entries) {
    for (uint64_t at = entry.offset / kBlockBytes * kBlockBytes; at < entry.offset + entry.size; at += kBlockBytes) {
      if (::pread(fd, block.data(), kBlockBytes, static_cast<off_t>(at)) < 0) hashes.insert(entry.hash);
    }
  }
  ::close(fd);
  return hashes;
}

// Part of one data file is unreadable on a healthy file system. Exactly the affected objects miss, and the checks never
// call syncfs.
TEST_F(DiskFaults, BadBlocksCauseMissesButNoFence_INTEGRATION) {
  NEEDS_DISK({});
  SecondTierConfig options = config();
  options.flush_ms = 60'000;  // full buckets
  start(options);
  put_many("k");
  stop();  // writes all objects to disk
  std::filesystem::path bad_file;
  for (const auto& file : std::filesystem::directory_iterator(disk_->directory())) {
    if (file.path().extension() == ".data" && file.file_size() > 512 * 1024) bad_file = file.path();
  }
  ASSERT_FALSE(bad_file.empty());
  ASSERT_TRUE(disk_->remount_with_bad(disk_->extents_of(bad_file)));
  const std::set<uint64_t> bad = unreadable_objects(bad_file);
  EXPECT_GT(bad.size(), 50U);
  start(options);
  ASSERT_TRUE(tier().wait_recovered(Deadline::in_ms(20'000)));
  files_.reset_calls();
  const Deadline end = Deadline::in_ms(is_full_run() ? 150'000 : 1'000);
  int rounds = 0;
  for (; rounds < 3 || !end.expired(); ++rounds) {
    for (int i = 0; i < 1'000; ++i) {
      const std::string key = fmt::format("k{}", i);
      ASSERT_EQ(get_from_disk(key), bad.contains(hash64(key)) ? 0 : 1) << key;
    }
  }
  GTEST_LOG_(INFO) << fmt::format("{} objects of 1,000 missed, {} rounds, {} checks", bad.size(), rounds,
                                  tier().fence().stats().checks);
  EXPECT_GE(tier().count(DiskCounter::read_errors), bad.size() * 3);
  ASSERT_TRUE(tier().fence().wait_idle(Deadline::in_ms(20'000)));
  EXPECT_GT(tier().fence().stats().checks_passed, 0U);
  EXPECT_EQ(files_.calls("syncfs"), 0);
  EXPECT_FALSE(tier().fence().fenced());
}

// Each of these puts needs a tombstone, which cannot be written. The disk is not suspended within the test.
TEST_F(DiskFaults, OverwritesDoNotWaitForAFrozenFileSystem_INTEGRATION) {
  NEEDS_DISK({});
  start(config(), PosixFiles::system());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  ASSERT_TRUE(disk_->freeze());
  const Deadline deadline = Deadline::in_ms(2'000);
  put_many("k");
  EXPECT_FALSE(deadline.expired()) << "even 5 ms for each put would take longer";
  EXPECT_GT(tier().tombstones().pending(), 600U);
  ASSERT_TRUE(disk_->thaw());
  EXPECT_TRUE(wait_until([&] { return tier().tombstones().pending() == 0; }));
}

// Only the writer blocks on a frozen file system.
TEST_F(DiskFaults, FrozenFileSystemIsSuspendedUntilThawed_INTEGRATION) {
  NEEDS_DISK({});
  start(watchdog_config());
  put_many("k");
  ASSERT_TRUE(tier_->flush(Deadline::in_ms(20'000)));
  ASSERT_TRUE(disk_->freeze());
  put_many("later", 600);
  EXPECT_TRUE(wait_until_suspended());
  const Deadline deadline = Deadline::in_ms(2'000);
  EXPECT_EQ(hits("k", 700), 0);
  EXPECT_FALSE(deadline.expired()) << "a reader waited for the disk";
  ASSERT_TRUE(disk_->thaw());
  EXPECT_TRUE(wait_until([&] { return tier().state() == DiskState::serving; }));
  EXPECT_GT(hits("k"), 600);
  EXPECT_FALSE(tier().fence().fenced());
}

}  // namespace
}  // namespace ragfs::faults
