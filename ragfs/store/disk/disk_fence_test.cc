// DiskFence: one scenario per FenceRule. Each must pass with the rule and fail without it.
#include "ragfs/store/disk/disk_fence.h"

#include <gtest/gtest.h>

#include <cerrno>

#include "ragfs/base/sleep.h"
#include "ragfs/store/disk/fence_rules.h"
#include "tests/mutants/mutants.h"
#include "tests/support/faulty_files.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

using Fault = FaultyFiles::Fault;

struct FenceFixture {
  explicit FenceFixture(const std::string& directory = testing::TempDir())
      : fence(files, {.directory = directory, .clock = &clock, .on_fence = [this] { ++fences; }}) {}
  bool wait_idle() { return fence.wait_idle(Deadline::in_ms(20'000)); }
  bool report(DiskOp op, int error) {
    fence.report(op, error, "x.data");
    return wait_idle();
  }
  ManualClock clock;
  FaultyFiles files;
  std::atomic<int> fences{0};
  DiskFence fence;
};

bool fence_now_class() {
  for (const int error : {ENODEV, ENXIO, EROFS, ESHUTDOWN}) {
    FenceFixture fixture;
    fixture.report(DiskOp::read, error);
    if (!fixture.fence.fenced() || fixture.fences != 1 || fixture.fence.stats().checks != 0) return false;
  }
  return true;
}

bool check_class() {
  for (const int error : {EIO, EUCLEAN, EBADMSG, ENODATA, EREMOTEIO, EILSEQ, ETIMEDOUT, ENOLINK}) {
    FenceFixture fixture;
    fixture.files.add(Fault("fstat", EIO));
    fixture.report(DiskOp::read, error);
    if (!fixture.fence.fenced()) return false;
  }
  return true;
}

bool ignore_class() {
  FenceFixture fixture;
  fixture.files.add(Fault("fstat", EIO).times(-1));
  for (const int error : {0, ENOSPC, EDQUOT, EFBIG, ENOENT, EEXIST, EACCES, EMFILE, ENOMEM, EBADF, EINVAL}) {
    fixture.report(DiskOp::write, error);
  }
  return !fixture.fence.fenced() && fixture.fence.stats().checks == 0;
}

bool verdict_is_fstat() {
  FenceFixture fixture;
  fixture.files.add(Fault("syncfs", EIO));
  fixture.report(DiskOp::write, EIO);
  return !fixture.fence.fenced() && fixture.fence.stats().checks_passed == 1;
}

// Simulates XFS: fstat fails only after syncfs has forced the journal write that shuts the file system down.
bool sync_on_write_kind() {
  FenceFixture fixture;
  std::atomic<bool> shut{false};
  fixture.files.add(Fault("syncfs", EIO).run([&] {
    shut = true;
    fixture.files.add(Fault("fstat", EIO).times(-1));
  }));
  fixture.report(DiskOp::fdatasync, EIO);
  return shut && fixture.fence.fenced();
}

bool no_sync_on_read_kind() {
  FenceFixture fixture;
  for (int i = 0; i < 20; ++i) {
    fixture.report(DiskOp::read, EIO);
    fixture.clock.advance_ms(20'000);
  }
  return !fixture.fence.fenced() && fixture.files.calls("syncfs") == 0 && fixture.files.calls("fstat") == 20;
}

bool single_check() {
  FenceFixture fixture;
  const auto paused = PausePoints::arm("fence.check");
  fixture.fence.report(DiskOp::read, EIO, "first");
  if (!paused->wait_for_arrival()) return false;
  for (int i = 0; i < 50; ++i) fixture.fence.report(DiskOp::read, EIO, "meanwhile");
  paused->release();
  return fixture.wait_idle() && fixture.fence.stats().checks == 2 && fixture.fence.stats().checks_skipped == 50;
}

bool sync_rate_limit() {
  FenceFixture fixture;
  for (int i = 0; i < 30; ++i) fixture.report(DiskOp::open, EIO);
  if (fixture.files.calls("syncfs") != 1 || fixture.files.calls("fstat") != 30) return false;
  fixture.clock.advance_ms(10'001);
  fixture.report(DiskOp::open, EIO);
  return fixture.files.calls("syncfs") == 2;
}

bool stat_without_handle() {
  FenceFixture fixture(testing::TempDir() + "no_such_directory");
  fixture.report(DiskOp::read, EIO);
  // ENOENT for the path does not indicate a disk failure.
  if (fixture.fence.fenced() || fixture.files.calls("fstatat") != 1) return false;
  fixture.files.add(Fault("fstatat", EIO));
  fixture.report(DiskOp::read, EIO);
  return fixture.fence.fenced();
}

bool handle_closed() {
  FenceFixture fixture;
  fixture.report(DiskOp::write, EROFS);
  fixture.fence.release_handle();
  return fixture.files.open_fds() == 0;
}

struct Scenario {
  FenceRule rule;
  const char* name;
  bool (*passes)();
};
const Scenario kScenarios[] = {
    {FenceRule::kFenceNowClass, "fence_now_class", fence_now_class},
    {FenceRule::kCheckClass, "check_class", check_class},
    {FenceRule::kIgnoreClass, "ignore_class", ignore_class},
    {FenceRule::kVerdictIsFstat, "verdict_is_fstat", verdict_is_fstat},
    {FenceRule::kSyncOnWriteKind, "sync_on_write_kind", sync_on_write_kind},
    {FenceRule::kNoSyncOnReadKind, "no_sync_on_read_kind", no_sync_on_read_kind},
    {FenceRule::kSingleCheck, "single_check", single_check},
    {FenceRule::kSyncRateLimit, "sync_rate_limit", sync_rate_limit},
    {FenceRule::kStatWithoutHandle, "stat_without_handle", stat_without_handle},
    {FenceRule::kHandleClosed, "handle_closed", handle_closed},
};

class FenceRuleTest : public testing::TestWithParam<Scenario> {};

TEST_P(FenceRuleTest, PassesOnlyWithTheRule) {
  EXPECT_TRUE(GetParam().passes());
  if (!can_disable(GetParam().name)) return;
  const FenceRuleSwitch off(GetParam().rule);
  EXPECT_FALSE(GetParam().passes()) << "the scenario does not depend on the rule";
}

INSTANTIATE_TEST_SUITE_P(All, FenceRuleTest, testing::ValuesIn(kScenarios),
                         [](const auto& info) { return std::string(info.param.name); });

TEST(CaseE04, ConcurrentErrorsFenceOnce) {
  FenceFixture fixture;
  std::vector<std::jthread> threads;
  for (int i = 0; i < 50; ++i) threads.emplace_back([&] { fixture.fence.report(DiskOp::write, EROFS, "x"); });
  threads.clear();
  fixture.fence.fence("operator", DiskOp::write, EROFS);
  EXPECT_EQ(fixture.fences, 1);
  EXPECT_EQ(fixture.fence.reason().reason, "errno");
}

class CountingClock final : public Clock {
 public:
  int64_t monotonic_ns() const override {
    ++calls;
    return clock.monotonic_ns();
  }
  int64_t wall_ns() const override { return clock.wall_ns(); }
  ManualClock clock;
  mutable std::atomic<uint64_t> calls{0};
};

// Regression test: a syncfs that was still deferred at the time of the fence made the checker thread spin.
TEST(DiskFence, FenceDiscardsTheDeferredSyncfs) {
  CountingClock clock;
  FaultyFiles files;
  DiskFence fence(files, {.directory = testing::TempDir(), .clock = &clock});
  for (int i = 0; i < 2; ++i) {
    fence.report(DiskOp::write, EIO, "x.data");
    ASSERT_TRUE(fence.wait_idle(Deadline::in_ms(20'000)));
  }
  ASSERT_EQ(fence.stats().syncfs_deferred, 1U);
  clock.clock.advance_ms(10'001);
  fence.fence("operator", DiskOp::write, EROFS);
  const uint64_t before = clock.calls;
  sleep_until(Deadline::in_ms(50));
  EXPECT_LT(clock.calls - before, 20U);
}

}  // namespace
}  // namespace ragfs
