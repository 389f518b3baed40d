// The failure modes `strict` and `bypass` with a failing provider. Neither ever returns stale data.
#include <gtest/gtest.h>

#include "tests/coherence/hooked_fixture.h"

namespace ragfs {
namespace {

CacheCoreConfig strict_config() {
  CacheCoreConfig config;
  config.failure_mode = FailureMode::strict;
  config.guard.failures_to_open = 1000;
  config.invalidation.retry_first_ms = 1;
  return config;
}

class StrictTest : public HookedFixture {
 protected:
  void SetUp() override { open_hooked(strict_config(), {}); }
};

TEST_F(StrictTest, FailedDeleteReturnsCacheNotUpdated) {
  ASSERT_TRUE(write("/f", "old"));
  EXPECT_EQ(read("/f"), "old");
  provider->add_rule({.op = scripted::Op::erase, .action = scripted::Action::fail, .code = ErrorCode::unavailable});
  const auto appended = cached->write(ctx, path_of("/f"), "+", 0, WriteFlag::append);
  EXPECT_EQ(kind_of(appended), "cache_not_updated");
  EXPECT_EQ(read_backend("/f"), "old+") << "the backend was changed";
  EXPECT_EQ(read("/f"), "old+");
  EXPECT_EQ(core->counters().read(CacheCounter::cache_not_updated), 1U);
  provider->clear_rules();
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000))) << "the delete is retried";
  EXPECT_EQ(read("/f"), "old+");
}

TEST_F(StrictTest, OnlyTheCallersOwnChangeCountsAsComplete) {
  ASSERT_TRUE(write("/f", "old"));
  provider->add_rule({.op = scripted::Op::erase, .action = scripted::Action::fail, .code = ErrorCode::unavailable});
  EXPECT_EQ(cached->compare_and_write(ctx, path_of("/f"), "other", "new").value_or(true), false);
  EXPECT_EQ(cached->ensure_parent_dirs(ctx, path_of("/d/f"), kDefaultDirMode).error().effect, Effect::none);
  EXPECT_EQ(cached->compare_and_write(ctx, path_of("/f"), "old", "new").error().effect, Effect::complete);
}

TEST_F(StrictTest, FailedPutReturnsCacheNotUpdated) {
  ASSERT_TRUE(write("/f", "old"));
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::fail, .code = ErrorCode::timeout});
  EXPECT_EQ(kind_of(cached->write(ctx, path_of("/f"), "new", 0, WriteFlag::create)), "cache_not_updated");
  EXPECT_EQ(read("/f"), "new");
}

// These errors have a known outcome, so deleting the old entry is enough.
TEST_F(StrictTest, RejectedPutSucceedsIfTheOldEntryIsDeleted) {
  ASSERT_TRUE(write("/f", "old"));
  for (const ErrorCode code : {ErrorCode::too_large, ErrorCode::full, ErrorCode::invalid_argument}) {
    const auto rule = provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::fail, .code = code});
    EXPECT_TRUE(write("/f", kind_name(code)));
    EXPECT_EQ(read("/f"), kind_name(code));
    EXPECT_GT(provider->fired(rule), 0U);
    provider->clear_rules();
  }
}

TEST_F(StrictTest, BackendErrorTakesPrecedence) {
  ASSERT_TRUE(write("/f", "old"));
  provider->set_down(true);
  fail_operation("write", ErrorCode::permission_denied);
  EXPECT_EQ(kind_of(cached->write(ctx, path_of("/f"), "new", 0, WriteFlag::create)), "permission_denied");
}

