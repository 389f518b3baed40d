// Changes by other programs: the bounds on their delay, inotify events and path locks.
#include <gtest/gtest.h>

#include <filesystem>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

// Adds the versions of the files to listings, as S3 and SQL do.
class VersionedListings final : public FileSystemWrapper {
 public:
  explicit VersionedListings(std::shared_ptr<FileSystem> inner)
      : FileSystemWrapper(std::move(inner)), traits_(inner_->traits()) {
    traits_.guarantees.listings_include_versions = true;
  }
  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    FlaggedResult<std::vector<FileInfo>> entries = inner_->read_dir(ctx, path, options);
    if (!entries) return entries;
    for (FileInfo& entry : *entries) {
      if (!entry.is_dir()) entry.version_hash = hash64(*inner_->version(ctx, *Path::join(path, entry.name)));
    }
    return entries;
  }

 private:
  FileSystemTraits traits_;
};

class OutsideChangesTest : public HookedFixture {
 protected:
  static constexpr int64_t kRevalidateMs = 60'000;

  // The clock is ahead of the files' timestamps, so that their versions can be trusted.
  void SetUp() override {
    hooked = std::make_shared<HookedFileSystem>(local_at(dir.path()));
    backend = hooked;
    mount.revalidate_ms = kRevalidateMs;
    mount.policy.negative_ttl_ms = 1'000;
    core = std::make_shared<CacheCore>(CacheCoreConfig(), EmbeddedProvider::create({}).value(), clock);
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
    put_in_backend("/d/f", "old");
    put_in_backend("/d/same", "same");
  }
  static std::shared_ptr<FileSystem> local_at(const std::string& root) {
    return as_file_system(LocalBackend::open({.root_dir = root, .durability = Durability::none})).value();
  }
  bool file_event(std::string_view path, bool renamed_into_place = false) {
    return cached->on_outside_change(path_of(path), /*is_directory=*/false, renamed_into_place);
  }
  uint64_t revalidated() const { return core->counters().read(CacheCounter::revalidated); }

  ManualClock clock{Clock::system().wall_ns() + 3'600 * kNsPerSec};
  contract::TempDir dir;
  MountCacheConfig mount;
};

TEST_F(OutsideChangesTest, AListingProvesTheAbsenceOfAnyNameForRevalidateMs) {
  EXPECT_EQ(list("/d"), "f same");
  for (const char* path : {"/d/.overview.md", "/d/other"}) put_in_backend(path, "new");
  clock.advance_ms(kRevalidateMs - 1);
  for (const char* path : {"/d/.overview.md", "/d/other"}) EXPECT_EQ(stat_size(path), "ERROR not_found");
  clock.advance_ms(1);
  for (const char* path : {"/d/.overview.md", "/d/other"}) EXPECT_EQ(stat_size(path), "3");
}

TEST_F(OutsideChangesTest, SlowReadDoesNotExtendAnAbsence) {
  auto paused = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { EXPECT_EQ(read("/d/.abstract.md"), "ERROR not_found"); });
  ASSERT_TRUE(paused->wait_for_arrival());
  put_in_backend("/d/.abstract.md", "new");
  clock.advance_ms(600);
  paused->release();
  reader.join();
  clock.advance_ms(400);
  EXPECT_EQ(read("/d/.abstract.md"), "new");
}

TEST_F(OutsideChangesTest, FileRevalidatedByAListingTakesItsAge) {
  cached = std::make_shared<CachedFileSystem>(std::make_shared<VersionedListings>(backend), core, mount);
  EXPECT_EQ(read("/d/f"), "old");
  clock.advance_ms(kRevalidateMs / 2);
  EXPECT_EQ(list("/d"), "f same");
  put_in_backend("/d/f", "edited");
  clock.advance_ms(kRevalidateMs - 1);
  hooked->forget_calls();
  EXPECT_EQ(read("/d/f"), "old");
  EXPECT_TRUE(cached->try_read(ctx, path_of("/d/f")));
  EXPECT_EQ(hooked->calls("version") + hooked->calls("read_file"), 0U);
  clock.advance_ms(1);
  EXPECT_EQ(read("/d/f"), "edited");
}

