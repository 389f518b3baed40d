#include "ragfs/locks/path_lock_table.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <functional>
#include <initializer_list>
#include <random>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "tests/support/eventually.h"
#include "tests/support/hooks/deterministic_scheduler.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

constexpr int64_t kLongMs = 20'000;

PathLockRequest make_request(std::string_view path, PathLockKind kind) { return {PathView::from_normal(path), kind}; }
PathLockRequest exact(std::string_view path) { return make_request(path, PathLockKind::exact); }
PathLockRequest shared(std::string_view path) { return make_request(path, PathLockKind::shared); }
PathLockRequest subtree(std::string_view path) { return make_request(path, PathLockKind::subtree); }

Result<PathLockTable::Held> acquire(PathLockTable& table, std::vector<PathLockRequest> requests,
                                    Deadline deadline = Deadline::in_ms(kLongMs)) {
  return table.acquire(requests, deadline);
}

// Whether the requests can be granted without waiting.
bool can_acquire(PathLockTable& table, std::vector<PathLockRequest> requests) {
  const Result<PathLockTable::Held> held = table.acquire(requests, Deadline::at_ns(0));
  if (!held) {
    EXPECT_EQ(held.error().code, ErrorCode::would_block);
  }
  return held.has_value();
}

void wait_for_waiting(const PathLockTable& table, uint64_t count) {
  ASSERT_TRUE(eventually([&] { return table.counts().waiting == count; }))
      << "waiting: " << table.counts().waiting << ", expected " << count;
}

// A thread that acquires locks and holds them until release() is called.
class LockThread {
 public:
  LockThread(PathLockTable& table, std::vector<PathLockRequest> requests, int64_t timeout_ms = kLongMs)
      : thread_("test", [this, &table, requests = std::move(requests), timeout_ms] {
          Result<PathLockTable::Held> held = table.acquire(requests, Deadline::in_ms(timeout_ms));
          const MutexLock lock(mutex_);
          if (!held) error_ = held.error().code;
          done_ = true;
          changed_.notify_all();
          while (!release_requested_) changed_.wait_until(mutex_, Deadline::in_ms(kLongMs));
          if (held) held->release();
        }) {}
  ~LockThread() { release(); }
  LockThread(const LockThread&) = delete;
  LockThread& operator=(const LockThread&) = delete;

  void release() {
    {
      const MutexLock lock(mutex_);
      release_requested_ = true;
      changed_.notify_all();
    }
    if (thread_.joinable()) thread_.join();
  }
  bool done() {
    const MutexLock lock(mutex_);
    return done_;
  }
  // Waits until acquire() returns. ErrorCode::internal means that the locks were granted.
  ErrorCode wait_done() {
    const MutexLock lock(mutex_);
    while (!done_) EXPECT_TRUE(changed_.wait_until(mutex_, Deadline::in_ms(kLongMs)));
    return error_;
  }
  bool granted() { return wait_done() == ErrorCode::internal; }

 private:
  Mutex mutex_;
  CondVar changed_;
  bool done_ RAGFS_GUARDED_BY(mutex_) = false;
  bool release_requested_ RAGFS_GUARDED_BY(mutex_) = false;
  ErrorCode error_ RAGFS_GUARDED_BY(mutex_) = ErrorCode::internal;
  Thread thread_;
};

struct Conflict {
  PathLockRequest held;
  PathLockRequest requested;
  bool free;
};

TEST(PathLockTable, KindsExcludeEachOtherAsDocumented) {
  const std::vector<Conflict> cases = {
      {exact("/a"), exact("/a"), false},        {exact("/a"), exact("/b"), true},
      {exact("/a"), exact("/a/b"), true},       {exact("/a/b"), exact("/a"), true},
      {exact("/a"), shared("/a"), false},       {shared("/a"), shared("/a"), true},
      {shared("/a"), exact("/a"), false},       {shared("/a"), shared("/a/b"), true},
      {subtree("/a"), exact("/a"), false},      {subtree("/a"), exact("/a/b/c"), false},
      {subtree("/a"), shared("/a/b"), false},   {subtree("/a"), shared("/a"), false},
      {subtree("/a"), exact("/ab"), true},      {subtree("/a"), exact("/"), true},
      {subtree("/a/b"), exact("/a"), true},     {exact("/a/b/c"), subtree("/a"), false},
      {shared("/a/b/c"), subtree("/a"), false}, {exact("/a"), subtree("/a"), false},
      {exact("/a"), subtree("/a/b"), true},     {subtree("/a"), subtree("/a/b"), false},
      {subtree("/a/b"), subtree("/a"), false},  {subtree("/a"), subtree("/a"), false},
      {subtree("/a"), subtree("/b"), true},     {subtree("/a"), subtree("/ab"), true},
      {subtree("/"), exact("/x"), false},       {exact("/x"), subtree("/"), false},
      {subtree("/"), exact("/"), false},        {exact("/"), exact("/x"), true},
  };
  for (const Conflict& c : cases) {
    PathLockTable table;
    Result<PathLockTable::Held> held = acquire(table, {c.held});
    ASSERT_TRUE(held);
    EXPECT_EQ(can_acquire(table, {c.requested}), c.free) << c.held.path.text() << " then " << c.requested.path.text();
    held->release();
    EXPECT_TRUE(can_acquire(table, {c.requested}));
    EXPECT_EQ(table.counts().held, 0U);
  }
}

