// Absence and attributes from the listing of the nearest existing ancestor: cost, validity and equal results.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "ragfs/backends/local/local_backend.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class AncestorListingsTest : public HookedFixture {
 protected:
  void SetUp() override { open_remote({}); }
  void open_remote(MountCacheConfig mount) {
    open_hooked({}, mount, clock);
    hooked->mutable_traits().costs.call = CallCost::round_trip;
    open_in_memory(mount);
    put_in_backend("/a/file", "x");
  }
  void open_in_memory(const MountCacheConfig& mount) {
    cached.reset();
    core = std::make_shared<CacheCore>(CacheCoreConfig(), *EmbeddedProvider::create({}), clock);
    cached = std::make_shared<CachedFileSystem>(backend, core, mount);
  }
  uint64_t backend_calls() const {
    return hooked->calls("stat") + hooked->calls("read_dir") + hooked->calls("read_file") + hooked->calls("exists");
  }
  ManualClock clock;
};

// MinIO lists the name of a file as a directory while it creates or deletes that file.
TEST_F(AncestorListingsTest, AFileThatChangesDuringTheFetchIsNeverADirectory) {
  const Path path = path_of("/a/b");
  PausePoints::set_handler("fill.before_backend_list", [&] {
    EXPECT_TRUE(write("/a/b", "new"));
    EXPECT_TRUE(backend->remove(ctx, path));
    EXPECT_TRUE(backend->mkdir(ctx, path, kDefaultDirMode));
  });
  PausePoints::set_handler("fill.after_backend_list", [&] {
    EXPECT_TRUE(backend->remove(ctx, path));
    put_in_backend("/a/b", "new");
  });
  const Result<FileInfo> info = cached->stat(ctx, path);
  PausePoints::clear();
  ASSERT_TRUE(info);
  EXPECT_EQ(info->kind, FileKind::file);
}

TEST_F(AncestorListingsTest, ACreationDuringOrAfterTheFetchIsSeen) {
  for (const char* point : {"fill.after_backend_list", "fill.before_put", ""}) {
    open_remote({});
    if (*point == '\0') {
      EXPECT_EQ(stat_size("/a/b"), "ERROR not_found");
      hooked->forget_calls();
      EXPECT_EQ(read("/a/b/c/new"), "ERROR not_found");
      EXPECT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/a/other"), kDefaultDirMode));
      EXPECT_EQ(backend_calls(), 0U);
    }
    auto armed = *point != '\0' ? PausePoints::arm(point) : nullptr;
    std::jthread reader([&] { (void)stat_size("/a/b"); });
    if (armed) {
      ASSERT_TRUE(armed->wait_for_arrival());
    }
    ASSERT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/a/b/c/new"), kDefaultDirMode));
    if (armed) armed->release();
    reader.join();
    PausePoints::clear();
    EXPECT_FALSE(cached->try_not_found(ctx, path_of("/a/b/c"), ReadCall::stat)) << point;
    EXPECT_EQ(list("/a/b/c"), "") << point;
    EXPECT_EQ(stat_size("/a/b/c/new"), "ERROR not_found") << point;
    // The file is in the backend, but the write has not yet been committed.
    PausePoints::set_handler("mutation.after_backend", [&] { EXPECT_EQ(stat_size("/a/b/c/new"), "3") << point; });
    ASSERT_TRUE(write("/a/b/c/new", "new"));
    PausePoints::clear();
  }
}

TEST_F(AncestorListingsTest, OutsideChangesAppearWithinTheBounds) {
  MountCacheConfig mount;
  mount.revalidate_ms = 60'000;
  mount.policy.bypass_prefixes = {"/a/live"};
  open_remote(mount);
  EXPECT_EQ(stat_size("/a/none"), "ERROR not_found");
  put_in_backend("/a/live/f", "live");
  put_in_backend("/a/b/.abstract.md", "summary");
  EXPECT_EQ(read("/a/live/f"), "live");
  EXPECT_EQ(read("/a/b/.abstract.md"), "ERROR not_found");
  clock.advance_ms(60'000);
  EXPECT_EQ(read("/a/b/.abstract.md"), "summary");
  EXPECT_EQ(stat_size("/a/none"), "ERROR not_found");
  put_in_backend("/a/late", "late");
  EXPECT_EQ(read("/a/late"), "ERROR not_found");
  clock.advance_ms(60'000);
  EXPECT_EQ(read("/a/late"), "late");

  mount.use.shared = true;
  open_remote(mount);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(stat_size("/a/none"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_dir"), 0U);
}

TEST_F(AncestorListingsTest, AnUnusableDirectoryIsListedOnce) {
  MountCacheConfig mount;
  mount.policy.max_listing_bytes = 1'000;
  open_remote(mount);
  for (int i = 0; i < 1'001; ++i) put_in_backend("/a/" + std::to_string(i), "x");
  for (int i = 0; i < 50; ++i) EXPECT_EQ(stat_size("/a/none"), "ERROR not_found");
  EXPECT_EQ(hooked->calls("read_dir"), 1U);

  open_remote({});
  fail_operation("read_dir", ErrorCode::permission_denied);
  for (int i = 0; i < 50; ++i) EXPECT_EQ(stat_size("/a/file"), "1");
  EXPECT_EQ(hooked->calls("read_dir"), 1U);
}

TEST_F(AncestorListingsTest, LocalPathsGiveTheBackendsResults) {
  namespace fs = std::filesystem;
  std::string root = (fs::temp_directory_path() / "ragfs_ancestors_XXXXXX").string();
  ASSERT_NE(::mkdtemp(root.data()), nullptr);
  fs::create_directories(root + "/d/empty");
  std::ofstream(root + "/d/file") << "x";
  fs::create_directory_symlink("d", root + "/link");
  LocalConfig config;
  config.root_dir = root;
  backend = as_file_system(LocalBackend::open(config)).value();
  open_in_memory({});
  const auto compare = [&] {
    for (const char* text : {"/d", "/d/file", "/d/FILE", "/d/file/below", "/d/empty/none", "/d/x/y/z", "/link",
                             "/link/file", "/link/new", "/d/new"}) {
      const Path path = path_of(text);
      for (int i = 0; i < 3; ++i) {
        EXPECT_EQ(stat_size(text).starts_with("ERROR"), !backend->stat(ctx, path)) << text;
        EXPECT_EQ(cached->stat(ctx, path).value_or(FileInfo()), backend->stat(ctx, path).value_or(FileInfo())) << text;
        EXPECT_EQ(read(text), read_backend(text)) << text;
        EXPECT_EQ(kind_of(cached->read_dir(ctx, path)), kind_of(backend->read_dir(ctx, path))) << text;
      }
    }
  };
  compare();
  for (const char* text : {"/d/file/below", "/d/empty/none", "/d/x/y/z"}) {
    EXPECT_TRUE(cached->try_not_found(ctx, path_of(text), ReadCall::read)) << text;
  }
  EXPECT_FALSE(cached->try_not_found(ctx, path_of("/link/new"), ReadCall::read));
  ASSERT_TRUE(write("/link/new", "new"));
  compare();
  std::ofstream(root + "/d/outside") << "outside";
  EXPECT_EQ(read("/d/outside"), "outside") << "a first read does not use the listing";
  fs::remove_all(root);
}

}  // namespace
}  // namespace ragfs
