#include "ragfs/locks/manager/file_lock_store.h"

#include <gtest/gtest.h>

#include <future>
#include <thread>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/clock.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/lock_manager.h"
#include "ragfs/locks/manager/lock_names.h"
#include "tests/support/as_file_system.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

constexpr int64_t kExpireMs = 30'000;

// Two stores on the same backend simulate two processes.
class FileLockStoreTest : public testing::Test {
 protected:
  void SetUp() override {
    auto opened = as_file_system(MemBackend::open(MemConfig()));
    ASSERT_TRUE(opened.has_value());
    mem_ = std::shared_ptr<FileSystem>(std::move(*opened));
    for (const auto& table : {our_table_, their_table_}) {
      ASSERT_TRUE(table->mount(path("/local"), std::make_shared<StatsFileSystem>(mem_)).has_value());
    }
    ASSERT_TRUE(our_table_->mkdir(Context(), path("/local/d"), kDefaultDirMode).has_value());
  }

  static Path path(std::string_view text) { return *Path::parse(text); }
  static Path in_mount(std::string_view text) { return Path(path(text).view().relative_to(path("/local"))); }
  static LockRequest request(std::string text, bool tree = false) { return {std::move(text), tree, {}}; }
  bool exists(std::string_view text) { return *our_table_->exists(Context(), path(text)); }
  void write(std::string_view text, std::string_view data) {
    ASSERT_TRUE(mem_->write(Context(), in_mount(text), data, 0, WriteFlag::create).has_value());
  }

  std::shared_ptr<FileSystem> mem_;
  std::shared_ptr<MountTable> our_table_ = std::make_shared<MountTable>();
  std::shared_ptr<MountTable> their_table_ = std::make_shared<MountTable>();
  FileLockStore ours_{our_table_, our_table_, kExpireMs};
  FileLockStore theirs_{their_table_, their_table_, kExpireMs};
};

TEST_F(FileLockStoreTest, TokenTextRoundTrips) {
  const auto token = parse_lock_token("a:b:1700000000000000001:T");
  ASSERT_TRUE(token.has_value());
  EXPECT_EQ(token->owner, "a:b");
  EXPECT_TRUE(token->tree);
  EXPECT_EQ(lock_token_text(*token), "a:b:1700000000000000001:T");
  for (const char* invalid : {"", "x", "a:1", "a:1:X", "a:1x:E", "a::E"}) {
    EXPECT_FALSE(parse_lock_token(invalid).has_value()) << invalid;
  }
}

TEST_F(FileLockStoreTest, TokensWithHoldersRoundTrip) {
  const LockTokens tokens = parse_lock_tokens("v2|job~1|b~holder-x:T:10,a:E:20").value();
  EXPECT_EQ(holder_ids(tokens), (std::vector<std::string>{"b", "a"}));
  EXPECT_EQ(tokens[0].owner_id(), "job~1");
  EXPECT_EQ(tokens[0].suffix(), "~holder-x");
  EXPECT_EQ(lock_tokens_text(tokens), "v2|job~1|a:E:20,b~holder-x:T:10");
  EXPECT_EQ(lock_tokens_text({{"job|z", 20, false}, {"job", 10, true}}), "v2|job|legacy:T:10,z:E:20");
  for (const auto& [oldest_ns, is_tree] : {std::pair{10, true}, {11, false}, {21, true}}) {
    EXPECT_EQ(combined_token(tokens, oldest_ns).tree, is_tree) << oldest_ns;
  }
  for (const char* invalid : {"v2|", "v2|o", "v2|o|", "v2||h:E:1", "v2|o|:E:1", "v2|o|h:1:E", "v2|o|h:E:1,",
                              "v2|o|h:E:-1", "v2|o|h:E:1,h:T:2", "v2|o|h|i:E:1", "v3|o|h:1:E"}) {
    EXPECT_FALSE(parse_lock_tokens(invalid).has_value()) << invalid;
  }
}

