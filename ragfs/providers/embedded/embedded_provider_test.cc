#include "ragfs/providers/embedded/embedded_provider.h"

#include <gtest/gtest.h>

namespace ragfs {
namespace {

constexpr Deadline kNever = Deadline::never();

std::unique_ptr<EmbeddedProvider> make_provider(const EmbeddedConfig& config = {}) {
  auto provider = EmbeddedProvider::create(config);
  EXPECT_TRUE(provider.has_value()) << (provider ? "" : provider.error().text());
  return std::move(provider.value());
}

TEST(EmbeddedProvider, HitsShareTheStoredBytesAndUserData) {
  auto provider = make_provider();
  const CacheKey key("file:ns:acc:1");
  ASSERT_TRUE(provider->put(key, {"header", "payload"}, {}, kNever));
  const Bytes first = provider->get(key, kNever).value().value_or(Bytes());
  const Bytes second = provider->get(key, kNever).value().value_or(Bytes());
  EXPECT_EQ(first.view(), "headerpayload");
  EXPECT_EQ(first.data(), second.data());
  first.user_data()->store(17);
  EXPECT_EQ(second.user_data()->load(), 17U);
}

TEST(EmbeddedProvider, BytesOutliveTheProvider) {
  auto provider = make_provider();
  ASSERT_TRUE(provider->put(CacheKey("k"), {"", "v"}, {}, kNever));
  const Bytes held = provider->get(CacheKey("k"), kNever).value().value_or(Bytes());
  ASSERT_TRUE(provider->close(kNever));
  provider.reset();
  EXPECT_EQ(held.view(), "v");
}

TEST(EmbeddedProvider, MaxValueBytesIsAnExactLimit) {
  auto provider = make_provider({.dram_bytes = 16 << 20, .max_object_bytes = 100'000});
  const size_t limit = provider->capabilities().max_value_bytes;
  const CacheKey key(std::string(kMaxKeyBytes, 'k'));
  EXPECT_TRUE(provider->put(key, {"", std::string(limit, 'v')}, {}, kNever));
  EXPECT_EQ(provider->put(key, {"", std::string(limit + 1, 'v')}, {}, kNever).error().code, ErrorCode::too_large);
}

TEST(CaseE10, InvalidSizeErrorNamesTheField) {
  for (const uint64_t bytes : {uint64_t{0}, uint64_t{1000}, uint64_t{1} << 60}) {
    const auto rejected = EmbeddedProvider::create({.dram_bytes = bytes});
    ASSERT_FALSE(rejected);
    EXPECT_EQ(rejected.error().code, ErrorCode::config);
    EXPECT_NE(rejected.error().message.find("dram_bytes"), std::string::npos);
  }
  EXPECT_EQ(EmbeddedProvider::create({.shards = 12}).error().code, ErrorCode::config);
}

double metric_of(const EmbeddedProvider& provider, std::string_view name) {
  for (const ProviderMetric& metric : provider.metrics()) {
    if (metric.name == name) return metric.value;
  }
  return -1;
}

TEST(EmbeddedProvider, IsAbsentUsesTheHashAndCountsAMiss) {
  auto provider = make_provider();
  const CacheKey key("k");
  EXPECT_TRUE(provider->is_absent(key.hash()));
  ASSERT_TRUE(provider->put(key, {"", "v"}, {}, kNever));
  EXPECT_FALSE(provider->is_absent(key.hash()));
  EXPECT_EQ(metric_of(*provider, "dram_misses_total"), 1);
  ASSERT_TRUE(provider->erase(key, kNever));
  EXPECT_TRUE(provider->is_absent(key.hash()));
  ASSERT_TRUE(provider->close(kNever));
  EXPECT_FALSE(provider->is_absent(key.hash())) << "a closed provider never reports absence";
}

TEST(EmbeddedProvider, MetricsCountHitsMissesAndObjects) {
  auto provider = make_provider();
  ASSERT_TRUE(provider->put(CacheKey("k"), {"", "v"}, {}, kNever));
  EXPECT_TRUE(provider->get(CacheKey("k"), kNever).has_value());
  EXPECT_TRUE(provider->get(CacheKey("absent"), kNever).has_value());
  EXPECT_EQ(metric_of(*provider, "dram_hits_total"), 1);
  EXPECT_EQ(metric_of(*provider, "dram_misses_total"), 1);
  EXPECT_EQ(metric_of(*provider, "dram_objects"), 1);
}

}  // namespace
}  // namespace ragfs
