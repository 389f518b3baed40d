#include "ragfs/locks/path_lock_file_system.h"

#include <gtest/gtest.h>

#include "tests/support/fake_file_system.h"

namespace ragfs {
namespace {

class PathLockFileSystemTest : public ::testing::Test {
 protected:
  static PathView at(std::string_view path) { return PathView::from_normal(path); }
  LeaseRef lease_on(std::string path, PathLockKind kind) {
    return locks->leases().acquire({{std::move(path), kind == PathLockKind::subtree, {}}}, 0, "").value();
  }
  static std::string outcome(const Result<void>& result) { return result ? "ok" : result.error().text(); }

  Context ctx;
  std::shared_ptr<FakeFileSystem> inner = std::make_shared<FakeFileSystem>();
  std::shared_ptr<PathLocks> locks = std::make_shared<PathLocks>();
  PathLockFileSystem fs{inner, locks};
};

TEST_F(PathLockFileSystemTest, LeaseBlocksMutationsButNotReads) {
  inner->put("/d/f", "x");
  const LeaseRef lease = lease_on("/d", PathLockKind::subtree);
  const std::string conflict = "lock conflict: lock acquire timed out after 0ms";
  EXPECT_EQ(outcome(fs.create(ctx, at("/d/new"))), conflict);
  EXPECT_EQ(outcome(fs.remove(ctx, at("/d/f"))), conflict);
  EXPECT_EQ(outcome(fs.truncate(ctx, at("/d/f"), 0)), conflict);
  EXPECT_EQ(outcome(fs.remove_all(ctx, at("/d"))), conflict);
  EXPECT_EQ(outcome(fs.rename(ctx, at("/d"), at("/e"))), conflict);
  EXPECT_FALSE(fs.write(ctx, at("/d/f"), "y", 0, WriteFlag::create));
  EXPECT_TRUE(fs.read(ctx, at("/d/f"), 0, 0));
  EXPECT_TRUE(fs.read_dir(ctx, at("/d")));
  EXPECT_TRUE(fs.mkdir(ctx, at("/d/sub"), kDefaultDirMode));
  ASSERT_TRUE(locks->leases().release(lease.lease_ref, lease.ownership_ref));
  EXPECT_EQ(outcome(fs.create(ctx, at("/d/new"))), "ok");
  EXPECT_EQ(outcome(fs.remove_all(ctx, at("/d"))), "ok") << "no lock is left";
}

TEST_F(PathLockFileSystemTest, LeaseHolderMayWriteOnlyCoveredPaths) {
  inner->put("/d/f", "x");
  ctx.lease_ref = lease_on("/d", PathLockKind::subtree).lease_ref;
  const std::string prefix = "internal error: lock lease error: invalid lock request: ";
  EXPECT_TRUE(fs.write(ctx, at("/d/f"), "y", 0, WriteFlag::create));
  EXPECT_EQ(outcome(fs.create(ctx, at("/other"))),
            prefix + "pathlock lease ref '" + ctx.lease_ref + "' does not cover the requested operation");
  ctx.lease_ref = "forged";
  EXPECT_EQ(outcome(fs.create(ctx, at("/d/g"))), prefix + "unknown pathlock lease ref 'forged'");
}

TEST_F(PathLockFileSystemTest, SkipsInternalFilesSkipPrefixesAndDisabledCalls) {
  inner->put("/queue/q/enqueue", "");
  inner->put("/d/f", "x");
  const LeaseRef root = lease_on("/", PathLockKind::subtree);
  EXPECT_TRUE(fs.write(ctx, at("/queue/q/enqueue"), "m", 0, WriteFlag::create));
  EXPECT_TRUE(fs.write(ctx, at("/d/.path.ovlock"), "t", 0, WriteFlag::create));
  ctx.disable_auto_pathlock = true;
  EXPECT_TRUE(fs.write(ctx, at("/d/f"), "y", 0, WriteFlag::create));
}

TEST_F(PathLockFileSystemTest, RenameLocksSubtreeOfDirectoryAndExactPathOfFile) {
  inner->put("/d/f", "x");
  inner->put("/e/g", "x");
  const LeaseRef inside = lease_on("/d/f", PathLockKind::exact);
  EXPECT_EQ(outcome(fs.rename(ctx, at("/d"), at("/moved"))), "lock conflict: lock acquire timed out after 0ms");
  EXPECT_EQ(outcome(fs.rename(ctx, at("/e/g"), at("/e/h"))), "ok");
}

}  // namespace
}  // namespace ragfs
