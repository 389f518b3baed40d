// Tests the methods of localfs for non-local file systems under faults. tests/storage_matrix runs them on real ones.
#include <linux/magic.h>

#include "tests/support/local_tree.h"

namespace ragfs {
namespace {

class NonLocal : public LocalTestTree {
 protected:
  static constexpr uint32_t kUnknownMagic = 0x1234;

  void open_as(uint32_t magic) {
    files.clear();
    files.file_system_magic = magic;
    open({.durability = Durability::none});
    host_write(root / "f", "old content");
  }

  // Fails each `call` of an overwrite in turn. Returns how often the old content stayed.
  int fail_each(const char* call, const std::string& text) {
    for (int nth = 0, kept = 0;; ++nth) {
      SCOPED_TRACE(std::string(call) + " #" + std::to_string(nth));
      host_write(root / "f", "old content");
      files.clear();
      files.add(Fault(call, ENOSPC).after(nth));
      const bool succeeded = put("/f", text) == "ok";
      if (files.fired() == 0) return kept;
      EXPECT_EQ(host_read(root / "f"), succeeded ? text : "old content");
      kept += succeeded ? 0 : 1;
    }
  }
};

TEST_F(NonLocal, FailedOverwriteLeavesTheOldContent) {
  for (const uint32_t magic : {uint32_t{NFS_SUPER_MAGIC}, uint32_t{SMB2_SUPER_MAGIC}, kUnknownMagic}) {
    open_as(magic);
    int kept = 0;
    for (const char* call : {"openat", "write", "pwrite", "pread", "ftruncate", "fdatasync", "renameat2"}) {
      kept += fail_each(call, "new") + fail_each(call, "the new and longer content");
    }
    EXPECT_GE(kept, 6) << magic;
  }
}

TEST_F(NonLocal, WriteErrorAtCloseLeavesTheOldContent) {
  open_as(NFS_SUPER_MAGIC);
  EXPECT_EQ(fail_each("close", "new"), 1);
}

TEST_F(NonLocal, UnknownFileSystemIsProbedBeforeARenameReplacesAFile) {
  open_as(kUnknownMagic);
  const ino_t inode = host_stat(root / "f").st_ino;
  files.add(Fault("renameat2", EACCES).times(-1));
  EXPECT_EQ(put("/f", "in place"), "ok");
  EXPECT_EQ(files.calls("renameat2"), 1) << "only the probe";
  EXPECT_EQ(host_stat(root / "f").st_ino, inode);
  files.clear();
  EXPECT_EQ(put("/f", "renamed"), "ok");
  EXPECT_NE(host_stat(root / "f").st_ino, inode);
  EXPECT_EQ(host_names(root), std::set<std::string>{"f"});
}

TEST_F(NonLocal, CompareAndWriteOnNfsReplacesTheFileAtomically) {
  open_as(NFS_SUPER_MAGIC);
  const ino_t inode = host_stat(root / "f").st_ino;
  EXPECT_EQ(kind(fs->compare_and_write(ctx, P("/f"), "old content", "new")), "ok");
  EXPECT_EQ(get("/f"), "new");
  EXPECT_NE(host_stat(root / "f").st_ino, inode);
  EXPECT_EQ(host_names(root), std::set<std::string>{"f"});
}

TEST_F(NonLocal, CompareAndWriteKeepsTheFileLockedIfItsNameCannotBe) {
  open_as(NFS_SUPER_MAGIC);
  const ino_t inode = host_stat(root / "f").st_ino;
  std::filesystem::create_directory(root / TempNames::fixed(hash_ignoring_case("f")));
  EXPECT_EQ(kind(fs->compare_and_write(ctx, P("/f"), "old content", "new")), "ok");
  EXPECT_EQ(get("/f"), "new");
  EXPECT_EQ(host_stat(root / "f").st_ino, inode);
}

TEST_F(NonLocal, FailedMoveOnSmbKeepsBothFiles) {
  open_as(SMB2_SUPER_MAGIC);
  host_write(root / "source", "new");
  files.add(Fault("renameat2", EIO).after(1));
  EXPECT_EQ(kind(fs->rename(ctx, P("/source"), P("/f"))), "io");
  EXPECT_EQ(get("/f"), "old content");
  EXPECT_EQ(get("/source"), "new");
}

// Unlike EIO, the injected errno does not by itself make the effect unknown.
TEST_F(NonLocal, FailedMoveOnSmbIsPartialIfItsTargetIsGone) {
  open_as(SMB2_SUPER_MAGIC);
  host_write(root / "source", "new");
  const auto effect_of_move = [&](const char* from, const char* to, const Fault& fault) {
    files.clear();
    files.add(fault);
    const Result<void> moved = fs->rename(ctx, P(from), P(to));
    files.clear();
    return moved ? "ok" : effect_name(moved.error().effect);
  };
  EXPECT_EQ(effect_of_move("/source", "/f", Fault("renameat2", ENOSPC).after(1)), "none");
  EXPECT_EQ(get("/f"), "old content");
  EXPECT_EQ(effect_of_move("/source", "/f", Fault("renameat2", ENOSPC).after(1).times(-1)), "partial");
  EXPECT_FALSE(std::filesystem::exists(root / "f")) << "it could not be moved back";

  for (const char* name : {"from", "to"}) std::filesystem::create_directory(root / name);
  EXPECT_EQ(effect_of_move("/from", "/to", Fault("renameat2", ENOSPC)), "partial");
  EXPECT_FALSE(std::filesystem::exists(root / "to"));
  EXPECT_EQ(effect_of_move("/from", "/to", Fault("renameat2", ENOSPC)), "none");
  EXPECT_EQ(kind(fs->rename(ctx, P("/from"), P("/to"))), "ok");
}

TEST_F(NonLocal, StaleHandleIsRetriedAndNeverMeansNotFound) {
  open_as(NFS_SUPER_MAGIC);
  files.add(Fault("pread", ESTALE).times(3));
  EXPECT_EQ(get("/f"), "old content");
  files.add(Fault("pread", ESTALE).times(-1));
  EXPECT_EQ(get("/f"), "<io>");
}

TEST_F(NonLocal, LargeSourceOfARewriteMayReadItsTarget) {
  open_as(SMB2_SUPER_MAGIC);
  const auto read = [&](uint64_t /*offset*/, uint64_t size) -> Result<Bytes> {
    EXPECT_EQ(get("/f"), "old content");  // as an opposite copy does
    return Bytes::copy(std::string(size, 'n'));
  };
  EXPECT_EQ(kind(fs->write_from(ctx, P("/f"), {kLocalWritePartBytes + 1, read}, WriteFlag::create)), "ok");
}

TEST_F(NonLocal, RepeatedReadOnNfsAsksTheServerOnlyToOpenTheFile) {
  open_as(NFS_SUPER_MAGIC);
  EXPECT_EQ(get("/f"), "old content");
  const auto revalidations = files.calls("statx");
  EXPECT_EQ(get("/f"), "old content");
  EXPECT_EQ(files.calls("statx"), revalidations);
  host_write(root / "f", "new content");
  EXPECT_EQ(get("/f"), "new content");
  EXPECT_GT(files.calls("statx"), revalidations) << "another result must be checked";
}

}  // namespace
}  // namespace ragfs
