#include "openviking/snapshots/git_snapshots.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "tests/redis/redis_server.h"
#include "tests/support/faulty_files.h"

namespace ragfs::openviking {
namespace {

const std::string kBranch = "main";

// Provides files of the account "acme" and a snapshot store in a temporary directory.
class GitSnapshotsTest : public testing::Test {
 protected:
  void SetUp() override {
    client_ = std::move(*Client::open(Options()));
    ASSERT_TRUE(client_->mounts().mount("memfs", "/local", nlohmann::json::object()).has_value());
    git_.emplace(*client_, dir_.path());
  }

  void put(const std::string& path, std::string_view data) {
    ASSERT_TRUE(client_->writer().write(Context(), "/local/acme/" + path, data).has_value());
  }
  std::string get(const std::string& path) {
    const auto bytes = client_->reader().read(Context(), "/local/acme/" + path, 0, 0);
    return bytes ? bytes->str() : bytes.error().type;
  }
  ClientResult<CommitResult> commit() {
    return git_->commit({"acme", kBranch, "message", {"N", "n@e", 0}, std::nullopt});
  }
  size_t commits() const {
    const auto log = git_->log("acme", kBranch, 100, {});
    return log ? log->size() : 0;
  }
  std::string ref() const { return dir_ / ("acme/refs/heads/" + kBranch); }

  redis_test::TempDir dir_;
  std::unique_ptr<Client> client_;
  std::optional<GitSnapshots> git_;
};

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

TEST_F(GitSnapshotsTest, UnreadableBranchIsAnError) {
  put("a.md", "one");
  ASSERT_TRUE(commit().has_value());
  FaultyFiles files;
  files.add(FaultyFiles::Fault("openat", EIO).on("refs/heads/main"));
  const auto store = GitStore::open(dir_.path(), "acme", files);
  ASSERT_TRUE(store.has_value());
  EXPECT_FALSE((*store)->branch(kBranch).has_value());
  EXPECT_TRUE((*store)->branch(kBranch).has_value()) << "the fault is injected only once";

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
  const auto store = GitStore::open(dir_.path(), "acme", files);
  ASSERT_TRUE(store.has_value());
  const auto before = (*store)->branch(kBranch);
  ASSERT_TRUE(before.has_value());
  EXPECT_FALSE((*store)->advance(kBranch, *before, {}, {"N", "n@e", 0}, "lost").has_value());
  EXPECT_EQ(*(*store)->branch(kBranch), *before);
  EXPECT_TRUE((*store)->advance(kBranch, *before, {}, {"N", "n@e", 0}, "kept").has_value());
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
    return git_->restore(Context(),
                         {.account = "acme", .branch = kBranch, .source = source, .author = {"N", "n@e", 0}});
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

}  // namespace
}  // namespace ragfs::openviking
