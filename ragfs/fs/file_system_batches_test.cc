// Tests that the wrappers forward batch calls as batches.
#include <gtest/gtest.h>

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/mount_table.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/path_lock_file_system.h"
#include "tests/support/fake_file_system.h"

namespace ragfs {
namespace {

// Counts the batches that reach it.
class CountingFileSystem final : public FakeFileSystem {
 public:
  using FakeFileSystem::FakeFileSystem;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    ++batches;
    return FileSystem::read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    ++batches;
    return FileSystem::stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    ++batches;
    return FileSystem::read_dir_many(ctx, paths);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    ++batches;
    return FileSystem::write_many(ctx, items);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    ++batches;
    return FileSystem::copy_many(ctx, items);
  }
  int batches = 0;
};

class Wrappers : public ::testing::Test {
 protected:
  void SetUp() override {
    first->put("/x", "1x");
    first->put("/y", "1y");
    first->put("/sub/z", "1z");
    second->put("/x", "2x");
    const auto wrapped = [](std::shared_ptr<FileSystem> backend) {
      return std::make_shared<StatsFileSystem>(std::move(backend));
    };
    ASSERT_TRUE(table->mount(PathView::from_normal("/a"), wrapped(first)));
    ASSERT_TRUE(table->mount(PathView::from_normal("/b"), wrapped(second)));
    locks = std::make_shared<PathLocks>();
    stats = std::make_shared<StatsFileSystem>(std::make_shared<PathLockFileSystem>(table, locks));
    top = std::make_shared<AgfsView>(stats, table);
  }
  template <typename T>
  static std::string kind_of(const Result<T>& result) {
    return result ? "ok" : std::string(kind_name(result.error().code));
  }

