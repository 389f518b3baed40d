// DiskTier::purge(): checks the raw bytes that remain in the directory.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <thread>

#include "ragfs/store/index/change_tracker.h"
#include "tests/support/disk_tier_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class DiskPurge : public DiskTierTest {
 protected:
  static inline const std::vector<std::string> kTenantPrefixes = {"file:t:a:", "dir:t:a:"};
  static std::string key(std::string_view prefix, int i) { return fmt::format("{}{}", prefix, i); }
  // True if any file in the directory contains `text`.
  bool on_disk(std::string_view text) const {
    for (const auto& entry : std::filesystem::directory_iterator(directory_)) {
      std::ifstream file(entry.path(), std::ios::binary);
      const std::string bytes{std::istreambuf_iterator<char>(file), {}};
      if (bytes.contains(text)) return true;
    }
    return false;
  }
  Result<uint64_t> purge(Deadline deadline = Deadline::in_ms(20'000)) {
    return tier_->purge(kTenantPrefixes, deadline);
  }
};

TEST_F(DiskPurge, RemovesAllMatchingBytesAndReinsertsOtherRecords) {
  std::vector<DiskRecord> reinserted;
  ASSERT_TRUE(
      start(config(), {.reinsert = [&](DiskRecord record, uint64_t) { reinserted.push_back(std::move(record)); }}));
  std::vector<DiskRecord> mixed;
  for (int i = 0; i < 20; ++i) {
    mixed.push_back(record(key("file:t:a:", i), "their secret"));
    mixed.push_back(record(key("file:t:ab:", i), "another's"));
  }
  ASSERT_TRUE(write(mixed));
  ASSERT_TRUE(write({record(key("file:t:b:", 1), "far away")}));
  ASSERT_TRUE(write({record(key("dir:t:a:", 1), "their secret list")}));
  ASSERT_TRUE(on_disk("their secret"));
  const auto purged = purge();
  ASSERT_TRUE(purged) << purged.error().text();
  EXPECT_EQ(*purged, 21U);
  EXPECT_FALSE(on_disk("their secret"));
  EXPECT_FALSE(on_disk("file:t:a:"));
  EXPECT_EQ(read(key("file:t:a:", 3)), std::nullopt);
  EXPECT_EQ(read(key("file:t:b:", 1)), "far away") << "a bucket without a match is kept";
  ASSERT_EQ(reinserted.size(), 20U);
  EXPECT_EQ(reinserted[0].value.view(), "another's");
  restart();
  EXPECT_EQ(read(key("file:t:a:", 3)), std::nullopt);
  EXPECT_EQ(read(key("file:t:b:", 1)), "far away");
}