TEST(PathLockTable, RequestsOfOneBatchDoNotConflict) {
  PathLockTable table;
  const Result<PathLockTable::Held> held =
      acquire(table, {subtree("/a"), exact("/a/b"), shared("/a/b"), exact("/a"), exact("/a"), subtree("/")});
  ASSERT_TRUE(held);
  EXPECT_EQ(table.counts().held, 6U);
  EXPECT_FALSE(can_acquire(table, {exact("/a/b")}));
}

TEST(PathLockTable, GrantsEmptyBatch) {
  PathLockTable table;
  const Result<PathLockTable::Held> held = acquire(table, {});
  ASSERT_TRUE(held);
  EXPECT_TRUE(static_cast<bool>(*held));
  EXPECT_EQ(table.counts().held, 0U);
}

TEST(PathLockTable, GrantsBatchAtomically) {
  PathLockTable table;
  Result<PathLockTable::Held> held = acquire(table, {exact("/b")});
  LockThread both(table, {exact("/a"), exact("/b"), exact("/c")});
  wait_for_waiting(table, 3);
  // A waiting batch holds nothing but keeps its place in the queue, so a later request for /a is blocked.
  EXPECT_FALSE(can_acquire(table, {exact("/a")}));
  EXPECT_TRUE(can_acquire(table, {exact("/d")}));
  EXPECT_FALSE(both.done());
  held->release();
  EXPECT_TRUE(both.granted());
  EXPECT_EQ(table.counts().held, 3U);
}

TEST(PathLockTable, MovedHeldReleasesOnce) {
  PathLockTable table;
  Result<PathLockTable::Held> first = acquire(table, {exact("/a")});
  PathLockTable::Held moved = std::move(*first);
  EXPECT_EQ(table.counts().held, 1U);
  moved = *acquire(table, {exact("/b")});
  EXPECT_TRUE(can_acquire(table, {exact("/a")}));
  EXPECT_FALSE(can_acquire(table, {exact("/b")}));
  moved.release();
  moved.release();
  EXPECT_FALSE(static_cast<bool>(moved));
  EXPECT_EQ(table.counts().held, 0U);
}

TEST(PathLockTable, ConflictingRequestsAreGrantedInOrderOfArrival) {
  PathLockTable table;
  Result<PathLockTable::Held> held = acquire(table, {exact("/a/b")});
  std::vector<std::unique_ptr<LockThread>> threads;
  const std::vector<PathLockRequest> requested = {exact("/a/b"), subtree("/a"), shared("/a/b"), exact("/a/b"),
                                                  subtree("/a/b")};
  for (const PathLockRequest& request : requested) {
    threads.push_back(std::make_unique<LockThread>(table, std::vector{request}));
    wait_for_waiting(table, threads.size());
  }
  held->release();
  for (size_t i = 0; i < threads.size(); ++i) {
    EXPECT_TRUE(threads[i]->granted());
    for (size_t later = i + 1; later < threads.size(); ++later) EXPECT_FALSE(threads[later]->done());
    EXPECT_EQ(table.counts().held, 1U);
    threads[i]->release();
  }
}

TEST(PathLockTable, SharedRequestsEnterTogetherAndDoNotStarveAWriter) {
  PathLockTable table;
  Result<PathLockTable::Held> reader = acquire(table, {shared("/f")});
  LockThread second(table, {shared("/f")});
  EXPECT_TRUE(second.granted());
  LockThread writer(table, {exact("/f")});
  wait_for_waiting(table, 1);
  LockThread late_reader(table, {shared("/f")});
  wait_for_waiting(table, 2);
  reader->release();
  EXPECT_FALSE(writer.done());
  second.release();
  EXPECT_TRUE(writer.granted());
  EXPECT_FALSE(late_reader.done());
  writer.release();
  EXPECT_TRUE(late_reader.granted());
}

