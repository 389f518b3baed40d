// The cache's fallback for each missing provider capability. provider_capabilities_test.cc checks that the results stay
// the same, and expiry_test.cc covers providers without native_ttl.
#include <gtest/gtest.h>

#include <algorithm>
#include "tests/coherence/hooked_fixture.h"
#include "tests/contract/measuring_provider.h"

namespace ragfs {
namespace {

using scripted::Op;

class CapabilityFallback : public CacheFixture {
 protected:
  // Reopens the cache with all capabilities, as modified by `modify`.
  void open_with_capabilities(const std::function<void(ProviderCapabilities&)>& modify) {
    provider = std::make_shared<ScriptedProvider>();
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    modify(capabilities);
    provider->set_capabilities(capabilities);
    open_over({}, {});
  }
  const std::vector<CacheKey> keys_{CacheKey("file:a"), CacheKey("file:b"), CacheKey("file:c")};
};

TEST_F(CapabilityFallback, WithoutBatchGetUsesSingleGets) {
  open_with_capabilities([](ProviderCapabilities& c) { c.batch_get = false; });
  EXPECT_EQ(core->provider().get_many(keys_, Deadline::never()).size(), 3U);
  EXPECT_EQ(provider->calls(Op::get), 3U);
  EXPECT_EQ(provider->calls(Op::get_many), 0U);
}

TEST_F(CapabilityFallback, WithoutBatchPutUsesSinglePutsAndErases) {
  open_with_capabilities([](ProviderCapabilities& c) { c.batch_put = false; });
  EXPECT_EQ(core->provider().erase_many(keys_, Deadline::never()).size(), 3U);
  EXPECT_EQ(provider->calls(Op::erase), 3U);
  EXPECT_EQ(provider->calls(Op::erase_many), 0U);
  const std::vector<PutItem> items{{keys_[0], {"", "v"}, {}}, {keys_[1], {"", "w"}, {}}};
  for (const Result<void>& one : provider->put_many(items, Deadline::never())) EXPECT_TRUE(one);
  EXPECT_EQ(provider->calls(Op::put), 2U);
  EXPECT_EQ(provider->calls(Op::put_many), 0U);
}

TEST_F(CapabilityFallback, WithoutAtomicPutNeverCallsIt) {
  open_with_capabilities([](ProviderCapabilities& c) { c.atomic_put = 0; });
  EXPECT_EQ(kind_of(provider->put_atomic({}, Deadline::never())), "not_supported");
  ASSERT_TRUE(mkdir("/d") && write("/d/f", "v") && write("/d/g", "w"));
  ASSERT_TRUE(cached->rename(ctx, path_of("/d"), path_of("/e")));
  EXPECT_EQ(read("/e/f") + list("/e"), "vf g");
  EXPECT_EQ(provider->calls(Op::put_atomic), 0U);
}

TEST_F(CapabilityFallback, RangeReadUsesTheWholeEntry) {
  open_with_capabilities([](ProviderCapabilities&) {});
  ASSERT_TRUE(write("/f", "0123456789"));
  EXPECT_EQ(text_of(cached->read(ctx, path_of("/f"), 3, 4)), "3456");
  EXPECT_EQ(hits(), 1U);
}

TEST_F(CapabilityFallback, RemoteCallsHaveATimeoutAndAConcurrencyLimit) {
  open_with_capabilities([](ProviderCapabilities& c) { c.zero_copy = false; });
  CacheCoreConfig config;
  config.guard.operation_timeout_ms = 100;
  open_over(config, {});
  put_in_backend("/f", "from the backend");
  provider->add_rule({.op = Op::get, .times = 1, .delay_ms = 600'000});
  EXPECT_EQ(read("/f"), "from the backend") << "the read falls back after the provider's timeout";
  EXPECT_GE(core->provider().counts().errors[static_cast<size_t>(ErrorCode::timeout)], 1U);
  provider->clear_rules();
  const auto measured = std::make_shared<contract::MeasuringProvider>(provider, 2, 100);
  GuardedProvider guarded(measured, {.operation_timeout_ms = 20'000, .concurrency = 1});
  std::vector<std::jthread> threads;
  threads.reserve(4);
  for (int i = 0; i < 4; ++i) {
    threads.emplace_back([&] { EXPECT_TRUE(guarded.get(keys_[0], Deadline::never())); });
  }
  threads.clear();
  EXPECT_EQ(measured->peak_concurrency(), 1U);
}

TEST_F(CapabilityFallback, WithoutEnumerationKeepsTheEntriesOfRemovedDirectories) {
  for (const bool enumerates : {false, true}) {
    open_with_capabilities([enumerates](ProviderCapabilities& c) { c.enumerates = enumerates; });
    put_in_backend("/d/f", "old");
    EXPECT_EQ(read("/d/f"), "old");
    ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
    EXPECT_EQ(kind_of(core->invalidation_worker().sweep()), enumerates ? "ok" : "not_supported");
    EXPECT_EQ(std::ranges::none_of(provider->keys(), [](const std::string& key) { return key.starts_with("file:"); }),
              enumerates);
    EXPECT_EQ(read("/d/f"), "ERROR not_found");
  }
}

}  // namespace
}  // namespace ragfs
