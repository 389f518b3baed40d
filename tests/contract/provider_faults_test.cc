// Provider contract during an engine failure: calls fail by their deadline and never report a miss, the cache falls
// back to the backend, and the provider recovers afterwards.
#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/cache/cached_file_system.h"
#include "tests/contract/provider_contract.h"
#include "tests/support/as_file_system.h"

namespace ragfs::contract {
namespace {

constexpr int64_t kShortMs = 100;
constexpr int64_t kSlackMs = 5'000;  // allowance for a busy machine

// Succeeds if `result` is an engine failure rather than a value, a miss or a caller error.
::testing::AssertionResult is_engine_failure(const auto& result) {
  if (result.has_value()) return ::testing::AssertionFailure() << "a success or a miss";
  const ErrorCode code = result.error().code;
  if (code == ErrorCode::unavailable || code == ErrorCode::timeout || code == ErrorCode::internal ||
      code == ErrorCode::invalid_data) {
    return ::testing::AssertionSuccess();
  }
  return ::testing::AssertionFailure() << result.error().text();
}

// Returns false if the engine does not recover within 20 s.
bool wait_until_healthy(CacheProvider& provider) {
  const Deadline until = Deadline::in_ms(20'000);
  while (!until.expired()) {
    if (provider.health(Deadline::in_ms(1'000))) return true;
  }
  return false;
}

TEST_P(ProviderFaults, EveryCallFailsByItsDeadline) {
  const std::vector<CacheKey> keys{CacheKey("file:present"), CacheKey("file:absent"), CacheKey("file:present")};
  ASSERT_TRUE(put("file:present", "v"));
  harness_.set_fault(GetParam().fault);
  const auto expect_timely = [](std::string_view operation, const std::function<void()>& call) {
    const int64_t start_ns = Clock::system().monotonic_ns();
    call();
    EXPECT_LT((Clock::system().monotonic_ns() - start_ns) / 1'000'000, kShortMs + kSlackMs) << operation;
  };
  expect_timely("get", [&] { EXPECT_TRUE(is_engine_failure(provider().get(keys[0], Deadline::in_ms(kShortMs)))); });
  expect_timely("get of an absent key",
                [&] { EXPECT_TRUE(is_engine_failure(provider().get(keys[1], Deadline::in_ms(kShortMs)))); });
  expect_timely("put", [&] {
    EXPECT_TRUE(is_engine_failure(provider().put(keys[0], {"", "w"}, {}, Deadline::in_ms(kShortMs))));
  });
  expect_timely("erase", [&] { EXPECT_TRUE(is_engine_failure(provider().erase(keys[0], Deadline::in_ms(kShortMs)))); });
  expect_timely("get_many", [&] {
    const auto results = provider().get_many(keys, Deadline::in_ms(kShortMs));
    EXPECT_EQ(results.size(), keys.size());
    for (const GetResult& result : results) EXPECT_TRUE(is_engine_failure(result));
  });
  expect_timely("put_many", [&] {
    const std::vector<PutItem> items{{keys[0], {"", "w"}, {}}, {keys[1], {"", "w"}, {}}};
    const auto results = provider().put_many(items, Deadline::in_ms(kShortMs));
    EXPECT_EQ(results.size(), items.size());
    for (const Result<void>& result : results) EXPECT_TRUE(is_engine_failure(result));
  });
  expect_timely("erase_many", [&] {
    const auto results = provider().erase_many(keys, Deadline::in_ms(kShortMs));
    EXPECT_EQ(results.size(), keys.size());
    for (const Result<void>& result : results) EXPECT_TRUE(is_engine_failure(result));
  });
  if (capabilities().atomic_put > 0) {
    const std::vector<PutItem> items{{keys[0], {"", "w"}, {}}};
    expect_timely("put_atomic",
                  [&] { EXPECT_TRUE(is_engine_failure(provider().put_atomic(items, Deadline::in_ms(kShortMs)))); });
  }
  expect_timely("health", [&] { EXPECT_TRUE(is_engine_failure(provider().health(Deadline::in_ms(kShortMs)))); });
}

TEST_P(ProviderFaults, RecoversWhenTheEngineDoes) {
  ASSERT_TRUE(put("file:before", "v"));
  harness_.set_fault(GetParam().fault);
  EXPECT_TRUE(is_engine_failure(provider().get(CacheKey("file:before"), Deadline::in_ms(kShortMs))));
  harness_.set_fault(EngineFault::none);
  ASSERT_TRUE(wait_until_healthy(provider()));
  ASSERT_EQ(kind(put("file:after", "w")), "ok");
  EXPECT_EQ(get("file:after"), "w");
  const std::string before = get("file:before");
  EXPECT_TRUE(before == "v" || before == "<miss>") << before;
}

TEST_P(ProviderFaults, CacheFallsBackToTheBackend) {
  const std::shared_ptr<FileSystem> backend = as_file_system(MemBackend::open({})).value();
  CacheCoreConfig config;
  config.guard.operation_timeout_ms = kShortMs;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 10;
  config.invalidation.retry_first_ms = 1;
  config.invalidation.retry_max_ms = 10;
  const auto core = std::make_shared<CacheCore>(config, harness_.provider);
  CachedFileSystem cached(backend, core, MountCacheConfig{});
  const Context ctx;
  const auto path = [](std::string_view name) { return PathView::from_normal(name); };
  const auto write = [&](std::string_view name, std::string_view data) {
    return cached.write(ctx, path(name), data, 0, WriteFlag::create).has_value();
  };
  const auto read = [&](std::string_view name) {
    const Result<Bytes> fetched = cached.read(ctx, path(name), 0, 0);
    return fetched ? fetched->str() : "<" + std::string(kind_name(fetched.error().code)) + ">";
  };
  ASSERT_TRUE(write("/f", "one") && write("/g", "gone soon"));
  EXPECT_EQ(read("/f") + read("/g"), "onegone soon");
  harness_.set_fault(GetParam().fault);
  EXPECT_EQ(read("/f"), "one");
  EXPECT_EQ(read("/absent"), "<not_found>");
  EXPECT_TRUE(write("/f", "two"));
  EXPECT_TRUE(cached.remove(ctx, path("/g")));
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(read("/g"), "<not_found>");
  harness_.set_fault(EngineFault::none);
  ASSERT_TRUE(wait_until_healthy(provider()));
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(read("/f"), "two");
    EXPECT_EQ(read("/g"), "<not_found>");
  }
  EXPECT_TRUE(core->invalidation_worker().drain(test_deadline())) << "failed erases are retried";
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(read("/g"), "<not_found>");
}

}  // namespace
}  // namespace ragfs::contract
