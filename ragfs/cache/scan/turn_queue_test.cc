#include "ragfs/cache/scan/turn_queue.h"

#include <gtest/gtest.h>

#include <string>

namespace ragfs {
namespace {

TEST(TurnQueue, EveryPathGetsATurnAlthoughEachScanOverfillsTheQueue) {
  constexpr size_t kPaths = 160;
  constexpr size_t kCapacity = 16;
  constexpr size_t kTurnsPerScan = 8;
  TurnQueue queue(kCapacity);
  std::set<Path> taken;
  for (size_t turns = 0; turns < kPaths + kCapacity; turns += kTurnsPerScan) {
    for (size_t i = 0; i < kPaths; ++i) queue.add(Path::parse("/" + std::to_string(i)).value());
    for (size_t i = 0; i < kTurnsPerScan; ++i) taken.insert(queue.take().value());
  }
  EXPECT_EQ(taken.size(), kPaths);
}

}  // namespace
}  // namespace ragfs
