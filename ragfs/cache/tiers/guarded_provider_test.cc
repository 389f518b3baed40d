#include "ragfs/cache/tiers/guarded_provider.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <thread>
#include <vector>

#include "ragfs/base/backoff.h"

namespace ragfs {
namespace {

// A provider that returns the configured error and tracks its concurrency.
class FlakyProvider final : public CacheProvider {
 public:
  std::atomic<ErrorCode> error_code{ErrorCode::internal};
  std::atomic<bool> works{true};
  std::atomic<bool> healthy{true};
  std::atomic<uint64_t> gets{0};
  std::atomic<uint64_t> puts{0};
  std::atomic<uint64_t> probes{0};
  std::atomic<uint32_t> active{0};
  std::atomic<uint32_t> max_active{0};
  std::atomic<bool> blocked{false};  // blocks calls until it is reset or their deadline passes
  ProviderCapabilities features{.max_batch_keys = 2};

  std::string_view name() const override { return "fake"; }
  const ProviderCapabilities& capabilities() const override { return features; }
  GetResult get(const CacheKey&, Deadline deadline) override {
    ++gets;
    if (auto done = work(deadline); !done) return std::unexpected(done.error());
    return std::optional<Bytes>();
  }
  Result<void> put(const CacheKey&, const ValueParts&, const PutOptions&, Deadline deadline) override {
    ++puts;
    return work(deadline);
  }
  Result<void> erase(const CacheKey&, Deadline deadline) override { return work(deadline); }
  Result<void> health(Deadline) override {
    ++probes;
    if (healthy) return {};
    return fail(ErrorCode::unavailable, "injected health failure");
  }
  Result<void> close(Deadline) override { return {}; }

