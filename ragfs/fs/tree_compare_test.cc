#include "ragfs/fs/tree_compare.h"

#include <gtest/gtest.h>

#include <atomic>
#include <map>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tests/support/as_file_system.h"

namespace ragfs {
namespace {

class ObservedTree final : public FileSystemWrapper {
 public:
  ObservedTree() : FileSystemWrapper(as_file_system(MemBackend::open(MemConfig())).value()) {}

  void store(std::string_view path, std::string_view content) {
    ASSERT_TRUE(ensure_parent_dirs(Context(), PathView::from_normal(path), kDefaultDirMode));
    ASSERT_TRUE(write(Context(), PathView::from_normal(path), content, 0, WriteFlag::create));
  }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    ++reads;
    return inner_->read_range(ctx, path, range);
  }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    if (path.text() == failing_directory) return fail_at(ErrorCode::io, path);
    return inner_->read_dir(ctx, path, options);
  }

  std::atomic<int> reads = 0;
  std::string failing_directory;
};

class TreeCompareTest : public ::testing::Test {
 protected:
  using States = std::map<std::string, PathState>;

  States differences(const CompareOptions& options = {}) {
    States states;
    EXPECT_TRUE(compare_trees(ctx, from, to, PathView(), options, [&](const ComparedPath& compared) {
      if (compared.state != PathState::equal) states.emplace(compared.path.text(), compared.state);
      return Result<void>();
    }));
    return states;
  }

  const Context ctx{};
  ObservedTree source;
  ObservedTree target;
  DigestCache digests;
  const ComparedTree from{source, digests, "source"};
  const ComparedTree to{target, digests, "target"};
};

TEST_F(TreeCompareTest, ReportsEachKindOfDifference) {
  using enum PathState;
  for (const char* path : {"/a/same", "/b/new", "/c", "/d/f", "/e", "/temp/f"}) source.store(path, "1");
  for (const char* path : {"/a/same", "/a/old/f", "/a/temp", "/a/.path.ovlock", "/c/f", "/d"}) target.store(path, "1");
  target.store("/e", "2");
  EXPECT_EQ(differences({.exclude = [](PathView path) { return path.name() == "temp"; }}), (States{{"/a/old", extra},
                                                                                                   {"/b", missing},
                                                                                                   {"/b/new", missing},
                                                                                                   {"/c", different},
                                                                                                   {"/d", different},
                                                                                                   {"/d/f", missing},
                                                                                                   {"/e", different}}));
}

TEST_F(TreeCompareTest, UnreadableDirectoryIsNotEmpty) {
  using enum PathState;
  for (const char* path : {"/a/f", "/b/f", "/c"}) source.store(path, "1");
  for (const char* path : {"/a/f", "/b/f"}) target.store(path, "1");
  source.failing_directory = "/a";
  target.failing_directory = "/b";
  EXPECT_EQ(differences(), (States{{"/a", unreadable}, {"/b", unreadable}, {"/c", missing}}));
}

TEST_F(TreeCompareTest, ReadsOnlyChangedFiles) {
  for (const size_t size : {size_t{1}, size_t{5} << 20}) {
    for (ObservedTree* changed : {&source, &target}) {
      source.store("/f", std::string(size, 'a'));
      const PathView path = PathView::from_normal("/f");
      ASSERT_TRUE(to.write(ctx, path, from.open(ctx, path).value()));
      source.reads = target.reads = 0;
      EXPECT_EQ(differences(), States());
      EXPECT_EQ(source.reads + target.reads, 0);
      changed->store("/f", std::string(size - 1, 'a') + "b");
      EXPECT_EQ(differences(), (States{{"/f", PathState::different}}));
      EXPECT_EQ(source.reads + target.reads, changed->reads);
    }
  }
}

TEST(DigestCacheTest, RejectsDamageAndDropsUnusedRecords) {
  DigestCache original;
  original.add(1, 2, 3);
  original.add(4, 5, 6);
  const std::string encoded = original.encode();
  DigestCache copy;
  for (size_t i = 0; i < encoded.size(); ++i) {
    std::string damaged = encoded;
    damaged[i] ^= 1;
    EXPECT_FALSE(copy.merge(damaged));
    EXPECT_FALSE(copy.merge(encoded.substr(0, i)));
  }
  ASSERT_TRUE(copy.merge(encoded));
  EXPECT_EQ(copy.find(1, 2), 3U);
  EXPECT_FALSE(copy.find(4, 2));
  copy.drop_unused();
  EXPECT_EQ(copy.size(), 1U);
}

}  // namespace
}  // namespace ragfs
