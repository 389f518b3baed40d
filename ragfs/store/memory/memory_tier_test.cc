#include "ragfs/store/memory/memory_tier.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <atomic>
#include <map>
#include <random>
#include <thread>

#include "ragfs/base/hash.h"
#include "tests/support/memory_tier_fixture.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

// A value in which every byte depends on `seed`.
std::string value_of(uint64_t seed, size_t bytes) {
  std::string value(bytes, '\0');
  for (size_t i = 0; i < bytes; ++i) value[i] = static_cast<char>(mix64(seed + i / 8) >> (i % 8 * 8));
  return value;
}

// Only objects with hits displace the existing contents of a full tier.
void put_and_use(MemoryTier& tier, const std::string& key, std::string_view value) {
  ASSERT_TRUE(put(tier, key, value));
  for (int hit = 0; hit < 2; ++hit) get(tier, key);
}

TEST(MemoryTier, PutGetOverwriteAndErase) {
  auto tier = make_tier();
  ASSERT_TRUE(tier->put({.key = "k", .hash = hash64("k"), .head = "head-", .tail = "tail"}));
  EXPECT_EQ(get_text(*tier, "k"), "head-tail");
  ASSERT_TRUE(put(*tier, "k", "other"));
  EXPECT_EQ(get_text(*tier, "k"), "other");
  EXPECT_TRUE(tier->contains("k", hash64("k")));
  EXPECT_TRUE(tier->erase("k", hash64("k")));
  EXPECT_FALSE(tier->erase("k", hash64("k")));
  EXPECT_EQ(get_text(*tier, "k"), "<miss>");
  EXPECT_FALSE(tier->contains("k", hash64("k")));
  const MemoryTierStats stats = tier->stats();
  EXPECT_EQ(stats.hits, 2U);
  EXPECT_EQ(stats.misses, 1U);
  EXPECT_EQ(stats.inserts, 1U);
  EXPECT_EQ(stats.updates, 1U);
  EXPECT_EQ(stats.erases, 1U);
  EXPECT_EQ(stats.objects, 0U);
}

TEST(CaseB22, EmptyValueIsAHit) {
  auto tier = make_tier();
  ASSERT_TRUE(put(*tier, "empty", ""));
  const auto found = get(*tier, "empty");
  ASSERT_TRUE(found.has_value());
  EXPECT_TRUE(found.value_or(Bytes::from_static("x")).empty());
  EXPECT_FALSE(get(*tier, "absent").has_value());
}

TEST(MemoryTier, CollidingKeysAreDistinguished) {
  auto tier = make_tier();
  for (int i = 0; i < 40; ++i) {
    const std::string key = fmt::format("key{}", i);
    ASSERT_TRUE(tier->put({.key = key, .hash = 7, .head = key, .tail = ""}));
  }
  for (int i = 0; i < 40; ++i) {
    const std::string key = fmt::format("key{}", i);
    EXPECT_EQ(tier->get(key, 7).value_or(Bytes()).str(), key);
  }
  for (int i = 0; i < 40; i += 2) EXPECT_TRUE(tier->erase(fmt::format("key{}", i), 7));
  for (int i = 0; i < 40; ++i) EXPECT_EQ(tier->contains(fmt::format("key{}", i), 7), i % 2 == 1);
}

TEST(MemoryTier, RejectsInvalidKeysAndOversizedValues) {
  auto tier = make_tier({.capacity_bytes = 8 << 20, .max_object_bytes = 1000});
  EXPECT_EQ(put(*tier, "", "v").error().code, ErrorCode::invalid_argument);
  EXPECT_EQ(put(*tier, std::string(256, 'k'), "v").error().code, ErrorCode::invalid_argument);
  EXPECT_TRUE(put(*tier, std::string(255, 'k'), "v"));
  EXPECT_TRUE(put(*tier, "k", std::string(999, 'v')));
  EXPECT_EQ(put(*tier, "k", std::string(1000, 'v')).error().code, ErrorCode::too_large);
  EXPECT_EQ(tier->stats().rejected_too_large, 1U);
}

TEST(CaseE05Memory, RejectedOverwriteLeavesNoOldValue) {
  auto tier = make_tier({.capacity_bytes = 8 << 20, .max_object_bytes = 1000});
  ASSERT_TRUE(put(*tier, "k", "v1"));
  EXPECT_EQ(put(*tier, "k", std::string(2000, '2')).error().code, ErrorCode::too_large);
  EXPECT_EQ(get_text(*tier, "k"), "<miss>");
}

