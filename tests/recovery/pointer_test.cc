// Checks of the epoch pointer during a run, and conditions that prevent reuse of entries after a restart.
#include "tests/recovery/recovery_fixture.h"

namespace ragfs {
namespace {

class EpochPointerCheck : public RecoveryFixture {
 protected:
  static CacheKey pointer_key() { return epoch_pointer_key(encode_key_part(RecoveryConfig().name_space)); }
  std::optional<EpochPointer> pointer() {
    const GetResult got = provider->get(pointer_key(), Deadline::in_ms(1'000));
    return got && got->has_value() ? decode_epoch_pointer((*got)->view()) : std::nullopt;
  }
};

TEST_F(EpochPointerCheck, EvictedPointerIsRewrittenWithTheSameEpoch) {
  put_in_backend("/d/f", "text");
  auto run = begin();
  (void)run->read("/d/f");
  const std::optional<EpochPointer> before = pointer();
  ASSERT_TRUE(before);
  ASSERT_TRUE(provider->erase(pointer_key(), Deadline::in_ms(1'000)));
  run->recovery->check_now();
  const std::optional<EpochPointer> after = pointer();
  ASSERT_TRUE(after);
  EXPECT_NE(after->run_id, before->run_id);
  EXPECT_EQ(after->epoch, before->epoch);
  EXPECT_EQ(run->recovery->report().rewritten, 1U);
  EXPECT_TRUE(run->hits("/d/f"));
  EXPECT_TRUE(run->close());
  EXPECT_TRUE(begin()->warm());
}

TEST_F(EpochPointerCheck, OwnDelayedWriteIsNotAnotherWriter) {
  put_in_backend("/d/f", "text");
  provider->add_rule({.op = ScriptedProvider::Op::put,
                      .key_prefix = "epoch:",
                      .action = ScriptedProvider::Action::land_late,
                      .times = 1});
  auto run = begin();
  ASSERT_EQ(run->stage(), RecoveryStage::active) << "the second attempt was confirmed";
  EXPECT_EQ(run->recovery->report().claims_failed, 1U);
  (void)run->read("/d/f");
  EXPECT_EQ(provider->land_all(), 1U);
  run->recovery->check_now();
  EXPECT_EQ(run->stage(), RecoveryStage::active);
  EXPECT_EQ(pointer()->run_id, run->recovery->run_id());
  EXPECT_TRUE(run->hits("/d/f"));
}

TEST_F(EpochPointerCheck, AnotherWriterSupersedesTheRun) {
  put_in_backend("/d/f", "old");
  auto run = begin();
  (void)run->read("/d/f");
  RunOptions elsewhere = options;
  elsewhere.recovery.state_dir = root + "/elsewhere";
  {
    WriterRun other(elsewhere, backend, provider);
    EXPECT_EQ(other.write("/d/f", "new"), "ok");
    run->recovery->check_now();
    EXPECT_EQ(run->stage(), RecoveryStage::superseded);
    EXPECT_FALSE(stale(*run, "/d/f"));
    EXPECT_FALSE(run->hits("/d/f"));
    EXPECT_FALSE(run->close()) << "a superseded run writes no marker";
  }
}

// Another process may have written during the outage, so the check must not wait for the next interval.
TEST_F(EpochPointerCheck, RunsAfterAProviderOutage) {
  remote_provider();
  put_in_backend("/d/f", "old");
  options.domain.guard.failures_to_open = 1;
  options.domain.guard.first_pause_ms = 10;
  options.domain.guard.max_pause_ms = 10;
  auto run = begin();
  (void)run->read("/d/f");
  provider->set_down(true);
  (void)run->read("/d/f");
  ASSERT_EQ(run->domain->provider().state(), BreakerState::open);
  provider->set_down(false);
  RunOptions elsewhere = options;
  elsewhere.recovery.state_dir = root + "/elsewhere";
  WriterRun other(elsewhere, backend, provider);
  EXPECT_EQ(run->stage(), RecoveryStage::active) << "the periodic check is not due yet";
  const Deadline until = Deadline::in_ms(20'000);
  while (run->stage() != RecoveryStage::superseded && !until.expired()) (void)run->read("/d/f");
  EXPECT_EQ(run->stage(), RecoveryStage::superseded);
}

TEST_F(EpochPointerCheck, StartIsColdIfTheClockWasSetBack) {
  put_in_backend("/d/f", "text");
  const int64_t now_ns = Clock::system().wall_ns();
  ManualClock first(now_ns);
  options.clock = &first;
  read_and_close("/d/f");
  ManualClock earlier(now_ns - 60'000'000'000);
  options.clock = &earlier;
  EXPECT_FALSE(begin()->warm());
}

TEST_F(EpochPointerCheck, EntriesAreNotReusedAfterARunThatDidNotCacheTheirBackend) {
  put_in_backend("/d/f", "text");
  {
    auto first = begin();
    (void)first->read("/d/f");
    EXPECT_TRUE(first->close());
  }
  {
    RunOptions uncached = options;
    uncached.mount.enabled = false;
    WriterRun second(uncached, backend, provider);
    EXPECT_TRUE(second.warm());
    EXPECT_TRUE(second.close());
  }
  auto third = begin();
  EXPECT_TRUE(third->warm());
  EXPECT_FALSE(third->hits("/d/f")) << "the second run may have changed the file";
}

}  // namespace
}  // namespace ragfs
