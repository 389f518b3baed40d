// Clean shutdown: it does not wait for hung calls, and leaks no resources.
#include <malloc.h>
#include <sys/wait.h>

#include <atomic>
#include <cerrno>
#include <thread>

#include "tests/recovery/instance_fixture.h"
#include "tests/support/eventually.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class Shutdown : public InstanceFixture {
 protected:
  // Closes an instance while `call` is paused at `point`. Returns the call's result.
  std::string close_during(const char* point, const std::function<std::string(Instance&)>& call) {
    auto instance = open(config());
    if (!instance) return "not opened";
    auto paused = PausePoints::arm(point);
    std::string result;
    std::atomic<bool> returned{false};
    std::jthread caller([&] {
      result = call(*instance);
      returned = true;
    });
    EXPECT_TRUE(paused->wait_for_arrival());
    (void)instance->close(Deadline::in_ms(200));
    EXPECT_FALSE(returned) << "close() waited beyond its deadline";
    next = open(config());
    EXPECT_EQ(read(*next, "/f"), "old");
    paused->release();
    caller.join();
    return result;
  }
  void TearDown() override {
    next.reset();
    PausePoints::clear();
    InstanceFixture::TearDown();
  }

  std::unique_ptr<Instance> next;  // opened while the call was still paused
};

TEST_F(Shutdown, DoesNotWaitForAHungRead) {
  EXPECT_EQ(close_during("fill.before_backend_read", [](Instance& instance) { return read(instance, "/f"); }), "old");
}

TEST_F(Shutdown, DoesNotWaitForAHungMutation) {
  EXPECT_EQ(close_during("mutation.before_backend", [](Instance& instance) { return write(instance, "/f", "new"); }),
            "");
  EXPECT_EQ(read(*next, "/f"), "new");
}

// A listing queues two prefetch tasks. The only thread hangs in the first one, so the second one is still queued.
TEST_F(Shutdown, DropsQueuedPrefetches) {
  std::filesystem::create_directory(root + "/files/d");
  put("d/.abstract.md", "abstract");
  auto instance = open(config("      prefetch: {enabled: true, concurrency: 1}\n      hot_keys: false\n"));
  ASSERT_TRUE(instance && hits_eventually(*instance, "/f"));
  const auto dropped = [&] {
    return instance->cache_report().counters.at(static_cast<size_t>(CacheCounter::prefetch_dropped)).second;
  };
  const auto paused = PausePoints::arm("prefetch.before_read");
  ASSERT_TRUE(instance->fs().read_dir(Context(), PathView()));
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_EQ(dropped(), 0U);
  (void)instance->close(Deadline::in_ms(200));
  EXPECT_EQ(dropped(), 1U);
  paused->release();
}

TEST_F(Shutdown, WriteAfterCloseReachesTheNextClient) {
  auto first = open(config());
  ASSERT_TRUE(first && close(*first));
  next = open(config());
  ASSERT_TRUE(next);
  EXPECT_TRUE(hits_eventually(*next, "/f"));
  EXPECT_EQ(write(*first, "/f", "new"), "");
  EXPECT_EQ(read(*next, "/f"), "new");
}

