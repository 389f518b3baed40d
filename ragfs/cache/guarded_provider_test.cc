#include "ragfs/cache/guarded_provider.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <thread>
#include <vector>

#include "ragfs/cache/jitter.h"

namespace ragfs {
namespace {

// An engine that answers what the test says and counts who is inside.
class FakeEngine final : public CacheProvider {
 public:
  std::atomic<ErrorCode> answer{ErrorCode::internal};
  std::atomic<bool> works{true};
  std::atomic<bool> healthy{true};
  std::atomic<uint64_t> gets{0};
  std::atomic<uint64_t> puts{0};
  std::atomic<uint64_t> probes{0};
  std::atomic<uint32_t> inside{0};
  std::atomic<uint32_t> most_inside{0};
  std::atomic<bool> hold{false};  // calls stay inside until it is false again, or their deadline
  ProviderCapabilities abilities{.max_batch_keys = 2};

  std::string_view name() const override { return "fake"; }
  const ProviderCapabilities& capabilities() const override { return abilities; }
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
    return fail(ErrorCode::unavailable, "not yet");
  }
  std::string incarnation() const override { return "1"; }
  Result<void> close(Deadline) override { return {}; }

 private:
  Result<void> work(Deadline deadline) {
    const uint32_t now = ++inside;
    uint32_t most = most_inside.load();
    while (now > most && !most_inside.compare_exchange_weak(most, now)) {
    }
    while (hold && !deadline.expired()) std::this_thread::yield();
    const bool late = hold;
    --inside;
    if (late) return fail(ErrorCode::timeout, "the engine did not answer");
    if (works) return {};
    return fail(answer.load(), "as told");
  }
};

class GuardedProviderTest : public ::testing::Test {
 protected:
  void make(GuardConfig config) {
    ASSERT_TRUE(config.validate());
    guard = std::make_unique<GuardedProvider>(engine, config);
  }
  GetResult get() { return guard->get(CacheKey("file:a:b:c"), Deadline::never()); }
  Result<void> put() { return guard->put(CacheKey("file:a:b:c"), {"x", "y"}, {}, Deadline::never()); }
  static GuardConfig never_probing() { return {.first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000}; }
  std::shared_ptr<FakeEngine> engine = std::make_shared<FakeEngine>();
  std::unique_ptr<GuardedProvider> guard;
};

TEST_F(GuardedProviderTest, OpensAfterSoManyFailuresAndSendsNothingMore) {
  make(never_probing());
  engine->works = false;
  engine->answer = ErrorCode::unavailable;
  for (int i = 0; i < 5; ++i) {
    EXPECT_EQ(guard->state(), BreakerState::closed) << i;
    EXPECT_EQ(get().error().code, ErrorCode::unavailable);
  }
  EXPECT_EQ(guard->state(), BreakerState::open);
  EXPECT_FALSE(guard->admits());
  EXPECT_EQ(get().error().code, ErrorCode::would_block);
  EXPECT_EQ(put().error().code, ErrorCode::would_block);
  EXPECT_FALSE(outcome_unknown(put().error())) << "what was not sent is not in doubt";
  EXPECT_EQ(engine->gets, 5U);
  EXPECT_EQ(engine->puts, 0U);
  EXPECT_EQ(guard->counts().opened, 1U);
  EXPECT_EQ(guard->counts().shed, 3U);
  EXPECT_EQ(guard->counts().errors[static_cast<size_t>(ErrorCode::unavailable)], 5U);
}

TEST_F(GuardedProviderTest, TheCallersFaultsAndFullEnginesDoNotOpenIt) {
  make(never_probing());
  engine->works = false;
  for (const ErrorCode code :
       {ErrorCode::invalid_argument, ErrorCode::too_large, ErrorCode::full, ErrorCode::invalid_data}) {
    engine->answer = code;
    for (int i = 0; i < 20; ++i) EXPECT_EQ(put().error().code, code);
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
}

TEST_F(GuardedProviderTest, ProbesOnceWhenTheTimeHasComeAndCloses) {
  make({.failures_to_open = 1, .first_pause_ms = 1, .max_pause_ms = 1});
  engine->works = false;
  engine->healthy = false;
  (void)get();
  ASSERT_EQ(guard->state(), BreakerState::open);
  const Deadline until = Deadline::in_ms(10'000);
  while (engine->probes < 3 && !until.expired()) EXPECT_EQ(get().error().code, ErrorCode::would_block);
  EXPECT_GE(engine->probes, 3U) << "a failed probe is followed by another";
  EXPECT_EQ(engine->gets, 1U) << "probes ask health alone";
  engine->healthy = true;
  engine->works = true;
  while (!get() && !until.expired()) {
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().opened, 1U);
  EXPECT_TRUE(put());
}

TEST_F(GuardedProviderTest, TellsHowLongItWasOpen) {
  make({.failures_to_open = 1, .first_pause_ms = 20, .max_pause_ms = 20});
  EXPECT_EQ(guard->counts().open_ns, 0U);
  engine->works = false;
  (void)get();
  const Deadline until = Deadline::in_ms(10'000);
  engine->works = true;
  while (!get() && !until.expired()) {
  }
  const uint64_t open_ns = guard->counts().open_ns;
  EXPECT_GE(open_ns, 15'000'000U) << "the pause before the first probe";
  EXPECT_TRUE(get());
  EXPECT_EQ(guard->counts().open_ns, open_ns) << "it is closed";
}

// Doubling with jitter: probes of an engine that stays dead become rare, and never rarer than the bound.
TEST_F(GuardedProviderTest, PausesGrowUpToTheirBound) {
  make({.failures_to_open = 1, .first_pause_ms = 1, .max_pause_ms = 8});
  engine->works = false;
  engine->healthy = false;
  // A pause starts inside a call, so measure from before that call.
  int64_t last_ns = Clock::system().monotonic_ns();
  (void)get();
  std::vector<int64_t> pauses_ns;
  const Deadline until = Deadline::in_ms(10'000);
  for (uint64_t seen = 0; seen < 8 && !until.expired();) {
    const int64_t before_ns = Clock::system().monotonic_ns();
    (void)get();
    if (engine->probes == seen) continue;
    seen = engine->probes;
    const int64_t now_ns = Clock::system().monotonic_ns();
    pauses_ns.push_back(now_ns - last_ns);
    last_ns = before_ns;
  }
  ASSERT_EQ(pauses_ns.size(), 8U);
  EXPECT_GE(pauses_ns[0], 750'000);
  for (size_t i = 3; i < pauses_ns.size(); ++i) EXPECT_GE(pauses_ns[i], 6'000'000) << i;  // 75 % of 8 ms
}

// What is measured is never shorter than the pause, so one below the 4 ms that were asked for shows the jitter.
TEST_F(GuardedProviderTest, PausesAreNotAllAlike) {
  make({.failures_to_open = 1, .first_pause_ms = 4, .max_pause_ms = 4});
  engine->works = false;
  engine->healthy = false;
  const auto now_ns = [] { return Clock::system().monotonic_ns(); };
  int64_t opened_ns = now_ns();
  (void)get();
  int64_t shortest_ns = INT64_MAX;
  const Deadline until = Deadline::in_ms(20'000);
  for (uint64_t seen = 0; shortest_ns >= 4'000'000 && !until.expired();) {
    const int64_t before_ns = now_ns();
    (void)get();
    if (engine->probes == seen) continue;
    seen = engine->probes;
    shortest_ns = std::min(shortest_ns, now_ns() - opened_ns);
    opened_ns = before_ns;
  }
  EXPECT_LT(shortest_ns, 4'000'000);
  EXPECT_GE(shortest_ns, 3'000'000);
}

// Those of the breaker and of erases that are made again.
TEST(Jitter, KeepsPausesWithinAQuarterOfWhatWasAskedFor) {
  int64_t least_ns = INT64_MAX;
  int64_t most_ns = 0;
  for (int i = 0; i < 1'000; ++i) {
    const int64_t pause_ns = jittered_ns(100);
    least_ns = std::min(least_ns, pause_ns);
    most_ns = std::max(most_ns, pause_ns);
  }
  EXPECT_GE(least_ns, 75'000'000);
  EXPECT_LT(least_ns, 85'000'000);
  EXPECT_GT(most_ns, 115'000'000);
  EXPECT_LE(most_ns, 125'000'000);
}

TEST_F(GuardedProviderTest, OldFailuresDoNotCount) {
  make({.failures_to_open = 3, .window_ms = 1, .first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000});
  engine->works = false;
  for (int i = 0; i < 20; ++i) {
    (void)get();
    const Deadline past = Deadline::in_ms(2);
    while (!past.expired()) std::this_thread::yield();
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
}

TEST_F(GuardedProviderTest, ABatchIsOneCallToTheBreaker) {
  make(never_probing());
  engine->works = false;
  const std::vector<CacheKey> keys = {CacheKey("file:a:b:1"), CacheKey("file:a:b:2")};
  EXPECT_EQ(guard->erase_many(keys, Deadline::never()).size(), 2U);
  EXPECT_EQ(guard->get_many(keys, Deadline::never()).size(), 2U);
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().errors[static_cast<size_t>(ErrorCode::internal)], 4U);
}

TEST_F(GuardedProviderTest, BatchesAreSplitAndKeepTheirOrder) {
  make({});
  std::vector<CacheKey> keys;
  for (int i = 0; i < 7; ++i) keys.emplace_back("file:a:b:" + std::to_string(i));
  EXPECT_EQ(guard->get_many(keys, Deadline::never()).size(), 7U);
  EXPECT_EQ(guard->erase_many(keys, Deadline::never()).size(), 7U);
  EXPECT_EQ(guard->counts().calls, 8U) << "two times four batches of at most two keys";
}

TEST_F(GuardedProviderTest, NoMoreThanItsPlacesAreInsideUnderLoad) {
  make({.operation_timeout_ms = 10'000, .concurrency = 3});
  std::vector<std::jthread> threads;
  for (int t = 0; t < 8; ++t) {
    threads.emplace_back([this] {
      for (int i = 0; i < 500; ++i) EXPECT_TRUE(get());
    });
  }
  threads.clear();
  EXPECT_LE(engine->most_inside, 3U);
  EXPECT_EQ(engine->gets, 4'000U);
}

// An engine that hangs: callers wait for their deadline at most, those without a place send nothing.
TEST_F(GuardedProviderTest, AHangingEngineCostsADeadlineAtMost) {
  make({.operation_timeout_ms = 30, .concurrency = 1, .failures_to_open = 1'000});
  engine->hold = true;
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
  EXPECT_EQ(engine->most_inside, 1U);
  engine->hold = false;
  EXPECT_TRUE(put()) << "the places are free again";
}

TEST_F(GuardedProviderTest, TheCallersOwnDeadlineCountsWhenItIsEarlier) {
  make({.operation_timeout_ms = 60'000});
  engine->hold = true;
  EXPECT_EQ(guard->get(CacheKey("file:a:b:c"), Deadline::in_ms(5)).error().code, ErrorCode::timeout);
}

// After a call without an answer fills leave their put out, to spare their reader a second deadline. An engine of this
// process costs none, and a put that it refused once for want of time must not end its fills.
TEST_F(GuardedProviderTest, AnEngineOfThisProcessIsNeverSilent) {
  for (const bool in_process : {false, true}) {
    engine->abilities.zero_copy = in_process;
    make(never_probing());
    engine->works = false;
    engine->answer = ErrorCode::timeout;
    EXPECT_FALSE(put());
    EXPECT_EQ(guard->is_silent(), !in_process);
    engine->works = true;
    EXPECT_TRUE(put());
    EXPECT_FALSE(guard->is_silent());
  }
}

TEST(GuardConfig, NamesTheFieldThatIsWrong) {
  EXPECT_TRUE(GuardConfig{}.validate());
  EXPECT_NE(GuardConfig{.operation_timeout_ms = 0}.validate().error().message.find("operation_timeout_ms: 0"),
            std::string::npos);
  EXPECT_FALSE(GuardConfig{.concurrency = 0}.validate());
  EXPECT_FALSE(GuardConfig{.failures_to_open = 0}.validate());
  EXPECT_FALSE(GuardConfig{.window_ms = 0}.validate());
  EXPECT_FALSE((GuardConfig{.first_pause_ms = 10, .max_pause_ms = 9}.validate()));
}

class CaseC02 : public GuardedProviderTest {};

// One call in twenty lost under load is that call's miss; the engine stays in use. One that is gone is found out.
TEST_F(CaseC02, AFewLostCallsDoNotTakeAProviderOutOfUse) {
  make({.failures_to_open = 5, .window_ms = 3'600'000, .first_pause_ms = 3'600'000, .max_pause_ms = 3'600'000});
  engine->answer = ErrorCode::timeout;
  for (int i = 0; i < 10'000; ++i) {
    engine->works = i % 20 != 19;
    EXPECT_EQ(get().has_value(), i % 20 != 19);
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_EQ(guard->counts().opened, 0U);
}

}  // namespace
}  // namespace ragfs
