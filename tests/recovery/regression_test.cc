// Regression tests for bugs in restart recovery.
#include "tests/recovery/recovery_fixture.h"

namespace ragfs {
namespace {

using RecoveryRegression = RecoveryFixture;

// A mutation admitted during close() relied on a lock that close() then released. Later mutations were not checked
// again and ran concurrently with the next lock holder.
TEST_F(RecoveryRegression, AdmissionDuringCloseIsRevoked) {
  put_in_backend("/d/f", "old");
  auto first = begin();
  (void)first->read("/d/f");
  bool once = true;
  PausePoints::set_handler("close.drained", [&] {
    if (!std::exchange(once, false)) return;
    EXPECT_EQ(first->write("/d/g", "late"), "ok");
  });
  (void)first->close();
  ASSERT_FALSE(once);
  auto second = begin();
  ASSERT_EQ(second->lock_error, "");
  EXPECT_EQ(second->read("/d/f"), "old");
  EXPECT_EQ(first->write("/d/f", "new"), "read_only");
  EXPECT_FALSE(stale(*second, "/d/f"));
}

// As above, but the next lock holder has already shut down cleanly.
TEST_F(RecoveryRegression, MutationAfterCloseInvalidatesALaterMarker) {
  put_in_backend("/d/f", "old");
  auto first = begin();
  bool once = true;
  PausePoints::set_handler("close.drained", [&] {
    if (!std::exchange(once, false)) return;
    EXPECT_EQ(first->write("/d/g", "late"), "ok");
  });
  (void)first->close();
  read_and_close("/d/f");
  EXPECT_EQ(first->write("/d/f", "new"), "ok");
  first->end();
  EXPECT_FALSE(stale(*begin(), "/d/f"));
}

// If the epoch ended during activation, the cache stayed bypassed but was reported as active.
TEST_F(RecoveryRegression, EpochEndingDuringActivationIsRetried) {
  put_in_backend("/d/f", "text");
  provider->set_down(true);
  auto run = begin();
  ASSERT_EQ(run->stage(), RecoveryStage::bypassed);
  provider->set_down(false);
  bool once = true;
  PausePoints::set_handler("recovery.after_begin_epoch", [&] {
    if (std::exchange(once, false)) run->domain->new_epoch();
  });
  run->recovery->check_now();
  ASSERT_FALSE(once);
  EXPECT_EQ(run->stage(), RecoveryStage::bypassed);
  run->recovery->check_now();
  EXPECT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_FALSE(run->hits("/d/f"));
  EXPECT_TRUE(run->hits("/d/f"));
}

// Locks beyond the table that a child of fork() closes were granted, and the child then kept them held.
TEST_F(RecoveryRegression, NumberOfLocksIsBounded) {
  auto run = begin();
  Result<LockKind> held = LockKind::shared;
  uint64_t taken = 0;
  for (; taken < 2'000 && held; ++taken) held = run->recovery->lock_backend({1'000'000 + taken, {}});
  ASSERT_FALSE(held);
  EXPECT_EQ(held.error().code, ErrorCode::would_block) << held.error().text();
  EXPECT_EQ(taken, 512U) << "including the lock of the mount";
}

}  // namespace
}  // namespace ragfs
