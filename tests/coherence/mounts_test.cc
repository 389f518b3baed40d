// Several mounts over one provider: different backends are isolated, and mounts of one backend see each other's writes.
#include <gtest/gtest.h>

#include <filesystem>

#include "ragfs/backends/local/local_backend.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class MountsTest : public CacheFixture {
 protected:
  std::string read_of(CachedFileSystem& fs, std::string_view path) {
    return text_of(fs.read(ctx, path_of(path), 0, 0));
  }
  std::string list_of(CachedFileSystem& fs, std::string_view path) {
    std::string names;
    const auto entries = fs.read_dir(ctx, path_of(path));
    if (!entries) return "ERROR " + std::string(kind_name(entries.error().code));
    for (const FileInfo& entry : *entries) names += (names.empty() ? "" : " ") + entry.name;
    return names;
  }
  static bool write_to(CachedFileSystem& fs, std::string_view path, std::string_view data) {
    return fs.write(Context{}, path_of(path), data, 0, WriteFlag::create).has_value();
  }
};

TEST_F(MountsTest, BackendsSharingAProviderAreIsolated) {
  auto memory = as_file_system(MemBackend::open({}));
  ASSERT_TRUE(memory);
  CachedFileSystem other(std::shared_ptr<FileSystem>(*std::move(memory)), core, {.mount_path = "/other"});
  ASSERT_TRUE(write("/f", "mine"));
  ASSERT_TRUE(write_to(other, "/f", "other's"));
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(read("/f"), "mine");
    EXPECT_EQ(read_of(other, "/f"), "other's");
  }
  ASSERT_TRUE(other.remove_all(ctx, path_of("/")));
  EXPECT_EQ(read("/f"), "mine");
  EXPECT_EQ(read_of(other, "/f"), "ERROR not_found");
}

TEST_F(MountsTest, TwoMountsOfOneBackendSeeEachOthersWrites) {
  CachedFileSystem other(backend, core, {.mount_path = "/again"});
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/f", "one"));
  EXPECT_EQ(read_of(other, "/d/f"), "one");
  EXPECT_EQ(list_of(other, "/d"), "f");
  ASSERT_TRUE(write_to(other, "/d/f", "two"));
  ASSERT_TRUE(write_to(other, "/d/g", "new"));
  EXPECT_EQ(read("/d/f"), "two");
  EXPECT_EQ(list("/d"), "f g");
  ASSERT_TRUE(cached->rename(ctx, path_of("/d"), path_of("/e")));
  EXPECT_EQ(read_of(other, "/d/f"), "ERROR not_found");
  EXPECT_EQ(read_of(other, "/e/f"), "two");
}

TEST_F(MountsTest, UncachedMountInvalidatesOtherMounts) {
  CachedFileSystem off(backend, core, {.mount_path = "/off", .enabled = false});
  ASSERT_TRUE(write("/f", "one"));
  EXPECT_EQ(read("/f"), "one");
  ASSERT_TRUE(write_to(off, "/f", "two"));
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(read_of(off, "/f"), "two");
  EXPECT_EQ(off.count(CacheCounter::file_hit), 0U);
}

// copy() creates missing parents. A concurrent removal of the parent must not leave a stale listing.
TEST_F(MountsTest, ParentRemovedDuringACopyIsListedAfterwards) {
  for (const bool ensure : {false, true}) {
    open({}, {});
    put_in_backend("/source", "x");
    ASSERT_TRUE(ensure || mkdir("/d"));  // if the parent exists, ensure_parent_dirs() is not a mutation
    EXPECT_EQ(list("/"), ensure ? "source" : "d source");
    auto armed = PausePoints::arm("mutation.before_backend");
    std::jthread copier([&] {
      if (ensure) {
        EXPECT_TRUE(cached->ensure_parent_dirs(ctx, path_of("/d/f"), kDefaultDirMode));
      } else {
        EXPECT_TRUE(cached->copy(ctx, path_of("/source"), path_of("/d/f")));
      }
    });
    ASSERT_TRUE(armed->wait_for_arrival());
    Context short_deadline;
    short_deadline.deadline = Deadline::in_ms(50);
    (void)cached->remove(short_deadline, path_of("/d"));
    (void)list("/");
    armed->release();
    copier.join();
    PausePoints::clear();
    EXPECT_EQ(list("/"), "d source") << ensure;
    EXPECT_EQ(stat_size("/d"), "0") << ensure;
  }
}

}  // namespace
}  // namespace ragfs
