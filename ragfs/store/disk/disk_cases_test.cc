// DiskTier: failures reported for other disk caches, and I/O errors at unusual times.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <iterator>
#include <map>
#include <thread>

#include "tests/support/disk_tier_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;
namespace fs = std::filesystem;

class DiskCases : public DiskTierTest {
 protected:
  static std::string value_of(const std::string& key) { return key + std::string(3'000, 'v'); }
  // Records of equal size for one bucket.
  std::vector<DiskRecord> objects(std::string_view name, int count = 20) {
    std::vector<DiskRecord> records;
    for (int i = 10; i < 10 + count; ++i) {
      const std::string key = fmt::format("{}{}", name, i);
      records.push_back(record(key, value_of(key)));
    }
    return records;
  }
  // Returns how many of the records can be read. Wrong data fails the test.
  int hits(const std::vector<DiskRecord>& records) {
    int found = 0;
    for (const DiskRecord& record : records) {
      const auto value = read(record.key);
      EXPECT_TRUE(!value || *value == value_of(record.key)) << record.key;
      found += value ? 1 : 0;
    }
    return found;
  }
  std::vector<fs::path> files(std::string_view suffix) const {
    std::vector<fs::path> found;
    for (const auto& entry : fs::directory_iterator(directory_)) {
      if (entry.path().string().ends_with(suffix)) found.push_back(entry.path());
    }
    std::ranges::sort(found);
    return found;
  }
  void stop() {
    tier_->close(Deadline::in_ms(5'000));
    tier_.reset();
  }
  // Leaves the directory in the state that kill -9 would.
  void crash() {
    const std::string backup = directory_ + "_crash";
    fs::copy(directory_, backup);
    tier_.reset();
    fs::remove_all(directory_);
    fs::rename(backup, directory_);
  }
  bool wait_until(const std::function<bool()>& condition) {
    const Deadline deadline = Deadline::in_ms(20'000);
    while (!condition()) {
      if (deadline.expired()) return false;
      std::this_thread::yield();
    }
    return true;
  }
};

using CaseB10 = DiskCases;
using CaseD04 = DiskCases;
using CaseD22 = DiskCases;
using CaseD40 = DiskCases;
using CaseE01 = DiskCases;
using CaseE02 = DiskCases;
using CaseE13E20 = DiskCases;
using CaseE23 = DiskCases;

TEST_F(CaseB10, PurgingEverythingLeavesNoFilesOrObjects) {
  start();
  const auto all = objects("k");
  ASSERT_TRUE(write(all));
  ASSERT_EQ(hits(all), 20);
  const std::vector<std::string> everything = {""};
  EXPECT_EQ(tier_->purge(everything, Deadline::in_ms(20'000)).value(), 20U);
  EXPECT_TRUE(files(".data").empty());
  EXPECT_TRUE(files(".meta").empty());
  crash();
  start();
  EXPECT_EQ(hits(all), 0);
  EXPECT_EQ(tier_->objects(), 0U);
}

// There is no error-rate threshold: a healthy file system is not fenced, however many reads fail.
TEST_F(CaseD04, RepeatedReadErrorsDoNotFence) {
  start();
  const auto all = objects("k");
  ASSERT_TRUE(write(all));
  files_.add(Fault("pread", EIO).after(1));
  EXPECT_EQ(hits({all[0], all[1], all[2]}), 2);
  for (int flap = 0; flap < 5; ++flap) {
    files_.add(Fault("pread", EIO).on(".data").times(-1));
    EXPECT_EQ(hits(all), 0) << flap;
    files_.clear();
    EXPECT_EQ(hits(all), 20) << flap;
  }
  ASSERT_TRUE(tier_->fence().wait_idle(Deadline::in_ms(20'000)));
  EXPECT_FALSE(tier_->fence().fenced());
}

// The directory is suspended each time calls hang, and resumes when they return.
TEST_F(CaseD04, ManyHungCallsSuspendTheDirectoryTemporarily) {
  DiskTierConfig options = config();
  options.read_threads = 100;
  options.hang_timeout_ms = 1;
  options.clock = &clock_;
  ASSERT_TRUE(start(options).has_value());
  const auto all = objects("k");
  ASSERT_TRUE(write(all));
  for (int flap = 0; flap < 3; ++flap) {
    const auto hung = PausePoints::arm("hung_disk", 100);
    files_.add(Fault("pread").times(100).run([] { PausePoints::reach("hung_disk"); }));
    {
      std::vector<std::jthread> readers;
      for (int t = 0; t < 100; ++t) {
        readers.emplace_back(
            [&] { EXPECT_FALSE(tier_->read(all[0].key, all[0].hash, Deadline::in_ms(30)).has_value()); });
      }
    }
    ASSERT_TRUE(hung->wait_for_arrival());
    clock_.advance_ms(2);
    ASSERT_TRUE(tier_->check_for_hangs());
    EXPECT_EQ(hits(all), 0);
    hung->release();
    ASSERT_TRUE(wait_until([&] { return !tier_->check_for_hangs(); }));
    files_.clear();
    EXPECT_EQ(hits(all), 20) << flap;
  }
  EXPECT_FALSE(tier_->fence().fenced());
}

TEST_F(CaseD22, MismatchedDataAndMetaFilesCauseMisses) {
  const auto swapped = [](const fs::path& a, const fs::path& b) {
    const fs::path backup = a.string() + ".aside";
    fs::rename(a, backup);
    fs::rename(b, a);
    fs::rename(backup, b);
  };
  const auto sparse = [](const fs::path& path) {
    const auto bytes = fs::file_size(path);
    fs::resize_file(path, 0);
    fs::resize_file(path, bytes);
  };
  const std::map<std::string, std::function<void()>> faults = {
      {"data removed", [&] { fs::remove(files(".data")[0]); }},
      {"meta removed", [&] { fs::remove(files(".meta")[0]); }},
      {"data of two buckets swapped", [&] { swapped(files(".data")[0], files(".data")[1]); }},
      {"metas of two buckets swapped", [&] { swapped(files(".meta")[0], files(".meta")[1]); }},
      {"data all zeros", [&] { sparse(files(".data")[0]); }},
      {"data truncated", [&] { fs::resize_file(files(".data")[0], kBlockBytes); }}};
  for (const bool running : {true, false}) {
    for (const auto& [fault_name, inject_fault] : faults) {
      start();
      const auto first = objects("a"), second = objects("b");
      ASSERT_TRUE(write(first));
      ASSERT_TRUE(write(second));
      ASSERT_EQ(files(".data").size(), 2U);
      ASSERT_EQ(fs::file_size(files(".data")[0]), fs::file_size(files(".data")[1]));
      if (!running) stop();
      inject_fault();
      if (!running) start();
      (void)hits(first);  // checks each byte
      (void)hits(second);
      EXPECT_FALSE(tier_->fence().fenced()) << fault_name;
      if (!running) {
        EXPECT_EQ(hits(first), 0) << fault_name;
      }
      ASSERT_TRUE(write(objects("c"))) << fault_name;
      stop();
      fs::remove_all(directory_);
      fs::create_directory(directory_);
    }
  }
}

// The disk fills up at each system call of a bucket write. No part of that bucket is served, even after a crash.
TEST_F(CaseD40, FullDiskAtAnyWriteStepLeavesNoPartialBucket) {
  for (const int error : {ENOSPC, EDQUOT}) {
    start();
    const auto before = objects("before");
    ASSERT_TRUE(write(before));
    std::vector<DiskRecord> rejected;
    for (const char* call : {"openat", "pwrite", "fdatasync", "fsync", "renameat2"}) {
      for (const int passing : {0, 1, 2}) {
        files_.add(Fault(call, error).after(passing));
        const auto records = objects(fmt::format("{}{}", call, passing), 3);
        const auto written = write(records);
        files_.clear();
        EXPECT_TRUE(written || written.error().code == ErrorCode::full) << call;
        EXPECT_EQ(hits(records), written ? 3 : 0) << call << passing;
        if (!written) rejected.insert(rejected.end(), records.begin(), records.end());
      }
    }
    EXPECT_GE(rejected.size(), 15U);
    EXPECT_FALSE(tier_->fence().fenced());
    crash();
    start();
    EXPECT_EQ(hits(rejected), 0);
    // EDQUOT lowers the capacity, so older buckets may have been evicted.
    EXPECT_TRUE(hits(before) == 20 || error == EDQUOT);
    stop();
    fs::remove_all(directory_);
    fs::create_directory(directory_);
  }
}

// Data that was being read when the directory was fenced is discarded, even if it is intact.
TEST_F(CaseE01, ReadsInFlightDuringAFenceAreMisses) {
  DiskTierConfig options = config();
  options.read_threads = 100;
  options.direct_io = false;
  options.clock = &clock_;  // so that threads that start late do not find the disk stalled
  ASSERT_TRUE(start(options).has_value());
  const auto all = objects("k", 100);
  ASSERT_TRUE(write(all));
  std::atomic<int> in_flight{0}, found{0};
  const auto stopped = PausePoints::arm("in_flight", 100);
  files_.add(Fault("pread").times(100).run([&] {
    ++in_flight;
    PausePoints::reach("in_flight");
  }));
  {
    std::vector<std::jthread> readers;
    for (const DiskRecord& record : all) {
      readers.emplace_back([&] { found += read(record.key).has_value() ? 1 : 0; });
    }
    ASSERT_TRUE(wait_until([&] { return in_flight.load() == 100; }));
    tier_->fence().report(DiskOp::write, EROFS, "x.data");
    tier_->release();
    stopped->release();
  }
  EXPECT_EQ(found, 0);
  EXPECT_EQ(tier_->count(DiskCounter::reads_skipped), 100U);
  EXPECT_TRUE(wait_until([&] {
    tier_->release();
    return files_.open_fds() == 0;
  })) << "descriptors are closed after the last call returns";
}

// A fence is not persisted. The next run starts with a probe, as after any unclean shutdown.
TEST_F(CaseE02, FailedDiskIsReusedOnlyAfterPassingAProbe) {
  DiskTierConfig options = config();
  options.direct_io = false;
  ASSERT_TRUE(start(options).has_value());
  const auto all = objects("k");
  ASSERT_TRUE(write(all));
  tier_->fence().fence("operator", DiskOp::write, EIO);
  stop();
  files_.add(Fault("pwrite").on("PROBE").drop().times(-1));
  const auto rejected = start(options);
  ASSERT_FALSE(rejected);
  EXPECT_NE(rejected.error().text().find("failed a write and read-back test"), std::string::npos)
      << rejected.error().text();
  files_.clear();
  files_.add(Fault("fdatasync", EIO).on("PROBE").times(-1));
  EXPECT_FALSE(start(options));
  files_.clear();
  ASSERT_TRUE(start(options)) << "the disk works again";
  EXPECT_EQ(hits(all), 20);
  stop();
  files_.add(Fault("pwrite", EIO).on("PROBE").times(-1));
  EXPECT_TRUE(start(options)) << "no probe after a clean shutdown";
}

// There is no space for the owner record or the tombstone log, so the oldest buckets are deleted.
TEST_F(CaseE13E20, StartOnAFullDiskDeletesOnlyTheOldestBuckets) {
  for (const char* file : {"OWNER.tmp", "TOMBSTONES.tmp"}) {
    start();
    const auto first = objects("a"), second = objects("b"), third = objects("c");
    for (const auto& bucket : {first, second, third}) ASSERT_TRUE(write(bucket));
    stop();
    files_.add(Fault("pwrite", ENOSPC).on(file).times(2));
    start();
    ASSERT_NE(tier_, nullptr) << file;
    EXPECT_EQ(hits(first), 0) << file;
    EXPECT_EQ(hits(second), 0) << file;
    EXPECT_EQ(hits(third), 20) << file;
    stop();
    start();
    EXPECT_EQ(hits(third), 20) << file;
    stop();
    fs::remove_all(directory_);
    fs::create_directory(directory_);
  }
  files_.add(Fault("pwrite", ENOSPC).on("OWNER.tmp").times(-1));
  const auto rejected = start(config());
  ASSERT_FALSE(rejected) << "an empty directory has nothing to delete";
  EXPECT_EQ(rejected.error().code, ErrorCode::full);
}

// The failures also evict few buckets, because lowering the capacity is rate limited.
TEST_F(CaseE23, ManyFailedWritesLeakNoFiles) {
  DiskTierConfig options = config();
  options.clock = &clock_;
  ASSERT_TRUE(start(options).has_value());
  for (int i = 0; i < 9; ++i) ASSERT_TRUE(write(objects(fmt::format("older{}", i))));
  const auto kept = objects("kept");
  ASSERT_TRUE(write(kept));
  const auto count = [&] { return std::distance(fs::directory_iterator(directory_), fs::directory_iterator()); };
  const auto before = count();
  const size_t descriptors = files_.open_fds();
  files_.add(Fault("fdatasync", EDQUOT).times(-1));
  for (int i = 0; i < 1'000; ++i) ASSERT_FALSE(write({record("k", "v")}));
  EXPECT_LE(count(), before);
  EXPECT_GT(tier_->buckets(), 6U);
  EXPECT_LE(files_.open_fds(), descriptors);
  EXPECT_EQ(hits(kept), 20);
  EXPECT_FALSE(tier_->fence().fenced());
  files_.clear();
  ASSERT_TRUE(write({record("k", "v")}));
  EXPECT_EQ(read("k"), "v");
}

// A read error on a meta file at startup triggers a check, which decides whether to fence.
TEST_F(DiskCases, ReadErrorDuringRecoveryTriggersACheck) {
  start();
  const auto first = objects("a"), second = objects("b");
  ASSERT_TRUE(write(first));
  ASSERT_TRUE(write(second));
  stop();
  files_.add(Fault("pread", EIO).on(".meta"));
  start();
  ASSERT_TRUE(tier_->fence().wait_idle(Deadline::in_ms(20'000)));
  EXPECT_EQ(tier_->fence().stats().checks_passed, 1U);
  EXPECT_FALSE(tier_->fence().fenced());
  EXPECT_EQ(hits(first) + hits(second), 20);
  restart();
  EXPECT_EQ(hits(first) + hits(second), 40) << "the error deleted nothing";
  stop();
  files_.add(Fault("pread", EIO).on(".meta").times(-1));
  files_.add(Fault("fstat", EIO).times(-1));
  start();
  ASSERT_TRUE(wait_until([&] { return tier_->fence().fenced(); }));
  EXPECT_EQ(tier_->fence().reason().op, DiskOp::read);
  EXPECT_EQ(hits(first), 0);
}

// The newest objects are served while recovery is still running. With a million objects, that takes less than a second.
TEST_F(DiskCases, StartWithManyObjectsServesImmediately) {
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr && std::getenv("RAGFS_TEST_SANITIZER") == nullptr;
  const int buckets = full ? 100 : 5;
  DiskTierConfig options = config();
  options.bucket_bytes = 4 << 20;
  options.capacity_bytes = uint64_t{1} << 30;
  ASSERT_TRUE(start(options).has_value());
  for (int bucket = 0; bucket < buckets; ++bucket) {
    std::vector<DiskRecord> records;
    for (int i = 0; i < 10'000; ++i) records.push_back(record(fmt::format("{}:{}", bucket, i), "v"));
    ASSERT_TRUE(write(records));
  }
  stop();
  const auto older_buckets = PausePoints::arm("older_buckets");
  PausePoints::set_handler("disk.recover", [started = std::make_shared<std::atomic<int>>(0)] {
    if (++*started == 2) PausePoints::reach("older_buckets");
  });
  const int64_t began_ns = Clock::system().monotonic_ns();
  tier_ = DiskTier::open(options, {}).value();
  const std::string newest = fmt::format("{}:9999", buckets - 1);
  ASSERT_TRUE(older_buckets->wait_for_arrival());
  EXPECT_EQ(read(newest), "v");
  const auto ms = [&] { return static_cast<double>(Clock::system().monotonic_ns() - began_ns) / 1e6; };
  const double first_ms = ms();
  if (full) {
    EXPECT_LT(first_ms, 1'000);
  }
  EXPECT_FALSE(tier_->wait_recovered(Deadline::in_ms(0)));
  older_buckets->release();
  PausePoints::clear();
  ASSERT_TRUE(tier_->wait_recovered(Deadline::in_ms(20'000)));
  GTEST_LOG_(INFO) << fmt::format("{} objects: first hit after {:.0f} ms, recovered after {:.0f} ms", tier_->objects(),
                                  first_ms, ms());
  EXPECT_EQ(tier_->objects(), static_cast<uint64_t>(buckets) * 10'000);
  EXPECT_EQ(read("0:9999"), "v");
}

// The newest bucket is recovered first. Writes and deletes during recovery take effect.
TEST_F(DiskCases, RecoveredBucketsAreServedDuringRecovery) {
  start();
  const auto old = objects("old");
  ASSERT_TRUE(write(old));
  const auto recent = objects("young");
  ASSERT_TRUE(write(recent));
  stop();
  const auto scanning = PausePoints::arm("scan");
  files_.add(Fault("pread").on("00000000.meta").run([] { PausePoints::reach("scan"); }));
  tier_ = DiskTier::open(config(), {}, files_).value();
  ASSERT_TRUE(scanning->wait_for_arrival());
  EXPECT_EQ(tier_->state(), DiskState::recovering);
  EXPECT_EQ(hits(recent), 20);
  EXPECT_EQ(hits(old), 0);
  const auto fresh = objects("fresh");
  ASSERT_TRUE(write(fresh));
  EXPECT_EQ(hits(fresh), 20);
  EXPECT_TRUE(erase(old[0].key));
  scanning->release();
  ASSERT_TRUE(tier_->wait_recovered(Deadline::in_ms(20'000)));
  EXPECT_EQ(hits(old), 19);
  EXPECT_EQ(read(old[0].key), std::nullopt);
}

// A dead region returns short reads without an errno, which are misses. The disk is fenced only if the probe's read is
// also short.
TEST_F(DiskCases, ShortReadsFenceOnlyIfTheProbeFails) {
  DiskTierConfig options = config();
  options.direct_io = false;
  ASSERT_TRUE(start(options).has_value());
  const auto dead = objects("a"), healthy = objects("b");
  ASSERT_TRUE(write(dead));
  ASSERT_TRUE(write(healthy));
  files_.add(Fault("pread").on(files(".data")[0].filename()).at_most(100).times(-1));
  EXPECT_EQ(hits(dead), 0);
  EXPECT_EQ(hits(healthy), 20);
  EXPECT_EQ(tier_->count(DiskCounter::short_reads), 20U);
  ASSERT_TRUE(wait_until([&] { return logged("action=disk_probe_passed"); }));
  EXPECT_FALSE(tier_->fence().fenced());
  stop();
  files_.clear();
  ASSERT_TRUE(start(options).has_value());
  files_.add(Fault("pread").at_most(100).times(-1));
  EXPECT_EQ(hits(healthy), 0);
  ASSERT_TRUE(wait_until([&] { return tier_->fence().fenced(); }));
  EXPECT_TRUE(tier_->fence().reason().reason.starts_with("probe"));
}

}  // namespace
}  // namespace ragfs
