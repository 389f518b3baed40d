#include "ragfs/locks/path_lock_file_system.h"

#include <gtest/gtest.h>

#include <functional>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/backends/queue/queue_backend.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/automatic_locks.h"
#include "tests/support/as_file_system.h"
#include "tests/support/fake_file_system.h"

namespace ragfs {
namespace {

class PathLockFileSystemTest : public ::testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(table->mount(at("/"), inner)); }
  static PathView at(std::string_view path) { return PathView::from_normal(path); }
  LockSetRef lock_set_on(std::string path, PathLockKind kind) {
    return locks->manager().acquire({{std::move(path), kind == PathLockKind::subtree, {}}}, 0, "").value();
  }
  static std::string outcome(const Result<void>& result) { return result ? "ok" : result.error().text(); }

  Context ctx;
  std::shared_ptr<FakeFileSystem> inner = std::make_shared<FakeFileSystem>();
  std::shared_ptr<PathLocks> locks = std::make_shared<PathLocks>();
  std::shared_ptr<MountTable> table = std::make_shared<MountTable>();
  PathLockFileSystem fs{table, locks};
};

TEST_F(PathLockFileSystemTest, LockSetBlocksMutationsButNotReads) {
  inner->put("/d/f", "x");
  const LockSetRef lock_set = lock_set_on("/d", PathLockKind::subtree);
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
  ASSERT_TRUE(locks->manager().release(lock_set.lease_ref, lock_set.ownership_ref));
  EXPECT_EQ(outcome(fs.create(ctx, at("/d/new"))), "ok");
  EXPECT_EQ(outcome(fs.remove_all(ctx, at("/d"))), "ok") << "no lock is left";
}

TEST_F(PathLockFileSystemTest, LockSetHolderMayWriteOnlyCoveredPaths) {
  inner->put("/d/f", "x");
  ctx.lease_ref = lock_set_on("/d", PathLockKind::subtree).lease_ref;
  const std::string prefix = "internal error: lock lease error: invalid lock request: ";
  EXPECT_TRUE(fs.write(ctx, at("/d/f"), "y", 0, WriteFlag::create));
  EXPECT_EQ(outcome(fs.create(ctx, at("/other"))),
            prefix + "pathlock lease ref '" + ctx.lease_ref + "' does not cover the requested operation");
  ctx.lease_ref = "forged";
  EXPECT_EQ(outcome(fs.create(ctx, at("/d/g"))), prefix + "unknown pathlock lease ref 'forged'");
}

TEST_F(PathLockFileSystemTest, SkipsInternalFilesControlMountsAndDisabledCalls) {
  ASSERT_TRUE(table->mount(at("/jobs"), as_file_system(QueueBackend::open({})).value()));
  ASSERT_TRUE(fs.mkdir(ctx, at("/jobs/q"), kDefaultDirMode));
  inner->put("/d/f", "x");
  const LockSetRef root = lock_set_on("/", PathLockKind::subtree);
  EXPECT_TRUE(fs.write(ctx, at("/jobs/q/enqueue"), "m", 0, WriteFlag::create));
  EXPECT_FALSE(needs_automatic_lock(ctx, inner->traits(), at("/d/.path.ovlock")));
  ctx.bypass.auto_pathlock = true;
  EXPECT_TRUE(fs.write(ctx, at("/d/f"), "y", 0, WriteFlag::create));
}

TEST_F(PathLockFileSystemTest, LocksDirectoriesThatAreNamedLikeControlMounts) {
  const LockSetRef root = lock_set_on("/", PathLockKind::subtree);
  for (const char* path : {"/queue/f", "/serverinfo/f"}) {
    inner->put(path, "x");
    EXPECT_EQ(outcome(fs.truncate(ctx, at(path), 0)), "lock conflict: lock acquire timed out after 0ms");
  }
}

TEST_F(PathLockFileSystemTest, RenameLocksSubtreeOfDirectoryAndExactPathOfFile) {
  inner->put("/d/f", "x");
  inner->put("/e/g", "x");
  const LockSetRef inside = lock_set_on("/d/f", PathLockKind::exact);
  EXPECT_EQ(outcome(fs.rename(ctx, at("/d"), at("/moved"))), "lock conflict: lock acquire timed out after 0ms");
  EXPECT_EQ(outcome(fs.rename(ctx, at("/e/g"), at("/e/h"))), "ok");
}

