// The marks of locks: which entries return to their usual age limit when a lock ends, and which do not.
#include <gtest/gtest.h>

#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/fixture.h"

namespace ragfs {
namespace {

// A backend with the costs of a database, so that the cache compares its replies with the entries.
class QueriedBackend final : public FileSystemWrapper {
 public:
  explicit QueriedBackend(std::shared_ptr<FileSystem> inner)
      : FileSystemWrapper(std::move(inner)), traits_(inner_->traits()) {
    traits_.costs.call = CallCost::local_query;
  }
  const FileSystemTraits& traits() const override { return traits_; }

 private:
  FileSystemTraits traits_;
};

class LockMarksTest : public CacheFixture {
 protected:
  void SetUp() override {
    CacheFixture::SetUp();
    put_in_backend("/d/sub/deep/f", "old");
    put_in_backend("/d/other/g", "old");
    core = std::make_shared<CacheCore>(CacheCoreConfig(), EmbeddedProvider::create({}).value(), clock);
    cached = std::make_shared<CachedFileSystem>(std::make_shared<QueriedBackend>(backend), core, MountCacheConfig());
    for (const char* directory : {"/d", "/d/sub", "/d/sub/deep", "/d/other"}) ASSERT_FALSE(list(directory).empty());
  }
  LockMark lock(std::string_view path) { return cached->require_revalidation_of_contents(path_of(path)); }
  void remove_in_backend(std::string_view path) { ASSERT_TRUE(backend->remove_all(ctx, path_of(path))); }
  bool lists_from_cache(std::string_view path) { return cached->try_read_dir(ctx, path_of(path), {}).has_value(); }

  ManualClock clock{Clock::system().wall_ns() + 3'600 * kNsPerSec};
};

TEST_F(LockMarksTest, OnlyTheEntriesThatWereReadUnderTheLockStayRejected) {
  const LockMark mark = lock("/d");
  EXPECT_FALSE(lists_from_cache("/d/sub"));
  mark.end();
  EXPECT_FALSE(lists_from_cache("/d/sub"));
  EXPECT_TRUE(lists_from_cache("/d/sub/deep"));
  EXPECT_TRUE(lists_from_cache("/d/other"));
}

TEST_F(LockMarksTest, AMarkThatIsDroppedWithoutAnEndStays) {
  (void)lock("/d/sub");
  EXPECT_FALSE(lists_from_cache("/d/sub/deep"));
  EXPECT_TRUE(lists_from_cache("/d/other"));
}

TEST_F(LockMarksTest, AMarkMayOutliveItsMount) {
  const LockMark mark = lock("/d");
  cached.reset();
  mark.end();
  cached = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig());
  EXPECT_EQ(list("/d"), "other sub");
}

// The holder's stat is answered by a listing that the cache fetches for itself, which replaces no entry here.
TEST_F(LockMarksTest, AnAbsenceThatTheHolderHasSeenStaysVisible) {
  remove_in_backend("/d/sub");
  const LockMark mark = lock("/d");
  EXPECT_EQ(stat_size("/d/sub/deep/f"), "ERROR not_found");
  mark.end();
  EXPECT_EQ(stat_size("/d/sub/deep/f"), "ERROR not_found");
}

TEST_F(LockMarksTest, AListingUnderTheLockInvalidatesTheEntriesThatItContradicts) {
  remove_in_backend("/d/sub");
  const LockMark mark = lock("/d");
  EXPECT_EQ(list("/d"), "other");
  mark.end();
  EXPECT_EQ(list("/d/sub/deep"), "ERROR not_found");
  EXPECT_TRUE(lists_from_cache("/d/other"));
}

TEST_F(LockMarksTest, AReplyInvalidatesEntriesAlthoughALockWasTakenDuringItsRequest) {
  remove_in_backend("/d/sub");
  std::optional<LockMark> mark;
  PausePoints::set_handler("fill.after_backend_list", [&] {
    if (!mark) mark.emplace(lock("/d"));
  });
  ctx.bypass.cache = true;
  EXPECT_EQ(list("/d"), "other");
  ctx.bypass.cache = false;
  ASSERT_TRUE(mark);
  mark->end();
  EXPECT_EQ(list("/d/sub/deep"), "ERROR not_found");
}

}  // namespace
}  // namespace ragfs
