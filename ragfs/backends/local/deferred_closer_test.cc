// Tests which calls wait for the close of a replaced or removed file. The temporary directory needs 1 GiB of space.
#include "ragfs/backends/local/deferred_closer.h"

#include <fcntl.h>

#include <atomic>
#include <latch>
#include <thread>

#include "tests/support/local_tree.h"

namespace ragfs {
namespace {

class DeferredClose : public LocalTestTree {
 protected:
  void SetUp() override {
    std::string pattern = (std::filesystem::temp_directory_path() / "ragfs-close-XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    base = root = std::filesystem::canonical(pattern);
    open({.durability = Durability::none, .closes_in_background = true});
    files.add(Fault("close").times(-1).run([this] {
      if (std::this_thread::get_id() == caller) return;
      resume.wait();
      ++closed_in_background;
    }));
  }

  const std::thread::id caller = std::this_thread::get_id();
  std::latch resume{1};
  std::atomic<size_t> closed_in_background{0};
};

TEST_F(DeferredClose, WritesAndRemovalsContinueWhileACloseHangs) {
  for (size_t i = 0; i < 4 * DeferredCloser::kMaxQueuedFiles; ++i) {
    EXPECT_EQ(put("/f", std::to_string(i)), "ok");
    EXPECT_EQ(get("/f"), std::to_string(i));
    if (i % 2 == 1) {
      EXPECT_EQ(kind(fs->remove(ctx, P("/f"))), "ok");
    }
  }
  EXPECT_TRUE(host_names(root).empty());
  resume.count_down();
  fs.reset();
  EXPECT_GE(closed_in_background, DeferredCloser::kMaxQueuedFiles);
  EXPECT_LE(closed_in_background, DeferredCloser::kMaxQueuedFiles + 1) << "the queue is bounded";
}

TEST_F(DeferredClose, TheCallerClosesAFileWhoseSpaceMayBeNeeded) {
  resume.count_down();
  DeferredCloser closer(files, /*is_enabled=*/true);
  const int fd = ::open(root.c_str(), O_RDONLY);
  closer.close({.fork_guard = {}, .fd = OwnedFd(files, fd), .bytes = uint64_t{1} << 50});
  EXPECT_EQ(::fcntl(fd, F_GETFD), -1);
  EXPECT_FALSE(closer.stop());
}

TEST_F(DeferredClose, AWriteBeyondAQuotaIsRepeatedOnceTheSpaceIsFree) {
  resume.count_down();
  EXPECT_EQ(put("/f", "first"), "ok");
  EXPECT_EQ(put("/f", "second"), "ok");
  files.add(Fault("write", EDQUOT));
  EXPECT_EQ(put("/f", "third"), "ok");
  files.add(Fault("write", EDQUOT));
  EXPECT_EQ(put("/f", "fourth"), "full");
  EXPECT_EQ(get("/f"), "third");
  EXPECT_EQ(closed_in_background, 1U) << "nothing is deferred after a quota was reached";
}

}  // namespace
}  // namespace ragfs