// Calls `observe` immediately before and after a recursive removal.
class ObservedRemoval final : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    observe();
    FlaggedResult<void> removed = inner_->remove_all(ctx, path, condition);
    observe();
    return removed;
  }

  std::function<void()> observe;
};

class AutomaticLockFilesTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(table->mount(at("/m"), std::make_shared<StatsFileSystem>(inner)));
    ASSERT_TRUE(fs.mkdir(ctx, at("/m/d"), kDefaultDirMode));
    ASSERT_TRUE(fs.write(ctx, at("/m/d/f"), "x", 0, WriteFlag::create));
  }
  static PathView at(std::string_view path) { return PathView::from_normal(path); }
  bool exists(std::string_view path) { return fs.exists(ctx, at(path)).value(); }
  // Each result simulates one process.
  std::shared_ptr<PathLocks> make_locks() const {
    PathLocksConfig config;
    config.make_store = [mounts = table, expire_ms = config.expire_ms] {
      return std::make_unique<FileLockStore>(mounts, mounts, expire_ms);
    };
    return std::make_shared<PathLocks>(std::move(config));
  }

  Context ctx;
  std::shared_ptr<MountTable> table = std::make_shared<MountTable>();
  std::shared_ptr<ObservedRemoval> inner =
      std::make_shared<ObservedRemoval>(as_file_system(MemBackend::open(MemConfig())).value());
  PathLockFileSystem fs{table, make_locks()};
};

TEST_F(AutomaticLockFilesTest, RemovalExcludesLockSetsOfOtherProcessesUntilItReturns) {
  const auto other = make_locks();
  const auto acquire = [&] { return other->manager().acquire({{"/m/d/f", false, {}}}, 0, ""); };
  int conflicts = 0;
  inner->observe = [&] {
    const auto lock_set = acquire();
    if (!lock_set && lock_set.error().code == ErrorCode::lock_conflict) ++conflicts;
  };
  ASSERT_TRUE(fs.remove_all(ctx, at("/m/d")));
  EXPECT_EQ(conflicts, 2);
  EXPECT_TRUE(table->read_internal_dir(ctx, at("/m")).value().empty()) << "no lock file is left";
  EXPECT_TRUE(acquire());
}

TEST_F(AutomaticLockFilesTest, MissingParentFailsOnlyItsItemOfWriteMany) {
  const std::vector<WriteItem> items = {{at("/m/d/a"), "1"}, {at("/m/missing/b"), "2"}, {at("/m/d/c"), "3"}};
  const auto results = fs.write_many(ctx, items);
  ASSERT_EQ(results.size(), 3U);
  EXPECT_TRUE(results[0] && results[2]);
  ASSERT_FALSE(results[1]);
  EXPECT_EQ(results[1].error().code, ErrorCode::not_found);
  EXPECT_TRUE(exists("/m/d/a") && exists("/m/d/c"));
  EXPECT_FALSE(exists("/m/missing"));
}

TEST_F(AutomaticLockFilesTest, FailedItemOfCopyManyCreatesNoParents) {
  const std::vector<CopyItem> items = {{at("/m/missing"), at("/m/unwanted/a")}, {at("/m/d/f"), at("/m/new/b")}};
  const auto results = fs.copy_many(ctx, items);
  ASSERT_EQ(results.size(), 2U);
  EXPECT_FALSE(results[0]);
  EXPECT_TRUE(results[1]);
  EXPECT_FALSE(exists("/m/unwanted"));
  EXPECT_TRUE(exists("/m/new/b"));
}

TEST_F(AutomaticLockFilesTest, CompareAndSwapBelowMissingParentReturnsFalse) {
  const Result<bool> written = fs.compare_and_write(ctx, at("/m/missing/f"), "x", "y");
  EXPECT_TRUE(written && !*written);
  const Result<bool> removed = fs.compare_and_remove(ctx, at("/m/missing/f"), "x");
  EXPECT_TRUE(removed && !*removed);
}

}  // namespace
}  // namespace ragfs
