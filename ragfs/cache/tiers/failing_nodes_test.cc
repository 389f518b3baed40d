// GuardedProvider with a provider that has lost a node or is slow. tests/plugins/lost_node_test.py uses real ones.
#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <vector>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "tests/support/eventually.h"

namespace ragfs {
namespace {

// Keys that begin with "lost" are on a node that fails or hangs. Like an SDK in this process, it ignores deadlines.
class TwoNodeProvider final : public CacheProvider {
 public:
  bool names_nodes = false;
  std::atomic<int64_t> hang_ms{0};
  OneShotEvent node_returned;
  std::atomic<int> lost_calls{0};
  std::atomic<int> intact_puts{0};

  std::string_view name() const override { return "fake"; }
  const ProviderCapabilities& capabilities() const override { return capabilities_; }
  std::string node_of(const CacheKey& key) const override {
    return std::string(key.text().substr(0, names_nodes ? 4 : 0));
  }
  GetResult get(const CacheKey& key, Deadline deadline) override {
    if (const Result<void> done = erase(key, deadline); !done) return std::unexpected(done.error());
    return std::nullopt;
  }
  Result<void> put(const CacheKey& key, const ValueParts& value, const PutOptions&, Deadline deadline) override {
    Result<void> done = erase(key, deadline);
    if (done && value.payload == "value") ++intact_puts;
    return done;
  }
  Result<void> erase(const CacheKey& key, Deadline) override {
    if (!key.text().starts_with("lost")) return {};
    ++lost_calls;
    if (node_returned.wait_until(Deadline::in_ms(hang_ms))) return {};
    return fail(ErrorCode::timeout, "no reply");
  }
  Result<void> health(Deadline) override { return fail(ErrorCode::unavailable, "a third node is down"); }
  Result<void> close(Deadline) override { return {}; }

 private:
  const ProviderCapabilities capabilities_{};
};

class FailingNodes : public ::testing::Test {
 protected:
  ~FailingNodes() override { nodes->node_returned.set(); }
  // After one timeout, the node hangs until it returns.
  void make_slow(Abandon abandon) {
    guard.emplace(nodes, GuardConfig{.operation_timeout_ms = 300, .concurrency = 6, .abandon = abandon});
    nodes->hang_ms = 300;
    ASSERT_FALSE(guard->get(lost(0), {}));
    nodes->hang_ms = 60'000;
  }
  static CacheKey lost(int number) { return CacheKey("lost" + std::to_string(number)); }

