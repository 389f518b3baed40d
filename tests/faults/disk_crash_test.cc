// Crash tests: a child process is killed with SIGKILL at each step of the disk tier's work, and at random times. The
// next run must serve no stale, deleted or corrupt object, and must still have the flushed objects.
//
// The child records its acknowledged operations in memory that it shares with the parent.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <random>
#include <thread>

#include "ragfs/store/tiering/second_tier.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/seed.h"

namespace ragfs::faults {
namespace {

constexpr int kKeys = 400;
constexpr int kStableKeys = 100;  // written and flushed once, then never changed
constexpr int kThreads = 2;

// The expected state of one key. Each put and erase has a version number that increases across runs.
struct KeyHistory {
  std::atomic<uint64_t> issued{0};
  std::atomic<uint64_t> acked{0};
  std::atomic<bool> acked_is_erase{false};
};
struct Shared {
  std::array<KeyHistory, kKeys> histories;
  std::atomic<bool> ready{false};  // the child has opened the store
};

std::string key_of(int key) { return fmt::format("key{}", key); }
std::string value_of(int key, uint64_t version) {
  std::string value = fmt::format("{} {} ", key, version);
  value.resize(100 + (static_cast<uint64_t>(key) * 37 + version * 101) % 5'000, static_cast<char>('a' + version % 26));
  return value;
}
uint64_t version_of(int key, std::string_view value) {
  int seen_key = -1;
  unsigned long long version = 0;
  const std::string text(value);
  if (std::sscanf(text.c_str(), "%d %llu ", &seen_key, &version) != 2 || seen_key != key) return UINT64_MAX;
  return value == value_of(key, version) ? version : UINT64_MAX;
}

// One run of the store: a memory tier over a SecondTier.
class TierRun {
 public:
  TierRun(const std::string& directory, uint64_t max_tombstones) {
    second_ = SecondTier::open({.disks = {{.directory = directory,
                                           .capacity_bytes = 2 << 20,
                                           .bucket_bytes = 256 << 10,
                                           .min_free_bytes = 0,
                                           .max_tombstones = max_tombstones}},
                                .promote_hits = 2,
                                .flush_ms = 2,
                                .removal_wait_ms = 10'000},  // a late tombstone may be lost, as documented
                               {})
                  .value();
    memory_ =
        MemoryTier::create({.capacity_bytes = 4 << 20, .max_objects = 64, .shards = 1, .sink = second_.get()}).value();
    second_->attach(*memory_);
  }
  ~TierRun() {
    second_->close(Deadline::in_ms(10'000));
    memory_.reset();
  }
  void put(int key, uint64_t version, Shared& shared) {
    KeyHistory& history = shared.histories[static_cast<size_t>(key)];
    history.issued.store(version);
    const std::string text = key_of(key), value = value_of(key, version);
    bool kept = false;
    {
      const SecondTier::ChangeGuard change(*second_, hash64(text), Deadline::in_ms(10'000));
      kept = memory_->put({.key = text, .hash = hash64(text), .head = value}).has_value();
    }
    history.acked_is_erase.store(!kept);
    history.acked.store(version);
  }
  void erase(int key, uint64_t version, Shared& shared) {
    KeyHistory& history = shared.histories[static_cast<size_t>(key)];
    history.issued.store(version);
    const std::string text = key_of(key);
    {
      const SecondTier::ChangeGuard change(*second_, hash64(text), Deadline::in_ms(10'000));
      memory_->erase(text, hash64(text));
    }
    history.acked_is_erase.store(true);
    history.acked.store(version);
  }
  std::optional<std::string> get(int key) {
    const std::string text = key_of(key);
    std::optional<Bytes> found = memory_->get(text, hash64(text));
    if (!found) found = second_->get(text, hash64(text), Deadline::in_ms(10'000));
    return found ? std::optional(found->str()) : std::nullopt;
  }
  void flush() { second_->flush(Deadline::in_ms(10'000)); }
  void flood() {
    for (int i = 0; i < 200; ++i) {
      const std::string text = fmt::format("flood{}", i);
      const SecondTier::ChangeGuard change(*second_, hash64(text), Deadline::in_ms(10'000));
      (void)memory_->put({.key = text, .hash = hash64(text), .head = "x"});
      for (int hit = 0; hit < 2; ++hit) (void)memory_->get(text, hash64(text));  // or they would evict each other
    }
  }
  bool recovered() {
    EXPECT_NE(second_->shards()[0]->disk(), nullptr) << second_->shards()[0]->reason();
    if (second_->shards()[0]->disk() == nullptr) return false;
    return second_->shards()[0]->disk()->wait_recovered(Deadline::in_ms(10'000));
  }

 private:
  std::unique_ptr<SecondTier> second_;
  std::unique_ptr<MemoryTier> memory_;
};

class DiskCrash : public testing::Test {
 protected:
  DiskCrash() {
    std::string name = testing::TempDir() + "disk_crash_XXXXXX";
    directory_ = ::mkdtemp(name.data());
    void* memory = ::mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    shared_ = std::construct_at(static_cast<Shared*>(memory));
  }
  ~DiskCrash() override {
    ::munmap(shared_, sizeof(Shared));
    std::filesystem::remove_all(directory_);
  }

  // Changes keys until the process is killed. After `rounds` operations per thread, shuts down cleanly.
  void run_workload(uint64_t seed, int rounds, bool paced) {
    TierRun tier_run(directory_, max_tombstones_);
    shared_->ready.store(true);
    std::vector<std::jthread> threads;
    for (int thread = 0; thread < kThreads; ++thread) {
      threads.emplace_back([&, thread] {
        std::mt19937_64 random(seed * 31 + static_cast<uint64_t>(thread));
        for (int i = 0; i < rounds; ++i) {
          const int key =
              kStableKeys + static_cast<int>(random() % (kKeys - kStableKeys)) / kThreads * kThreads + thread;
          if (key >= kKeys) continue;
          const uint64_t version = shared_->histories[static_cast<size_t>(key)].issued.load() + 1;
          if (random() % 4 == 0) {
            tier_run.erase(key, version, *shared_);
          } else {
            tier_run.put(key, version, *shared_);
          }
          // Without this a starved writer drops the objects and never reaches the step under test.
          if (i % 100 == 99 && paced) tier_run.flush();
          if (random() % 3 == 0) (void)tier_run.get(static_cast<int>(random() % kKeys));
        }
      });
    }
  }
  // Forks a child and kills it when it reaches `point` for the `nth` time, or after `delay_us` if `point` is empty.
  // Returns true if the child was killed.
  bool run_and_kill(const std::string& point, int nth, uint64_t seed, int64_t delay_us, int rounds = 1'500) {
    shared_->ready.store(false);
    const pid_t child = ::fork();
    if (child == 0) {
      std::atomic<int> arrivals{0};
      if (!point.empty()) {
        PausePoints::set_handler(point, [&] {
          if (++arrivals == nth) ::kill(::getpid(), SIGKILL);
        });
      }
      run_workload(seed, point.empty() ? 1'000'000 : rounds, !point.empty());
      ::_exit(0);
    }
    if (point.empty()) {
      while (!shared_->ready.load()) std::this_thread::yield();
      const Deadline until = Deadline::in_ns(delay_us * 1'000);
      while (!until.expired()) std::this_thread::yield();
      ::kill(child, SIGKILL);
    }
    int status = 0;
    ::waitpid(child, &status, 0);
    return WIFSIGNALED(status);
  }
  void check(const std::string& where) {
    TierRun tier_run(directory_, max_tombstones_);
    ASSERT_TRUE(tier_run.recovered());
    for (int key = 0; key < kKeys; ++key) {
      const KeyHistory& history = shared_->histories[static_cast<size_t>(key)];
      const auto found = tier_run.get(key);
      if (!found) continue;
      ++values_checked_;
      const uint64_t version = version_of(key, *found);
      const uint64_t acked = history.acked.load();
      ASSERT_NE(version, UINT64_MAX) << where << ": corrupt value for key " << key;
      ASSERT_LE(version, history.issued.load()) << where;
      ASSERT_GE(version, acked) << where << ": key " << key << " is older than acknowledged";
      ASSERT_FALSE(version == acked && history.acked_is_erase.load())
          << where << ": key " << key << " reappeared after its erase";
    }
  }
  void put_stable_keys() {
    TierRun tier_run(directory_, max_tombstones_);
    for (int key = 0; key < kStableKeys; ++key) tier_run.put(key, 1, *shared_);
    tier_run.flood();
    tier_run.flush();
  }
  int stable_survivors() {
    TierRun tier_run(directory_, max_tombstones_);
    EXPECT_TRUE(tier_run.recovered());
    int found = 0;
    for (int key = 0; key < kStableKeys; ++key) found += tier_run.get(key).has_value() ? 1 : 0;
    return found;
  }

  std::string directory_;
  uint64_t max_tombstones_ = 512;
  Shared* shared_ = nullptr;
  int values_checked_ = 0;
};

using CaseB08E16 = DiskCrash;
using CaseC16 = DiskCrash;
using CaseE25 = DiskCrash;

TEST_F(CaseB08E16, KilledAtEveryStep) {
  constexpr const char* kSteps[] = {
      "disk.before_data",  "disk.write_data",   "disk.before_datasync", "disk.before_meta", "disk.before_rename",
      "disk.after_rename", "disk.before_admit", "disk.tombstone",       "disk.evict",       "disk.evict_unlink",
      "disk.recover",      "disk.close",        "disk.before_clean"};
  int killed = 0;
  uint64_t seed = 1;
  for (const char* step : kSteps) {
    for (const int nth : {1, 2, 7}) {
      const bool was_killed = run_and_kill(step, nth, ++seed, 0);
      killed += was_killed ? 1 : 0;
      EXPECT_TRUE(was_killed || nth > 1) << step << " is not reached";
      ASSERT_NO_FATAL_FAILURE(check(fmt::format("{} #{}", step, nth)));
    }
  }
  EXPECT_GT(killed, 26);
  EXPECT_GT(values_checked_, 0);
}

// The process is killed during a compaction of the tombstone log, in two consecutive runs per step.
TEST_F(CaseC16, KilledAtEveryStepOfACompaction) {
  max_tombstones_ = 32;
  uint64_t seed = 100;
  for (const char* step : {"disk.compact", "disk.log_rewrite", "disk.log_rewritten"}) {
    for (const int nth : {1, 2}) {
      EXPECT_TRUE(run_and_kill(step, nth, ++seed, 0, 50'000)) << step << " is not reached";
      ASSERT_NO_FATAL_FAILURE(check(fmt::format("{} #{}", step, nth)));
    }
  }
}

TEST_F(DiskCrash, KilledAtRandomMoments_SEEDED) {
  const int rounds = std::getenv("RAGFS_TEST_FULL") != nullptr ? 1'000 : 40;
  std::mt19937_64 random(seed_of_run());
  for (int round = 0; round < rounds || values_checked_ == 0; ++round) {
    ASSERT_LT(round, 10 * rounds) << "no value survived a crash";
    EXPECT_TRUE(run_and_kill("", 0, random(), static_cast<int64_t>(random() % 60'000)));
    ASSERT_NO_FATAL_FAILURE(check(fmt::format("round {}", round)));
  }
}

TEST_F(CaseE25, FlushedObjectsSurviveACrash) {
  put_stable_keys();
  ASSERT_TRUE(run_and_kill("disk.before_rename", 1, 5, 0));
  EXPECT_GE(stable_survivors(), kStableKeys * 95 / 100);
}

}  // namespace
}  // namespace ragfs::faults
