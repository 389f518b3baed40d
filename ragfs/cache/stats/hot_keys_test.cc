#include "ragfs/cache/stats/hot_keys.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include "tests/support/paths.h"

namespace ragfs {
namespace {

TEST(HotKeysTest, RanksKeysByReadsAndSeparatesScopes) {
  HotKeys keys;
  for (int i = 0; i < 9; ++i) keys.record(P("/a/resources/one/hot.md"), ObjectKind::file, 1);
  for (int i = 0; i < 5; ++i) keys.record(P("/a/resources/one"), ObjectKind::listing, 1);
  keys.record(P("/a/resources/one/cold.md"), ObjectKind::file, 1);
  for (int i = 0; i < 7; ++i) keys.record(P("/a/resources/two/x.md"), ObjectKind::file, 1);
  const std::vector<HotKey> all = keys.top(PathView(), 10);
  ASSERT_EQ(all.size(), 4U);
  EXPECT_EQ(all[0], (HotKey{"/a/resources/one/hot.md", ObjectKind::file, 9}));
  EXPECT_EQ(all[1], (HotKey{"/a/resources/two/x.md", ObjectKind::file, 7}));
  EXPECT_EQ(all[2], (HotKey{"/a/resources/one", ObjectKind::listing, 5}));
  EXPECT_EQ(keys.top(PathView(), 2).size(), 2U);
  EXPECT_EQ(keys.top(P("/a/resources/two"), 10).size(), 1U);
  EXPECT_EQ(keys.of_scope(P("/a/resources/one/deep/down.md"), 10).size(), 3U);
  EXPECT_TRUE(keys.of_scope(P("/a/resources/three"), 10).empty());
}

// A hundred hot files among a hundred thousand that are read once.
TEST(HotKeysTest, FindsHotKeysAmongManyColdOnes_TSANFULL) {
  HotKeys keys;
  std::mt19937_64 random(7);
  constexpr int kReads = 200'000;
  for (int i = 0; i < kReads; ++i) {
    const bool hot = random() % 2 == 0;
    const std::string name = hot ? fmt::format("hot{}", random() % 100) : fmt::format("cold{}", i);
    keys.record(P(fmt::format("/a/resources/r{}/{}", hot ? (name.back() - '0') : random() % 10, name)),
                ObjectKind::file, 1);
  }
  const std::vector<HotKey> top = keys.top(PathView(), 100);
  size_t correct = 0;
  for (const HotKey& key : top) correct += key.path.contains("/hot") ? 1 : 0;
  EXPECT_GE(correct, 95U);
  for (const HotKey& key : top) EXPECT_GE(key.reads, 1U);
}

TEST(HotKeysTest, ScopesAndPathsAreBounded) {
  HotKeys keys;
  for (size_t i = 0; i < 3 * HotKeys::kMaxScopes; ++i) {
    keys.record(P(fmt::format("/a/session/s{}/m.md", i)), ObjectKind::file, 1);
  }
  EXPECT_EQ(keys.scopes(), HotKeys::kMaxScopes);
  for (size_t i = 0; i < 10 * HotKeys::kMaxKeysPerScope; ++i) {
    keys.record(P(fmt::format("/a/resources/r/f{}", i)), ObjectKind::file, 1 + i);
  }
  const auto hot = keys.of_scope(P("/a/resources/r"), 1'000);
  EXPECT_EQ(hot.size(), HotKeys::kMaxKeysPerScope);
  EXPECT_EQ(hot.front().path, fmt::format("/a/resources/r/f{}", 10 * HotKeys::kMaxKeysPerScope - 1));
}

TEST(HotKeysTest, OldCountsDecay) {
  HotKeys keys;
  keys.record(P("/a/old"), ObjectKind::file, 1'000);
  for (int i = 0; i < 30; ++i) keys.record(P("/a/new"), ObjectKind::file, 1 << 19);
  const auto top = keys.top(PathView(), 10);
  ASSERT_FALSE(top.empty());
  EXPECT_EQ(top[0].path, "/a/new");
  for (const HotKey& key : top) EXPECT_TRUE(key.path != "/a/old" || key.reads < 10) << key.reads;
}

void read(HotKeys& keys, const std::string& path, int times = 1) {
  for (int i = 0; i < times; ++i) {
    if (const uint64_t weight = keys.sample()) keys.record_sample(P(path), ObjectKind::file, weight);
  }
}

TEST(HotKeysTest, SamplesEveryFileOfALoop) {
  for (const size_t files : {2U, 3U, 16U}) {
    HotKeys keys;
    for (size_t i = 0; i < files * 20'000; ++i) read(keys, fmt::format("/a/{}", i % files));
    const auto top = keys.top(PathView(), files);
    ASSERT_EQ(top.size(), files);
    for (const HotKey& key : top) EXPECT_NEAR(static_cast<double>(key.reads), 20'000, 10'000) << key.path;
  }
}

TEST(HotKeysTest, SampleWeightsAddUpToTheReadCount) {
  const ManualClock clock;
  HotKeys keys(clock);
  int calls = 0;
  for (int i = 0; i < 640'000; ++i) {
    const uint64_t weight = keys.sample();
    if (weight == 0) continue;
    keys.record_sample(P("/a/f"), ObjectKind::file, weight);
    ++calls;
  }
  EXPECT_LT(calls, HotKeys::kExactBurst + 2'500);
  EXPECT_NEAR(static_cast<double>(keys.top(PathView(), 1)[0].reads), 640'000, 512);
}

TEST(HotKeysTest, LightTrafficIsCountedExactly) {
  ManualClock clock;
  HotKeys keys(clock);
  for (int second = 0; second < 100; ++second) {
    read(keys, "/a/often", 100);
    read(keys, fmt::format("/a/once{}", second));
    clock.advance_ms(1'000);
  }
  const std::vector<HotKey> top = keys.top(PathView(), 2);
  EXPECT_EQ(top[0], (HotKey{"/a/often", ObjectKind::file, 10'000}));
  EXPECT_EQ(top[1].reads, 1U);
}

TEST(HotKeysTest, FilesOfABurstDoNotOutrankThoseThatAreReadOften) {
  ManualClock clock;
  HotKeys keys(clock);
  read(keys, "/a/before", 100);
  for (int i = 0; i < 50'000; ++i) read(keys, fmt::format("/a/once{}", i));
  clock.advance_ms(1'000);
  read(keys, "/a/after", 100);
  const std::vector<HotKey> top = keys.top(PathView(), 3);
  // Both were read equally often, so their order depends on where earlier tests have left this thread's sampling.
  EXPECT_EQ(std::min(top[0].path, top[1].path), "/a/after");
  EXPECT_EQ(std::max(top[0].path, top[1].path), "/a/before");
  EXPECT_GE(top[1].reads, 84U);
  EXPECT_LT(top[2].reads, 20U);
}

}  // namespace
}  // namespace ragfs
