// The negative cache: off by default, used only for not_found, and invalidated by every way of creating the path.
#include <gtest/gtest.h>

#include <functional>

#include "tests/coherence/hooked_fixture.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

constexpr int64_t kNegativeTtlMs = 1'000;
const char* const kPath = "/a/b/.abstract.md";

class NegativeTest : public HookedFixture {
 protected:
  void SetUp() override {
    mount.policy.negative_ttl_ms = kNegativeTtlMs;
    open_without_listings(mount);
  }
  // Listings would otherwise answer in place of the negative cache.
  void open_without_listings(const MountCacheConfig& config) {
    open_hooked({}, config, clock);
    hooked->mutable_traits().guarantees.listings_prove_absence = false;
  }
  uint64_t negative_hits() const { return cached->count(CacheCounter::negative_hit); }
  ManualClock clock;
  MountCacheConfig mount;
};

TEST_F(NegativeTest, IsOffByDefault) {
  open_without_listings({});
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/.abstract.md"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_file"), 3U);
  EXPECT_EQ(negative_hits(), 0U);
}

TEST_F(NegativeTest, CachesOnlyConfiguredNames) {
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/.abstract.md"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_EQ(negative_hits(), 2U);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/other.md"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_file"), 4U);
}

TEST_F(NegativeTest, ReadFileUsesItToo) {
  const Path path = path_of("/.abstract.md");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(kind_of(cached->read_file(ctx, path)), "not_found");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_EQ(negative_hits(), 2U);
  ASSERT_TRUE(write("/.abstract.md", "created"));
  EXPECT_EQ(cached->read_file(ctx, path).value().data.str(), "created");
}

TEST_F(NegativeTest, HitsDoNotExtendTheTtl) {
  EXPECT_EQ(read("/.abstract.md"), "ERROR not_found");
  put_in_backend("/.abstract.md", "behind");
  for (int i = 0; i < 9; ++i) {
    clock.advance_ms(kNegativeTtlMs / 10);
    EXPECT_EQ(read("/.abstract.md"), "ERROR not_found");
  }
  clock.advance_ms(kNegativeTtlMs / 10);
  EXPECT_EQ(read("/.abstract.md"), "behind");
}

TEST_F(NegativeTest, OtherErrorsAreNotCached) {
  for (const ErrorCode code : {ErrorCode::io, ErrorCode::timeout, ErrorCode::permission_denied, ErrorCode::network,
                               ErrorCode::is_a_directory, ErrorCode::internal}) {
    put_in_backend("/.abstract.md", "there");
    fail_operation("read_file", code);
    EXPECT_EQ(read("/.abstract.md"), "ERROR " + std::string(kind_name(code)));
    hooked->set_before({});
    EXPECT_TRUE(core->flush());
    EXPECT_EQ(read("/.abstract.md"), "there") << kind_name(code);
    EXPECT_TRUE(core->flush());
  }
  EXPECT_EQ(negative_hits(), 0U);
}

TEST_F(NegativeTest, BypassCacheIgnoresIt) {
  EXPECT_EQ(read("/.abstract.md"), "ERROR not_found");
  put_in_backend("/.abstract.md", "behind");
  Context uncached;
  uncached.bypass.cache = true;
  EXPECT_EQ(text_of(cached->read(uncached, path_of("/.abstract.md"), 0, 0)), "behind");
}

struct Creation {
  const char* name;
  std::function<bool(CachedFileSystem&, const Context&)> run;
};
void PrintTo(const Creation& creation, std::ostream* out) { *out << creation.name; }