class OpenAndClose : public InstanceFixture {
 protected:
  struct Resources {
    size_t threads = 0;
    size_t descriptors = 0;
    size_t resident_bytes = 0;
  };
  static size_t entries_of(const std::string& directory) {
    return static_cast<size_t>(std::distance(std::filesystem::directory_iterator(directory), {}));
  }
  static Resources resources_in_use() {
    (void)::malloc_trim(0);
    std::ifstream statm("/proc/self/statm");
    size_t size = 0;
    size_t resident = 0;
    statm >> size >> resident;
    return {entries_of("/proc/self/task"), entries_of("/proc/self/fd"),
            resident * static_cast<size_t>(::sysconf(_SC_PAGESIZE))};
  }
  // A thread that has been joined may be seen in /proc for a moment.
  static void wait_for_threads(size_t threads) {
    EXPECT_TRUE(eventually([&] { return entries_of("/proc/self/task") <= threads; }));
  }
  void expect_no_leaks(const Config& config, int cycles) {
    expect_no_leaks(cycles, [&](int i) {
      auto instance = open(config);
      ASSERT_TRUE(instance);
      ASSERT_EQ(write(*instance, "/f", std::to_string(i)), "");
      ASSERT_EQ(read(*instance, "/f"), std::to_string(i));
      ASSERT_TRUE(close(*instance));
    });
  }
  static void expect_no_leaks(int cycles, const std::function<void(int)>& cycle) {
    for (int i = 0; i < 20; ++i) cycle(i);
    const Resources before = resources_in_use();
    for (int i = 0; i < cycles; ++i) cycle(i);
    wait_for_threads(before.threads);
    const Resources after = resources_in_use();
    EXPECT_EQ(after.threads, before.threads);
    EXPECT_EQ(after.descriptors, before.descriptors);
    EXPECT_EQ(::waitpid(-1, nullptr, WNOHANG), -1) << "a child process is left";
    EXPECT_EQ(errno, ECHILD);
    // A sanitizer keeps freed memory for a while.
    if (std::getenv("RAGFS_TEST_SANITIZER") != nullptr) return;
    constexpr size_t kSlack = 4 << 20;
    EXPECT_LT(after.resident_bytes, before.resident_bytes + kSlack);
  }
};

TEST_F(OpenAndClose, RepeatedlyLeaksNothing_FULL) { expect_no_leaks(config(), 1'000); }

TEST_F(OpenAndClose, MountingAndUnmountingMemfsLeaksNothing) {
  auto instance = open(config());
  ASSERT_TRUE(instance);
  expect_no_leaks(300, [&](int i) {
    ASSERT_TRUE(instance->mount({.path = "/memory", .type = "memfs"}));
    ASSERT_EQ(write(*instance, "/memory/f", std::to_string(i)), "");
    ASSERT_EQ(read(*instance, "/memory/f"), std::to_string(i));
    ASSERT_TRUE(instance->unmount(PathView::from_normal("/memory")));
  });
  EXPECT_TRUE(close(*instance));
}

TEST_F(OpenAndClose, RepeatedlyWithADiskTierLeaksNothing) {
  std::filesystem::create_directories(root + "/disk");
  expect_no_leaks(config("      embedded: {dram_bytes: 16MiB, disk: {directories: ['" + root +
                         "/disk'], capacity_bytes: 64MiB, min_free_bytes: 0}}\n"),
                  100);
}

// After close() the instance stays usable and bypasses the cache.
TEST_F(OpenAndClose, ClosesComponentsInOrder) {
  std::filesystem::create_directories(root + "/disk");
  auto instance = open(config("      embedded: {dram_bytes: 16MiB, disk: {directories: ['" + root +
                              "/disk'], capacity_bytes: 64MiB, min_free_bytes: 0}}\n"));
  ASSERT_TRUE(instance);
  EXPECT_EQ(read(*instance, "/f"), "old");
  std::vector<std::string> steps;
  for (const char* step : {"close.prefetch_stopped", "disk.close", "disk.before_clean"}) {
    PausePoints::set_handler(step, [&steps, step] { steps.emplace_back(step); });
  }
  EXPECT_TRUE(close(*instance));
  PausePoints::clear();
  EXPECT_EQ(steps, (std::vector<std::string>{"close.prefetch_stopped", "disk.close", "disk.before_clean"}));
  EXPECT_EQ(read(*instance, "/f"), "old");
  EXPECT_FALSE(hits(*instance, "/f"));
  EXPECT_EQ(write(*instance, "/f", "new"), "");
  EXPECT_EQ(read(*instance, "/f"), "new");
}

}  // namespace
}  // namespace ragfs
