// Tests the syncs and in-place rewrites of localfs. tests/safety simulates power cuts on real file systems.
#include <thread>

#include "tests/support/as_file_system.h"
#include "tests/support/local_tree.h"

namespace ragfs {
namespace {

class SafetyLocalSyncs : public LocalTestTree {
 protected:
  int syncs() { return files.calls("fsync") + files.calls("fdatasync") + files.calls("syncfs"); }

  std::multiset<std::string> write_batch(int count) {
    std::vector<std::string> paths;
    for (int i = 0; i < count; ++i) paths.push_back("/" + std::to_string(i));
    std::vector<WriteItem> items;
    for (const std::string& path : paths) items.emplace_back(P(path), std::string_view("new"));
    std::multiset<std::string> outcomes;
    for (const auto& written : fs->write_many(ctx, items)) outcomes.insert(kind(written));
    return outcomes;
  }
};

class SafetyLocalRewrites : public LocalTestTree {
 protected:
  void SetUp() override {
    LocalTestTree::SetUp();
    host_write(root / "f", "old content");
    std::filesystem::create_hard_link(root / "f", root / "link");
  }
};

TEST_F(SafetyLocalSyncs, PathLockFilesAreNeverSynced) {
  for (const std::string_view path : {"/.path.ovlock", "/.exact.ovlock.f.1"}) {
    ASSERT_EQ(put(path, "1", WriteFlag::create_new), "ok");
    ASSERT_TRUE(fs->compare_and_write(ctx, P(path), "1", "2").value());
    ASSERT_TRUE(fs->compare_and_remove(ctx, P(path), "2").value());
  }
  EXPECT_EQ(syncs(), 0);
}

TEST_F(SafetyLocalSyncs, CompareAndSwapAndRemoveAllReportFailedSync) {
  host_write(root / "f", "old");
  files.add(Fault("fsync", EIO).times(-1));
  EXPECT_EQ(kind(fs->compare_and_write(ctx, P("/f"), "old", "new")), "io");
  EXPECT_EQ(kind(fs->compare_and_remove(ctx, P("/f"), "old")), "io");
  EXPECT_EQ(kind(fs->remove_all(ctx, P("/"))), "io");
}

TEST_F(SafetyLocalSyncs, BatchSharesSyncs) {
  EXPECT_EQ(write_batch(256).count("ok"), 256U);
  EXPECT_LE(syncs(), 12);
  EXPECT_EQ(host_names(root).size(), 256U);
}

TEST_F(SafetyLocalSyncs, FailedBatchSyncFailsOnlyAffectedFiles) {
  files.add(Fault("syncfs", EIO));
  files.add(Fault("fsync", EIO).after(3));
  EXPECT_EQ(write_batch(32).count("io"), 1U);
  EXPECT_EQ(host_names(root).size(), 31U);
  files.add(Fault("fsync", EIO).after(1));  // fails the directory's fsync
  EXPECT_EQ(write_batch(32).count("io"), 32U);
}

TEST_F(SafetyLocalSyncs, CopyBatchKeepsOrderThroughSymlinks) {
  host_write(root / "a", "new");
  host_write(root / "b", "old");
  std::filesystem::create_symlink("b", root / "link");
  const std::vector<CopyItem> items = {{P("/a"), P("/b")}, {P("/link"), P("/c")}};
  const std::vector<Result<WriteResult>> results = fs->copy_many(ctx, items);
  for (const auto& copied : results) EXPECT_EQ(kind(copied), "ok");
  EXPECT_EQ(get("/c"), "new");
  EXPECT_TRUE(flags_of(results).aliased);
}

// Each fsync lasts until all callers have started. Those that queued behind it must share the next one and its error.
TEST_F(SafetyLocalSyncs, ConcurrentMutationsShareTheDirectorySync) {
  constexpr int kThreads = 32;
  files.add(Fault("fsync", EIO).times(-1).run([&] {
    while (files.calls("openat") < kThreads) std::this_thread::yield();
  }));
  std::vector<std::jthread> threads;
  for (int i = 0; i < kThreads; ++i) {
    threads.emplace_back(
        [this, path = "/" + std::to_string(i)] { EXPECT_EQ(kind(fs->mkdir({}, P(path), 0755)), "io"); });
  }
  threads.clear();
  EXPECT_LT(syncs(), kThreads);
}

TEST_F(SafetyLocalSyncs, TempFileIsPrivateUntilMetadataIsCopied) {
  host_write(root / "f", "old");
  ASSERT_EQ(::chmod((root / "f").c_str(), 0664), 0);
  std::multiset<mode_t> modes;
  files.add(Fault("flistxattr").run([&] {
    for (const std::string& name : host_names(root)) modes.insert(host_stat(root / name).st_mode & 0777);
  }));
  ASSERT_EQ(put("/f", "new"), "ok");
  EXPECT_EQ(modes, (std::multiset<mode_t>{0600, 0664}));
}

TEST_F(SafetyLocalRewrites, FullDiskKeepsOldContent) {
  files.add(Fault("pwrite").at_most(2));
  files.add(Fault("pwrite", ENOSPC));
  EXPECT_EQ(put("/f", "a longer new content"), "full");
  EXPECT_EQ(get("/link"), "old content");
}

TEST_F(SafetyLocalRewrites, ReadersWaitForRewrite) {
  files.add(Fault("ftruncate").run([&] {
    ASSERT_EQ(host_read(root / "f"), "new content") << "the file is torn at this moment";
    Context reader;
    reader.deadline = Deadline::in_ms(20);
    EXPECT_EQ(kind(fs->read(reader, P("/link"), 0, 0)), "would_block");
    EXPECT_EQ(kind(fs->read_file(reader, P("/link"))), "would_block");
    reader.deadline = Deadline::in_ms(20);
    EXPECT_NE(kind(fs->copy(reader, P("/link"), P("/copy"))), "ok");
  }));
  ASSERT_EQ(put("/f", "new"), "ok");
  EXPECT_EQ(files.calls("ftruncate"), 1);
  EXPECT_EQ(get("/link"), "new");
}

// The reader's clock is an hour ahead, as if the writer had been stopped for that long.
TEST_F(SafetyLocalRewrites, ReadersWaitForStalledRewrite) {
  const ManualClock later(Clock::system().wall_ns() + 3'600'000'000'000);
  const auto reader =
      as_file_system(LocalBackend::open({.root_dir = root.string()}, PosixFiles::system(), later)).value();
  files.add(Fault("ftruncate").run([&] {
    Context impatient;
    impatient.deadline = Deadline::in_ms(20);
    EXPECT_EQ(kind(reader->read_file(impatient, P("/f"))), "would_block");
  }));
  ASSERT_EQ(put("/f", "new"), "ok");
  EXPECT_EQ(files.calls("ftruncate"), 1);
  EXPECT_EQ(reader->read_file(ctx, P("/f"))->data.view(), "new");
}

TEST_F(SafetyLocalRewrites, RetriesReadInterruptedByRewrite) {
  files.add(Fault("pread").at_most(4));
  files.add(Fault("pread").run([&] { EXPECT_EQ(put("/f", "NEW CONTENT"), "ok"); }));
  EXPECT_EQ(fs->read(ctx, P("/link"), 0, 0)->view(), "NEW CONTENT");
}

TEST_F(SafetyLocalRewrites, CopyOntoHardLinkOfSourceKeepsContent) {
  ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/link"))), "ok");
  EXPECT_EQ(get("/f"), "old content");
}

}  // namespace
}  // namespace ragfs