TEST_F(FileLockStoreTest, NamesMatchUpstream) {
  EXPECT_EQ(directory_lock_path("/data/d"), "/data/d/.path.ovlock");
  EXPECT_EQ(sidecar_lock_path("/data/中文 name..txt"), "/data/.exact.ovlock.name..txt.591847f8876e86f7");
}

TEST_F(FileLockStoreTest, ExactLocksConflictUntilReleased) {
  ASSERT_FALSE((*ours_.acquire({request("/local/d/f")}, "us")).has_value());
  const auto blocked = theirs_.acquire({request("/local/d/f")}, "them");
  ASSERT_TRUE(blocked.has_value());
  ASSERT_TRUE(blocked->has_value());
  EXPECT_EQ((*blocked)->owner, "us");
  EXPECT_TRUE(*theirs_.is_locked("/local/d/f", true));
  EXPECT_FALSE(*theirs_.is_locked("/local/d/g", true));
  (void)ours_.release({request("/local/d/f")}, "us");
  EXPECT_FALSE(exists(sidecar_lock_path("/local/d/f")));
  EXPECT_FALSE((*theirs_.acquire({request("/local/d/f")}, "them")).has_value());
}

TEST_F(FileLockStoreTest, TreeLockConflictsWithDescendantsAndAncestors) {
  ASSERT_FALSE((*ours_.acquire({request("/local/d", true)}, "us")).has_value());
  EXPECT_TRUE((*theirs_.acquire({request("/local/d/sub/f")}, "them")).has_value());
  EXPECT_TRUE((*theirs_.acquire({request("/local", true)}, "them")).has_value());
  EXPECT_FALSE((*theirs_.acquire({request("/local/e")}, "them")).has_value());
}

TEST_F(FileLockStoreTest, AcquiresBatchAtomically) {
  ASSERT_FALSE((*theirs_.acquire({request("/local/b")}, "them")).has_value());
  EXPECT_TRUE((*ours_.acquire({request("/local/a"), request("/local/b")}, "us")).has_value());
  EXPECT_FALSE(exists(sidecar_lock_path("/local/a")));
}

