// Regression tests for the coherence protocol. Each comment describes the bug.
#include <gtest/gtest.h>

#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/coherence/watched_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

const Path kFile = path_of("/d/f");

class CoherenceRegression : public WatchedFixture {};

// A write overlapped a timed-out write. It stored its value after the other had landed and its intent had expired.
TEST_F(CoherenceRegression, WriteDuringATimedOutWriteIsNotServed) {
  ManualClock clock;
  open_watched({}, {}, kLateBoundMs, clock);
  put_in_backend("/d/f", "old");
  watched->inject_next(Fault::timeout_delayed);
  ASSERT_FALSE(write("/d/f", "late"));
  auto publish = PausePoints::arm("mutation.before_publish");
  std::jthread writer([&] { EXPECT_TRUE(write("/d/f", "second")); });
  ASSERT_TRUE(publish->wait_for_arrival());
  EXPECT_EQ(watched->apply_delayed(), 1U);
  clock.advance_ms(2 * kLateBoundMs);
  EXPECT_EQ(list("/d"), "f");  // polls the log, which expires the intent
  publish->release();
  writer.join();
  EXPECT_EQ(read("/d/f"), "late");
  EXPECT_EQ(read_backend("/d/f"), "late");
  EXPECT_EQ(read("/d/f"), "late");
  EXPECT_EQ(hits(), 1U) << "the intent has expired";
  close_watched();  // must be closed before `clock` is destroyed
}

// A fill stored a negative entry after the creation had committed.
TEST_F(CoherenceRegression, NegativeEntryStoredDuringACreationIsRejected) {
  open_watched({}, with_negative("f"));
  ASSERT_TRUE(mkdir("/d"));
  auto before_negative_put = PausePoints::arm("negative.before_insert");
  std::jthread reader([&] { EXPECT_EQ(read("/d/f"), "ERROR not_found"); });
  ASSERT_TRUE(before_negative_put->wait_for_arrival());
  auto publish = PausePoints::arm("mutation.before_publish");
  std::jthread writer([&] { EXPECT_TRUE(cached->create(ctx, kFile)); });
  ASSERT_TRUE(publish->wait_for_arrival());
  before_negative_put->release();
  reader.join();
  publish->release();
  writer.join();
  EXPECT_EQ(read("/d/f"), "");
}

// A copy found its target's parent, which was then removed. The copy recreated it without invalidating the listings.
TEST_F(CoherenceRegression, CopyRacingWithParentRemovalLeavesNoStaleListing) {
  for (const bool copies : {true, false}) {
    open_watched({}, {});
    put_in_backend("/a/from", "bytes");
    put_in_backend("/a/d/x", "x");
    ASSERT_TRUE(cached->remove(ctx, path_of("/a/d/x")));
    if (!copies) {
      ASSERT_TRUE(cached->remove(ctx, path_of("/a/d")));  // otherwise ensure_parent_dirs() is not a mutation
    }
    EXPECT_EQ(list("/a"), copies ? "d from" : "from");
    auto before = PausePoints::arm("mutation.before_backend");
    std::jthread creator([&] {
      const Path to = path_of("/a/d/f");
      EXPECT_TRUE(copies ? cached->copy(ctx, path_of("/a/from"), to).has_value()
                         : cached->ensure_parent_dirs(ctx, to, kDefaultDirMode).has_value());
    });
    ASSERT_TRUE(before->wait_for_arrival());
    EXPECT_EQ(cached->remove(ctx, path_of("/a/d")).has_value(), copies);
    EXPECT_EQ(list("/a"), "from");
    before->release();
    creator.join();
    EXPECT_EQ(list("/a"), "d from");
    PausePoints::clear();
  }
}

// The non-blocking path consumed each checksum sample without verifying the checksum.
TEST_F(CoherenceRegression, SampledChecksumsAreCheckedOnTheHitPath) {
  const std::shared_ptr<CacheProvider> embedded = EmbeddedProvider::create({}).value();
  put_in_backend("/d/f", "right bytes");
  cached.reset();
  core = std::make_shared<CacheCore>(CacheCoreConfig{}, embedded);
  cached = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig{});
  EXPECT_EQ(read("/d/f"), "right bytes");
  const Bytes cached_bytes = cached->read(ctx, kFile, 0, 0).value();
  *const_cast<char*>(cached_bytes.data()) = 'R';  // simulates memory corruption
  for (int i = 0; i < 1'100; ++i) (void)read("/d/f");
  EXPECT_EQ(core->counters().read(CacheCounter::damaged), 1U);
  EXPECT_EQ(read("/d/f"), "right bytes");
}

// verify() did not invalidate a stale listing if another listing failed afterwards.
TEST_F(HookedFixture, VerifyInvalidatesAStaleListingDespiteABackendError) {
  put_in_backend("/d/sub/f", "text");
  ASSERT_TRUE(cached->read_dir(ctx, path_of("/d")));
  put_in_backend("/d/behind", "text");
  struct Failure {
    std::string_view path;
    int call;  // the walk lists a directory, and then the comparison does
    uint64_t mismatches;
  };
  for (const Failure& failure : {Failure{"/d", 1, 0}, Failure{"/d", 2, 0}, Failure{"/d/sub", 1, 1}}) {
    int listed = 0;
    hooked->set_before([&](std::string_view called, PathView path) {
      if (called != "read_dir" || path.text() != failure.path || ++listed != failure.call)
        return std::optional<Error>();
      return std::optional(Error{ErrorCode::io, "failed"});
    });
    VerifyReport report;
    ASSERT_TRUE(cached->verify(ctx, path_of("/d"), report));
    hooked->set_before({});
    EXPECT_EQ(report.mismatches, failure.mismatches);
    EXPECT_EQ(report.unreadable, 1U);
  }
  const auto entries = cached->read_dir(ctx, path_of("/d"));
  ASSERT_TRUE(entries);
  EXPECT_EQ(entries->size(), 2U);
}

}  // namespace
}  // namespace ragfs