TEST_F(OutsideChangesTest, EventRevalidatesAFileOnce) {
  EXPECT_EQ(read("/d/f"), "old");
  EXPECT_EQ(read("/d/same"), "same");
  EXPECT_EQ(list("/d"), "f same");
  EXPECT_EQ(read("/d/.abstract.md"), "ERROR not_found");
  put_in_backend("/d/f", "edited");
  put_in_backend("/d/.abstract.md", "new");
  EXPECT_TRUE(file_event("/d/f") && file_event("/d/same") && file_event("/d/.abstract.md", true));
  hooked->forget_calls();
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read("/d/same"), "same");
  EXPECT_EQ(revalidated(), 1U);
  EXPECT_EQ(hooked->calls("read_file"), 0U);
  EXPECT_EQ(read("/d/f"), "edited");
  EXPECT_EQ(read("/d/.abstract.md"), "new");
  EXPECT_EQ(list("/d"), ".abstract.md f same");
}

TEST_F(OutsideChangesTest, OwnWriteStaysCached) {
  auto paused = PausePoints::arm("mutation.before_commit");
  std::jthread writer([&] { EXPECT_TRUE(write("/d/f", "ours")); });
  ASSERT_TRUE(paused->wait_for_arrival());
  EXPECT_FALSE(file_event("/d/f", true)) << "the event waits for the commit";
  paused->release();
  writer.join();
  EXPECT_TRUE(file_event("/d/f", true));
  EXPECT_TRUE(cached->try_read(ctx, path_of("/d/f")));
  put_in_backend("/d/f", "theirs");
  EXPECT_TRUE(file_event("/d/f", true));
  EXPECT_EQ(read("/d/f"), "theirs");
}

TEST_F(OutsideChangesTest, DirectoryEventDoesNotWaitForAnIntentThatOmitsItsFiles) {
  EXPECT_EQ(read("/d/f"), "old");
  auto paused = PausePoints::arm("mutation.before_commit");
  std::jthread writer([&] { EXPECT_TRUE(cached->chmod(ctx, path_of("/d"), 0700)); });
  ASSERT_TRUE(paused->wait_for_arrival());
  put_in_backend("/d/f", "edited");
  EXPECT_TRUE(cached->on_outside_change(path_of("/d"), /*is_directory=*/true, false));
  EXPECT_EQ(read("/d/f"), "edited");
  paused->release();
}

TEST_F(OutsideChangesTest, FillThatOverlapsAnEventIsNotTrusted) {
  auto paused = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { EXPECT_EQ(read("/d/f"), "old"); });
  ASSERT_TRUE(paused->wait_for_arrival());
  put_in_backend("/d/f", "edited");
  EXPECT_TRUE(file_event("/d/f"));
  paused->release();
  reader.join();
  EXPECT_EQ(read("/d/f"), "edited");
}

TEST_F(OutsideChangesTest, SuspectedSubtreeIsRevalidatedOnce) {
  put_in_backend("/kept", "kept");
  for (const char* path : {"/d/f", "/d/same", "/kept"}) (void)read(path);
  EXPECT_EQ(list("/d"), "f same");
  put_in_backend("/d/f", "edited");
  put_in_backend("/d/g", "added");
  cached->require_revalidation(path_of("/d"));
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(read("/d/same"), "same");
    EXPECT_EQ(read("/kept"), "kept");
  }
  EXPECT_EQ(revalidated(), 1U);
  EXPECT_EQ(read("/d/f"), "edited");
  EXPECT_EQ(list("/d"), "f g same");
}

}  // namespace
}  // namespace ragfs