TEST(MemoryTier, HitsDoNotExtendExpiry) {
  ManualClock clock;
  auto tier = make_tier({.clock = &clock});
  ASSERT_TRUE(put(*tier, "k", "v", {.expires_at_ns = clock.monotonic_ns() + 100'000'000}));
  for (int i = 0; i < 99; ++i) {
    EXPECT_EQ(get_text(*tier, "k"), "v");
    clock.advance_ms(1);
  }
  EXPECT_TRUE(tier->contains("k", hash64("k")));
  clock.advance_ms(1);
  EXPECT_FALSE(tier->contains("k", hash64("k")));
  EXPECT_EQ(get_text(*tier, "k"), "<miss>");
  EXPECT_EQ(tier->stats().expired, 1U);
  EXPECT_EQ(tier->stats().objects, 0U);
}

TEST(MemoryTier, ExpiryInThePastIsAnImmediateMiss) {
  auto tier = make_tier();
  ASSERT_TRUE(put(*tier, "k", "v", {.expires_at_ns = 1}));
  EXPECT_EQ(get_text(*tier, "k"), "<miss>");
}

TEST(MemoryTier, BytesStayValidAfterOverwriteEvictionAndDestruction) {
  auto tier = make_tier({.capacity_bytes = 1 << 20});
  const std::string value = value_of(1, 3000);
  ASSERT_TRUE(put(*tier, "k", value));
  const Bytes handle = get(*tier, "k").value_or(Bytes());
  handle.user_data()->store(42);
  EXPECT_EQ(get(*tier, "k").value_or(Bytes()).user_data()->load(), 42U);
  ASSERT_TRUE(put(*tier, "k", "new"));
  EXPECT_GT(tier->stats().detached_bytes, 3000U);
  for (int i = 0; i < 5000; ++i) ASSERT_TRUE(put(*tier, fmt::format("fill{}", i), value_of(i, 1000)));
  EXPECT_EQ(handle.view(), value);
  tier.reset();
  EXPECT_EQ(handle.view(), value);
}

TEST(CaseB07, ObjectLimitEvictsInsteadOfRejecting) {
  auto tier = make_tier({.capacity_bytes = 64 << 20, .max_objects = 1000});
  for (int i = 0; i < 20'000; ++i) {
    const std::string key = fmt::format("k{}", i);
    ASSERT_TRUE(put(*tier, key, "x"));
    ASSERT_EQ(get_text(*tier, key), "x");
    ASSERT_LE(tier->stats().objects, 1000U);
  }
  EXPECT_GE(tier->stats().objects, 990U);
  EXPECT_GE(tier->stats().evictions, 19'000U);
}

TEST(CaseB11, NewObjectIsReadableInAFullTier_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 20'000; ++i) {
    const std::string key = fmt::format("k{}", i);
    ASSERT_TRUE(put(*tier, key, value_of(i, 100 + i * 37 % 4000)));
    ASSERT_TRUE(get(*tier, key).has_value()) << i;
  }
  EXPECT_GT(tier->stats().evictions, 0U);
}

TEST(CaseC10, NewestObjectsOfABurstAreKept_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 16 << 20});
  // Establish a hot working set, so that the burst is confined to S3-FIFO's small queue for new objects (s3_fifo.h).
  for (int i = 0; i < 8000; ++i) ASSERT_TRUE(put(*tier, fmt::format("hot{}", i), std::string(1000, 'h')));
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 8000; ++i) get(*tier, fmt::format("hot{}", i));
  }
  for (int i = 0; i < 50'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("flood{}", i), std::string(1000, 'f')));
  int found = 0;
  for (int i = 49'500; i < 50'000; ++i) found += get(*tier, fmt::format("flood{}", i)).has_value() ? 1 : 0;
  EXPECT_EQ(found, 500);
}

TEST(MemoryTier, AScanDoesNotFlushTheWorkingSet_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 16 << 20});
  for (int i = 0; i < 8000; ++i) ASSERT_TRUE(put(*tier, fmt::format("hot{}", i), std::string(1000, 'h')));
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 8000; ++i) get(*tier, fmt::format("hot{}", i));
  }
  for (int i = 0; i < 100'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("scan{}", i), std::string(1000, 's')));
  int kept = 0;
  for (int i = 0; i < 8000; ++i) kept += get(*tier, fmt::format("hot{}", i)).has_value() ? 1 : 0;
  EXPECT_GE(kept, 7900);
}

