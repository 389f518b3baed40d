// Unit tests of KnownLockFiles. They are not beside the class, because they need the simulated object store.
// lock_rules_test.cc has the races.
#include <gtest/gtest.h>

#include "tests/locks/simulated_process.h"
#include "tests/support/hooks/deterministic_scheduler.h"
#include "tests/support/paths.h"
#include "tests/support/seed.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {
namespace {

class KnownLockFilesTest : public testing::Test {
 protected:
  static constexpr std::string_view kFile = "/a/d/.path.ovlock";

  void restart(const std::function<void(MountCacheConfig&)>& adjust) {
    process_.emplace(bucket_, logs_, 0, ProcessKind::fast, adjust);
  }
  CachedFileSystem& cache() { return *process_->cache; }
  LockFileCache& table() { return cache().lock_files(); }

  // Returns the content of `file` or "absent", followed by " (GET)" if the store was read.
  std::string read(std::string_view file = kFile, LockSource source = LockSource::cache_or_storage) {
    const uint64_t reads = process_->bucket->sent().lock_reads;
    const PathView path = P(file);
    const Result<Bytes> content = table().read_many(*process_->storage, {&path, 1}, source).front();
    const bool is_absent = !content && content.error().code == ErrorCode::not_found;
    const std::string result = content ? content->str() : is_absent ? "absent" : "error";
    return process_->bucket->sent().lock_reads == reads ? result : result + " (GET)";
  }
  static void create(SimulatedProcess& process, std::string_view token, std::string_view file = kFile) {
    EXPECT_TRUE(process.cache->write(Context(), P(file), token, 0, WriteFlag::create_new));
  }
  // Returns the number of requests.
  uint64_t remove(std::string_view token, bool is_removed = true) {
    const uint64_t requests = bucket_.requests;
    EXPECT_EQ(cache().compare_and_remove(Context(), P(kFile), token), is_removed);
    return bucket_.requests - requests;
  }
  void expect_no_answers() {
    EXPECT_EQ(read(), "absent (GET)");
    EXPECT_EQ(read(), "absent (GET)");
    create(*process_, "ours");
    EXPECT_EQ(read(), "ours (GET)");
    EXPECT_EQ(remove("ours"), 2U);
    EXPECT_FALSE(table().is_new(P("/a/d/.exact.ovlock.new")));
  }
  void expect_answers() {
    (void)read();
    EXPECT_EQ(read(), "absent");
  }