// A deleted record is unreadable, but its bytes stay on disk until its bucket is removed.
TEST_F(DiskPurge, RemovesDeletedRecordsToo) {
  start();
  ASSERT_TRUE(write({record(key("file:t:a:", 1), "their secret"), record("file:t:b:1", "v")}));
  EXPECT_TRUE(tier_->erase(hash64(key("file:t:a:", 1)), tier_->index().latest_generation(), Deadline::in_ms(10'000)));
  ASSERT_TRUE(on_disk("their secret"));
  EXPECT_EQ(purge().value(), 0U) << "no live record matched";
  EXPECT_FALSE(on_disk("their secret"));
}

// Includes keys that span two read chunks.
TEST_F(DiskPurge, FindsKeysAtAnyOffsetOfALargeFile) {
  DiskTierConfig large = config();
  large.bucket_bytes = 8 << 20;
  large.capacity_bytes = 64 << 20;
  ASSERT_TRUE(start(large));
  for (const size_t before : {size_t{1} << 20, (size_t{1} << 20) - 4096, size_t{2} << 20, (size_t{3} << 20) - 50}) {
    ASSERT_TRUE(write({record(key("file:t:b:", static_cast<int>(before)), std::string(before, 'x')),
                       record(key("file:t:a:", static_cast<int>(before)), "their secret")}));
    EXPECT_EQ(purge().value(), 1U) << before;
    EXPECT_FALSE(on_disk("their secret")) << before;
  }
}

// The ticket is taken before the records are read, so a key that changes during the purge is not reinserted.
TEST_F(DiskPurge, ReinsertedRecordsCarryATicketFromBeforeTheRead) {
  uint64_t tickets = 0;
  std::vector<uint64_t> seen;
  ASSERT_TRUE(start(config(), {.before_reinsert = [&] { return ++tickets; },
                               .reinsert = [&](const DiskRecord&, uint64_t ticket) { seen.push_back(ticket); }}));
  ASSERT_TRUE(write({record("file:t:a:1", "theirs"), record("file:t:b:1", "v")}));
  const auto paused = PausePoints::arm("disk.purge");
  std::jthread purger([&] { EXPECT_EQ(purge().value(), 1U); });
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_EQ(tickets, 1U);
  paused->release();
  purger.join();
  EXPECT_EQ(seen, std::vector<uint64_t>{ChangeTracker::for_scan(1)});
}

TEST_F(DiskPurge, TimeoutAndUnlinkFailureAreErrors) {
  start();
  ASSERT_TRUE(write({record("file:t:a:1", "their secret")}));
  EXPECT_EQ(purge(Deadline::at_ns(1)).error().code, ErrorCode::timeout);
  EXPECT_TRUE(on_disk("their secret"));
  files_.add(FaultyFiles::Fault("unlinkat", EACCES).times(100));
  EXPECT_EQ(purge().error().code, ErrorCode::io);
  files_.clear();
  EXPECT_TRUE(purge());
  EXPECT_FALSE(on_disk("their secret"));
}

TEST_F(DiskPurge, FailsWhileADataFileCannotBeUnlinked) {
  start();
  ASSERT_TRUE(write({record("file:t:a:1", "their secret")}));
  files_.add(FaultyFiles::Fault("unlinkat", EACCES).on(".data").times(-1));
  EXPECT_FALSE(purge());
  EXPECT_FALSE(purge()) << "the file is remembered";
  EXPECT_TRUE(on_disk("their secret"));
  files_.clear();
  EXPECT_TRUE(purge());
  EXPECT_FALSE(on_disk("their secret"));
}

// Each test below leaves a file outside the index that cannot be deleted at first.
class DiskPurgeLeftover : public DiskPurge {
 protected:
  void fail_unlinks_of(const std::string& suffix) {
    files_.add(FaultyFiles::Fault("unlinkat", EACCES).on(suffix).times(-1));
  }
  void expect_failure_until_it_is_deleted() {
    ASSERT_TRUE(on_disk("their secret"));
    EXPECT_FALSE(purge());
    files_.clear();
    EXPECT_TRUE(purge());
    EXPECT_FALSE(on_disk("their secret"));
  }
};

TEST_F(DiskPurgeLeftover, DataFileOfAFailedWrite) {
  start();
  fail_unlinks_of(".data");
  files_.add(FaultyFiles::Fault("renameat2", EACCES).on(".meta"));
  ASSERT_FALSE(write({record("file:t:a:1", "their secret")}));
  EXPECT_TRUE(logged("action=disk_bucket_not_removed"));
  expect_failure_until_it_is_deleted();
}

TEST_F(DiskPurgeLeftover, DataFileWhoseRecordsWereErasedDuringTheWrite) {
  start();
  fail_unlinks_of(".data");
  const std::vector<DiskRecord> records = {record("file:t:a:1", "their secret")};
  ASSERT_EQ(tier_->write(records, [](const DiskRecord&) { return false; }).value(), 0U);
  expect_failure_until_it_is_deleted();
}

TEST_F(DiskPurgeLeftover, OrphansFoundAtStartup) {
  start();
  for (const std::string suffix : {".data", ".tmp"}) {
    std::ofstream(directory_ + "/00000007" + suffix) << "their secret";
    fail_unlinks_of("7" + suffix);
    restart();
    expect_failure_until_it_is_deleted();
  }
}

TEST_F(DiskPurgeLeftover, DataFileThatCouldNotBeQuarantined) {
  start();
  ASSERT_TRUE(write({record("file:t:a:1", "their secret")}));
  std::ofstream(only_file(".meta")) << "damaged";
  files_.add(FaultyFiles::Fault("renameat2", EACCES).on(".data.bad"));
  fail_unlinks_of(".data");
  restart();
  expect_failure_until_it_is_deleted();
}

TEST_F(DiskPurgeLeftover, QuarantinedFileOfUnknownSize) {
  start();
  std::ofstream(directory_ + "/00000007.data.bad") << "their secret";
  files_.add(FaultyFiles::Fault("fstatat", EACCES).on(".bad"));
  fail_unlinks_of(".bad");
  restart();
  expect_failure_until_it_is_deleted();
}

TEST_F(DiskPurge, IgnoresAQuarantinedFileThatWasMovedAway) {
  start();
  std::ofstream(directory_ + "/00000007.data.bad") << "their secret";
  restart();
  ASSERT_TRUE(std::filesystem::remove(directory_ + "/00000007.data.bad"));
  EXPECT_TRUE(purge());
}

TEST_F(DiskPurge, RetriesAQuarantinedFileThatCouldNotBeUnlinked) {
  start();
  std::ofstream(directory_ + "/00000007.data.bad") << "their secret";
  restart();
  files_.add(FaultyFiles::Fault("unlinkat", EACCES).on(".bad").times(-1));
  EXPECT_FALSE(purge());
  files_.clear();
  EXPECT_TRUE(purge());
  EXPECT_FALSE(on_disk("their secret"));
}

}  // namespace
}  // namespace ragfs