TEST_F(StrictTest, OpenBreakerRejectsMutations) {
  CacheCoreConfig config = strict_config();
  config.guard.failures_to_open = 1;
  config.guard.first_pause_ms = 60'000;
  config.guard.max_pause_ms = 60'000;
  open_hooked(config, {});
  ASSERT_TRUE(write("/f", "old"));
  provider->set_down(true);
  (void)read("/f");
  ASSERT_EQ(core->provider().state(), BreakerState::open);
  hooked->forget_calls();
  EXPECT_EQ(kind_of(cached->write(ctx, path_of("/f"), "new", 0, WriteFlag::create)), "unavailable");
  EXPECT_EQ(kind_of(cached->remove(ctx, path_of("/f"))), "unavailable");
  EXPECT_EQ(kind_of(cached->rename(ctx, path_of("/f"), path_of("/g"))), "unavailable");
  EXPECT_EQ(hooked->calls("write") + hooked->calls("remove") + hooked->calls("rename"), 0U);
  EXPECT_EQ(read("/f"), "old") << "reads still work";
}

// A process that only writes must recover too, so the availability check of a write has to probe the provider.
TEST_F(StrictTest, WritesAloneCloseTheBreaker) {
  CacheCoreConfig config = strict_config();
  config.guard.failures_to_open = 1;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 1;
  config.invalidation.retry_first_ms = 60'000;  // so that no background retry probes the provider
  config.invalidation.retry_max_ms = 60'000;
  open_hooked(config, {});
  provider->set_down(true);
  EXPECT_EQ(kind_of(cached->write(ctx, path_of("/f"), "one", 0, WriteFlag::create)), "cache_not_updated");
  ASSERT_EQ(core->provider().state(), BreakerState::open);
  provider->set_down(false);
  const Deadline until = Deadline::in_ms(10'000);
  while (!write("/f", "two") && !until.expired()) {
  }
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(core->provider().state(), BreakerState::closed);
}

class BypassTest : public HookedFixture {};

TEST_F(BypassTest, EveryOperationWorksWhileTheProviderIsDownFromTheStart) {
  provider->set_down(true);
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/f", "one"));
  EXPECT_EQ(read("/d/f"), "one");
  ASSERT_TRUE(cached->write(ctx, path_of("/d/f"), "+", 0, WriteFlag::append));
  EXPECT_EQ(read("/d/f"), "one+");
  EXPECT_EQ(list("/d"), "f");
  ASSERT_TRUE(cached->rename(ctx, path_of("/d/f"), path_of("/d/g")));
  EXPECT_EQ(list("/d"), "g");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  EXPECT_EQ(list("/d"), "ERROR not_found");
}

TEST_F(BypassTest, RecoveredProviderServesNoStaleData) {
  CacheCoreConfig config;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 1;
  config.invalidation.retry_first_ms = 1;
  open_hooked(config, {});
  ASSERT_TRUE(write("/f", "old"));
  EXPECT_EQ(read("/f"), "old");
  provider->set_down(true);
  ASSERT_TRUE(write("/f", "new"));
  EXPECT_EQ(read("/f"), "new");
  provider->set_down(false);  // the provider still has the old entry
  const uint64_t before = hits();
  for (int i = 0; i < 1'000 && hits() == before; ++i) EXPECT_EQ(read("/f"), "new");
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
  const Deadline until = Deadline::in_ms(10'000);
  while (hits() == before && !until.expired()) EXPECT_EQ(read("/f"), "new");
  EXPECT_GT(hits(), before) << "the cache is in use again";
}

// Failed deletes wait in a bounded queue. Reads stay coherent when it overflows.
TEST_F(BypassTest, OutageOverflowsTheRetryQueue) {
  CacheCoreConfig config;
  config.guard.failures_to_open = 2;
  config.guard.first_pause_ms = 60'000;
  config.guard.max_pause_ms = 60'000;
  config.invalidation.max_pending = 16;
  open_hooked(config, {});
  provider->set_down(true);
  for (int i = 0; i < 200; ++i) {
    const std::string path = "/f" + std::to_string(i);
    put_in_backend(path, "x");
    EXPECT_EQ(read(path), "x");
    EXPECT_TRUE(write(path, "y"));
    EXPECT_EQ(read(path), "y");
  }
  EXPECT_EQ(core->invalidation_worker().pending(), 16U);
  EXPECT_GT(core->counters().read(CacheCounter::retry_queue_overflow), 0U);
  EXPECT_EQ(core->counters().read(CacheCounter::new_epoch), 0U);
}

}  // namespace
}  // namespace ragfs