// An owner is a tenant, and its share is the part of a full tier that it may use. Here the owner of "a:1" is "a".
uint64_t owner_before_colon(std::string_view key) { return hash64(key.substr(0, key.find(':'))); }

TEST(MemoryTier, OwnerAboveItsShareEvictsItsOwnObjectsWhenFull_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 16 << 20, .owner_of = owner_before_colon, .owner_share_percent = 50});
  const std::string value(1000, 'v');
  const auto count = [&](const char* owner, int objects) {
    int present = 0;
    for (int i = 0; i < objects; ++i) {
      const std::string key = fmt::format("{}:{}", owner, i);
      present += tier->contains(key, hash64(key)) ? 1 : 0;
    }
    return present;
  };
  // A single owner may use all memory.
  for (int i = 0; i < 14'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("greedy:{}", i), value));
  EXPECT_GT(count("greedy", 14'000), 12'500);
  // Puts of "small" evict the objects of "greedy".
  for (int i = 0; i < 4'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("small:{}", i), value));
  EXPECT_EQ(count("small", 4'000), 4'000);
  // Above its share, "greedy" evicts its own objects, however often they are hit.
  for (int i = 0; i < 60'000; ++i) {
    const std::string key = fmt::format("greedy:{}", 20'000 + i);
    ASSERT_TRUE(put(*tier, key, value));
    for (int hit = 0; hit < 3; ++hit) ASSERT_TRUE(get(*tier, key)) << "the newest object is cached";
  }
  EXPECT_GE(count("small", 4'000), 3'990);
  EXPECT_GT(tier->stats().share_evictions, 50'000U);
}

TEST(MemoryTier, OwnerAboveItsShareSkipsTheBlocksOfOthersQuickly_TSANFULL) {
  static uint64_t examined_keys;
  const auto counting_owner = [](std::string_view key) {
    ++examined_keys;
    return owner_before_colon(key);
  };
  auto tier = make_tier({.capacity_bytes = 32 << 20, .owner_of = counting_owner, .owner_share_percent = 50});
  const std::string value(63 << 10, 'v');  // fills whole pages of any size
  for (int i = 0; i < 128; ++i) ASSERT_TRUE(put(*tier, fmt::format("large:f-{}", i), value));
  examined_keys = 0;
  for (int i = 0; i < 500; ++i) ASSERT_TRUE(put(*tier, fmt::format("greedy:{}", i), value));
  EXPECT_LT(examined_keys, 5'000 * tier->stats().share_evictions);
  for (int i = 0; i < 128; ++i) EXPECT_TRUE(get(*tier, fmt::format("large:f-{}", i))) << i;
}

TEST(MemoryTier, WithoutSharesTheBusiestOwnerTakesAllMemory_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 16 << 20, .owner_of = owner_before_colon, .owner_share_percent = 100});
  const std::string value(1000, 'v');
  for (int i = 0; i < 4'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("small:{}", i), value));
  for (int i = 0; i < 60'000; ++i) {
    const std::string key = fmt::format("greedy:{}", i);
    ASSERT_TRUE(put(*tier, key, value));
    for (int hit = 0; hit < 3; ++hit) get(*tier, key);
  }
  int present = 0;
  for (int i = 0; i < 4'000; ++i) {
    const std::string key = fmt::format("small:{}", i);
    present += tier->contains(key, hash64(key)) ? 1 : 0;
  }
  EXPECT_LT(present, 100);
  EXPECT_EQ(tier->stats().share_evictions, 0U);
}

// An accounting error in any operation would make an owner's usage drift over time.
TEST(MemoryTier, ShareAccountingIsExactForAllOperations) {
  auto tier = make_tier({.capacity_bytes = 4 << 20, .owner_of = owner_before_colon, .owner_share_percent = 50});
  std::mt19937_64 random(seed_of_run());
  int puts = 0;
  int atomic_puts = 0;
  for (int i = 0; i < 30'000; ++i) {
    const std::string key = fmt::format("a:{}", random() % 500);
    switch (random() % 5) {
      case 0: tier->erase(key, hash64(key)); break;
      case 1: {
        const std::string second = fmt::format("a:{}", random() % 500);
        const std::string value(random() % 3000, 'x');
        const std::vector<MemoryTier::Item> items = {
            {.key = key, .hash = hash64(key), .head = "", .tail = value},
            {.key = second, .hash = hash64(second), .head = "", .tail = value}};
        if (tier->put_atomic(items)) ++atomic_puts;
        break;
      }
      default: puts += put(*tier, key, std::string(random() % 3000, 'y')).has_value(); break;
    }
  }
  EXPECT_GT(puts, 1'000);
  EXPECT_GT(atomic_puts, 1'000);
  tier->clear();
  // The owner has no objects left, so its whole share is available again.
  for (int i = 0; i < 1'500; ++i) ASSERT_TRUE(put(*tier, fmt::format("a:{}", i), std::string(1000, 'z')));
  ASSERT_EQ(tier->stats().objects, 1'500U);
  tier->clear();
  for (int i = 0; i < 1'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("a:{}", i), std::string(1000, 'z')));
  for (int i = 0; i < 1'500; ++i) ASSERT_TRUE(put(*tier, fmt::format("b:{}", i), std::string(1000, 'z')));
  const uint64_t before = tier->stats().share_evictions;
  for (int i = 0; i < 3'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("b:{}", 2'000 + i), std::string(1000, 'z')));
  EXPECT_GT(tier->stats().share_evictions, before);
}

TEST(MemoryTier, PreferredObjectsAreEvictedLater) {
  auto tier = make_tier({.capacity_bytes = 8 << 20});
  for (int i = 0; i < 2000; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("plain{}", i), std::string(1000, 'p')));
    ASSERT_TRUE(put(*tier, fmt::format("preferred{}", i), std::string(1000, 'q'), {.preferred = true}));
  }
  for (int i = 0; i < 8000; ++i) put_and_use(*tier, fmt::format("more{}", i), std::string(1000, 'm'));
  int plain = 0;
  int preferred = 0;
  for (int i = 0; i < 2000; ++i) {
    plain += get(*tier, fmt::format("plain{}", i)).has_value() ? 1 : 0;
    preferred += get(*tier, fmt::format("preferred{}", i)).has_value() ? 1 : 0;
  }
  EXPECT_EQ(preferred, 2000);
  EXPECT_LT(plain, 500);
}

TEST(MemoryTier, TierWithOnlyPreferredObjectsStillEvicts) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 20'000; ++i) {
    ASSERT_TRUE(put(*tier, fmt::format("k{}", i), std::string(1000, 'p'), {.preferred = true}));
  }
  EXPECT_GT(tier->stats().evictions, 15'000U);
}

TEST(MemoryTier, PutFailsWhenAllMemoryIsPinned) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  std::vector<Bytes> held;
  for (int i = 0; i < 10'000; ++i) {
    const std::string key = fmt::format("k{}", i);
    if (!put(*tier, key, std::string(2000, 'v'))) break;
    held.push_back(get(*tier, key).value_or(Bytes()));
  }
  // `held` pins all objects in memory, so the next put fails and leaves its key absent.
  ASSERT_LT(held.size(), 2100U);
  ASSERT_GT(held.size(), 1500U);
  const auto rejected = put(*tier, "k0", std::string(2000, 'w'));
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::full);
  EXPECT_EQ(get_text(*tier, "k0"), "<miss>");
  EXPECT_GE(tier->stats().rejected_full, 1U);
  EXPECT_LE(tier->stats().resident_bytes, size_t{4} << 20);
  held.clear();
  EXPECT_TRUE(put(*tier, "k0", std::string(2000, 'w')));
}

// A concurrent put may move an object to another slab after erase_if() has found it and before it is erased.
TEST(MemoryTier, EraseIfErasesConcurrentlyRelocatedObjects) {
  auto tier = make_tier({.capacity_bytes = 32 << 20});
  for (int i = 0; i < 100'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("s{}", i), value_of(i, 100)));
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 100'000; i += 10) get(*tier, fmt::format("s{}", i));
  }
  const std::string large(5000, 'b');
  int scanned = 0;
  const auto predicate = [&](std::string_view key, std::string_view) {
    if (++scanned == 1) {
      for (int i = 0; i < 20'000; ++i) put_and_use(*tier, fmt::format("b{}", i), large);
    }
    return key.starts_with('s');
  };
  ASSERT_TRUE(tier->erase_if(predicate, Deadline::never()));
  EXPECT_GT(tier->stats().relocations, 0U);
  int left = 0;
  for (int i = 0; i < 100'000; ++i) left += get_text(*tier, fmt::format("s{}", i)) == "<miss>" ? 0 : 1;
  EXPECT_EQ(left, 0);
}

TEST(MemoryTier, SparseSlabsAreDrainedByRelocation_TSANFULL) {
  auto tier = make_tier({.capacity_bytes = 32 << 20});
  // Every tenth small object is hot, so no slab (block of the heap) is empty when the large objects arrive.
  for (int i = 0; i < 100'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("s{}", i), value_of(i, 100)));
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 100'000; i += 10) get(*tier, fmt::format("s{}", i));
  }
  for (int i = 0; i < 20'000; ++i) {
    put_and_use(*tier, fmt::format("b{}", i), std::string(5000, 'b'));
    for (int k = 0; k < 10; ++k) get(*tier, fmt::format("s{}", (i * 10 + k) * 10 % 100'000));
  }
  EXPECT_GT(tier->stats().relocations, 0U);
  int kept = 0;
  for (int i = 0; i < 100'000; i += 10) {
    const auto found = get(*tier, fmt::format("s{}", i));
    if (!found) continue;
    ++kept;
    ASSERT_EQ(found.value_or(Bytes()).view(), value_of(i, 100));
  }
  EXPECT_GE(kept, 9500);
  int big = 0;
  for (int i = 0; i < 20'000; ++i) big += get(*tier, fmt::format("b{}", i)).has_value() ? 1 : 0;
  EXPECT_GE(big, 4500);  // 6,100 would fit into an empty tier
}

TEST(MemoryTier, EraseIfErasesOnlyMatchingObjects) {
  auto tier = make_tier();
  for (int i = 0; i < 10'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("k{}", i), i % 3 == 0 ? "old" : "new"));
  const auto erased =
      tier->erase_if([](std::string_view, std::string_view value) { return value == "old"; }, Deadline::never());
  EXPECT_EQ(erased.value_or(0), 3334U);
  for (int i = 0; i < 10'000; ++i) ASSERT_EQ(get_text(*tier, fmt::format("k{}", i)), i % 3 == 0 ? "<miss>" : "new");
  EXPECT_EQ(tier->erase_if([](auto, auto) { return true; }, Deadline::at_ns(1)).error().code, ErrorCode::timeout);
}

TEST(MemoryTier, EraseIfSeesAllExistingObjectsWhileTheTableGrows) {
  auto tier = make_tier();
  for (int i = 0; i < 5000; ++i) ASSERT_TRUE(put(*tier, fmt::format("k{}", i), "old"));
  int n = 0;
  const auto erased = tier->erase_if(
      [&](std::string_view, std::string_view value) {
        for (int i = 0; i < 4 && n < 40'000; ++i, ++n) EXPECT_TRUE(put(*tier, fmt::format("n{}", n), "new"));
        return value == "old";
      },
      Deadline::never());
  ASSERT_TRUE(erased.has_value());
  for (int i = 0; i < 5000; ++i) ASSERT_EQ(get_text(*tier, fmt::format("k{}", i)), "<miss>");
}

TEST(MemoryTier, AtomicPutIsAllOrNone) {
  auto tier = make_tier({.capacity_bytes = 8 << 20, .max_object_bytes = 1000});
  const std::vector<std::string> keys{"k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7", "k8"};
  std::vector<MemoryTier::Item> items(8);
  for (int i = 0; i < 8; ++i) items[i] = {.key = keys[i], .hash = hash64(keys[i]), .head = "v", .tail = keys[i]};
  ASSERT_TRUE(tier->put_atomic(items));
  for (int i = 0; i < 8; ++i) EXPECT_EQ(get_text(*tier, keys[i]), "v" + keys[i]);
  const std::string big(2000, 'b');
  items[5].tail = big;
  EXPECT_EQ(tier->put_atomic(items).error().code, ErrorCode::too_large);
  for (int i = 0; i < 8; ++i) EXPECT_EQ(get_text(*tier, keys[i]), "<miss>");
  items[5].tail = "";
  items.push_back({.key = keys[8], .hash = hash64(keys[8]), .head = "v", .tail = ""});
  EXPECT_EQ(tier->put_atomic(items).error().code, ErrorCode::too_large);
  const std::vector<MemoryTier::Item> twice{{.key = "a", .hash = hash64("a"), .head = "1", .tail = ""},
                                            {.key = "a", .hash = hash64("a"), .head = "2", .tail = ""}};
  ASSERT_TRUE(tier->put_atomic(twice));
  EXPECT_EQ(get_text(*tier, "a"), "2");
  EXPECT_EQ(tier->stats().objects, 1U);
}

TEST(MemoryTier, ReadersNeverSeeAPartialAtomicPut) {
  auto tier = make_tier();
  const std::vector<std::string> keys{"k0", "k1", "k2", "k3"};
  std::atomic<bool> stop{false};
  std::atomic<int> older_values_seen{0};
  std::atomic<int> values_seen{0};
  const Deadline deadline = Deadline::in_ms(60'000);
  std::jthread writer([&] {
    for (int round = 1; round <= 20'000 || (values_seen < 1'000 && !deadline.expired()); ++round) {
      const std::string value = fmt::format("{:08}", round);
      std::vector<MemoryTier::Item> items(keys.size());
      for (size_t i = 0; i < keys.size(); ++i) {
        items[i] = {.key = keys[i], .hash = hash64(keys[i]), .head = value, .tail = ""};
      }
      EXPECT_TRUE(tier->put_atomic(items));
    }
    stop = true;
  });
  std::jthread reader([&] {
    std::mt19937 random(seed_of_run());
    while (!stop) {
      int last_round = 0;  // the values that one reader sees must never decrease
      for (int i = 0; i < 8; ++i) {
        const std::string value = get_text(*tier, keys[random() % keys.size()]);
        if (value == "<miss>") continue;
        ++values_seen;
        const int round = std::stoi(value);
        if (round < last_round) ++older_values_seen;
        last_round = round;
      }
    }
  });
  writer.join();
  reader.join();
  EXPECT_EQ(older_values_seen, 0);
  EXPECT_GE(values_seen, 1'000);
}

// Several threads run all operations on few keys with little memory. Pinned values must stay intact.
TEST(MemoryTier, ConcurrentUseKeepsValuesIntact) {
  auto tier = make_tier({.capacity_bytes = 2 << 20, .max_objects = 3000, .shards = 2});
  std::atomic<int> broken{0};
  std::atomic<int> hits{0};
  const auto work = [&](uint64_t seed) {
    std::mt19937_64 random(seed);
    std::vector<std::pair<Bytes, uint64_t>> held(8);
    // With large pages, the pinned values occupy most of the memory, and hits are rare.
    for (int i = 0; i < 20'000 || (hits <= 1'000 && i < 2'000'000); ++i) {
      const uint64_t key_number = random() % 4000;
      const std::string key = fmt::format("k{}", key_number);
      const uint64_t action = random() % 100;
      if (action < 60) {
        const auto found = get(*tier, key);
        if (!found) continue;
        ++hits;
        held[random() % held.size()] = {found.value_or(Bytes()), key_number};
        auto& [bytes, number] = held[random() % held.size()];
        if (!bytes.empty() && bytes.view() != value_of(number, bytes.size())) ++broken;
      } else if (action < 90) {
        const std::string value = value_of(key_number, 1 + random() % (random() % 16 == 0 ? 20'000 : 600));
        const auto done = put(*tier, key, value);
        if (!done && done.error().code != ErrorCode::full) ++broken;
      } else if (action < 98) {
        tier->erase(key, hash64(key));
      } else if (i % 50 == 0) {
        const auto some_values = [](std::string_view, std::string_view value) { return value.size() % 7 == 0; };
        if (!tier->erase_if(some_values, Deadline::never())) ++broken;
      }
    }
  };
  {
    std::vector<std::jthread> threads;
    const uint64_t seed = seed_of_run();
    for (uint64_t i = 0; i < 4; ++i) threads.emplace_back(work, seed + i);
  }
  EXPECT_EQ(broken, 0);
  EXPECT_GT(hits, 1'000);
  tier->clear();
  const MemoryTierStats stats = tier->stats();
  EXPECT_EQ(stats.objects, 0U);
  EXPECT_EQ(stats.detached_bytes, 0U);
  EXPECT_LE(stats.resident_bytes, stats.index_bytes);
}

// Without eviction, every result must match that of a std::map.
TEST(MemoryTier, BehavesLikeAMapWithoutEviction_TSANFULL) {
  auto tier = make_tier();
  std::map<std::string, std::string> model;
  std::mt19937_64 random(seed_of_run());
  for (int i = 0; i < 200'000; ++i) {
    const std::string key = fmt::format("k{}", random() % 5000);
    switch (random() % 4) {
      case 0: {
        const std::string value = value_of(random(), random() % 200);
        ASSERT_TRUE(put(*tier, key, value));
        model[key] = value;
        break;
      }
      case 1: ASSERT_EQ(tier->erase(key, hash64(key)), model.erase(key) == 1); break;
      default: {
        const auto found = model.find(key);
        ASSERT_EQ(get(*tier, key).has_value(), found != model.end());
        if (found != model.end()) {
          ASSERT_EQ(get_text(*tier, key), found->second);
        }
      }
    }
  }
  EXPECT_EQ(tier->stats().objects, model.size());
}

TEST(CaseE10, UnusualCapacitiesWorkOrAreRejectedWithTheFieldName) {
  for (const uint64_t capacity :
       {uint64_t{0}, uint64_t{1}, uint64_t{4095}, (uint64_t{1} << 20) - 1, MemoryTierConfig::kMaxCapacityBytes + 1}) {
    const auto rejected = MemoryTier::create({.capacity_bytes = capacity});
    ASSERT_FALSE(rejected) << capacity;
    EXPECT_EQ(rejected.error().code, ErrorCode::config);
    EXPECT_NE(rejected.error().message.find("capacity_bytes"), std::string::npos);
  }
  EXPECT_EQ(MemoryTier::create({.max_object_bytes = 0}).error().code, ErrorCode::config);
  EXPECT_EQ(MemoryTier::create({.max_object_bytes = uint64_t{5} << 30}).error().code, ErrorCode::config);
  EXPECT_EQ(MemoryTier::create({.shards = 3}).error().code, ErrorCode::config);
  EXPECT_EQ(MemoryTier::create({.shards = 512}).error().code, ErrorCode::config);
  const auto max_shards = static_cast<uint32_t>((1 << 20) / (4 * page_bytes()));
  EXPECT_EQ(MemoryTier::create({.capacity_bytes = 1 << 20, .shards = 2 * max_shards}).error().code, ErrorCode::config);
  EXPECT_EQ(MemoryTier::create({.clock = nullptr}).error().code, ErrorCode::config);
  for (const uint64_t capacity :
       {(uint64_t{1} << 20), (uint64_t{1} << 20) + 1, uint64_t{3'333'333}, uint64_t{7'777'777}}) {
    for (const uint32_t shards : {0U, 1U, max_shards}) {
      auto tier = make_tier({.capacity_bytes = capacity, .shards = shards});
      for (int i = 0; i < 3000; ++i) {
        ASSERT_TRUE(put(*tier, fmt::format("k{}", i), std::string(i * 31 % 5000, 'v'))) << capacity << " " << shards;
      }
      EXPECT_LE(tier->stats().resident_bytes, capacity);
      EXPECT_TRUE(get(*tier, "k2999").has_value());
    }
  }
}

TEST(CaseB13, HugeObjectsAreRejectedWithoutOverflow) {
  auto tier = make_tier({.capacity_bytes = 64 << 20});
  // Only the lengths are checked, so the bytes need not exist.
  const char byte = 'x';
  for (const size_t bytes : {(size_t{2} << 30) - 1, size_t{2} << 30, (size_t{4} << 30) + 1, SIZE_MAX - 10}) {
    const auto rejected = tier->put({.key = "k", .hash = hash64("k"), .head = {&byte, 1}, .tail = {&byte, bytes}});
    ASSERT_FALSE(rejected);
    EXPECT_EQ(rejected.error().code, ErrorCode::too_large);
  }
}

TEST(CaseE07, BurstStaysInBudgetAndReturnsCorrectValues) {
  auto tier = make_tier({.capacity_bytes = 4 << 20});
  for (int i = 0; i < 40'000; ++i) ASSERT_TRUE(put(*tier, fmt::format("k{}", i), value_of(i, 1000)));
  uint64_t found = 0;
  for (int i = 0; i < 40'000; ++i) {
    const auto value = get(*tier, fmt::format("k{}", i));
    if (!value) continue;
    ++found;
    ASSERT_EQ(value.value_or(Bytes()).view(), value_of(i, 1000));
  }
  const MemoryTierStats stats = tier->stats();
  EXPECT_GT(found, 0U);
  EXPECT_EQ(found, stats.objects);
  EXPECT_EQ(stats.inserts, stats.evictions + stats.objects);
  EXPECT_LE(stats.resident_bytes, size_t{4} << 20);
}

}  // namespace
}  // namespace ragfs
