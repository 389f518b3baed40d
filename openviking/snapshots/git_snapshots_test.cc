#include "openviking/snapshots/git_snapshots.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sleep.h"
#include "tests/redis/redis_server.h"
#include "tests/support/faulty_files.h"

namespace ragfs::openviking {
namespace {

const std::string kBranch = "main";

// Provides files of the account "acme" and a snapshot store in a temporary directory.
class GitSnapshotsTest : public testing::Test {
 protected:
  void SetUp() override {
    Options options;
    options.git = {.enabled = true, .base_dir = dir_.path()};
    client_ = std::move(*Client::open(std::move(options)));
    ASSERT_TRUE(client_->mounts().mount("memfs", "/local", nlohmann::json::object()).has_value());
  }

  GitSnapshots git() const {
    Context ctx;
    ctx.account = "acme";
    return *GitSnapshots::open(*client_, ctx);
  }
  void put(const std::string& path, std::string_view data) {
    ASSERT_TRUE(client_->writer().write(Context(), "/local/acme/" + path, data).has_value());
  }
  std::string get(const std::string& path) {
    const auto bytes = client_->reader().read(Context(), "/local/acme/" + path, 0, 0);
    return bytes ? bytes->str() : bytes.error().type;
  }
  ClientResult<CommitResult> commit() { return git().commit({kBranch, "message", {"N", "n@e", 0}, std::nullopt}); }
  size_t commits() const {
    const auto log = git().log(kBranch, 100, {});
    return log ? log->size() : 0;
  }
  std::string object_file(const Oid& oid) const {
    return dir_ / ("acme/objects/" + oid.substr(0, 2) + "/" + oid.substr(2));
  }
  std::string ref() const { return dir_ / ("acme/refs/heads/" + kBranch); }