std::vector<Creation> creations() {
  using Fs = CachedFileSystem;
  const Path path = path_of(kPath);
  return {
      {"write", [=](Fs& fs, const Context& c) { return fs.write(c, path, "x", 0, WriteFlag::create).has_value(); }},
      {"create", [=](Fs& fs, const Context& c) { return fs.create(c, path).has_value(); }},
      {"touch", [=](Fs& fs, const Context& c) { return fs.touch(c, path).has_value(); }},
      {"mkdir", [=](Fs& fs, const Context& c) { return fs.mkdir(c, path, kDefaultDirMode).has_value(); }},
      {"copy", [=](Fs& fs, const Context& c) { return fs.copy(c, path_of("/source/.abstract.md"), path).has_value(); }},
      {"rename_onto",
       [=](Fs& fs, const Context& c) { return fs.rename(c, path_of("/source/.abstract.md"), path).has_value(); }},
      {"replace",
       [=](Fs& fs, const Context& c) { return fs.replace(c, path_of("/source/.abstract.md"), path).has_value(); }},
      {"rename_of_an_ancestor",
       [=](Fs& fs, const Context& c) {
         return fs.remove(c, path_of("/a/b")) && fs.rename(c, path_of("/source"), path_of("/a/b"));
       }},
      {"rename_far_above",
       [=](Fs& fs, const Context& c) {
         return fs.mkdir(c, path_of("/top"), kDefaultDirMode) && fs.rename(c, path_of("/source"), path_of("/top/b")) &&
                fs.remove_all(c, path_of("/a")) && fs.rename(c, path_of("/top"), path_of("/a"));
       }},
      {"as_a_parent",
       [=](Fs& fs, const Context& c) {
         return fs.ensure_parent_dirs(c, path_of(std::string(kPath) + "/below"), kDefaultDirMode).has_value();
       }},
      {"copy_below",
       [=](Fs& fs, const Context& c) {
         return fs.copy(c, path_of("/source/.abstract.md"), path_of(std::string(kPath) + "/below")).has_value();
       }},
  };
}

class NegativeInvalidation : public NegativeTest, public ::testing::WithParamInterface<Creation> {
 protected:
  void SetUp() override {
    NegativeTest::SetUp();
    put_in_backend("/a/b/other", "x");
    put_in_backend("/source/.abstract.md", "source");
    ASSERT_TRUE(backend->remove(ctx, path_of("/a/b/other")));
  }
};

TEST_P(NegativeInvalidation, CreationInvalidatesTheEntry) {
  EXPECT_EQ(read(kPath), "ERROR not_found");
  EXPECT_EQ(read(kPath), "ERROR not_found");
  ASSERT_EQ(negative_hits(), 1U);
  ASSERT_TRUE(GetParam().run(*cached, ctx));
  EXPECT_EQ(read(kPath), read_backend(kPath));
  EXPECT_NE(read(kPath), "ERROR not_found");
}

// The read starts before the creation and stores its negative entry after it.
TEST_P(NegativeInvalidation, CreationInvalidatesTheEntryOfASlowRead) {
  for (const char* point : {"fill.after_backend_read", "negative.before_insert"}) {
    NegativeInvalidation::SetUp();
    auto armed = PausePoints::arm(point);
    std::jthread reader([&] { (void)read(kPath); });
    ASSERT_TRUE(armed->wait_for_arrival());
    ASSERT_TRUE(GetParam().run(*cached, ctx));
    armed->release();
    reader.join();
    PausePoints::clear();
    EXPECT_NE(read(kPath), "ERROR not_found") << point;
    EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
    EXPECT_NE(read(kPath), "ERROR not_found") << point;
  }
}

INSTANTIATE_TEST_SUITE_P(Creations, NegativeInvalidation, ::testing::ValuesIn(creations()),
                         [](const auto& info) { return std::string(info.param.name); });

// The negative entry of an older read arrives after a write and a new epoch.
TEST_F(NegativeTest, RejectsAnEntryOfAnOlderEpoch) {
  auto armed = PausePoints::arm("negative.before_insert");
  std::jthread reader([&] { (void)read("/.abstract.md"); });
  ASSERT_TRUE(armed->wait_for_arrival());
  ASSERT_TRUE(write("/.abstract.md", "there"));
  EXPECT_TRUE(core->flush());
  armed->release();
  reader.join();
  EXPECT_EQ(read("/.abstract.md"), "there");
}

}  // namespace
}  // namespace ragfs
