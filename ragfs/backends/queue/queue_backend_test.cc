// Recursive operations over a mount table must not dequeue messages from a queuefs mount.
#include "ragfs/backends/queue/queue_backend.h"

#include <gtest/gtest.h>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/fs/agfs_view.h"
#include "ragfs/fs/mount_table.h"
#include "tests/support/as_file_system.h"
#include "tests/support/paths.h"

namespace ragfs {
namespace {

class QueueAmongMounts : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(mounts->mount(P("/queue"), *as_file_system(QueueBackend::open({}))));
    ASSERT_TRUE(mounts->mount(P("/tree"), *as_file_system(MemBackend::open({}))));
    ASSERT_TRUE(mounts->mkdir(ctx, P("/queue/jobs"), kDefaultDirMode));
    ASSERT_TRUE(mounts->write(ctx, P("/queue/jobs/enqueue"), "needle", 0, WriteFlag::none));
    ASSERT_TRUE(mounts->write(ctx, P("/tree/f"), "a needle", 0, WriteFlag::create));
  }
  std::string size() { return mounts->read(ctx, P("/queue/jobs/size"), 0, 0)->str(); }

  Context ctx;
  std::shared_ptr<MountTable> mounts = std::make_shared<MountTable>();
};

TEST_F(QueueAmongMounts, RecursiveGrepDoesNotDequeue) {
  AgfsView view(mounts, mounts);
  std::vector<std::string> found;
  const auto sink = [&](GrepMatch&& match) {
    found.push_back(match.file);
    return true;
  };
  ASSERT_TRUE(view.grep(ctx, PathView(), {.pattern = "needle", .recursive = true}, sink));
  EXPECT_EQ(found.size(), 1U);
  EXPECT_EQ(size(), "1");
  EXPECT_EQ(mounts->grep(ctx, P("/queue"), {.pattern = "("}, sink).error().code, ErrorCode::invalid_operation);
  EXPECT_EQ(mounts->grep(ctx, P("/queue/none"), {.pattern = "x"}, sink).error().code, ErrorCode::not_found);
}

TEST_F(QueueAmongMounts, BatchCopyDoesNotDequeue) {
  const std::vector<PathView> from{P("/queue/jobs/dequeue"), P("/tree/f")};
  const std::vector<PathView> to{P("/tree/dequeue"), P("/tree/g")};
  const std::vector<CopyItem> items{{from[0], to[0]}, {from[1], to[1]}};
  const auto copied = mounts->copy_many(ctx, items);
  ASSERT_EQ(copied.size(), 2U);
  EXPECT_EQ(copied[0].error().code, ErrorCode::invalid_operation);
  EXPECT_TRUE(copied[1].has_value());
  EXPECT_EQ(size(), "1");
  ASSERT_TRUE(mounts->mkdir(ctx, P("/queue/other"), kDefaultDirMode));
  const std::vector<CopyItem> within_mount{{from[0], P("/queue/other/dequeue")}};
  EXPECT_FALSE(mounts->copy_many(ctx, within_mount)[0].has_value());
  EXPECT_EQ(size(), "1");
  EXPECT_TRUE(mounts->copy(ctx, from[0], to[0])) << "an explicit single copy does dequeue";
  EXPECT_EQ(size(), "0");
}

}  // namespace
}  // namespace ragfs
