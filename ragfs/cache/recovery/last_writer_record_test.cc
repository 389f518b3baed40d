// The last-writer record and the identity locks on a real directory: permissions, I/O errors, copies and conflicts.
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/recovery/identity_lock.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "tests/support/faulty_files.h"

namespace ragfs {
namespace {

namespace stdfs = std::filesystem;

class LastWriterFileTest : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string name = ::testing::TempDir() + "last-writer-XXXXXX";
    ASSERT_NE(::mkdtemp(name.data()), nullptr);
    root = name;
  }
  void TearDown() override { stdfs::remove_all(root); }
  static mode_t mode_of(const std::string& path) {
    struct stat status = {};
    return ::stat(path.c_str(), &status) == 0 ? status.st_mode & 07777 : 0;
  }
  // Returns "none", "invalid" or the run ID.
  static std::string stored_run_id(const StateDir& directory) {
    const Result<std::optional<uint64_t>> run_id = LastWriterFile(directory).read();
    if (!run_id) return "ERROR " + std::string(kind_name(run_id.error().code));
    if (!run_id->has_value()) return "none";
    return **run_id == 0 ? "invalid" : std::to_string(**run_id);
  }

  std::string root;
};

TEST_F(LastWriterFileTest, ReturnsTheLastWrittenRunId) {
  const StateDir directory(root + "/a/b");
  EXPECT_EQ(stored_run_id(directory), "none");
  EXPECT_FALSE(stdfs::exists(root + "/a")) << "reading must not create the directory";
  ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
  EXPECT_EQ(stored_run_id(directory), "5");
  ASSERT_TRUE(LastWriterFile(directory).write(6, "me"));
  EXPECT_EQ(stored_run_id(directory), "6");
}

TEST_F(LastWriterFileTest, OnlyTheOwnerHasAccess) {
  const StateDir directory(root + "/a/b");
  ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
  EXPECT_EQ(mode_of(root + "/a"), 0700U);
  EXPECT_EQ(mode_of(root + "/a/b"), 0700U);
  EXPECT_EQ(mode_of(root + "/a/b/witness"), 0600U);
}

TEST_F(LastWriterFileTest, CopiedOrRestoredRecordIsInvalid) {
  const StateDir directory(root + "/a");
  ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
  stdfs::copy(root + "/a", root + "/b", stdfs::copy_options::recursive);
  EXPECT_EQ(stored_run_id(StateDir(root + "/b")), "invalid");
  stdfs::copy_file(root + "/a/witness", root + "/backup");
  ASSERT_TRUE(LastWriterFile(directory).write(6, "me"));
  stdfs::remove(root + "/a/witness");
  stdfs::copy_file(root + "/backup", root + "/a/witness");
  EXPECT_EQ(stored_run_id(directory), "invalid");
  stdfs::rename(root + "/a", root + "/moved");
  ASSERT_TRUE(LastWriterFile(StateDir(root + "/moved")).write(7, "me"));
  EXPECT_EQ(stored_run_id(StateDir(root + "/moved")), "7");
}

TEST_F(LastWriterFileTest, DamagedRecordIsInvalid) {
  const StateDir directory(root + "/a");
  ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
  ASSERT_EQ(::truncate((root + "/a/witness").c_str(), 20), 0);
  EXPECT_EQ(stored_run_id(directory), "invalid");
}

TEST_F(LastWriterFileTest, AFailedStepIsAnErrorAndLeavesNoTempFile) {
  for (const char* call : {"openat", "statx", "write", "fsync", "renameat2"}) {
    FaultyFiles files;
    const StateDir directory(root + "/" + call, files);
    ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
    files.add(FaultyFiles::Fault(call, ENOSPC).on("").after(std::string_view(call) == "openat" ? 1 : 0));
    EXPECT_FALSE(LastWriterFile(directory).write(6, "me")) << call;
    files.clear();
    EXPECT_EQ(stored_run_id(directory), "5") << call;
    const auto entries = std::distance(stdfs::directory_iterator(directory.path()), stdfs::directory_iterator());
    EXPECT_EQ(entries, 1) << call;
  }
}

TEST_F(LastWriterFileTest, ReadErrorIsNotTreatedAsMissing) {
  FaultyFiles files;
  const StateDir directory(root + "/a", files);
  ASSERT_TRUE(LastWriterFile(directory).write(5, "me"));
  files.add(FaultyFiles::Fault("pread", EIO));
  EXPECT_EQ(stored_run_id(directory), "ERROR io");
}

TEST_F(LastWriterFileTest, DefaultStateDirectoryFollowsXdg) {
  std::map<std::string, std::optional<std::string>> before;
  for (const char* name : {"XDG_STATE_HOME", "HOME"}) {
    const char* value = std::getenv(name);
    before[name] = value == nullptr ? std::nullopt : std::optional<std::string>(value);
  }
  (void)::setenv("HOME", "/users/somebody", 1);
  (void)::setenv("XDG_STATE_HOME", "/var/state", 1);
  EXPECT_EQ(StateDir::default_path("ns"), "/var/state/ragfs/ns");
  (void)::unsetenv("XDG_STATE_HOME");
  EXPECT_EQ(StateDir::default_path("ns"), "/users/somebody/.local/state/ragfs/ns");
  (void)::unsetenv("HOME");
  EXPECT_EQ(StateDir::default_path("ns"), "");
  for (const auto& [name, value] : before) {
    if (value) (void)::setenv(name.c_str(), value->c_str(), 1);
  }
}

