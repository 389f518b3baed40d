// Provider contract: batch calls and optional capabilities.
#include <set>
#include <thread>

#include "tests/contract/provider_contract.h"

namespace ragfs::contract {
namespace {

TEST_P(ProviderBatches, LargeBatchKeepsInputOrder) {
  const std::vector<CacheKey> keys = make_keys(1'000);
  std::vector<std::string> values;
  values.reserve(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) values.push_back("value " + std::to_string(i) + std::string(i % 300, '.'));
  std::vector<PutItem> items;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (i % 3 != 0) items.push_back({keys[i], {"", values[i]}, {}});
  }
  const auto stored = provider().put_many(items, test_deadline());
  ASSERT_EQ(stored.size(), items.size());
  for (const Result<void>& result : stored) ASSERT_EQ(kind(result), "ok");

  const auto fetched = provider().get_many(keys, test_deadline());
  ASSERT_EQ(fetched.size(), keys.size());
  for (size_t i = 0; i < keys.size(); ++i) EXPECT_EQ(text(fetched[i]), i % 3 == 0 ? "<miss>" : values[i]) << i;

  const auto erased = provider().erase_many(keys, test_deadline());
  ASSERT_EQ(erased.size(), keys.size());
  for (const Result<void>& result : erased) ASSERT_EQ(kind(result), "ok");
  for (const GetResult& result : provider().get_many(keys, test_deadline())) EXPECT_EQ(text(result), "<miss>");
}

TEST_P(ProviderBatches, DuplicateKeysGetOneResultEach) {
  const std::vector<CacheKey> keys{CacheKey("file:a"), CacheKey("file:b"), CacheKey("file:a"), CacheKey("file:a")};
  const std::vector<PutItem> items{{keys[0], {"", "first"}, {}}, {keys[1], {"", "b"}, {}}, {keys[2], {"", "last"}, {}}};
  for (const Result<void>& result : provider().put_many(items, test_deadline())) ASSERT_EQ(kind(result), "ok");
  std::vector<std::string> seen;
  for (const GetResult& result : provider().get_many(keys, test_deadline())) seen.push_back(text(result));
  EXPECT_EQ(seen, (std::vector<std::string>{"last", "b", "last", "last"})) << "the last put of a key wins";
  const auto erased = provider().erase_many(keys, test_deadline());
  ASSERT_EQ(erased.size(), keys.size());
  for (const Result<void>& result : erased) EXPECT_EQ(kind(result), "ok");
  for (const GetResult& result : provider().get_many(keys, test_deadline())) EXPECT_EQ(text(result), "<miss>");
}

TEST_P(ProviderBatches, EmptyBatchReturnsNoResults) {
  EXPECT_TRUE(provider().get_many({}, test_deadline()).empty());
  EXPECT_TRUE(provider().put_many({}, test_deadline()).empty());
  EXPECT_TRUE(provider().erase_many({}, test_deadline()).empty());
}

TEST_P(ProviderBatches, InvalidItemDoesNotFailTheBatch) {
  const std::vector<PutItem> items{
      {CacheKey("file:a"), {"", "a"}, {}}, {CacheKey(""), {"", "bad"}, {}}, {CacheKey("file:c"), {"", "c"}, {}}};
  const auto stored = provider().put_many(items, test_deadline());
  ASSERT_EQ(stored.size(), 3U);
  EXPECT_EQ(kind(stored[0]), "ok");
  EXPECT_EQ(kind(stored[1]), "invalid_argument");
  EXPECT_EQ(kind(stored[2]), "ok");
  EXPECT_EQ(get("file:a"), "a");
  EXPECT_EQ(get("file:c"), "c");
}

// Reported: putting a key that already existed failed the whole batch.
TEST_P(CaseB04, ExistingTooLargeAndInvalidItemsDoNotAffectOthers) {
  ASSERT_TRUE(put("file:present", "old"));
  const bool bounded = capabilities().max_value_bytes < GetParam().max_tested_value_bytes;
  const std::string large(bounded ? capabilities().max_value_bytes + kMaxKeyBytes + 1 : 1,
                          'x');  // too large for any key
  const std::vector<PutItem> items{
      {CacheKey("file:new"), {"", "new"}, {}},           {CacheKey("file:present"), {"", "again"}, {}},
      {CacheKey("file:large"), {"", large}, {}},         {CacheKey(""), {"", "bad"}, {}},
      {CacheKey("file:present"), {"", "and again"}, {}}, {CacheKey("file:last"), {"", "last"}, {}}};
  std::vector<std::string> kinds;
  for (const Result<void>& result : provider().put_many(items, test_deadline())) kinds.push_back(kind(result));
  const std::vector<std::string> expected{"ok", "ok", bounded ? "too_large" : "ok", "invalid_argument", "ok", "ok"};
  EXPECT_EQ(kinds, expected);
  EXPECT_EQ(get("file:new"), "new");
  EXPECT_EQ(get("file:present"), "and again");
  EXPECT_TRUE(get("file:large") == (bounded ? "<miss>" : "x"));
  EXPECT_EQ(get("file:last"), "last");
}

TEST_P(ProviderBatches, BatchesAndSingleCallsSeeTheSameStore) {
  ASSERT_TRUE(put("file:a", "single"));
  const std::vector<CacheKey> keys{CacheKey("file:b"), CacheKey("file:a")};
  const auto fetched = provider().get_many(keys, test_deadline());
  ASSERT_EQ(fetched.size(), 2U);
  EXPECT_EQ(text(fetched[0]), "<miss>");
  EXPECT_EQ(text(fetched[1]), "single");
  const std::vector<PutItem> items{{keys[0], {"head ", "batch"}, {}}};
  ASSERT_EQ(kind(provider().put_many(items, test_deadline())[0]), "ok");
  EXPECT_EQ(get("file:b"), "head batch");
}

// --- put_atomic ---

std::vector<PutItem> make_items(const std::vector<CacheKey>& keys, std::string_view value) {
  std::vector<PutItem> items;
  items.reserve(keys.size());
  for (const CacheKey& key : keys) items.push_back({key, {"", value}, {}});
  return items;
}

TEST_P(ProviderCapabilitiesContract, PutAtomicStoresAllItemsOrIsNotSupported) {
  const uint32_t limit = capabilities().atomic_put;
  if (limit == 0) {
    EXPECT_EQ(kind(provider().put_atomic(make_items(make_keys(1), "v"), test_deadline())), "not_supported");
    EXPECT_EQ(text(provider().get(make_keys(1)[0], test_deadline())), "<miss>");
    return;
  }
  const uint32_t tried = std::min(limit, 1'000U);
  for (const uint32_t count : std::set<uint32_t>{1, std::min(2U, tried), tried}) {
    const auto keys = make_keys(count, "dir:atomic:" + std::to_string(count) + ":");
    ASSERT_EQ(kind(provider().put_atomic(make_items(keys, "v"), test_deadline())), "ok") << count;
    for (const GetResult& result : provider().get_many(keys, test_deadline())) EXPECT_EQ(text(result), "v");
  }
  if (limit > tried) return;
  const auto keys = make_keys(limit + 1, "dir:more:");
  EXPECT_EQ(kind(provider().put_atomic(make_items(keys, "v"), test_deadline())), "too_large");
  for (const GetResult& result : provider().get_many(keys, test_deadline())) EXPECT_EQ(text(result), "<miss>");
}

TEST_P(ProviderCapabilitiesContract, PutAtomicWithABadItemStoresNone) {
  if (capabilities().atomic_put < 2) return;  // the previous test covers this case
  const std::vector<PutItem> items{{CacheKey("file:a"), {"", "a"}, {}}, {CacheKey(""), {"", "bad"}, {}}};
  EXPECT_EQ(kind(provider().put_atomic(items, test_deadline())), "invalid_argument");
  EXPECT_EQ(get("file:a"), "<miss>");
}

TEST_P(ProviderCapabilitiesContract, ReadersNeverSeeAPartialAtomicPut) {
  if (capabilities().atomic_put < 2) return;
  const std::vector<CacheKey> keys = make_keys(2, "file:pair:");
  ASSERT_EQ(kind(provider().put_atomic(make_items(keys, "0"), test_deadline())), "ok");
  std::atomic<bool> done{false};
  std::vector<std::string> violations;
  std::atomic<uint64_t> pairs{0};
  std::jthread reader([&] {
    while (!done) {
      const GetResult first = provider().get(keys[0], test_deadline());
      const GetResult second = provider().get(keys[1], test_deadline());
      const bool both = first && *first && second && *second;
      const bool missed = first && second && !both;
      if (missed && GetParam().misses_during_atomic_put) continue;
      ++pairs;
      if (!both || std::stoi(text(second)) < std::stoi(text(first))) {
        violations.push_back(text(first) + " then " + text(second));
      }
    }
  });
  // A fast provider finishes 300 puts before the reader starts, so continue until the reader has compared 300 pairs.
  const Deadline deadline = test_deadline();
  std::string outcome = "ok";
  for (int i = 1; outcome == "ok" && (i <= 300 || pairs < 300) && !deadline.expired(); ++i) {
    const Result<void> stored = provider().put_atomic(make_items(keys, std::to_string(i)), test_deadline());
    if (!stored) outcome = stored.error().text();
  }
  done = true;
  reader.join();
  EXPECT_TRUE(violations.empty()) << violations.front();
  EXPECT_EQ(outcome, "ok");
  EXPECT_GT(pairs, 0U) << "nothing was compared";
}

// --- TTL ---

TEST_P(ProviderCapabilitiesContract, TtlExpiresObjectsOnlyWithNativeTtl) {
  const int64_t ttl_ms = GetParam().ttl_ms;
  ASSERT_TRUE(put("file:short", "v", {.ttl_ms = ttl_ms}));
  ASSERT_TRUE(put("file:long", "v", {.ttl_ms = 3'600'000}));
  ASSERT_TRUE(put("file:none", "v"));
  ASSERT_TRUE(put("file:again", "v", {.ttl_ms = ttl_ms}));
  ASSERT_TRUE(put("file:again", "w"));
  EXPECT_EQ(get("file:long"), "v");
  if (!capabilities().native_ttl) {
    EXPECT_EQ(get("file:short"), "v") << "an unsupported TTL is ignored";
    return;
  }
  harness_.advance_time(ttl_ms * 2);
  EXPECT_EQ(get("file:short"), "<miss>");
  EXPECT_EQ(get("file:long"), "v");
  EXPECT_EQ(get("file:none"), "v");
  EXPECT_EQ(get("file:again"), "w") << "a put without TTL overwrites the TTL too";
}

TEST_P(ProviderCapabilitiesContract, AcceptsAVeryLongTtl) {
  ASSERT_EQ(kind(put("file:a", "v", {.ttl_ms = int64_t{1} << 50})), "ok");
  EXPECT_EQ(get("file:a"), "v");
}

// --- erase_if ---

TEST_P(ProviderCapabilitiesContract, EraseIfErasesMatchesOrIsNotSupported) {
  for (const CacheKey& key : make_keys(100)) ASSERT_TRUE(put(key.text(), "old"));
  ASSERT_TRUE(put("dir:x", "new"));
  std::set<std::string, std::less<>> visited;
  const auto erased = provider().erase_if(
      [&](std::string_view key, std::string_view value) {
        visited.emplace(key);
        return value == "old" && key.ends_with('7');
      },
      test_deadline());
  if (!capabilities().enumerates) {
    EXPECT_EQ(kind(erased), "not_supported");
    EXPECT_TRUE(visited.empty());
    return;
  }
  ASSERT_EQ(kind(erased), "ok");
  EXPECT_EQ(*erased, 10U);
  EXPECT_EQ(visited.size(), 101U);
  for (const CacheKey& key : make_keys(100)) {
    EXPECT_EQ(text(provider().get(key, test_deadline())), key.text().ends_with('7') ? "<miss>" : "old") << key.text();
  }
  EXPECT_EQ(get("dir:x"), "new");
}

TEST_P(ProviderCapabilitiesContract, ErasePrefixesErasesAllMatchesOrIsNotSupported) {
  constexpr int kObjects = 1'500;  // more than a page
  const auto key = [](const char* begin, int i) { return begin + std::to_string(i); };
  for (int i = 0; i < kObjects; ++i) ASSERT_TRUE(put(key("file:t:a:", i), "matching"));
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(put(key("dir:t:a:", i), "matching"));
    ASSERT_TRUE(put(key("file:t:ab:", i), "unrelated"));
    ASSERT_TRUE(put(key("other:t:a:", i), "a record"));
  }
  const std::vector<std::string> prefixes = {"file:t:a:", "dir:t:a:"};
  const auto erased = provider().erase_prefixes(prefixes, test_deadline());
  if (kind(erased) == "not_supported") {
    EXPECT_FALSE(capabilities().enumerates);
    EXPECT_EQ(get("dir:t:a:0"), "matching");
    return;
  }
  ASSERT_EQ(kind(erased), "ok");
  EXPECT_GT(*erased, 0U);
  for (int i = 0; i < kObjects; ++i) ASSERT_EQ(get(key("file:t:a:", i)), "<miss>") << i;
  for (int i = 0; i < 20; ++i) {
    EXPECT_EQ(get(key("dir:t:a:", i)), "<miss>");
    EXPECT_EQ(get(key("other:t:a:", i)), "a record");
  }
  EXPECT_EQ(kind(provider().erase_prefixes(prefixes, test_deadline())), "ok");
  EXPECT_EQ(get("file:t:ab:7"), "unrelated");
}

TEST_P(ProviderCapabilitiesContract, OnlyZeroCopyProvidersShareTheirBuffers) {
  ASSERT_TRUE(put("file:a", std::string(1'000, 'a')));
  const Bytes first = provider().get(CacheKey("file:a"), test_deadline()).value().value_or(Bytes());
  const Bytes second = provider().get(CacheKey("file:a"), test_deadline()).value().value_or(Bytes());
  ASSERT_EQ(first.size() + second.size(), 2'000U);
  EXPECT_EQ(first.data() == second.data(), capabilities().zero_copy);
}

TEST_P(ProviderCapabilitiesContract, GetByHashFindsTheCurrentObjectIfSupported) {
  const CacheKey key("file:a");
  ASSERT_TRUE(put("file:a", "first"));
  EXPECT_EQ(provider().get_by_hash(key.hash()).view(), capabilities().by_hash ? "first" : "");
  ASSERT_TRUE(put("file:a", "second"));
  EXPECT_EQ(provider().get_by_hash(key.hash()).view(), capabilities().by_hash ? "second" : "");
  EXPECT_TRUE(provider().get_by_hash(CacheKey("file:b").hash()).empty());
  ASSERT_TRUE(provider().erase(key, test_deadline()));
  EXPECT_TRUE(provider().get_by_hash(key.hash()).empty());
  ASSERT_TRUE(put("file:c", "short-lived", {.ttl_ms = GetParam().ttl_ms}));
  harness_.advance_time(GetParam().ttl_ms * 2);
  EXPECT_TRUE(provider().get_by_hash(CacheKey("file:c").hash()).empty());
}

}  // namespace
}  // namespace ragfs::contract
