// Provider contract under concurrency: value integrity, close(), and the concurrency limit.
#include <fmt/format.h>

#include <atomic>
#include <latch>
#include <thread>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "tests/contract/measuring_provider.h"
#include "tests/contract/provider_contract.h"

namespace ragfs::contract {
namespace {

// The value encodes its key and round, so that is_value_of() can detect torn or misplaced values.
std::string value_of(std::string_view key, int round) {
  std::string value = fmt::format("{} {} ", key, round);
  value.append(static_cast<size_t>(round * 37 % 5'000), static_cast<char>('a' + round % 26));
  return value;
}
bool is_value_of(std::string_view key, std::string_view seen) {
  const size_t space = seen.find(' ');
  if (space == std::string_view::npos || seen.substr(0, space) != key) return false;
  return seen == value_of(key, std::atoi(std::string(seen.substr(space + 1)).c_str()));
}

TEST_P(ProviderLoad, ConcurrentReadsReturnIntactValues) {
  constexpr int kThreads = 8;
  constexpr int kRounds = 400;
  const std::vector<CacheKey> shared = make_keys(16, "file:shared:");
  std::atomic<int> violations{0};
  std::atomic<int> failed{0};
  std::atomic<int> lost{0};
  std::vector<std::jthread> threads;
  threads.reserve(kThreads);
  for (int id = 0; id < kThreads; ++id) {
    threads.emplace_back([&, id] {
      const std::string own = fmt::format("file:own:{}", id);
      for (int round = 0; round < kRounds; ++round) {
        const CacheKey& key = shared[static_cast<size_t>((round * 7 + id * 3) % 16)];
        const std::string value = value_of(key.text(), round);
        if (!provider().put(key, {"", value}, {}, test_deadline())) ++failed;
        const GetResult fetched = provider().get(shared[static_cast<size_t>(round % 16)], test_deadline());
        if (!fetched) ++failed;
        if (fetched && *fetched && !is_value_of(shared[static_cast<size_t>(round % 16)].text(), (*fetched)->str()))
          ++violations;
        // A key that only this thread writes has the last value written, or is missing while it moves between tiers.
        const std::string own_value = value_of(own, round);
        if (!put(own, own_value)) ++failed;
        const std::string seen = get(own);
        if (seen == "<miss>") ++lost;
        if (seen != "<miss>" && seen != own_value) ++violations;
        if (round % 10 == 0 && (!provider().erase(CacheKey(own), test_deadline()) || get(own) != "<miss>"))
          ++violations;
        if (round % 20 == 0) {
          const auto many = provider().get_many(shared, test_deadline());
          for (size_t i = 0; i < many.size(); ++i) {
            if (!many[i]) ++failed;
            if (many[i] && *many[i] && !is_value_of(shared[i].text(), (*many[i])->str())) ++violations;
          }
        }
      }
    });
  }
  threads.clear();
  EXPECT_EQ(violations, 0);
  EXPECT_EQ(failed, 0);
  EXPECT_LE(lost, kThreads * kRounds / 100 * GetParam().max_miss_percent);
}

// Concurrent gets may be merged into one engine call that contains the same key many times.
TEST_P(ProviderLoad, ConcurrentReadsOfOneKeySucceed) {
  const std::string value(3'000, 'v');
  ASSERT_EQ(kind(put("file:hot", value)), "ok");
  std::atomic<int> mismatches{0};
  {
    std::vector<std::jthread> readers;
    for (int t = 0; t < 16; ++t) {
      readers.emplace_back([&] {
        for (int i = 0; i < 50; ++i) mismatches += get("file:hot") == value ? 0 : 1;
      });
    }
  }
  EXPECT_LE(mismatches, 16 * 50 / 100 * GetParam().max_miss_percent);
}

TEST_P(ProviderLoad, CloseDuringCallsMakesTheProviderUnavailable) {
  const std::vector<CacheKey> keys = make_keys(8);
  for (const CacheKey& key : keys) ASSERT_TRUE(put(key.text(), value_of(key.text(), 0)));
  std::atomic<bool> stop{false};
  std::atomic<int> violations{0};
  std::latch started(4);
  std::vector<std::jthread> threads;
  threads.reserve(4);
  for (int id = 0; id < 4; ++id) {
    threads.emplace_back([&, id] {
      bool first = true;
      for (int round = 0; !stop; ++round) {
        const CacheKey& key = keys[static_cast<size_t>((round + id) % 8)];
        const std::string fetched = text(provider().get(key, test_deadline()));
        if (fetched != "<miss>" && fetched != "<unavailable>" && !is_value_of(key.text(), fetched)) ++violations;
        const Result<void> written = provider().put(key, {"", value_of(key.text(), round)}, {}, test_deadline());
        if (!written && written.error().code != ErrorCode::unavailable) ++violations;
        if (std::exchange(first, false)) started.count_down();
      }
    });
  }
  started.wait();
  EXPECT_EQ(kind(provider().close(test_deadline())), "ok");
  stop = true;
  threads.clear();
  EXPECT_EQ(violations, 0);
  EXPECT_EQ(get("file:contract:acc:0"), "<unavailable>") << "neither a value nor a miss";
  EXPECT_EQ(kind(put("file:a", "v")), "unavailable");
  EXPECT_EQ(kind(provider().erase(CacheKey("file:a"), test_deadline())), "unavailable");
  EXPECT_EQ(kind(provider().health(test_deadline())), "unavailable");
  const auto many = provider().get_many(keys, test_deadline());
  ASSERT_EQ(many.size(), keys.size());
  for (const GetResult& result : many) EXPECT_EQ(text(result), "<unavailable>");
  const auto erased = provider().erase_many(keys, test_deadline());
  ASSERT_EQ(erased.size(), keys.size());
  for (const Result<void>& result : erased) EXPECT_EQ(kind(result), "unavailable");
  EXPECT_EQ(kind(provider().close(test_deadline())), "ok") << "idempotent";
}

TEST_P(ProviderLoad, ConcurrencyStaysWithinTheLimit) {
  constexpr uint32_t kLimit = 3;
  constexpr int kThreads = 12;
  const auto measured = std::make_shared<MeasuringProvider>(harness_.provider, kLimit, 20'000);
  GuardedProvider guarded(measured, {.operation_timeout_ms = 20'000, .concurrency = kLimit});
  const std::vector<CacheKey> keys = make_keys(10);
  std::atomic<int> failed{0};
  std::vector<std::jthread> threads;
  threads.reserve(kThreads);
  for (int id = 0; id < kThreads; ++id) {
    threads.emplace_back([&, id] {
      for (int round = 0; round < 50; ++round) {
        const CacheKey& key = keys[static_cast<size_t>((id + round) % 10)];
        if (!guarded.put(key, {"", "v"}, {}, Deadline::never())) ++failed;
        if (!guarded.get(key, Deadline::never())) ++failed;
        for (const GetResult& result : guarded.get_many(keys, Deadline::never())) failed += result ? 0 : 1;
        for (const Result<void>& result : guarded.erase_many(keys, Deadline::never())) failed += result ? 0 : 1;
        if (!guarded.erase(key, Deadline::never())) ++failed;
      }
    });
  }
  threads.clear();
  EXPECT_EQ(failed, 0);
  EXPECT_EQ(measured->peak_concurrency(), kLimit) << "the limit must be reached but not exceeded";
}

}  // namespace
}  // namespace ragfs::contract