  const CacheKey good{"good"};
  std::shared_ptr<TwoNodeProvider> nodes = std::make_shared<TwoNodeProvider>();
  std::optional<GuardedProvider> guard;
};

TEST_F(FailingNodes, EveryKindOfCallIsAbandonedUpToTheLimit) {
  make_slow(Abandon::all);
  std::string value = "value";
  const std::vector<CacheKey> keys = {lost(1), good};
  const std::vector<PutItem> items = {{lost(2), {"", value}, {}}};
  EXPECT_EQ(guard->get(lost(3), {}).error().code, ErrorCode::timeout);
  EXPECT_EQ(guard->get(lost(3), {}).error().code, ErrorCode::would_block) << "a hot key takes only one slot";
  EXPECT_TRUE(eventually([&] { return guard->get(good, {}).has_value(); }));
  EXPECT_TRUE(outcome_unknown(guard->put(lost(4), {"", value}, {}, {}).error()));
  EXPECT_FALSE(guard->erase(lost(5), {}));
  EXPECT_FALSE(guard->get_many(keys, {})[0]);
  EXPECT_FALSE(guard->put_many(items, {})[0]);
  EXPECT_FALSE(guard->erase_many(keys, {})[0]);
  for (int i = 10; i < 1'000; ++i) EXPECT_EQ(guard->get(lost(i), {}).error().code, ErrorCode::would_block);

  value = "other";
  nodes->node_returned.set();
  (void)guard->erase_prefixes({}, {});
  EXPECT_EQ(nodes->intact_puts, 2) << "a purge waits for the abandoned puts, which own their values";
  EXPECT_EQ(nodes->lost_calls, 7);
}

TEST_F(FailingNodes, StrictModeWaitsForWrites) {
  make_slow(Abandon::gets);
  EXPECT_NE(guard->get(lost(1), {}).error().message, "no reply");
  nodes->hang_ms = 150;
  EXPECT_EQ(guard->put(lost(1), {"", "value"}, {}, {}).error().message, "no reply");
}

TEST_F(FailingNodes, OnlyTheNamedNodeIsBypassedAndReported) {
  nodes->names_nodes = true;
  guard.emplace(nodes, GuardConfig{.window_ms = 1, .first_pause_ms = 1, .max_pause_ms = 1});
  const std::vector<CacheKey> keys = {lost(1), good, lost(2)};
  for (int i = 0; i < 20; ++i) {
    const std::vector<GetResult> results = guard->get_many(keys, {});
    EXPECT_TRUE(!results[0] && results[1]);
    EXPECT_EQ(results[2].error().code, i < 5 ? ErrorCode::timeout : ErrorCode::would_block);
  }
  EXPECT_EQ(guard->state(), BreakerState::closed);
  EXPECT_FALSE(guard->is_available());
  EXPECT_EQ(guard->trouble().value().detail, "node lost: no reply");
  nodes->node_returned.set();
  EXPECT_TRUE(eventually([&] { return guard->is_available(); }));
  EXPECT_FALSE(guard->trouble());
}

TEST_F(FailingNodes, AnEngineStaysInUseWhileAHotKeyAndAllRetriesFail) {
  GuardConfig config = GuardConfig::for_engine(5'000);
  config.abandon = Abandon::all;
  guard.emplace(nodes, config);
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(guard->get(good, {}));
  for (int i = 0; i < 100; ++i) {
    for (int read = 0; read < 6; ++read) EXPECT_FALSE(guard->get(lost(0), {}));
    for (int retry = 0; retry < 10; ++retry) EXPECT_FALSE(guard->retry_erase(lost(i)));
    EXPECT_TRUE(guard->get(good, {}));
  }
  EXPECT_TRUE(guard->trouble().value().is_partial);
}

TEST_F(FailingNodes, AnEngineStaysInUseWhileEveryBatchHasALostKey) {
  GuardConfig config = GuardConfig::for_engine(5'000);
  config.abandon = Abandon::all;
  guard.emplace(nodes, config);
  const std::vector<CacheKey> keys = {lost(1), good};
  for (int i = 0; i < 20; ++i) EXPECT_TRUE(guard->get_many(keys, {})[1]) << i;
  EXPECT_TRUE(guard->trouble().value().is_partial);
}

TEST(WaitPolicy, ToleratesTheDelaysOfABusyMachineInFrontOfAFastBackend) {
  WaitPolicy policy(500);
  for (int i = 0; i < 1'000; ++i) {
    policy.record_backend_read(50'000);
    policy.record_call((i % 20 == 0 ? 200 : 10) * kNsPerMs, 1, false);
    ASSERT_FALSE(policy.is_slow()) << i;
  }
}

TEST(WaitPolicy, ALateProviderIsSlowUnlessTheBackendIsSlower) {
  for (const int64_t backend_ms : {0, 20, 300}) {
    WaitPolicy policy(500);
    for (int i = 0; i < 100; ++i) policy.record_backend_read(backend_ms * kNsPerMs);
    for (int i = 0; i < 3; ++i) policy.record_call(200 * kNsPerMs, 1, false);
    EXPECT_EQ(policy.is_slow(), backend_ms < 200);
    EXPECT_LE(policy.wait_limit(1).remaining_ns(), std::max<int64_t>(backend_ms, 5) * kNsPerMs);
  }
}

}  // namespace
}  // namespace ragfs
