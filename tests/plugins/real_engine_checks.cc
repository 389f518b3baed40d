#include "tests/plugins/real_engine_checks.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <stop_token>
#include <thread>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "ragfs/config/loader.h"
#include "ragfs/providers/plugin/host_channel.h"
#include "ragfs/ragfs_engine_v1.h"
#include "ragfs/runtime/instance.h"
#include "tests/plugins/engine_fixture.h"

namespace ragfs::engine_test {

void expect_no_torn_reads(EngineProvider& writer, EngineProvider& reader) {
  constexpr size_t kBytes = 256 << 10;
  constexpr int64_t kRunMs = 2'000;
  const CacheKey key("file:torn");
  ASSERT_TRUE(writer.put(key, {"", std::string(kBytes, 'a')}, {}, soon()));
  std::atomic<int> overwrites{0};
  std::jthread overwriting([&](const std::stop_token& ended) {
    for (int i = 0; !ended.stop_requested(); ++i) {
      if (writer.put(key, {"", std::string(kBytes, static_cast<char>('a' + i % 26))}, {}, soon())) ++overwrites;
    }
  });
  int whole = 0;
  int missed = 0;
  const int64_t began_ns = Clock::system().monotonic_ns();
  while (ms_since(began_ns) < kRunMs || ((whole <= 20 || overwrites <= 20) && ms_since(began_ns) < 30'000)) {
    const GetResult got = reader.get(key, soon());
    if (!got || !got->has_value()) {
      ++missed;
      continue;
    }
    const std::string_view value = (*got)->view();
    ASSERT_EQ(value.size(), kBytes);
    ASSERT_EQ(value.find_first_not_of(value[0]), std::string_view::npos) << "torn value";
    ++whole;
  }
  fmt::print("  {} whole values, {} missed, {} torn values detected\n", whole, missed,
             metric(reader, "torn_value_retries_total"));
  EXPECT_GT(whole, 20);
  EXPECT_GT(overwrites, 20);
}

void expect_bounded_delay(const std::shared_ptr<EngineProvider>& provider, const std::function<void()>& fail) {
  constexpr int64_t kCallMs = 50;
  const CacheKey key("file:a");
  ASSERT_TRUE(provider->put(key, {"", "v"}, {}, soon()));
  fail();
  GuardedProvider guarded(
      provider,
      {.operation_timeout_ms = kCallMs, .failures_to_open = 3, .first_pause_ms = 60'000, .max_pause_ms = 60'000});
  for (int i = 0; i < 3; ++i) {
    const int64_t began_ns = Clock::system().monotonic_ns();
    EXPECT_FALSE(guarded.get(key, Deadline::never()));
    EXPECT_LT(ms_since(began_ns), 1'800) << "a call must end at its deadline, before the engine's own timeout of 2 s";
  }
  const int64_t began_ns = Clock::system().monotonic_ns();
  for (int i = 0; i < 1'000; ++i) EXPECT_FALSE(guarded.get(key, Deadline::never()));
  EXPECT_LT(ms_since(began_ns), 10'000) << "calls that the open breaker rejects must not wait";
  const int64_t closing_ns = Clock::system().monotonic_ns();
  (void)provider->close(Deadline::in_ms(500));
  EXPECT_LT(ms_since(closing_ns), 5'000);
}

void expect_large_batches(EngineProvider& provider) {
  constexpr int kKeys = 5'000;
  std::vector<CacheKey> keys;
  std::vector<std::string> values;
  // Every 50th key repeats the previous one, and every third key is not stored.
  for (int i = 0; i < kKeys; ++i) {
    keys.emplace_back(fmt::format("file:batch:{}", i % 50 == 49 ? i - 1 : i));
    values.push_back(fmt::format("value {}", i));
  }
  std::vector<PutItem> items;
  for (int i = 0; i < kKeys; ++i) {
    if (i % 3 != 0) items.push_back({keys[static_cast<size_t>(i)], {"", values[static_cast<size_t>(i)]}, {}});
  }
  for (const Result<void>& put : provider.put_many(items, soon())) ASSERT_TRUE(put) << put.error().text();
  const auto got = provider.get_many(keys, soon());
  ASSERT_EQ(got.size(), keys.size());
  for (int i = 0; i < kKeys; ++i) {
    const auto at = static_cast<size_t>(i);
    ASSERT_TRUE(got[at]) << got[at].error().text();
    if (i % 50 >= 48) continue;  // duplicate keys
    ASSERT_EQ(got[at]->has_value(), i % 3 != 0) << i;
    if (i % 3 != 0) {
      ASSERT_EQ((*got[at])->str(), values[at]);
    }
  }
  for (const Result<void>& erased : provider.erase_many(keys, soon())) ASSERT_TRUE(erased) << erased.error().text();
  for (const GetResult& one : provider.get_many(keys, soon())) ASSERT_TRUE(one && !one->has_value());
}

void expect_late_connection(const std::string& provider, const std::string& section,
                            const std::function<void()>& start) {
  const auto config = parse_config(
      fmt::format("storage:\n  agfs:\n    mounts:\n      - {{path: /m, type: memfs}}\n    cache:\n      provider: {}\n"
                  "      near_cache_bytes: 0\n      {}\n",
                  provider, section),
      "t.yaml");
  ASSERT_TRUE(config) << config.error().message;
  const auto opened = Instance::open(*config);
  ASSERT_TRUE(opened) << opened.error().message;
  Instance& instance = **opened;
  const PathView file = PathView::from_normal("/m/f");
  ASSERT_TRUE(instance.fs().write(Context(), file, "text", 0, WriteFlag::create));
  const auto read = [&] {
    const auto got = instance.fs().read(Context(), file, 0, 0);
    return got ? got->str() : got.error().text();
  };
  EXPECT_EQ(read(), "text");
  EXPECT_EQ(instance.cache_report().hits, 0U);
  start();
  EXPECT_TRUE(eventually([&] {
    EXPECT_EQ(read(), "text");
    return instance.cache_report().hits > 0;
  }));
}

void expect_long_keys(const engine::EngineConfig& config) {
  engine::EngineStats stats;
  engine::HostChannel channel(config, stats);
  ASSERT_TRUE(channel.wait_for_start(soon()));
  ASSERT_TRUE(eventually([&] { return channel.health(Deadline::in_ms(1'000)).has_value(); }));
  const std::string stem(254, 'k');
  const std::array<std::string, 2> keys = {stem + "a", stem + "b"};  // 255 characters; only the last one differs
  const auto call = [&](engine::Op op, std::array<engine::ChannelItem, 2> items) {
    const auto reply = channel.call(op, items, soon());
    EXPECT_TRUE(reply) << reply.error().text();
    return items;
  };
  for (const auto& put : call(engine::Op::put, {{{.key = keys[0], .parts = {"the value of a"}},
                                                 {.key = keys[1], .parts = {"the value of b"}}}})) {
    EXPECT_EQ(put.status, RAGFS_ENGINE_OK);
  }
  const auto got = call(engine::Op::get, {{{.key = keys[0], .capacity = 64}, {.key = keys[1], .capacity = 64}}});
  EXPECT_EQ(got[0].value.str(), "the value of a");
  EXPECT_EQ(got[1].value.str(), "the value of b");
  for (const auto& erased : call(engine::Op::erase, {{{.key = keys[0]}, {.key = keys[1]}}})) {
    EXPECT_EQ(erased.status, RAGFS_ENGINE_OK);
  }
  (void)channel.close(soon());
}

}  // namespace ragfs::engine_test
