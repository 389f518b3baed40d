// Provider contract: single keys and values. A get returns exactly the bytes that were put.
#include "tests/contract/provider_contract.h"

namespace ragfs::contract {
namespace {

TEST_P(ProviderValues, ValueIsReadableUntilErased) {
  EXPECT_EQ(get("file:a"), "<miss>");
  ASSERT_TRUE(put("file:a", "one"));
  EXPECT_EQ(get("file:a"), "one");
  EXPECT_EQ(get("file:a"), "one");
  ASSERT_TRUE(put("file:b", "other"));
  EXPECT_EQ(get("file:a"), "one");
  ASSERT_TRUE(provider().erase(CacheKey("file:a"), test_deadline()));
  EXPECT_EQ(get("file:a"), "<miss>");
  EXPECT_EQ(get("file:b"), "other");
}

TEST_P(ProviderValues, PutOverwritesValuesOfAnySize) {
  for (const std::string& value : {std::string("short"), std::string(100'000, 'l'), std::string("again")}) {
    ASSERT_TRUE(put("file:a", value));
    EXPECT_EQ(get("file:a"), value);
  }
}

TEST_P(ProviderValues, EraseIsIdempotent) {
  EXPECT_EQ(kind(provider().erase(CacheKey("file:never"), test_deadline())), "ok");
  ASSERT_TRUE(put("file:a", "v"));
  EXPECT_EQ(kind(provider().erase(CacheKey("file:a"), test_deadline())), "ok");
  EXPECT_EQ(kind(provider().erase(CacheKey("file:a"), test_deadline())), "ok");
  EXPECT_EQ(get("file:a"), "<miss>");
}

TEST_P(ProviderValues, StoresHeaderFollowedByPayload) {
  const CacheKey key("file:parts");
  const ValueParts all[] = {{"head", "body"}, {"head", ""}, {"", "body"}, {"", ""}};
  for (const ValueParts& value : all) {
    ASSERT_TRUE(provider().put(key, value, {}, test_deadline()));
    EXPECT_EQ(text(provider().get(key, test_deadline())), std::string(value.header) + std::string(value.payload));
  }
}

TEST_P(ProviderValues, EmptyValueIsNotAMiss) {
  ASSERT_TRUE(put("file:empty", ""));
  EXPECT_EQ(get("file:empty"), "");
}

TEST_P(ProviderValues, BinaryValuesRoundTrip) {
  std::string value;
  for (int round = 0; round < 3; ++round) {
    for (int byte = 0; byte < 256; ++byte) value.push_back(static_cast<char>(byte));
  }
  value += std::string("\r\n$-1\r\n\0\0*3\r\n", 13);
  ASSERT_TRUE(put("file:bytes", value));
  EXPECT_EQ(get("file:bytes"), value);
}

TEST_P(ProviderValues, SizesNearPowersOfTwoRoundTrip) {
  for (size_t power = 1; power <= (size_t{1} << 20); power *= 4) {
    for (const size_t size : {power - 1, power, power + 1}) {
      const std::string value(size, static_cast<char>('a' + size % 26));
      ASSERT_EQ(kind(put("file:size", value)), "ok") << size;
      EXPECT_TRUE(get("file:size") == value) << size << " bytes did not round-trip";
    }
  }
}

TEST_P(ProviderValues, EnforcesMaxValueBytes) {
  const size_t limit = capabilities().max_value_bytes;
  if (limit > GetParam().max_tested_value_bytes) return;  // the limit is too large to test
  const CacheKey key(std::string(kMaxKeyBytes, 'k'));
  std::string value(limit, 'v');
  ASSERT_EQ(kind(provider().put(key, {"", value}, {}, test_deadline())), "ok");
  EXPECT_TRUE(text(provider().get(key, test_deadline())) == value);
  value += 'v';
  EXPECT_EQ(kind(provider().put(key, {"", value}, {}, test_deadline())), "too_large");
  EXPECT_EQ(kind(provider().put(key, {"vv", std::string_view(value).substr(2)}, {}, test_deadline())), "too_large")
      << "the header counts too";
}

TEST_P(ProviderValues, DistinguishesKeysThatDifferInOneCharacter) {
  std::vector<std::string> keys{"k", "K", "0", std::string(kMaxKeyBytes, 'k'), std::string(kMaxKeyBytes - 1, 'k')};
  for (const size_t position : {size_t{0}, size_t{63}, kMaxKeyBytes - 1}) {
    keys.emplace_back(kMaxKeyBytes, 'k');
    keys.back()[position] = 'x';
  }
  keys.emplace_back("file:Az09:_-");
  for (const std::string& key : keys) ASSERT_TRUE(put(key, "value of " + key));
  for (const std::string& key : keys) EXPECT_EQ(get(key), "value of " + key);
}

TEST_P(ProviderValues, RejectsEmptyKey) { EXPECT_EQ(kind(put("", "v")), "invalid_argument"); }

TEST_P(ProviderValues, ManyMissesAreNotErrors) {
  for (const CacheKey& key : make_keys(1'000)) {
    ASSERT_EQ(text(provider().get(key, test_deadline())), "<miss>");
  }
}

TEST_P(ProviderValues, BytesOutliveOverwriteAndErase) {
  ASSERT_TRUE(put("file:a", std::string(10'000, 'a')));
  const Bytes held = provider().get(CacheKey("file:a"), test_deadline()).value().value_or(Bytes());
  ASSERT_TRUE(put("file:a", std::string(10'000, 'b')));
  ASSERT_TRUE(provider().erase(CacheKey("file:a"), test_deadline()));
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(put("file:" + std::to_string(i), std::string(10'000, 'c')));
  EXPECT_TRUE(held.view() == std::string(10'000, 'a'));
}

TEST_P(ProviderValues, ReportsNameAndMetrics) {
  EXPECT_FALSE(provider().name().empty());
  EXPECT_EQ(kind(provider().health(test_deadline())), "ok");
  ASSERT_TRUE(put("file:a", "v"));
  EXPECT_GE(capabilities().max_batch_keys, 1U);
  for (const ProviderMetric& metric : provider().metrics()) {
    EXPECT_EQ(metric.name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_"), std::string::npos) << metric.name;
    EXPECT_GE(metric.value, 0) << metric.name;
  }
}

TEST_P(ProviderValues, ExpiredDeadlineTimesOutOrSucceeds) {
  ASSERT_TRUE(put("file:a", "v"));
  const Deadline expired = Deadline::in_ms(-1);
  const std::string fetched = text(provider().get(CacheKey("file:a"), expired));
  EXPECT_TRUE(fetched == "v" || fetched == "<timeout>") << fetched << ": a stored key must not be reported as a miss";
  const Result<void> written = provider().put(CacheKey("file:a"), {"", "new"}, {}, expired);
  if (!written) {
    EXPECT_TRUE(outcome_unknown(written.error())) << kind(written);
  } else {
    EXPECT_EQ(get("file:a"), "new");
  }
  const Result<void> erased = provider().erase(CacheKey("file:b"), expired);
  EXPECT_TRUE(erased || erased.error().code == ErrorCode::timeout) << kind(erased);
  const auto many = provider().get_many(make_keys(3), expired);
  ASSERT_EQ(many.size(), 3U);
  for (const GetResult& result : many)
    EXPECT_TRUE(text(result) == "<miss>" || text(result) == "<timeout>") << text(result);
}

}  // namespace
}  // namespace ragfs::contract
