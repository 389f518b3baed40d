// DiskFaults: a test fixture with a memory tier over a SecondTier on a FaultDisk.
//
// Thread-safety: put(), get_from_disk() and logged() may be called from any thread.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <functional>
#include <limits>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/store/disk/fence_rules.h"
#include "ragfs/store/tiering/second_tier.h"
#include "tests/faults/fault_disk.h"
#include "tests/support/faulty_files.h"

namespace ragfs::faults {

inline constexpr size_t kValueBytes = 4000;

// The tier's log lines. Shared, because a thread that was blocked on the disk may log after the test has ended.
struct LogLines {
  void append(std::string_view line) {
    const MutexLock lock(mutex);
    if (line.starts_with("action=disk_fenced")) fenced_at_ns.store(Clock::system().monotonic_ns());
    all.emplace_back(line);
  }
  std::atomic<int64_t> fenced_at_ns{0};
  Mutex mutex;
  std::vector<std::string> all RAGFS_GUARDED_BY(mutex);
};

class DiskFaults : public testing::Test {
 protected:
  ~DiskFaults() override { stop(); }

  // Returns false if this machine cannot create the disk. NEEDS_DISK then skips the test.
  bool make_disk(const FaultDisk::Options& options) {
    auto created = FaultDisk::make(options);
    if (!created) {
      skip_reason_ = created.error().text();
      return false;
    }
    disk_ = std::move(*created);
    return true;
  }
  SecondTierConfig config() const {
    return {.disks = {{.directory = disk_->directory(),
                       .capacity_bytes = 64 << 20,
                       .bucket_bytes = 1 << 20,
                       .min_free_bytes = 1 << 20,
                       .hang_timeout_ms = 60'000}},
            .promote_hits = 0,
            .flush_ms = 1};
  }
  // For tests of the watchdog: a call counts as hung only after pass_hang_timeout(), however slow the machine is.
  SecondTierConfig watchdog_config() const {
    SecondTierConfig options = config();
    options.disks[0].hang_timeout_ms = 200;
    options.clock = &clock_;
    return options;
  }
  static void pass_hang_timeout() { clock_.advance_ms(201); }
  bool wait_until_suspended() {
    return wait_until([&] {
      pass_hang_timeout();
      return wait_until([&] { return tier().state() == DiskState::suspended; }, 100);
    });
  }
  void start(SecondTierConfig options) { start(std::move(options), files_); }
  void start(SecondTierConfig options, PosixFiles& files) {
    const auto log = [lines = lines_](std::string_view line) { lines->append(line); };
    tier_ = SecondTier::open(std::move(options), log, files).value();
    memory_ =
        MemoryTier::create({.capacity_bytes = 8 << 20, .max_objects = 256, .shards = 1, .sink = tier_.get()}).value();
    tier_->attach(*memory_);
  }
  void stop() {
    if (tier_ == nullptr) return;
    tier_->close(Deadline::in_ms(10'000));
    memory_.reset();
    tier_.reset();
  }
  static std::string value_of(const std::string& key) {
    std::string value = key + ":";
    value.resize(kValueBytes, 'v');
    return value;
  }
  bool put(const std::string& key) {
    const uint64_t hash = hash64(key);
    const std::string value = value_of(key);
    const SecondTier::ChangeGuard change(*tier_, hash, Deadline::in_ms(20'000));
    return memory_->put({.key = key, .hash = hash, .head = value}).has_value();
  }
  // Puts `count` objects whose keys start with `name`. Memory holds only 256 of them.
  void put_many(const std::string& name, int count = 1'000) {
    for (int i = 0; i < count; ++i) ASSERT_TRUE(put(fmt::format("{}{}", name, i)));
  }
  // Returns 1 for a hit and 0 for a miss. Wrong data fails the test.
  int get_from_disk(const std::string& key, int64_t timeout_ms = 5'000) {
    const auto found = tier_->get(key, hash64(key), Deadline::in_ms(timeout_ms));
    EXPECT_TRUE(!found || found->view() == value_of(key)) << key;
    return found ? 1 : 0;
  }
  int hits(const std::string& name, int count = 1'000) {
    int sum = 0;
    for (int i = 0; i < count; ++i) sum += get_from_disk(fmt::format("{}{}", name, i));
    return sum;
  }
  // True under ./test --full, where some tests run for minutes.
  static bool is_full_run() { return std::getenv("RAGFS_TEST_FULL") != nullptr; }
  DiskTier& tier() { return *tier_->shards()[0]->disk(); }
  bool wait_until(const std::function<bool()>& condition, int64_t timeout_ms = 20'000) {
    const Deadline until = Deadline::in_ms(timeout_ms);
    while (!condition()) {
      if (until.expired()) return false;
      std::this_thread::yield();
    }
    return true;
  }
  bool logged(std::string_view part) {
    const MutexLock lock(lines_->mutex);
    return std::ranges::any_of(lines_->all, [&](const auto& line) { return line.find(part) != line.npos; });
  }
  // Milliseconds from `from_ns` until the fence was logged: 0 if that was earlier, and infinity if it never is.
  double ms_since(int64_t from_ns) {
    const std::atomic<int64_t>& at_ns = lines_->fenced_at_ns;
    if (!wait_until([&] { return at_ns.load() != 0; })) return std::numeric_limits<double>::infinity();
    return static_cast<double>(std::max<int64_t>(at_ns.load() - from_ns, 0)) / 1e6;
  }

  static inline ManualClock clock_{1'000'000'000};  // static, because a hung thread may outlive the test
  std::unique_ptr<FaultDisk> disk_;
  std::string skip_reason_;
  FaultyFiles files_;
  std::unique_ptr<SecondTier> tier_;
  std::unique_ptr<MemoryTier> memory_;
  const std::shared_ptr<LogLines> lines_ = std::make_shared<LogLines>();
};

#define NEEDS_DISK(...) \
  if (!make_disk(__VA_ARGS__)) GTEST_SKIP() << skip_reason_

}  // namespace ragfs::faults
