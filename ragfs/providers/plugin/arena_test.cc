#include "ragfs/providers/plugin/arena.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

#include "tests/support/seed.h"

namespace ragfs::engine {
namespace {

using Blocks = std::vector<Arena::Block>;

TEST(EngineArena, BlocksDoNotOverlapAndCoalesceOnRelease_SEEDED) {
  const auto arena = Arena::create(1 << 20).value();
  std::minstd_rand random(seed_of_run());
  std::map<uint64_t, Blocks> held;  // keyed by the offset of the first block
  std::vector<bool> used((1 << 20) / Arena::kMinBlock);
  int allocations = 0;
  for (int round = 0; round < 5'000; ++round) {
    if (random() % 2 == 0 && !held.empty()) {
      const auto one = held.begin();
      for (const auto& block : one->second) {
        for (uint64_t at = 0; at < block.size; at += Arena::kMinBlock) {
          used[(block.offset + at) / Arena::kMinBlock] = false;
        }
      }
      arena->release(one->second);
      held.erase(one);
      continue;
    }
    const auto taken = arena->allocate({random() % 70'000 + 1, random() % 9'000}, Deadline::in_ms(0));
    if (!taken) continue;
    ++allocations;
    for (const auto& block : *taken) {
      EXPECT_EQ(block.offset % block.size, 0U);
      for (uint64_t at = 0; at < block.size; at += Arena::kMinBlock) {
        ASSERT_FALSE(used[(block.offset + at) / Arena::kMinBlock]) << "two blocks share memory";
        used[(block.offset + at) / Arena::kMinBlock] = true;
      }
    }
    held[taken->front().offset] = *taken;
  }
  EXPECT_GT(allocations, 500);
  for (const auto& [offset, blocks] : held) arena->release(blocks);
  EXPECT_EQ(arena->used_bytes(), 0U);
  EXPECT_TRUE(arena->allocate({1 << 20}, Deadline::in_ms(0))) << "free blocks must coalesce";
}

TEST(EngineArena, AllocatesAllBlocksOrNone) {
  const auto arena = Arena::create(1 << 16).value();
  EXPECT_FALSE(arena->allocate({1 << 15, 1 << 15, 1}, Deadline::in_ms(1)));
  EXPECT_EQ(arena->used_bytes(), 0U);
  EXPECT_TRUE(arena->allocate({1 << 15, 1 << 15}, Deadline::in_ms(0)));
}

TEST(EngineArena, RejectsBlockLargerThanArena) {
  const auto arena = Arena::create(1 << 16).value();
  EXPECT_FALSE(arena->allocate({(1 << 16) + 1}, Deadline::in_ms(0)));
}

}  // namespace
}  // namespace ragfs::engine