TEST_F(FileLockStoreTest, RemovesOnlyExpiredTokens) {
  const int64_t now_ns = Clock::system().wall_ns();
  const std::string file = sidecar_lock_path("/local/f");
  write(file, lock_token_text({"dead", now_ns - (kExpireMs - 5'000) * 1'000'000, false}));
  EXPECT_TRUE((*ours_.acquire({request("/local/f")}, "us")).has_value());
  write(file, lock_token_text({"dead", now_ns - (kExpireMs + 1'000) * 1'000'000, false}));
  EXPECT_FALSE((*ours_.acquire({request("/local/f")}, "us")).has_value());
  EXPECT_EQ(ours_.stale_removed(), 1U);
}

// A crash while a lock file is written can leave an empty or partial token. Such a file must expire too.
class CaseA16LockFiles : public testing::Test {
 protected:
  // Tries to acquire a lock whose file contains `text` and is `age_ms` old. Returns "taken", "held" or the error.
  static std::string take_over(const std::string& text, int64_t age_ms) {
    const ManualClock clock(Clock::system().wall_ns() - age_ms * kNsPerMs);
    auto tree = std::make_shared<MountTable>();
    std::shared_ptr<FileSystem> mem = as_file_system(MemBackend::open(MemConfig(), clock)).value();
    EXPECT_TRUE(tree->mount(*Path::parse("/local"), std::make_shared<StatsFileSystem>(mem)).has_value());
    const std::string file = sidecar_lock_path("/local/f");
    EXPECT_TRUE(
        mem->write(Context(), *Path::parse(file.substr(file.rfind('/'))), text, 0, WriteFlag::create).has_value());
    FileLockStore files(tree, tree, kExpireMs);
    const auto result = files.acquire({{"/local/f", false, {}}}, "us");
    const std::string content = tree->read(Context(), *Path::parse(file), 0, 0)->str();
    if (!result.has_value() || result->has_value()) {
      EXPECT_EQ(content, text) << "the lock file is unchanged";
      return result.has_value() ? "held" : result.error().text();
    }
    EXPECT_EQ(parse_lock_token(content)->owner, "us");
    EXPECT_EQ(files.stale_removed(), 1U) << "the file was removed as a stale token";
    return "taken";
  }
};

TEST_F(CaseA16LockFiles, EmptyTruncatedGarbageAndFutureTokensAreRecoveredAfterExpiry) {
  const int64_t now_ns = Clock::system().wall_ns();
  const std::string valid = lock_token_text({"dead", now_ns, false});
  const std::string future = lock_token_text({"dead", now_ns + 86'400'000 * kNsPerMs, false});
  const std::string broken[] = {"garbage", std::string("\0\0\0\0", 4), valid.substr(0, valid.size() - 1), "a:1:X", ":"};
  for (const std::string& text : broken) {
    EXPECT_EQ(take_over(text, kExpireMs + 1'000), "taken") << text;
    EXPECT_TRUE(take_over(text, kExpireMs - 5'000).find("invalid lock token") != std::string::npos) << text;
  }
  EXPECT_EQ(take_over("", kExpireMs + 1'000), "taken");
  EXPECT_EQ(take_over("", 0), "held");
  EXPECT_EQ(take_over(future, kExpireMs + 1'000), "taken") << "a future timestamp does not extend the lock";
  EXPECT_EQ(take_over(future, kExpireMs - 5'000), "held") << "the file was modified recently";
}

// An unreadable lock file may belong to a live holder, so an I/O error must not be treated as a free lock.
TEST(FileLockStoreFaults, UnreadableLockFileIsAnError) {
  const int64_t ahead_ns = Clock::system().wall_ns() + 86'400'000 * kNsPerMs;
  for (const std::string_view failing : {"read", "stat"}) {
    for (const std::string& text :
         {std::string(), std::string("garbage"), lock_token_text({"other", ahead_ns, false})}) {
      auto fs = std::make_shared<FakeFileSystem>();
      auto table = std::make_shared<MountTable>();
      const Path mount = *Path::parse("/m");
      ASSERT_TRUE(table->mount(mount, std::make_shared<StatsFileSystem>(fs)).has_value());
      const Path file = *Path::parse(sidecar_lock_path("/m/f"));
      ASSERT_TRUE(fs->write(Context(), file.view().relative_to(mount), text, 0, WriteFlag::create).has_value());
      fs->set_hook([&](std::string_view operation, PathView path) -> std::optional<Error> {
        if (operation != failing || path != file.view().relative_to(mount)) return std::nullopt;
        return Error{ErrorCode::io, "injected failure"};
      });
      FileLockStore locks(table, table, kExpireMs);
      const auto result = locks.acquire({{"/m/f", false, {}}}, "us");
      ASSERT_FALSE(result.has_value()) << failing << " of " << text;
      EXPECT_NE(result.error().text().find("lock I/O error"), std::string::npos) << result.error().text();
    }
  }
}

// Suffixes added to a long name must not make it too long.
TEST(CaseA31LockFiles, LockFilesOfLongNamesAreShort) {
  std::string cjk;
  for (int i = 0; i < 85; ++i) cjk += "\xe4\xb8\xad";
  for (const std::string& name : {std::string(250, 'n'), std::string(255, '.'), cjk, std::string(250, 'n') + ".lock"}) {
    const std::string file = sidecar_lock_path("/d/" + name);
    EXPECT_TRUE(Path::parse(file).has_value()) << file;
    EXPECT_LE(file.size(), 3U + 128U);
    EXPECT_NE(file, sidecar_lock_path("/d/" + name.substr(0, name.size() - 1) + "x")) << "names stay distinct";
  }
}

TEST_F(FileLockStoreTest, RenameLeavesTheLockAtItsPath) {
  const std::vector<LockRequest> both = {request("/local/d", true), request("/local/e")};
  ASSERT_FALSE((*ours_.acquire(both, "us")).has_value());
  {
    auto removal = ours_.begin_removal(path("/local/d"));
    ASSERT_TRUE(our_table_->rename(Context(), path("/local/d"), path("/local/e")).has_value());
    EXPECT_TRUE(exists("/local/e/.path.ovlock"));
    removal->renamed_to(path("/local/e"));
  }
  EXPECT_TRUE(*theirs_.is_locked("/local/d/f", true));
  EXPECT_FALSE(exists("/local/d"));
  (void)ours_.release(both, "us");
  EXPECT_FALSE(exists("/local/e/.path.ovlock"));
  EXPECT_FALSE(exists(sidecar_lock_path("/local/d")));
  EXPECT_FALSE(exists(sidecar_lock_path("/local/e")));
}

TEST_F(FileLockStoreTest, RefreshRenewsTheToken) {
  ASSERT_FALSE((*ours_.acquire({request("/local/f")}, "us")).has_value());
  const Path file = path(sidecar_lock_path("/local/f"));
  const auto before = parse_lock_token(our_table_->read(Context(), file, 0, 0)->view());
  EXPECT_EQ(ours_.renew({request("/local/f")}, "us"), LockStatus::held);
  const auto after = parse_lock_token(our_table_->read(Context(), file, 0, 0)->view());
  EXPECT_GT(after->time_ns, before->time_ns);
  (void)ours_.release({request("/local/f")}, "us");
  EXPECT_FALSE(exists(file.text()));
}

TEST_F(FileLockStoreTest, AYoungTokenIsRenewedIfItsLastWriteHasFailed) {
  struct WithSwaps final : FakeFileSystem {
    FlaggedResult<bool> compare_and_write(const Context& ctx, PathView file, std::string_view, std::string_view text,
                                          const VersionCondition&) override {
      const Result<WriteResult> written = write(ctx, file, text, 0, WriteFlag::create);
      if (!written) return std::unexpected(written.error());
      return true;
    }
  };
  const auto fs = std::make_shared<WithSwaps>();
  ASSERT_TRUE(our_table_->mount(path("/fake"), std::make_shared<StatsFileSystem>(fs)).has_value());
  const std::vector<LockRequest> locks = {request("/fake/f")};
  ASSERT_FALSE((*ours_.acquire(locks, "us")).has_value());
  const int64_t acquired_ns = ours_.renewed_at_ns(locks, "us");
  fs->set_hook([](std::string_view, PathView) { return Error{ErrorCode::io, "injected failure"}; });
  EXPECT_EQ(ours_.renew(locks, "us"), LockStatus::lost);
  fs->set_hook({});
  ours_.renew_all(Cancellation());
  EXPECT_TRUE(eventually([&] { return ours_.renewed_at_ns(locks, "us") > acquired_ns; }));
  (void)ours_.release(locks, "us");
}

// Simulates a process that was suspended for longer than the expiry time.
TEST_F(FileLockStoreTest, LockSetIsLostAfterTakeover) {
  LockManager manager(kExpireMs, &ours_);
  const std::vector<LockRequest> requested = {{"/local/f", false, sidecar_lock_path("/local/f")}};
  const auto lock_set = manager.acquire(requested, 0, "");
  ASSERT_TRUE(lock_set.has_value());
  EXPECT_EQ(*manager.refresh(lock_set->lease_ref, lock_set->ownership_ref), LockStatus::held);
  EXPECT_TRUE(manager.check_covers(lock_set->lease_ref, requested).has_value());

  const std::string theirs = lock_token_text({"them", Clock::system().wall_ns(), false});
  write(requested[0].lock_path, theirs);
  EXPECT_EQ(*manager.refresh(lock_set->lease_ref, lock_set->ownership_ref), LockStatus::lost);
  const auto covered = manager.check_covers(lock_set->lease_ref, requested);
  ASSERT_FALSE(covered.has_value());
  EXPECT_NE(covered.error().message.find("was lost"), std::string::npos) << covered.error().message;
  ASSERT_TRUE(manager.release(lock_set->lease_ref, lock_set->ownership_ref).has_value());
  EXPECT_EQ(our_table_->read(Context(), path(requested[0].lock_path), 0, 0)->str(), theirs);
}

TEST_F(FileLockStoreTest, LostLockSetStaysApartFromALaterOneOfItsOwner) {
  LockManager manager(kExpireMs, &ours_);
  const std::vector<LockRequest> locks = {{"/local/f", false, sidecar_lock_path("/local/f")}};
  const auto lost = manager.acquire(locks, 0, "");
  ASSERT_TRUE(lost && mem_->remove(Context(), in_mount(lost->lock_paths.front())));
  ASSERT_EQ(manager.refresh(lost->lease_ref, lost->ownership_ref), LockStatus::lost);
  const auto later = manager.acquire(locks, 0, lost->lease_ref);
  ASSERT_TRUE(later);
  EXPECT_TRUE(manager.check_covers(later->lease_ref, locks));
  EXPECT_FALSE(manager.check_covers(lost->lease_ref, locks));
  ASSERT_TRUE(manager.release(later->lease_ref, later->ownership_ref));
  EXPECT_FALSE(manager.check_covers(lost->lease_ref, locks));
}

TEST_F(FileLockStoreTest, MissingLockFileIsLostUnlessHolderRemovedIt) {
  const std::vector<LockRequest> tree = {request("/local/d", true)};
  ASSERT_FALSE((*ours_.acquire(tree, "us")).has_value());
  {
    const auto removal = ours_.begin_removal(path("/local/d"));
    ASSERT_TRUE(our_table_->remove_all(Context(), path("/local/d")).has_value());
  }
  EXPECT_EQ(ours_.renew(tree, "us"), LockStatus::held) << "the holder removed the directory";

  FileLockStore suspended(our_table_, our_table_, 0);  // every token is stale immediately
  const std::vector<LockRequest> exact = {request("/local/f")};
  ASSERT_FALSE((*suspended.acquire(exact, "us")).has_value());
  EXPECT_EQ(suspended.renew(exact, "us"), LockStatus::held) << "no other process took the lock";
  ASSERT_TRUE(mem_->remove(Context(), in_mount(sidecar_lock_path("/local/f"))).has_value());
  EXPECT_EQ(suspended.renew(exact, "us"), LockStatus::lost) << "another process acquired and released the lock";
}

TEST_F(FileLockStoreTest, ManagerWaitsForAnotherProcess) {
  LockManager manager(kExpireMs, &ours_);
  ASSERT_FALSE((*theirs_.acquire({request("/local/f")}, "them")).has_value());
  const auto result = manager.acquire({{"/local/f", false, sidecar_lock_path("/local/f")}}, 0, "");
  ASSERT_FALSE(result.has_value());
  EXPECT_EQ(result.error().message, "lock acquire timed out after 0ms");
  std::thread holder([&] { (void)theirs_.release({request("/local/f")}, "them"); });
  const auto lock_set = manager.acquire({{"/local/f", false, sidecar_lock_path("/local/f")}}, 10'000, "");
  holder.join();
  ASSERT_TRUE(lock_set.has_value());
  EXPECT_TRUE(*theirs_.is_locked("/local/f", true));
  ASSERT_TRUE(manager.release(lock_set->lease_ref, lock_set->ownership_ref).has_value());
  EXPECT_FALSE(*theirs_.is_locked("/local/f", true));
}

TEST_F(FileLockStoreTest, WidenedTokenIsRenewedAndReleased) {
  const LockRequest exact{"/local/d", false, directory_lock_path("/local/d")};
  const LockRequest tree{"/local/d", true, directory_lock_path("/local/d")};
  ASSERT_FALSE((*ours_.acquire({exact}, "us")).has_value());
  ASSERT_FALSE((*ours_.acquire({tree}, "us")).has_value());
  EXPECT_TRUE((*theirs_.acquire({request("/local/d/f")}, "them")).has_value());
  const Path file = path(directory_lock_path("/local/d"));
  const auto before = parse_lock_token(our_table_->read(Context(), file, 0, 0)->view());
  EXPECT_TRUE(before->tree);
  EXPECT_EQ(ours_.renew({exact}, "us"), LockStatus::held);
  EXPECT_GT(parse_lock_token(our_table_->read(Context(), file, 0, 0)->view())->time_ns, before->time_ns);
  (void)ours_.release({tree}, "us");
  EXPECT_TRUE(exists(file.text()));
  (void)ours_.release({exact}, "us");
  EXPECT_FALSE(exists(file.text()));
}

TEST_F(FileLockStoreTest, OnlyOneProcessTakesOverAStaleLock) {
  write(sidecar_lock_path("/local/f"), "dead:1:E");
  bool raced = false;
  PausePoints::set_handler("lock_files.stale", [&] {
    if (std::exchange(raced, true)) return;
    EXPECT_FALSE((*theirs_.acquire({request("/local/f")}, "them")).has_value());
  });
  const auto blocked = ours_.acquire({request("/local/f")}, "us");
  PausePoints::clear();
  EXPECT_TRUE(raced);
  EXPECT_TRUE(blocked->has_value());
  EXPECT_EQ(*theirs_.verify({request("/local/f")}, "them"), LockStatus::held);
}

// Upstream can lock a path below an expired tree lock and leave that token in place.
TEST(FileLockRenewal, RenewedTokenIsNotTrustedBeforeTheConflictSearch) {
  // A token from the future expires by its modification time, so with this clock it stays valid.
  const int64_t future_ns = Clock::system().wall_ns() + 3'600'000 * kNsPerMs;
  const ManualClock clock(future_ns);
  auto tree = std::make_shared<MountTable>();
  std::shared_ptr<FileSystem> mem = as_file_system(MemBackend::open(MemConfig(), clock)).value();
  ASSERT_TRUE(tree->mount(*Path::parse("/local"), std::make_shared<StatsFileSystem>(mem)).has_value());
  FileLockStore files(tree, tree, /*expire_ms=*/400);
  const FileLockStore::Requests held{{"/local", true, {}}};
  ASSERT_FALSE(files.acquire(held, "us").value().has_value());
  while (files.is_locked("/local", /*ignore_stale=*/true).value()) std::this_thread::yield();
  const std::string theirs = lock_token_text({"them", future_ns, false});
  const std::string file = sidecar_lock_path("/local/f");
  ASSERT_TRUE(mem->write(Context(), *Path::parse(file.substr(file.rfind('/'))), theirs, 0, WriteFlag::create));

  const auto renewed = PausePoints::arm("lock_files.renewed");
  auto renewal = std::async(std::launch::async, [&] { return files.renew(held, "us"); });
  ASSERT_TRUE(renewed->wait_for_arrival());
  auto verified = std::async(std::launch::async, [&] { return files.verify(held, "us").value(); });
  EXPECT_EQ(verified.wait_for(std::chrono::milliseconds(100)), std::future_status::timeout);
  renewed->release();
  EXPECT_EQ(renewal.get(), LockStatus::lost);
  EXPECT_EQ(verified.get(), LockStatus::lost);
}

TEST_F(FileLockStoreTest, LockSetsOfOneOwnerShareLockFile) {
  LockManager manager(kExpireMs, &ours_);
  const LockRequest requested{"/local/d", false, directory_lock_path("/local/d")};
  const auto first = manager.acquire({requested}, 0, "");
  ASSERT_TRUE(first.has_value());
  const auto second = manager.acquire({requested}, 0, first->lease_ref);
  ASSERT_TRUE(second.has_value());
  ASSERT_TRUE(manager.release(first->lease_ref, first->ownership_ref).has_value());
  EXPECT_TRUE(*theirs_.is_locked("/local/d", true));
  ASSERT_TRUE(manager.release(second->lease_ref, second->ownership_ref).has_value());
  EXPECT_FALSE(*theirs_.is_locked("/local/d", true));
}

}  // namespace
}  // namespace ragfs