TEST_F(LastWriterFileTest, TheStateDirectoryMustNotBeServed) {
  stdfs::create_directories(root + "/served/inner");
  stdfs::create_directory_symlink(root + "/served", root + "/link");
  EXPECT_FALSE(StateDir(root + "/served").check_outside({root + "/served"}));
  EXPECT_FALSE(StateDir(root + "/served/inner/new").check_outside({root + "/served/"}));
  EXPECT_FALSE(StateDir(root + "/link/new").check_outside({root + "/served"}));
  EXPECT_TRUE(StateDir(root + "/served-not").check_outside({root + "/served"}));
  EXPECT_TRUE(StateDir(root).check_outside({root + "/served"})) << "a parent of the served directory is allowed";
}

class SafetyIdentityLocks : public LastWriterFileTest {
 protected:
  // Whether another process would get the lock.
  bool available(const LockedTree& tree, LockKind kind) const {
    const Result<GrantedLock> lock = IdentityLocks(root, "").acquire(tree, kind);
    EXPECT_TRUE(lock || lock.error().message == "pid " + std::to_string(::getpid())) << lock.error().message;
    EXPECT_TRUE(lock ? lock->kind == kind : lock.error().code == ErrorCode::lock_conflict);
    return lock.has_value();
  }
};

TEST_F(SafetyIdentityLocks, OneExclusiveHolderOrManyShared) {
  IdentityLocks locks(root, "");
  ASSERT_TRUE(locks.acquire({1}, LockKind::exclusive));
  EXPECT_FALSE(available({1}, LockKind::shared));
  EXPECT_FALSE(available({1}, LockKind::exclusive));
  EXPECT_TRUE(available({2}, LockKind::exclusive)) << "another identity";
  locks.release_all();
  ASSERT_TRUE(locks.acquire({1}, LockKind::shared));
  EXPECT_TRUE(available({1}, LockKind::shared));
  EXPECT_FALSE(available({1}, LockKind::exclusive));
  EXPECT_TRUE(stdfs::is_empty(root));
}

TEST_F(SafetyIdentityLocks, NestedTreesConflictAndSiblingsDoNot) {
  const LockedTree outer{1, {}};
  const LockedTree middle{2, {1}};
  const LockedTree inner{3, {2, 1}};
  const LockedTree sibling{4, {1}};
  IdentityLocks locks(root, "");
  ASSERT_TRUE(locks.acquire(middle, LockKind::exclusive));
  for (const LockKind kind : {LockKind::exclusive, LockKind::shared}) {
    EXPECT_FALSE(available(outer, kind));
    EXPECT_FALSE(available(inner, kind));
    EXPECT_TRUE(available(sibling, kind));
  }
  EXPECT_TRUE(locks.acquire(inner, LockKind::exclusive)) << "held by the same process";
  locks.release_all();
  ASSERT_TRUE(locks.acquire(middle, LockKind::shared));
  for (const LockedTree* tree : {&outer, &inner}) {
    EXPECT_TRUE(available(*tree, LockKind::shared));
    EXPECT_FALSE(available(*tree, LockKind::exclusive));
  }
}

TEST_F(SafetyIdentityLocks, OnlyOneOfTwoConcurrentCallersSucceeds) {
  for (const std::string point : {"identity_lock.opened", "identity_lock.written"}) {
    IdentityLocks first(root, "");
    IdentityLocks second(root, "");
    bool once = true;
    bool second_won = false;
    PausePoints::set_handler(point, [&] {
      if (std::exchange(once, false)) second_won = second.acquire({2, {1}}, LockKind::exclusive).has_value();
    });
    const bool first_won = first.acquire({1}, LockKind::exclusive).has_value();
    PausePoints::clear();
    EXPECT_FALSE(once);
    EXPECT_NE(first_won, second_won) << point;
  }
}

// As for two containers that share only a volume.
TEST_F(SafetyIdentityLocks, TheDataDirectoryAloneCarriesTheLock) {
  for (const char* name : {"/one", "/two", "/data/sub"}) stdfs::create_directories(root + name);
  const LockedTree outer{1, {}, {{1, root + "/data"}}};
  const LockedTree inner{2, {1}, {{2, root + "/data/sub"}, {1, root + "/data"}}};
  for (const LockedTree* held : {&outer, &inner}) {
    IdentityLocks locks(root + "/one", "");
    ASSERT_TRUE(locks.acquire(*held, LockKind::exclusive));
    EXPECT_FALSE(IdentityLocks(root + "/two", "").acquire(outer, LockKind::shared));
    EXPECT_FALSE(IdentityLocks(root + "/two", "").acquire(inner, LockKind::shared));
  }
}

TEST_F(SafetyIdentityLocks, ALockThatOthersMightMissIsNeverExclusive) {
  for (const auto& [call, error] : {std::pair{"openat", EACCES}, {"try_lock", ENOLCK}, {"try_lock", EINVAL}}) {
    FaultyFiles files;
    files.add(FaultyFiles::Fault(call, error).times(-1));
    const Result<GrantedLock> lock = IdentityLocks(root, "", files).acquire({1}, LockKind::exclusive);
    ASSERT_TRUE(lock) << call;
    EXPECT_EQ(lock->kind, LockKind::shared);
    EXPECT_NE(lock->problem.find("cannot lock " + root), std::string::npos) << lock->problem;
  }
  FaultyFiles files;
  files.add(FaultyFiles::Fault("openat", EMFILE));
  EXPECT_FALSE(IdentityLocks(root, "", files).acquire({1}, LockKind::shared)) << "a holder may exist";
}

}  // namespace
}  // namespace ragfs
