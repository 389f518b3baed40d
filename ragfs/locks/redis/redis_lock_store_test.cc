#include "ragfs/locks/redis/redis_lock_store.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/clock.h"
#include "ragfs/locks/manager/lock_manager.h"
#include "tests/redis/redis_server.h"

namespace ragfs {
namespace {

constexpr int64_t kHashExpireMs = 30'000;
constexpr const char* kHash = "{s}:ov:pathlock:scope:account:a:tokens";

class RedisLockStoreTest : public testing::Test {
 protected:
  std::shared_ptr<redis::RedisClient> client() {
    redis::RedisConfig config;
    config.connect_timeout_ms = 20'000;
    config.endpoints = {redis::Endpoint::parse(server_.endpoint()).value()};
    return redis::RedisClient::create(std::move(config)).value();
  }
  bool try_acquire(RedisLockStore& locks, const std::string& path, bool tree, const std::string& owner) {
    const auto found = locks.acquire({{path, tree, path}}, owner);
    EXPECT_TRUE(found) << found.error().text();
    return found && !*found;
  }

  redis_test::RedisServer server_;
  RedisLockStore ours_{client(), "s", kHashExpireMs};
  RedisLockStore theirs_{client(), "s", kHashExpireMs};
};

TEST_F(RedisLockStoreTest, TreeLockConflictsWithDescendantsAndAncestors) {
  ASSERT_TRUE(try_acquire(ours_, "/local/a/d", true, "us"));
  EXPECT_FALSE(try_acquire(theirs_, "/local/a/d", false, "them"));
  EXPECT_FALSE(try_acquire(theirs_, "/local/a/d/f", false, "them"));
  EXPECT_FALSE(try_acquire(theirs_, "/local/a", true, "them"));
  EXPECT_TRUE(try_acquire(theirs_, "/local/a", false, "them")) << "an exact lock covers only its path";
  EXPECT_TRUE(try_acquire(theirs_, "/local/a/dd", true, "them")) << "a sibling with a common prefix";
  EXPECT_EQ(theirs_.is_locked("/local/a/d/f", true).value(), true);
  (void)ours_.release({{"/local/a/d", true, {}}}, "us");
  EXPECT_EQ(theirs_.is_locked("/local/a/d/f", true).value(), false);
  EXPECT_TRUE(try_acquire(theirs_, "/local/a/d", false, "them"));
}

TEST_F(RedisLockStoreTest, AcquiresBatchAcrossAccountsAtomically) {
  ASSERT_TRUE(try_acquire(theirs_, "/local/b/f", false, "them"));
  const std::vector<LockRequest> both = {{"/local/a/f", false, {}}, {"/local/b/f", false, {}}};
  const auto conflict = ours_.acquire(both, "us");
  ASSERT_TRUE(conflict && *conflict);
  EXPECT_EQ((*conflict)->lock_path, "/local/b/f");
  EXPECT_EQ((*conflict)->owner, "them");
  EXPECT_EQ(server_.cli({"EXISTS", kHash}), "0");
  (void)theirs_.release({{"/local/b/f", false, {}}}, "them");
  EXPECT_FALSE(ours_.acquire(both, "us").value());
}

TEST_F(RedisLockStoreTest, RejectsTreeLockAboveAccountsButHonorsUpstreamToken) {
  for (const char* path : {"/", "/local"}) {
    EXPECT_EQ(ours_.acquire({{path, true, {}}}, "us").error().code, ErrorCode::invalid_argument);
  }
  const std::string token = fmt::format("them:{}:T", Clock::system().wall_ns());
  server_.cli({"HSET", "{s}:ov:pathlock:global:tokens", "/local", token});
  EXPECT_FALSE(try_acquire(ours_, "/local/a/f", false, "us"));
}

TEST_F(RedisLockStoreTest, RemovesStaleTokenButNotMalformedToken) {
  const int64_t old_ns = Clock::system().wall_ns() - 2 * kHashExpireMs * 1'000'000;
  server_.cli({"HSET", kHash, "/local/a/f", fmt::format("dead:{}:E", old_ns), "/local/a/g", "malformed"});
  EXPECT_TRUE(try_acquire(ours_, "/local/a/f", false, "us"));
  EXPECT_EQ(ours_.stale_removed(), 1U);
  EXPECT_FALSE(try_acquire(ours_, "/local/a/g", false, "us"));
}

TEST_F(RedisLockStoreTest, LostLockSetIsReportedAndCoversNothing) {
  LockManager manager(kHashExpireMs, &ours_);
  const LockSetRef lock_set = manager.acquire({{"/local/a/f", false, "/local/a/f"}}, 0, "").value();
  EXPECT_EQ(manager.refresh(lock_set.lease_ref, lock_set.ownership_ref).value(), LockStatus::held);
  server_.cli({"DEL", kHash});  // simulates a restart without persistence
  EXPECT_EQ(manager.refresh(lock_set.lease_ref, lock_set.ownership_ref).value(), LockStatus::lost);
  EXPECT_FALSE(manager.check_covers(lock_set.lease_ref, lock_set.covered));
  EXPECT_TRUE(try_acquire(theirs_, "/local/a/f", false, "them"));
  EXPECT_TRUE(manager.release(lock_set.lease_ref, lock_set.ownership_ref));
  EXPECT_EQ(theirs_.renew({{"/local/a/f", false, {}}}, "them"), LockStatus::held)
      << "the release removed another owner's token";
}

TEST_F(RedisLockStoreTest, LostLockSetStaysApartFromALaterOneOfItsOwner) {
  LockManager manager(kHashExpireMs, &ours_);
  const std::vector<LockRequest> locks = {{"/local/a/f", false, "/local/a/f"}};
  const LockSetRef lost = manager.acquire(locks, 0, "").value();
  server_.cli({"DEL", kHash});  // no renewal has noticed this yet
  const LockSetRef later = manager.acquire(locks, 0, lost.lease_ref).value();
  EXPECT_TRUE(manager.check_covers(later.lease_ref, locks));
  EXPECT_FALSE(manager.check_covers(lost.lease_ref, locks));
}

TEST_F(RedisLockStoreTest, AnotherProcessAdoptsOnce) {
  LockManager manager(kHashExpireMs, &ours_);
  LockManager other(kHashExpireMs, &theirs_);
  const LockSetRef lock_set = manager.acquire({{"/local/a/d", true, "/local/a/d"}}, 0, "").value();
  ASSERT_TRUE(manager.hand_off(lock_set.lease_ref, lock_set.ownership_ref));
  EXPECT_FALSE(try_acquire(ours_, "/local/a/d/f", false, "us")) << "a parked lock set keeps its locks";
  const auto adopted = other.adopt({lock_set.lease_ref, lock_set.owner_id, lock_set.lock_paths, {}});
  ASSERT_TRUE(adopted) << adopted.error().text();
  EXPECT_TRUE(adopted->covered[0].tree);
  EXPECT_EQ(manager.adopt({lock_set.lease_ref, lock_set.owner_id, lock_set.lock_paths, {}}).error().code,
            ErrorCode::lock_conflict);
  EXPECT_TRUE(other.release(adopted->lease_ref, adopted->ownership_ref));
  EXPECT_TRUE(try_acquire(ours_, "/local/a/d/f", false, "us"));
}

TEST_F(RedisLockStoreTest, RetriesFailedRelease_NOSLACK) {
  ASSERT_TRUE(try_acquire(ours_, "/local/a/f", false, "us"));
  server_.pause();
  (void)ours_.release({{"/local/a/f", false, {}}}, "us");
  server_.resume();
  ours_.renew_all(Cancellation());
  EXPECT_EQ(server_.cli({"EXISTS", kHash}), "0");
}

TEST_F(RedisLockStoreTest, FailedAcquireKeepsATokenThatTheOwnerHolds_NOSLACK) {
  const std::vector<LockRequest> requests = {{"/local/a/f", false, {}}};
  ASSERT_TRUE(try_acquire(ours_, "/local/a/f", false, "us"));
  ASSERT_EQ(ours_.park(requests, "us"), LockStore::Parked::tokens_suffice);
  server_.pause();
  EXPECT_FALSE(ours_.acquire(requests, "us").has_value());
  server_.resume();
  ours_.stop_renewing(requests, "us");
  server_.cli({"HSET", kHash, "/local/a/f", fmt::format("us:{}:E", Clock::system().wall_ns() - 10 * kNsPerSec)});
  ours_.renew_all(Cancellation());
  EXPECT_EQ(server_.cli({"EXISTS", kHash}), "1");
}

TEST_F(RedisLockStoreTest, RejectsHandoffThatClaimsTooMuch) {
  ASSERT_TRUE(try_acquire(ours_, "/local/a/f", false, "us"));
  const auto handoff = [](const LockRequest& claim) { return LockHandoff{"", "us", {"/local/a/f"}, {claim}}; };
  for (const LockRequest& claim : {LockRequest{"/local/a/f", true, {}}, LockRequest{"/local/a/g", false, {}}}) {
    const auto adopted = theirs_.adopt(handoff(claim));
    ASSERT_FALSE(adopted);
    EXPECT_EQ(adopted.error().code, ErrorCode::invalid_argument);
  }
  RedisLockStore third(client(), "s", kHashExpireMs);
  EXPECT_TRUE(third.adopt(handoff({"/local/a/f", false, {}})).value()) << "the token can still be adopted";
}

}  // namespace
}  // namespace ragfs