TEST(PathLockTable, TimeoutUnblocksLaterWaiters) {
  DeterministicScheduler scheduler(1);  // in virtual time, both requests are queued before the timeout
  PathLockTable table;
  Result<PathLockTable::Held> held = acquire(table, {shared("/f")});
  LockThread writer(table, {exact("/f")}, 50);
  wait_for_waiting(table, 1);
  LockThread reader(table, {shared("/f")});
  wait_for_waiting(table, 2);
  EXPECT_EQ(writer.wait_done(), ErrorCode::timeout);
  EXPECT_TRUE(reader.granted());
  EXPECT_EQ(table.counts().timeouts_total, 1U);
  EXPECT_EQ(table.counts().waiting, 0U);
}

TEST(PathLockTable, LaterWaiterStillWaitsForHolderAfterTimeout) {
  DeterministicScheduler scheduler(1);  // in virtual time, both requests are queued before the timeout
  PathLockTable table;
  Result<PathLockTable::Held> held = acquire(table, {exact("/f")});
  LockThread short_wait(table, {exact("/f")}, 50);
  wait_for_waiting(table, 1);
  LockThread long_wait(table, {exact("/f")});
  wait_for_waiting(table, 2);
  EXPECT_EQ(short_wait.wait_done(), ErrorCode::timeout);
  EXPECT_FALSE(long_wait.done());
  held->release();
  EXPECT_TRUE(long_wait.granted());
}

TEST(PathLockTable, BoundsAreEnforced) {
  PathLockTable table({.max_waiting = 2, .max_held = 3});
  Result<PathLockTable::Held> held = acquire(table, {exact("/a"), exact("/b")});
  ASSERT_TRUE(held);
  EXPECT_FALSE(can_acquire(table, {exact("/c"), exact("/d")}));
  EXPECT_TRUE(can_acquire(table, {exact("/c")}));
  LockThread waiter(table, {exact("/a"), exact("/b")});
  wait_for_waiting(table, 2);
  const Result<PathLockTable::Held> rejected = acquire(table, {exact("/a")});
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::would_block);
  EXPECT_EQ(table.counts().rejected_total, 2U);
  held->release();
  EXPECT_TRUE(waiter.granted());
}

TEST(PathLockTable, HeldMayBeReleasedByAnotherThread) {
  PathLockTable table;
  Result<PathLockTable::Held> held = acquire(table, {exact("/a")});
  std::thread([moved = std::move(*held)]() mutable { moved.release(); }).join();
  EXPECT_TRUE(can_acquire(table, {exact("/a")}));
}