 private:
  Result<void> work(Deadline deadline) {
    const uint32_t now = ++active;
    uint32_t peak = max_active.load();
    while (now > peak && !max_active.compare_exchange_weak(peak, now)) {
    }
    while (blocked && !deadline.expired()) std::this_thread::yield();
    const bool late = blocked;
    --active;
    if (late) return fail(ErrorCode::timeout, "injected timeout");
    if (works) return {};
    return fail(error_code.load(), "injected error");
  }
};

class GuardedProviderTest : public ::testing::Test {
 protected:
  void create_guard(GuardConfig config) {
    ASSERT_TRUE(config.validate());
    guard = std::make_unique<GuardedProvider>(fake, config);
  }
  GetResult get() { return guard->get(CacheKey("file:a:b:c"), Deadline::never()); }
  Result<void> put() { return guard->put(CacheKey("file:a:b:c"), {"x", "y"}, {}, Deadline::never()); }
  static GuardConfig never_probing() {
    return {.window_ms = 3'600'000, .first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000};
  }
  std::shared_ptr<FlakyProvider> fake = std::make_shared<FlakyProvider>();
  std::unique_ptr<GuardedProvider> guard;
};

TEST_F(GuardedProviderTest, OpensAfterRepeatedFailuresAndRejectsCalls) {
  create_guard(never_probing());
  fake->works = false;
  fake->error_code = ErrorCode::unavailable;
  for (int i = 0; i < 5; ++i) {
    EXPECT_EQ(guard->state(), BreakerState::closed) << i;
    EXPECT_EQ(get().error().code, ErrorCode::unavailable);
  }
  EXPECT_EQ(guard->state(), BreakerState::open);
  EXPECT_FALSE(guard->is_available());
  EXPECT_EQ(get().error().code, ErrorCode::would_block);
  EXPECT_EQ(put().error().code, ErrorCode::would_block);
  EXPECT_FALSE(outcome_unknown(put().error())) << "an unsent put has a known outcome";
  EXPECT_EQ(fake->gets, 5U);
  EXPECT_EQ(fake->puts, 0U);
  EXPECT_EQ(guard->counts().opened, 1U);
  EXPECT_EQ(guard->counts().shed, 3U);
  EXPECT_EQ(guard->counts().errors[static_cast<size_t>(ErrorCode::unavailable)], 5U);
}

TEST_F(GuardedProviderTest, IgnoresCallerErrorsAndAFullProvider) {
  create_guard(never_probing());
  fake->works = false;
  for (const ErrorCode code :
       {ErrorCode::invalid_argument, ErrorCode::too_large, ErrorCode::full, ErrorCode::invalid_data}) {
    fake->error_code = code;
    for (int i = 0; i < 20; ++i) EXPECT_EQ(put().error().code, code);
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
}

TEST_F(GuardedProviderTest, UsesAnEngineAgainWhileOneOfItsNodesIsUnhealthy) {
  create_guard({.failures_to_open = 1, .first_pause_ms = 1, .max_pause_ms = 1, .probes_with_puts = true});
  fake->works = false;
  fake->healthy = false;
  const Deadline until = Deadline::in_ms(10'000);
  while (fake->probes < 3 && !until.expired()) EXPECT_FALSE(get());
  EXPECT_EQ(fake->gets, 1U) << "the breaker stays open while no node works";
  fake->works = true;
  while (!get() && !until.expired()) {
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
}

TEST_F(GuardedProviderTest, ClosesAfterASuccessfulProbe) {
  create_guard({.failures_to_open = 1, .first_pause_ms = 1, .max_pause_ms = 1});
  fake->works = false;
  fake->healthy = false;
  EXPECT_FALSE(get());
  ASSERT_EQ(guard->state(), BreakerState::open);
  const Deadline until = Deadline::in_ms(10'000);
  while (fake->probes < 3 && !until.expired()) EXPECT_EQ(get().error().code, ErrorCode::would_block);
  EXPECT_GE(fake->probes, 3U) << "a failed probe is followed by another";
  EXPECT_EQ(fake->gets, 1U) << "a probe calls only health()";
  fake->healthy = true;
  fake->works = true;
  while (!get() && !until.expired()) {
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().opened, 1U);
  EXPECT_TRUE(put());
}

TEST_F(GuardedProviderTest, ReportsTimeSpentOpen) {
  create_guard({.failures_to_open = 1, .first_pause_ms = 20, .max_pause_ms = 20});
  EXPECT_EQ(guard->counts().open_ns, 0U);
  fake->works = false;
  EXPECT_FALSE(get());
  const Deadline until = Deadline::in_ms(10'000);
  fake->works = true;
  while (!get() && !until.expired()) {
  }
  const uint64_t open_ns = guard->counts().open_ns;
  EXPECT_GE(open_ns, 15'000'000U) << "the pause before the first probe";
  EXPECT_TRUE(get());
  EXPECT_EQ(guard->counts().open_ns, open_ns) << "the time stops growing once the breaker is closed";
}

// The backoff doubles, with jitter, up to max_pause_ms.
TEST_F(GuardedProviderTest, BackoffGrowsToItsLimit) {
  create_guard({.failures_to_open = 1, .first_pause_ms = 1, .max_pause_ms = 8});
  fake->works = false;
  fake->healthy = false;
  // A pause starts inside a call, so measure from before that call.
  int64_t last_ns = Clock::system().monotonic_ns();
  EXPECT_FALSE(get());
  std::vector<int64_t> pauses_ns;
  const Deadline until = Deadline::in_ms(10'000);
  for (uint64_t seen = 0; seen < 8 && !until.expired();) {
    const int64_t before_ns = Clock::system().monotonic_ns();
    EXPECT_FALSE(get());
    if (fake->probes == seen) continue;
    seen = fake->probes;
    const int64_t now_ns = Clock::system().monotonic_ns();
    pauses_ns.push_back(now_ns - last_ns);
    last_ns = before_ns;
  }
  ASSERT_EQ(pauses_ns.size(), 8U);
  EXPECT_GE(pauses_ns[0], 750'000);
  for (size_t i = 3; i < pauses_ns.size(); ++i) EXPECT_GE(pauses_ns[i], 6'000'000) << i;  // 75 % of 8 ms
}

// A measured interval is never shorter than the backoff, so one below 4 ms proves that there is jitter.
TEST_F(GuardedProviderTest, BackoffHasJitter) {
  create_guard({.failures_to_open = 1, .first_pause_ms = 4, .max_pause_ms = 4});
  fake->works = false;
  fake->healthy = false;
  const auto now_ns = [] { return Clock::system().monotonic_ns(); };
  int64_t opened_ns = now_ns();
  EXPECT_FALSE(get());
  int64_t shortest_ns = INT64_MAX;
  const Deadline until = Deadline::in_ms(20'000);
  for (uint64_t seen = 0; shortest_ns >= 4'000'000 && !until.expired();) {
    const int64_t before_ns = now_ns();
    EXPECT_FALSE(get());
    if (fake->probes == seen) continue;
    seen = fake->probes;
    shortest_ns = std::min(shortest_ns, now_ns() - opened_ns);
    opened_ns = before_ns;
  }
  EXPECT_LT(shortest_ns, 4'000'000);
  EXPECT_GE(shortest_ns, 3'000'000);
}

TEST(Jitter, StaysWithin25Percent) {
  int64_t min_ns = INT64_MAX;
  int64_t max_ns = 0;
  for (int i = 0; i < 1'000; ++i) {
    const int64_t pause_ns = Backoff(100, 100).next_ns();
    min_ns = std::min(min_ns, pause_ns);
    max_ns = std::max(max_ns, pause_ns);
  }
  EXPECT_GE(min_ns, 75'000'000);
  EXPECT_LT(min_ns, 85'000'000);
  EXPECT_GT(max_ns, 115'000'000);
  EXPECT_LE(max_ns, 125'000'000);
}

TEST_F(GuardedProviderTest, OldFailuresDoNotCount) {
  create_guard({.failures_to_open = 3, .window_ms = 1, .first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000});
  fake->works = false;
  for (int i = 0; i < 20; ++i) {
    EXPECT_FALSE(get());
    const Deadline past = Deadline::in_ms(2);
    while (!past.expired()) std::this_thread::yield();
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
}

TEST_F(GuardedProviderTest, BatchCountsAsOneFailure) {
  create_guard(never_probing());
  fake->works = false;
  const std::vector<CacheKey> keys = {CacheKey("file:a:b:1"), CacheKey("file:a:b:2")};
  EXPECT_EQ(guard->erase_many(keys, Deadline::never()).size(), 2U);
  EXPECT_EQ(guard->get_many(keys, Deadline::never()).size(), 2U);
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().errors[static_cast<size_t>(ErrorCode::internal)], 4U);
}

TEST_F(GuardedProviderTest, BatchesAreSplitAndKeepTheirOrder) {
  create_guard({});
  std::vector<CacheKey> keys;
  for (int i = 0; i < 7; ++i) keys.emplace_back("file:a:b:" + std::to_string(i));
  EXPECT_EQ(guard->get_many(keys, Deadline::never()).size(), 7U);
  EXPECT_EQ(guard->erase_many(keys, Deadline::never()).size(), 7U);
  EXPECT_EQ(guard->counts().calls, 8U) << "each of the two calls takes four batches";
}

TEST_F(GuardedProviderTest, LimitsConcurrentCalls) {
  create_guard({.operation_timeout_ms = 10'000, .concurrency = 3});
  std::vector<std::jthread> threads;
  for (int t = 0; t < 8; ++t) {
    threads.emplace_back([this] {
      for (int i = 0; i < 500; ++i) EXPECT_TRUE(get());
    });
  }
  threads.clear();
  EXPECT_LE(fake->max_active, 3U);
  EXPECT_EQ(fake->gets, 4'000U);
}

// Callers wait at most until their deadline, and those without a slot send nothing.
TEST_F(GuardedProviderTest, HungProviderCostsAtMostOneTimeout) {
  create_guard({.operation_timeout_ms = 30, .concurrency = 1, .failures_to_open = 1'000});
  fake->blocked = true;
  std::atomic<int> timeouts{0};
  std::atomic<int> unsent{0};
  {
    std::vector<std::jthread> threads;
    for (int t = 0; t < 4; ++t) {
      threads.emplace_back([&] {
        const ErrorCode code = put().error().code;
        timeouts += code == ErrorCode::timeout ? 1 : 0;
        unsent += code == ErrorCode::would_block ? 1 : 0;
      });
    }
  }
  EXPECT_EQ(timeouts + unsent, 4);
  EXPECT_GE(timeouts, 1);
  EXPECT_EQ(fake->max_active, 1U);
  fake->blocked = false;
  EXPECT_TRUE(put()) << "the slots were released";
}

TEST_F(GuardedProviderTest, UsesTheCallersDeadlineIfEarlier) {
  create_guard({.operation_timeout_ms = 60'000});
  fake->blocked = true;
  EXPECT_EQ(guard->get(CacheKey("file:a:b:c"), Deadline::in_ms(5)).error().code, ErrorCode::timeout);
}

// After a failed call, fills skip their put to avoid a second timeout. An in-process provider cannot block, so one
// failed put must not stop its fills.
TEST_F(GuardedProviderTest, LastCallFailedIgnoresInProcessProviders) {
  for (const bool in_process : {false, true}) {
    fake->features.zero_copy = in_process;
    create_guard(never_probing());
    fake->works = false;
    fake->error_code = ErrorCode::timeout;
    EXPECT_FALSE(put());
    EXPECT_EQ(guard->last_call_failed(), !in_process);
    fake->works = true;
    EXPECT_TRUE(put());
    EXPECT_FALSE(guard->last_call_failed());
  }
}

TEST(GuardConfig, ErrorNamesTheInvalidField) {
  EXPECT_TRUE(GuardConfig{}.validate());
  EXPECT_NE(GuardConfig{.operation_timeout_ms = 0}.validate().error().message.find("operation_timeout_ms: 0"),
            std::string::npos);
  EXPECT_FALSE(GuardConfig{.concurrency = 0}.validate());
  EXPECT_FALSE(GuardConfig{.failures_to_open = 0}.validate());
  EXPECT_FALSE(GuardConfig{.window_ms = 0}.validate());
  EXPECT_FALSE((GuardConfig{.first_pause_ms = 10, .max_pause_ms = 9}.validate()));
}

class CaseC02 : public GuardedProviderTest {};

// Losing one call in twenty causes only misses and does not open the breaker.
TEST_F(CaseC02, OccasionalTimeoutsDoNotOpenTheBreaker) {
  create_guard({.failures_to_open = 5, .window_ms = 3'600'000, .first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000});
  fake->error_code = ErrorCode::timeout;
  for (int i = 0; i < 10'000; ++i) {
    fake->works = i % 20 != 19;
    EXPECT_EQ(get().has_value(), i % 20 != 19);
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().opened, 0U);
}

}  // namespace
}  // namespace ragfs
