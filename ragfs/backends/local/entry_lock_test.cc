// Tests that conditional changes of localfs exclude every other mutation. A nested call stands for another process,
// because each call opens and locks the file itself.
#include <fcntl.h>

#include <functional>
#include <map>

#include "tests/support/local_tree.h"

namespace ragfs {
namespace {

class SafetyEntryLock : public LocalTestTree {
 protected:
  struct Change {
    const char* last_call;  // the system call that applies it
    std::function<std::string(const Context&, const VersionCondition&)> run;
  };

  std::map<std::string, Change> changes() {
    const auto write = [this](WriteFlag flag) {
      return [this, flag](auto& c, auto& v) { return kind(fs->write(c, P("/f"), "x", 0, flag, {.condition = v})); };
    };
    return {
        {"overwrite", {"renameat2", write(WriteFlag::create)}},
        {"append", {"write", write(WriteFlag::append)}},
        {"offset write", {"pwrite", write(WriteFlag::none)}},
        {"truncate", {"ftruncate", [this](auto& c, auto& v) { return kind(fs->truncate(c, P("/link"), 1, v)); }}},
        {"remove", {"unlinkat", [this](auto& c, auto& v) { return kind(fs->remove(c, P("/f"), v)); }}},
        {"remove_all", {"unlinkat", [this](auto& c, auto& v) { return kind(fs->remove_all(c, P("/f"), v)); }}},
        {"move away", {"renameat2", [this](auto& c, auto& v) { return kind(fs->rename(c, P("/f"), P("/h"), v)); }}},
        {"move onto", {"renameat2", [this](auto& c, auto& v) { return kind(fs->rename(c, P("/g"), P("/f"), v)); }}},
    };
  }

  // Returns the descriptor of a reader, which has locked the whole file if `with_read_lock` is set.
  OwnedFd reset(bool with_read_lock) {
    files.clear();
    host_write(root / "f", "old");
    host_write(root / "g", "other");
    if (!std::filesystem::is_symlink(root / "link")) std::filesystem::create_symlink("f", root / "link");
    OwnedFd reader(PosixFiles::system(), ::open((root / "f").c_str(), O_RDONLY));
    struct flock whole = {.l_type = F_RDLCK};
    EXPECT_TRUE(!with_read_lock || ::fcntl(reader.get(), F_OFD_SETLK, &whole) == 0);
    return reader;
  }
};

TEST_F(SafetyEntryLock, NoMutationRunsWithinAConditionalOne) {
  const Context impatient{.deadline = Deadline::at_ns(1)};
  for (const bool with_read_lock : {false, true}) {
    for (const auto& change : changes()) {
      SCOPED_TRACE(change.first);
      std::string outcomes;
      const auto interfere_before = [&](const char* call) {
        OwnedFd reader = reset(with_read_lock);
        files.add(Fault(call).run([&] { outcomes += change.second.run(impatient, {}) + " "; }));
        return reader;
      };
      OwnedFd reader = interfere_before("renameat2");
      EXPECT_TRUE(fs->compare_and_write(ctx, P("/f"), "old", "new").value());
      reader = interfere_before("unlinkat");
      EXPECT_TRUE(fs->compare_and_remove(ctx, P("/f"), "old").value());
      reader = interfere_before("write");
      const auto unchanged = VersionCondition::equals(fs->version(ctx, P("/f")).value());
      EXPECT_EQ(kind(fs->write(ctx, P("/f"), "+", 0, WriteFlag::append, {.condition = unchanged})), "ok");
      EXPECT_EQ(outcomes, "would_block would_block would_block ");
      EXPECT_EQ(change.second.run(ctx, unchanged), "stale_handle");
      EXPECT_EQ(get("/f"), "old+");
      EXPECT_EQ(host_names(root), (std::set<std::string>{"f", "g", "link"}));
    }
  }
}

TEST_F(SafetyEntryLock, NoCompareAndSwapRunsWithinAnotherMutation) {
  for (const bool with_read_lock : {false, true}) {
    for (const auto& [name, change] : changes()) {
      const OwnedFd reader = reset(with_read_lock);
      std::string outcome;
      files.add(Fault(change.last_call).run([&] { outcome = kind(fs->compare_and_write(ctx, P("/f"), "old", "")); }));
      EXPECT_EQ(change.run(ctx, {}), "ok") << name;
      EXPECT_EQ(outcome, "would_block") << name;
    }
  }
}

TEST_F(SafetyEntryLock, AStoppedAppendDoesNotBlockOtherAppends) {
  host_write(root / "f", "");
  files.add(Fault("write").run([&] { EXPECT_EQ(put("/f", "1", WriteFlag::append), "ok"); }));
  EXPECT_EQ(put("/f", "2", WriteFlag::append), "ok");
  EXPECT_EQ(get("/f"), "12");
}

}  // namespace
}  // namespace ragfs
