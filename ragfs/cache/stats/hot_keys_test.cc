#include "ragfs/cache/stats/hot_keys.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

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

TEST(HotKeysTest, SamplesEveryFileOfALoop) {
  for (const size_t files : {2U, 3U, 16U}) {
    HotKeys keys;
    for (size_t i = 0; i < files * 20'000; ++i) {
      if (const uint64_t reads = keys.sample())
        keys.record(P(fmt::format("/a/{}", i % files)), ObjectKind::file, reads);
    }
    const auto top = keys.top(PathView(), files);
    ASSERT_EQ(top.size(), files);
    for (const HotKey& key : top) EXPECT_NEAR(static_cast<double>(key.reads), 20'000, 10'000) << key.path;
  }
}

TEST(HotKeysTest, SampleWeightsAddUpToTheReadCount) {
  HotKeys keys;
  uint64_t recorded = 0;
  uint64_t calls = 0;
  for (int i = 0; i < 640'000; ++i) {
    const uint64_t reads = keys.sample();
    if (reads == 0) continue;
    keys.record(P("/a/f"), ObjectKind::file, reads);
    recorded += reads;
    ++calls;
    if (i < 256) {
      EXPECT_EQ(reads, 1U) << "the first reads are not sampled";
    }
  }
  EXPECT_NEAR(static_cast<double>(recorded), 640'000, 256);
  EXPECT_LT(calls, 3'000U);
  EXPECT_EQ(keys.top(PathView(), 1)[0].reads, recorded);
}

}  // namespace
}  // namespace ragfs