  redis_test::TempDir dir_;
  std::unique_ptr<Client> client_;
};

// Regression test: formatting the error message aborted the process.
TEST_F(GitSnapshotsTest, RejectsNameWithNewlineAndInvalidUtf8) {
  put("a.\xff\xff\xff\xff\xff\xff\xff\xff\b\t\n\xd8", "x");
  EXPECT_FALSE(commit().has_value());
}

TEST_F(GitSnapshotsTest, ReadsPackedRefs) {
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  std::ofstream(dir_ / "acme/HEAD") << "ref: refs/heads/main\n";  // git requires a HEAD
  ASSERT_EQ(redis_test::run_program({"git", "--git-dir=" + (dir_ / "acme"), "pack-refs", "--all"}), 0);
  ASSERT_FALSE(std::filesystem::exists(ref()));
  EXPECT_EQ(commits(), 1U);
  put("a.md", "two");
  ASSERT_TRUE(commit().has_value());
  EXPECT_EQ(commits(), 2U);
}

TEST_F(GitSnapshotsTest, ReadsPackedObjects) {
  put("notes/a.md", "one");
  const auto first = commit();
  ASSERT_TRUE(first.has_value());
  std::ofstream(dir_ / "acme/HEAD") << "ref: refs/heads/main\n";
  ASSERT_EQ(redis_test::run_program({"git", "--git-dir=" + (dir_ / "acme"), "repack", "-adq"}), 0);
  ASSERT_FALSE(std::filesystem::exists(object_file(first->oid)));
  put("notes/b.md", "two");
  ASSERT_TRUE(commit().has_value());
  EXPECT_EQ(git().show_file(first->oid.substr(0, 6), "notes/a.md", 3).value().blob->data, "one");
  EXPECT_EQ(git().show_file(kBranch, "notes/a.md", 2).error().type, "AGFSResourceExhaustedError");
}

TEST_F(GitSnapshotsTest, ReadsThePackedCopyOfATruncatedObject) {
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  std::ofstream(dir_ / "acme/HEAD") << "ref: refs/heads/main\n";
  ASSERT_EQ(redis_test::run_program({"git", "--git-dir=" + (dir_ / "acme"), "repack", "-adq"}), 0);
  const std::filesystem::path file = object_file(*hash_object("blob", "one"));
  std::filesystem::create_directories(file.parent_path());
  std::ofstream(file) << encode_loose_object("blob", "one")->substr(0, 5);
  EXPECT_EQ(git().show_file(kBranch, "a.md", UINT64_MAX).value().blob->data, "one");
}

TEST_F(GitSnapshotsTest, CommitReplacesAnObjectThatAPowerFailureTruncated) {
  const std::filesystem::path file = object_file(*hash_object("blob", "one"));
  std::filesystem::create_directories(file.parent_path());
  std::ofstream(file) << encode_loose_object("blob", "one")->substr(0, 5);
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  EXPECT_EQ(git().show_file(kBranch, "a.md", UINT64_MAX).value().blob->data, "one");
}

TEST(LooseObjectTest, DamageIsDetected) {
  const std::string data = std::string(100, 'a') + "end";
  const Oid oid = *hash_object("blob", data);
  const std::string stored = *encode_loose_object("blob", data);
  EXPECT_EQ(decode_loose_object(oid, stored, UINT64_MAX).value().data, data);
  EXPECT_FALSE(decode_loose_object(oid, *encode_loose_object("blob", "other"), UINT64_MAX).has_value());
  for (size_t i = 0; i < stored.size(); ++i) {
    EXPECT_FALSE(decode_loose_object(oid, stored.substr(0, i), UINT64_MAX).has_value()) << i;
    std::string changed = stored;
    changed[i] = static_cast<char>(~changed[i]);
    EXPECT_FALSE(decode_loose_object(oid, changed, UINT64_MAX).has_value()) << i;
  }
}

TEST_F(GitSnapshotsTest, UnreadableBranchIsAnError) {
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  FaultyFiles files;
  files.add(FaultyFiles::Fault("openat", EIO).on("refs/heads/main"));
  GitStore store(local_git_storage(dir_ / "acme", files));
  EXPECT_FALSE(store.branch(kBranch).has_value());
  EXPECT_TRUE(store.branch(kBranch).has_value()) << "the fault is injected only once";

  std::filesystem::resize_file(ref(), 0);  // simulates a power failure
  put("a.md", "two");
  const auto result = commit();
  ASSERT_FALSE(result.has_value());
  EXPECT_NE(result.error().message.find("invalid oid in ref file"), std::string::npos) << result.error().message;
}

TEST_F(GitSnapshotsTest, BranchDoesNotMoveIfSyncFails) {
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  FaultyFiles files;
  files.add(FaultyFiles::Fault("syncfs", EIO));
  GitStore store(local_git_storage(dir_ / "acme", files));
  const auto before = store.branch(kBranch);
  ASSERT_TRUE(before.has_value());
  EXPECT_FALSE(store.advance(kBranch, *before, {}, {"N", "n@e", 0}, "lost").has_value());
  EXPECT_EQ(store.head(kBranch)->oid, (*before)->oid);
  EXPECT_TRUE(store.advance(kBranch, *before, {}, {"N", "n@e", 0}, "kept").has_value());
}

TEST_F(GitSnapshotsTest, InterruptDoesNotAbandonTheWritesOfARestore) {
  put("a.md", "one");
  put("b.md", "one");
  const auto first = commit();
  ASSERT_TRUE(first.has_value());
  put("a.md", "two");
  put("b.md", "two");
  ASSERT_TRUE(commit().has_value());
  ASSERT_TRUE(client_->writer().remove(Context(), "/local/acme/a.md", false).has_value());
  put("a.md/obstacle", "makes the first write fail");

  const InterruptScope scope([] { return true; });
  sleep_interruptibly(Deadline::never());
  ASSERT_TRUE(is_interrupted());
  const auto result = git().restore({.branch = kBranch, .source = first->oid, .author = {"N", "n@e", 0}});
  ASSERT_TRUE(result.has_value());
  EXPECT_EQ(result->failed_writes.size(), 1U);
  EXPECT_EQ(get("b.md"), "one");
}

TEST_F(GitSnapshotsTest, RestoreTurnsADirectoryIntoAFileAndBack) {
  put("notes", "a file");
  const auto file = commit();
  ASSERT_TRUE(file.has_value());
  ASSERT_TRUE(client_->writer().remove(Context(), "/local/acme/notes", false).has_value());
  put("notes/a.md", "in a directory");
  const auto directory = commit();
  ASSERT_TRUE(directory.has_value());

  const auto restore = [&](const Oid& source) {
    return git().restore({.branch = kBranch, .source = source, .author = {"N", "n@e", 0}});
  };
  const auto to_file = restore(file->oid);
  ASSERT_TRUE(to_file.has_value());
  EXPECT_TRUE(to_file->failed_writes.empty());
  EXPECT_EQ(to_file->written.size(), 1U);
  EXPECT_EQ(get("notes"), "a file");
  const auto to_directory = restore(directory->oid);
  ASSERT_TRUE(to_directory.has_value());
  EXPECT_TRUE(to_directory->failed_writes.empty());
  EXPECT_EQ(get("notes/a.md"), "in a directory");

  ASSERT_TRUE(client_->writer().remove(Context(), "/local/acme/notes", true).has_value());
  const auto to_missing_path = restore(file->oid);
  ASSERT_TRUE(to_missing_path.has_value());
  EXPECT_TRUE(to_missing_path->failed_deletes.empty());
  EXPECT_EQ(get("notes"), "a file");
}

TEST_F(GitSnapshotsTest, DurabilityNoneOmitsTheSyncs) {
  FaultyFiles files;
  files.add(FaultyFiles::Fault("syncfs", EIO));
  GitStore store(local_git_storage(dir_ / "acme", files, Durability::none));
  EXPECT_TRUE(store.advance(kBranch, std::nullopt, {}, {"N", "n@e", 0}, "message").has_value());
}

}  // namespace
}  // namespace ragfs::openviking