  Context ctx;
  std::shared_ptr<CountingFileSystem> first = std::make_shared<CountingFileSystem>("first");
  std::shared_ptr<CountingFileSystem> second = std::make_shared<CountingFileSystem>("second");
  std::shared_ptr<MountTable> table = std::make_shared<MountTable>();
  std::shared_ptr<PathLocks> locks;
  std::shared_ptr<StatsFileSystem> stats;
  std::shared_ptr<FileSystem> top;
};

TEST_F(Wrappers, ReadManyCallsEachMountOnce) {
  const std::vector<PathView> paths = {PathView::from_normal("/a/x"), PathView::from_normal("/b/x"),
                                       PathView::from_normal("/c/x"), PathView::from_normal("/a/none"),
                                       PathView::from_normal("/a/y")};
  const auto results = top->read_many(ctx, paths);
  ASSERT_EQ(results.size(), 5U);
  EXPECT_EQ(results[0]->str(), "1x");
  EXPECT_EQ(results[1]->str(), "2x");
  EXPECT_EQ(kind_of(results[2]), "mount_point_not_found");
  EXPECT_EQ(kind_of(results[3]), "not_found");
  EXPECT_EQ(results[4]->str(), "1y");
  EXPECT_EQ(first->batches, 1);
  EXPECT_EQ(second->batches, 1);
  EXPECT_EQ(stats->stats().snapshot(Operation::read).count, 5U);
  EXPECT_EQ(stats->stats().snapshot(Operation::read).errors, 1U) << "the missing file is no error";
  EXPECT_EQ(stats->stats().errors(ErrorCode::not_found), 1U);
}

TEST_F(Wrappers, StatManyMatchesStat) {
  const std::vector<std::string> texts = {"/", "/a", "/a/x", "/a/none", "/b", "/c", "/c/x"};
  std::vector<PathView> paths;
  for (const std::string& text : texts) paths.push_back(PathView::from_normal(text));
  const auto results = top->stat_many(ctx, paths);
  for (size_t i = 0; i < paths.size(); ++i) {
    SCOPED_TRACE(texts[i]);
    const auto single = top->stat(ctx, paths[i]);
    EXPECT_EQ(kind_of(results[i]), kind_of(single));
    if (single && results[i]) {
      EXPECT_EQ(*results[i], *single);
    }
  }
  EXPECT_EQ(first->batches, 1);
}

TEST_F(Wrappers, ReadDirManyMatchesReadDir) {
  const std::vector<std::string> texts = {"/", "/a", "/a/sub", "/a/x", "/b", "/c"};
  std::vector<PathView> paths;
  for (const std::string& text : texts) paths.push_back(PathView::from_normal(text));
  const auto results = top->read_dir_many(ctx, paths);
  for (size_t i = 0; i < paths.size(); ++i) {
    SCOPED_TRACE(texts[i]);
    const auto single = top->read_dir(ctx, paths[i]);
    EXPECT_EQ(kind_of(results[i]), kind_of(single));
    if (single && results[i]) {
      EXPECT_EQ(*results[i], *single);
    }
  }
}

TEST_F(Wrappers, WriteManyAcquiresAllLocksBeforeWriting) {
  const std::vector<WriteItem> items = {{PathView::from_normal("/a/x"), "new"}, {PathView::from_normal("/b/z"), "2z"}};
  for (const auto& written : top->write_many(ctx, items)) EXPECT_EQ(kind_of(written), "ok");
  EXPECT_EQ(top->read(ctx, PathView::from_normal("/a/x"), 0, 0)->str(), "new");
  EXPECT_EQ(top->read(ctx, PathView::from_normal("/b/z"), 0, 0)->str(), "2z");
  EXPECT_EQ(first->batches, 1);

  const std::vector<PathLockRequest> request = {{PathView::from_normal("/b/z"), PathLockKind::exact}};
  const auto held = locks->hold(request, 0);
  ASSERT_TRUE(held);
  for (const auto& rejected : top->write_many(ctx, items)) EXPECT_EQ(kind_of(rejected), "lock_conflict");
  EXPECT_EQ(first->batches, 1) << "nothing was written";
}

// Batch items store views, so they must reject temporaries.
static_assert(std::constructible_from<CopyItem, const Path&, PathView>);
static_assert(!std::constructible_from<CopyItem, Path, PathView>);
static_assert(!std::constructible_from<CopyItem, const Path&, Path>);
static_assert(std::constructible_from<WriteItem, Path&, std::string&>);
static_assert(!std::constructible_from<WriteItem, Path, const char*>);
static_assert(!std::constructible_from<WriteItem, PathView, std::string>);

TEST_F(Wrappers, CopyManyStaysOneBatchWithinAMount) {
  const auto at = [](std::string_view text) { return PathView::from_normal(text); };
  const auto kinds = [&](const std::vector<CopyItem>& items) {
    std::vector<std::string> found;
    for (const auto& copied : top->copy_many(ctx, items)) found.push_back(kind_of(copied));
    return found;
  };
  EXPECT_EQ(kinds({{at("/a/x"), at("/a/1")}, {at("/a/none"), at("/a/2")}, {at("/a/y"), at("/a/sub/3")}}),
            (std::vector<std::string>{"ok", "not_found", "ok"}));
  EXPECT_EQ(first->batches, 1);
  EXPECT_EQ(top->read(ctx, at("/a/sub/3"), 0, 0)->str(), "1y");
  EXPECT_EQ(stats->stats().snapshot(Operation::copy).count, 3U);
  EXPECT_EQ(kinds({{at("/a/x"), at("/b/1")}, {at("/b/x"), at("/b/2")}, {at("/b/x"), at("/c/3")}}),
            (std::vector<std::string>{"ok", "ok", "mount_point_not_found"}));
  EXPECT_EQ(top->read(ctx, at("/b/1"), 0, 0)->str(), "1x");

  const std::vector<PathLockRequest> request = {{at("/a/2"), PathLockKind::exact}};
  const auto held = locks->hold(request, 0);
  ASSERT_TRUE(held);
  EXPECT_EQ(kinds({{at("/a/x"), at("/a/new")}, {at("/a/x"), at("/a/2")}}),
            (std::vector<std::string>{"lock_conflict", "lock_conflict"}));
  EXPECT_EQ(kind_of(top->stat(ctx, at("/a/new"))), "not_found");
}

TEST_F(Wrappers, WriteManyRejectsDuplicatePaths) {
  const std::vector<WriteItem> items = {{PathView::from_normal("/a/x"), "one"}, {PathView::from_normal("/a/x"), "two"}};
  for (const auto& rejected : top->write_many(ctx, items)) EXPECT_EQ(kind_of(rejected), "invalid_operation");
  EXPECT_EQ(top->read(ctx, PathView::from_normal("/a/x"), 0, 0)->str(), "1x");
}

}  // namespace
}  // namespace ragfs