TEST(PathLockTable, HandlesDeepAndManyPaths) {
  PathLockTable table({.max_waiting = 10, .max_held = 20'000});
  std::string deep;
  for (int i = 0; i < 2000; ++i) deep += "/d";
  const Result<PathLockTable::Held> bottom = acquire(table, {exact(deep)});
  ASSERT_TRUE(bottom);
  EXPECT_FALSE(can_acquire(table, {subtree("/d/d/d")}));
  std::vector<PathLockTable::Held> many;
  for (int i = 0; i < 10'000; ++i) {
    const std::string path = "/m/" + std::to_string(i % 100) + "/" + std::to_string(i);
    Result<PathLockTable::Held> held = acquire(table, {exact(path)});
    ASSERT_TRUE(held);
    many.push_back(std::move(*held));
  }
  EXPECT_FALSE(can_acquire(table, {exact("/m/7/9907")}));
  EXPECT_TRUE(can_acquire(table, {exact("/m/7/9908")}));
  EXPECT_FALSE(can_acquire(table, {subtree("/m/7")}));
  many.clear();
  EXPECT_TRUE(can_acquire(table, {subtree("/m")}));
  EXPECT_EQ(table.counts().held, 1U);
}

// A simple reference implementation of the conflict rules. Counts conflicting requests that are held concurrently.
class ConflictChecker {
 public:
  static bool conflict(const PathLockRequest& a, const PathLockRequest& b) {
    if (a.kind == PathLockKind::subtree && b.path.is_within(a.path)) return true;
    if (b.kind == PathLockKind::subtree && a.path.is_within(b.path)) return true;
    if (a.path != b.path) return false;
    return !(a.kind == PathLockKind::shared && b.kind == PathLockKind::shared);
  }
  void enter(const std::vector<PathLockRequest>& batch) {
    const MutexLock lock(mutex_);
    for (const std::vector<PathLockRequest>* other : active_) {
      for (const PathLockRequest& a : *other) {
        for (const PathLockRequest& b : batch) violations_ += conflict(a, b) ? 1 : 0;
      }
    }
    active_.push_back(&batch);
    max_active_ = std::max(max_active_, active_.size());
  }
  void leave(const std::vector<PathLockRequest>& batch) {
    const MutexLock lock(mutex_);
    std::erase(active_, &batch);
  }
  int violations() {
    const MutexLock lock(mutex_);
    return violations_;
  }
  size_t max_active() {
    const MutexLock lock(mutex_);
    return max_active_;
  }

 private:
  Mutex mutex_;
  std::vector<const std::vector<PathLockRequest>*> active_ RAGFS_GUARDED_BY(mutex_);
  int violations_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t max_active_ RAGFS_GUARDED_BY(mutex_) = 0;
};

TEST(PathLockTable, RandomBatchesOfManyThreadsNeverConflict_SEEDED) {
  constexpr std::array<std::string_view, 10> kPaths = {"/",      "/a", "/a/b", "/a/b/c", "/a/bc",
                                                       "/a/b/d", "/x", "/x/y", "/x/y/z", "/ab"};
  PathLockTable table;
  ConflictChecker checker;
  std::atomic<int> granted{0};
  std::atomic<int> timeouts{0};
  std::vector<std::thread> threads;
  const uint64_t first_seed = seed_of_run();
  for (uint64_t seed = first_seed; seed < first_seed + 8; ++seed) {
    threads.emplace_back([&, seed] {
      std::mt19937 random(seed);
      for (int round = 0; round < 1500; ++round) {
        std::vector<PathLockRequest> batch;
        for (unsigned i = 0; i <= random() % 3; ++i) {
          const unsigned kind = random() % 8;
          batch.push_back(make_request(kPaths[random() % kPaths.size()], kind == 0  ? PathLockKind::subtree
                                                                         : kind < 4 ? PathLockKind::shared
                                                                                    : PathLockKind::exact));
        }
        const Deadline deadline = random() % 4 == 0 ? Deadline::in_ns(random() % 20'000) : Deadline::in_ms(kLongMs);
        Result<PathLockTable::Held> held = table.acquire(batch, deadline);
        if (!held) {
          ++timeouts;
          continue;
        }
        ++granted;
        checker.enter(batch);
        if (random() % 4 == 0) std::this_thread::yield();
        checker.leave(batch);
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(checker.violations(), 0);
  EXPECT_GT(checker.max_active(), 1U);
  EXPECT_GE(granted, 8 * 1500 / 2) << "only a quarter of the requests have a short deadline";
  const PathLockCounts counts = table.counts();
  EXPECT_EQ(counts.held, 0U);
  EXPECT_EQ(counts.waiting, 0U);
  EXPECT_EQ(counts.timeouts_total, static_cast<uint64_t>(timeouts));
  EXPECT_TRUE(can_acquire(table, {subtree("/")}));
}

TEST(CaseA20, BlockedWritersDoNotDelayOtherPaths) {
  PathLockTable table({.max_waiting = 200, .max_held = 1000});
  Result<PathLockTable::Held> held = acquire(table, {exact("/session/hot")});
  std::vector<std::unique_ptr<LockThread>> writers;
  for (uint64_t i = 1; i <= 200; ++i) {
    writers.push_back(std::make_unique<LockThread>(table, std::vector{exact("/session/hot")}));
    wait_for_waiting(table, i);
  }
  EXPECT_TRUE(can_acquire(table, {exact("/session/cold")}));
  EXPECT_TRUE(can_acquire(table, {subtree("/resources")}));
  // The number of waiters is bounded: the 201st is rejected immediately.
  const Result<PathLockTable::Held> rejected = acquire(table, {exact("/session/hot")});
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::would_block);
  held->release();
  for (std::unique_ptr<LockThread>& writer : writers) {
    EXPECT_TRUE(writer->granted());
    writer->release();
  }
  EXPECT_EQ(table.counts().held, 0U);
}

}  // namespace
}  // namespace ragfs
