// PathHints: collisions.
#include "ragfs/cache/stats/path_hints.h"

#include <gtest/gtest.h>

#include <memory>

namespace ragfs {
namespace {

TEST(PathHints, KeepsTwoCollidingKeys) {
  const auto hints = std::make_unique<PathHints>();
  const auto key = [](uint64_t number) { return number << 32 | 7; };
  for (const uint32_t number : {1U, 2U}) hints->set(key(number), number);
  for (const uint32_t number : {1U, 2U}) EXPECT_EQ(hints->get(key(number)), number);
  EXPECT_EQ(hints->get(key(3)), 0U);
  hints->set(key(2), 0);
  hints->set(key(3), 3);
  EXPECT_EQ(hints->get(key(2)), 0U);
  for (const uint32_t number : {1U, 3U}) EXPECT_EQ(hints->get(key(number)), number);
}

}  // namespace
}  // namespace ragfs
