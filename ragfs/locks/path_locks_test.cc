#include "ragfs/locks/path_locks.h"

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <map>
#include <thread>

namespace ragfs {
namespace {

PathLockRequest exact_lock(std::string_view path) { return {PathView::from_normal(path), PathLockKind::exact}; }
PathLockRequest subtree_lock(std::string_view path) { return {PathView::from_normal(path), PathLockKind::subtree}; }

std::vector<LockRequest> lock_set_requests(std::span<const PathLockRequest> requests) {
  std::vector<LockRequest> all;
  for (const PathLockRequest& request : requests) {
    all.push_back({std::string(request.path.text()), request.kind == PathLockKind::subtree, {}});
  }
  return all;
}

class PathLocksTest : public ::testing::Test {
 protected:
  // Returns the lock set's reference, or "ERROR ...".
  std::string take(PathLockRequest request, std::string_view owner = {}) {
    const auto lock_set = locks.manager().acquire(lock_set_requests({&request, 1}), 0, owner);
    if (!lock_set) return "ERROR " + lock_set.error().text();
    ownership[lock_set->lease_ref] = lock_set->ownership_ref;
    return lock_set->lease_ref;
  }
  Result<void> release(const std::string& lock_set) {
    return locks.manager().release(lock_set, ownership.at(lock_set));
  }
  bool is_locked(const std::string& path) { return locks.manager().is_locked(path).value(); }

  PathLocks locks;
  std::map<std::string, std::string> ownership;
};
using CaseA19 = PathLocksTest;

TEST_F(PathLocksTest, LockSetExcludesOthersUntilReleased) {
  const std::string lock_set = take(exact_lock("/a/f"));
  EXPECT_EQ(take(exact_lock("/a/f")), "ERROR lock conflict: lock acquire timed out after 0ms");
  EXPECT_EQ(take(subtree_lock("/a")), "ERROR lock conflict: lock acquire timed out after 0ms");
  EXPECT_TRUE(is_locked("/a/f"));
  EXPECT_FALSE(is_locked("/a/g"));
  ASSERT_TRUE(release(lock_set));
  EXPECT_FALSE(is_locked("/a/f"));
  EXPECT_FALSE(release(lock_set));
  EXPECT_EQ(locks.manager().report().conflicts_total, 2U);
}

TEST_F(PathLocksTest, WaiterAcquiresLockAfterRelease) {
  const std::string lock_set = take(subtree_lock("/a"));
  std::jthread releaser([&] {
    while (locks.manager().report().waiting == 0) std::this_thread::yield();
    ASSERT_TRUE(release(lock_set));
  });
  const PathLockRequest request = exact_lock("/a/b/c");
  EXPECT_TRUE(locks.hold({&request, 1}, 20'000));
}

TEST_F(PathLocksTest, ChecksCoverageOfEachRequest) {
  const std::string lock_set = take(subtree_lock("/a"));
  const std::array inside{exact_lock("/a/x"), subtree_lock("/a/y")};
  EXPECT_TRUE(locks.check_covers(lock_set, inside));
  const std::array outside{exact_lock("/ab")};
  EXPECT_EQ(locks.check_covers(lock_set, outside).error().text(),
            "internal error: lock lease error: invalid lock request: pathlock lease ref '" + lock_set +
                "' does not cover the requested operation");
  EXPECT_FALSE(locks.check_covers("nobody", inside));
}

TEST_F(PathLocksTest, OwnerMayLockCoveredPathAgain) {
  const std::string outer = take(subtree_lock("/a"));
  const std::string inner = take(exact_lock("/a/f"), outer);
  EXPECT_FALSE(inner.starts_with("ERROR")) << inner;
  ASSERT_TRUE(release(inner));
  EXPECT_TRUE(is_locked("/a/f"));
}

TEST_F(PathLocksTest, OwnerMayWidenExactLockToSubtree) {
  const std::string file = take(exact_lock("/a"));
  EXPECT_TRUE(take(subtree_lock("/a")).starts_with("ERROR lock conflict")) << "the exact lock blocks other owners";
  const std::string tree = take(subtree_lock("/a"), file);
  ASSERT_FALSE(tree.starts_with("ERROR")) << tree;
  EXPECT_TRUE(is_locked("/a/below"));
  EXPECT_FALSE(take(exact_lock("/a/below"), tree).starts_with("ERROR")) << "the owner may lock covered paths";
  ASSERT_TRUE(release(file));
  EXPECT_TRUE(is_locked("/a")) << "the subtree lock remains";
}

TEST_F(PathLocksTest, ForeignLockBelowPreventsWidening) {
  const std::string mine = take(exact_lock("/a"));
  const std::string other = take(exact_lock("/a/b/c"));
  EXPECT_TRUE(take(subtree_lock("/a"), mine).starts_with("ERROR lock conflict"));
  EXPECT_TRUE(is_locked("/a")) << "the exact lock remains";
  ASSERT_TRUE(release(other));
  EXPECT_FALSE(take(subtree_lock("/a"), mine).starts_with("ERROR"));
}

TEST_F(PathLocksTest, NestedLockSetOutlivesOuterLockSet) {
  const std::string outer = take(subtree_lock("/a"));
  const std::string inner = take(exact_lock("/a/f"), outer);
  ASSERT_TRUE(release(outer));
  EXPECT_TRUE(is_locked("/a/f"));
  ASSERT_TRUE(release(inner));
  EXPECT_FALSE(is_locked("/a/f"));
  EXPECT_FALSE(is_locked("/a/g"));
  EXPECT_FALSE(take(subtree_lock("/")).starts_with("ERROR")) << "no lock is left";
}

// Regression test for an upstream bug: a failed nested lock released the caller's outer lock.
TEST_F(CaseA19, FailedNestedLockKeepsOuterLock) {
  const std::string outer = take(subtree_lock("/a"));
  take(exact_lock("/b/f"));
  const std::array both{exact_lock("/a/f"), exact_lock("/b/f")};
  EXPECT_FALSE(locks.manager().acquire(lock_set_requests(both), 0, outer));
  EXPECT_TRUE(is_locked("/a/x"));
  EXPECT_TRUE(locks.check_covers(outer, {both.data(), 1}));
}

TEST_F(PathLocksTest, FirstLockSetWaitsForEarlierMutations) {
  const PathLockRequest written = exact_lock("/a/f");
  const PathLockRequest unrelated = exact_lock("/b");
  std::atomic<bool> ended{false};
  std::jthread first_lock_set;
  {
    const auto mutation = locks.hold({&written, 1}, 0);
    ASSERT_TRUE(mutation);
    first_lock_set = std::jthread([&] {
      EXPECT_FALSE(take(subtree_lock("/a")).starts_with("ERROR"));
      EXPECT_TRUE(ended);
    });
    while (locks.hold({&unrelated, 1}, 0)) std::this_thread::yield();  // until manager() waits in the queue
    ended = true;
  }
  first_lock_set.join();
  EXPECT_FALSE(locks.hold({&written, 1}, 0));
}

TEST_F(PathLocksTest, LockSetsAreBounded) {
  for (size_t i = 0; i < LockManager::kMaxLockSets; ++i) {
    ASSERT_TRUE(locks.manager().acquire({{"/f" + std::to_string(i), false, {}}}, 0, ""));
  }
  EXPECT_EQ(take(exact_lock("/3")), "ERROR operation would block: too many path-lock leases");
}

}  // namespace
}  // namespace ragfs