  const DeterministicScheduler scheduler_{kFixedSeed};
  BucketState bucket_{.only_fault = 0, .objects = {{"/a/d/f", "0"}, {"/a/e", "0"}}};
  SimulatedLogs logs_{bucket_};
  SimulatedProcess other_{bucket_, logs_, 1, ProcessKind::searching};
  std::optional<SimulatedProcess> process_{std::in_place, bucket_, logs_, 0, ProcessKind::fast};
};

TEST_F(KnownLockFilesTest, RemembersAnAbsenceUntilAnotherProcessCreatesTheFile) {
  EXPECT_EQ(read(), "absent (GET)");
  EXPECT_EQ(read(), "absent");
  create(other_, "theirs");
  EXPECT_EQ(read(), "theirs (GET)");
  EXPECT_EQ(read(), "theirs (GET)");
}

TEST_F(KnownLockFilesTest, AnAbsenceSurvivesOtherMutationsAndTheMarkOfALockSet) {
  expect_answers();
  create(other_, "theirs", "/a/d/.exact.ovlock.f");
  cache().require_revalidation_of_contents(P("/a/d"));
  EXPECT_TRUE(other_.cache->remove_all(Context(), P("/a/d")));
  EXPECT_EQ(read(), "absent");
}

TEST_F(KnownLockFilesTest, ABatchReadsOnlyItsUnknownFilesAndKeepsItsOrder) {
  const PathView files[] = {P("/a/.exact.ovlock.1"), P(kFile), P("/a/.exact.ovlock.2"), P("/a/.exact.ovlock.3")};
  create(other_, "theirs", files[0].text());
  create(*process_, "ours");
  EXPECT_EQ(read(files[3].text()), "absent (GET)");
  const uint64_t requests = bucket_.requests;
  const std::vector<Result<Bytes>> results = table().read_many(*process_->storage, files, LockSource::cache_or_storage);
  EXPECT_EQ(bucket_.requests - requests, 2U);
  EXPECT_EQ(results[0].value().view(), "theirs");
  EXPECT_EQ(results[1].value().view(), "ours");
  EXPECT_FALSE(results[2] || results[3]);
}

TEST_F(KnownLockFilesTest, AFailedReadIsNoAbsence) {
  bucket_.on_request = [&](const RequestEvent& event) {
    if (!event.is_reply) bucket_.only_fault = bucket_.requests + 1;
  };
  EXPECT_EQ(read(), "error (GET)");
  bucket_.on_request = nullptr;
  EXPECT_EQ(read(), "absent (GET)");
}

TEST_F(KnownLockFilesTest, KnowsOurTokenAndItsRemoval) {
  create(*process_, "ours");
  EXPECT_EQ(read(), "ours");
  EXPECT_EQ(remove("another", /*is_removed=*/false), 1U);
  EXPECT_TRUE(bucket_.objects.contains(kFile));
  EXPECT_EQ(remove("ours"), 2U);  // the log now shows a mutation of the file
  create(*process_, "ours");
  EXPECT_EQ(remove("ours"), 1U);
  EXPECT_EQ(read(), "absent");
}

TEST_F(KnownLockFilesTest, AForgottenTokenIsReadAndNeedsAGetBeforeItsRemoval) {
  create(*process_, "ours");
  table().forget_token(P(kFile));
  EXPECT_EQ(read(), "ours (GET)");
  EXPECT_EQ(read(), "ours (GET)");
  EXPECT_EQ(remove("ours"), 2U);
}

TEST_F(KnownLockFilesTest, ACreationThatMayArriveAgainIsNotRemembered) {
  bucket_.only_fault = bucket_.requests + 1;
  create(*process_, "ours");
  EXPECT_EQ(bucket_.lost, 1U);
  EXPECT_EQ(read(), "ours (GET)");
}

TEST_F(KnownLockFilesTest, AReadOfTheStoreFindsAFileThatTheLogLacks) {
  expect_answers();
  bucket_.put(/*process=*/3, std::string(kFile), "theirs");
  EXPECT_EQ(read(), "absent");
  EXPECT_EQ(read(kFile, LockSource::storage), "theirs (GET)");
  EXPECT_EQ(read(), "theirs (GET)");
}

TEST_F(KnownLockFilesTest, OurTokenIsReadOnceAfterTheMarkOfALockSet) {
  create(*process_, "ours");
  cache().require_revalidation_of_contents(P("/a/d"));
  EXPECT_EQ(read(), "ours (GET)");
  EXPECT_EQ(read(), "ours");
}

TEST_F(KnownLockFilesTest, AReplacementForgetsOurTokenAndLearnsOfARemoval) {
  create(*process_, "ours");
  const std::function<bool()> shows_removal = table().begin_replacement(P(kFile)).shows_removal;
  EXPECT_EQ(read(), "ours (GET)");
  EXPECT_FALSE(shows_removal());
  EXPECT_TRUE(other_.cache->remove_all(Context(), P("/a/d")));
  EXPECT_TRUE(shows_removal());
}

TEST_F(KnownLockFilesTest, AMissingDirectoryHasNoLockFilesUntilOneIsCreated) {
  EXPECT_TRUE(cache().read_dir(Context(), P("/a")));
  EXPECT_EQ(read("/a/n/deep/.path.ovlock"), "absent");
  EXPECT_EQ(read("/a/e/.path.ovlock"), "absent (GET)");  // a listed file proves nothing
  create(other_, "theirs", "/a/n/.path.ovlock");
  EXPECT_EQ(read("/a/n/.path.ovlock"), "theirs (GET)");
}

TEST_F(KnownLockFilesTest, GivesHintsAboutNewFilesAndTheKindsOfPaths) {
  using Kind = std::optional<FileKind>;
  EXPECT_TRUE(table().is_new(P(kFile)));
  (void)read();
  EXPECT_FALSE(table().is_new(P(kFile)));
  EXPECT_FALSE(table().last_known_kind(P("/a/e")).has_value());
  EXPECT_TRUE(cache().read_dir(Context(), P("/a")));
  EXPECT_EQ(table().last_known_kind(P("/a/e")).value(), Kind(FileKind::file));
  EXPECT_EQ(table().last_known_kind(P("/a/d")).value(), Kind(FileKind::directory));
  EXPECT_EQ(table().last_known_kind(P("/a/n/f")).value(), Kind());
}

TEST_F(KnownLockFilesTest, EntriesEndAfterRevalidateMs) {
  const std::string_view own_file = "/a/.path.ovlock";
  create(*process_, "ours", own_file);
  expect_answers();
  pass_ms(SimulatedProcess::kRevalidateMs - 1'000);
  EXPECT_EQ(read(), "absent");
  EXPECT_EQ(read(own_file), "ours");
  pass_ms(2'000);
  EXPECT_EQ(read(), "absent (GET)");
  EXPECT_EQ(read(own_file), "ours (GET)");
}

TEST_F(KnownLockFilesTest, AFullTableIsCleared) {
  constexpr int kMaxEntries = 16'384;
  expect_answers();
  EXPECT_TRUE(cache().read_dir(Context(), P("/a")));  // the files in /a/n then need no request
  const auto add = [&](int number) { return read("/a/n/.exact.ovlock." + std::to_string(number)); };
  for (int number = 1; number < kMaxEntries; ++number) ASSERT_EQ(add(number), "absent");
  EXPECT_EQ(read(), "absent");
  (void)add(kMaxEntries);
  EXPECT_EQ(read(), "absent (GET)");
  EXPECT_EQ(read(), "absent");
}

TEST_F(KnownLockFilesTest, EntriesEndWithAGapInTheLogAndWithTheEpoch) {
  expect_answers();
  create(other_, "theirs", "/a/.path.ovlock");
  logs_.trim();
  EXPECT_EQ(read(), "absent (GET)");
  expect_answers();
  logs_.begin_epoch();
  pass_ms(3 * kLeaseMs);
  EXPECT_EQ(read(), "absent (GET)");
  expect_answers();
}

TEST_F(KnownLockFilesTest, ReadsTheStoreWhileTheLogIsUnreachable) {
  expect_answers();
  logs_.disconnect(0, Deadline::never());
  EXPECT_EQ(read(), "absent (GET)");
}

TEST_F(KnownLockFilesTest, DoesNotAnswerInABypassedDirectory) {
  restart([](MountCacheConfig& mount) { mount.policy.bypass_prefixes = {"/a/d"}; });
  expect_no_answers();
  (void)read("/a/.path.ovlock");
  EXPECT_EQ(read("/a/.path.ovlock"), "absent");
}

TEST_F(KnownLockFilesTest, DoesNotAnswerInASharedMount) {
  restart([](MountCacheConfig& mount) { mount.use.shared = true; });
  expect_no_answers();
  EXPECT_FALSE(table().last_known_kind(P("/")).has_value());
}

TEST_F(KnownLockFilesTest, DoesNotAnswerDuringTheUpgradePeriod) {
  expect_answers();
  cache().coordinator().set_unwatched("upgrade", Deadline::in_ms(5'000));
  expect_no_answers();
  pass_ms(6'000);
  EXPECT_TRUE(cache().read(Context(), P("/a/e"), 0, 0));  // the first read ends the period
  EXPECT_EQ(read(), "absent (GET)");
  expect_answers();
}

TEST_F(KnownLockFilesTest, DoesNotAnswerWhileTheCacheIsDisabled) {
  expect_answers();
  cache().set_enabled(false);
  expect_no_answers();
  create(*process_, "ours");
  cache().set_enabled(true);
  EXPECT_EQ(read(), "ours (GET)");
}

}  // namespace
}  // namespace ragfs

#endif
