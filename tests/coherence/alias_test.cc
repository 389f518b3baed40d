// Files with several names (symlinks and hard links): after a mutation through one name, no name returns old data.
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "ragfs/backends/local/local_backend.h"
#include "tests/coherence/fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class AliasTest : public CacheFixture {
 protected:
  void SetUp() override {
    char name[] = "/tmp/ragfs_alias_XXXXXX";
    ASSERT_NE(::mkdtemp(name), nullptr);
    root = name;
    open_local();
  }
  void TearDown() override {
    cached.reset();
    core.reset();
    std::filesystem::remove_all(root);
    CacheFixture::TearDown();
  }
  void open_local() {
    LocalConfig config;
    config.root_dir = root;
    auto local = as_file_system(LocalBackend::open(config));
    ASSERT_TRUE(local) << local.error().text();
    backend = std::shared_ptr<FileSystem>(*std::move(local));
    provider = std::make_shared<ScriptedProvider>();
    open_over({}, {});
  }
  // Waits until `count` more readers have joined a flight.
  bool wait_for_followers(uint64_t count) const {
    const Deadline deadline = Deadline::in_ms(20'000);
    while (core->fills().file_flights().counts().followers.load() < followers_seen_ + count) {
      if (deadline.expired()) return false;
      std::this_thread::yield();
    }
    followers_seen_ += count;
    return true;
  }
  std::string root;
  mutable uint64_t followers_seen_ = 0;
};

TEST_F(AliasTest, WriteThroughASymlinkedDirectoryIsSeenUnderTheRealName) {
  ASSERT_TRUE(mkdir("/real"));
  ASSERT_TRUE(write("/real/f", "one"));
  std::filesystem::create_directory_symlink("real", root + "/link");
  EXPECT_EQ(read("/real/f"), "one");
  EXPECT_EQ(read("/link/f"), "one");
  ASSERT_TRUE(write("/link/f", "two"));
  EXPECT_EQ(read("/real/f"), "two");
  EXPECT_EQ(read("/link/f"), "two");
  ASSERT_TRUE(write("/real/f", "three"));
  EXPECT_EQ(read("/link/f"), "three");
  EXPECT_EQ(list("/link"), "f");
  ASSERT_TRUE(write("/real/g", "x"));
  EXPECT_EQ(list("/link"), "f g");
  EXPECT_EQ(list("/real"), "f g");
  ASSERT_TRUE(cached->remove(ctx, path_of("/link/g")));
  EXPECT_EQ(list("/real"), "f");
  EXPECT_EQ(stat_size("/real/g"), "ERROR not_found");
  ASSERT_TRUE(cached->rename(ctx, path_of("/link/f"), path_of("/link/h")));
  EXPECT_EQ(read("/real/f"), "ERROR not_found");
  EXPECT_EQ(read("/real/h"), "three");
}

// A write sets records only for the path that it used. A reader of another name must still not join an older flight.
TEST_F(AliasTest, ReadDoesNotJoinAFlightOlderThanAnAliasWrite) {
  ASSERT_TRUE(mkdir("/real"));
  std::filesystem::create_directory_symlink("real", root + "/link");
  ASSERT_TRUE(write("/a", "old"));
  std::filesystem::create_hard_link(root + "/a", root + "/b");
  struct Names {
    const char* read;
    const char* written;
  };
  for (const Names& names : {Names{"/link/f", "/real/f"}, Names{"/b", "/a"}}) {
    SCOPED_TRACE(names.read);
    ASSERT_TRUE(
        write(names.written, "1", std::string_view(names.written) == "/a" ? WriteFlag::append : WriteFlag::create));
    auto has_read = PausePoints::arm("fill.after_backend_read");
    std::jthread early([&] { (void)read(names.read); });
    ASSERT_TRUE(has_read->wait_for_arrival());
    ASSERT_TRUE(cached->write(ctx, path_of(names.written), "2", 0, WriteFlag::append));
    std::string late;
    std::jthread reader([&] { late = read(names.read); });
    // A write to a hard-linked file invalidates the whole mount, so that reader does not wait for the old flight.
    if (std::string_view(names.read) == "/b") reader.join();
    ASSERT_TRUE(!reader.joinable() || wait_for_followers(1));
    has_read->release();
    early.join();
    if (reader.joinable()) reader.join();
    EXPECT_EQ(late, read_backend(names.written));
  }
}

TEST_F(AliasTest, WriteThroughTwoSymlinksIsSeenAtTheTarget) {
  ASSERT_TRUE(mkdir("/real") && mkdir("/other"));
  ASSERT_TRUE(write("/other/g", "old"));
  std::filesystem::create_directory_symlink("real", root + "/link");
  std::filesystem::create_symlink("../other/g", root + "/real/l");
  EXPECT_EQ(read("/other/g"), "old");
  EXPECT_EQ(stat_size("/other/g"), "3");
  EXPECT_EQ(list("/other"), "g");
  ASSERT_TRUE(cached->write(ctx, path_of("/link/l"), " and new", 0, WriteFlag::append));
  EXPECT_EQ(read("/other/g"), "old and new");
  EXPECT_EQ(stat_size("/other/g"), "11");
  ASSERT_TRUE(cached->truncate(ctx, path_of("/link/l"), 1));
  EXPECT_EQ(read("/other/g"), "o");
}

// Two names of one file are written concurrently. The second write commits before the first one does.
TEST_F(AliasTest, OverwrittenValueIsNotCached) {
  ASSERT_TRUE(mkdir("/real"));
  std::filesystem::create_directory_symlink("real", root + "/link");
  const std::function<void()> interludes[] = {[&] { (void)core->invalidation_worker().sweep(); },
                                              [&] { EXPECT_TRUE(core->flush()); }};
  for (const auto& interlude : interludes) {
    auto paused = PausePoints::arm("mutation.after_backend");
    std::jthread writer([&] { EXPECT_TRUE(write("/real/f", "first")); });
    ASSERT_TRUE(paused->wait_for_arrival());
    EXPECT_TRUE(write("/link/f", "second"));
    interlude();
    paused->release();
    writer.join();
    EXPECT_EQ(read("/real/f"), "second");
  }
}

TEST_F(AliasTest, HardLinksAreNeverCached) {
  ASSERT_TRUE(write("/a", "one"));
  std::filesystem::create_hard_link(root + "/a", root + "/b");
  ASSERT_TRUE(cached->invalidate(ctx, path_of("/")));
  EXPECT_EQ(read("/a"), "one");
  EXPECT_EQ(read("/b"), "one");
  EXPECT_EQ(list("/"), "a b");
  ASSERT_TRUE(cached->write(ctx, path_of("/a"), "+", 0, WriteFlag::append));
  EXPECT_EQ(read("/b"), read_backend("/b"));
  EXPECT_EQ(stat_size("/b"), std::to_string(read_backend("/b").size()));
}

TEST_F(AliasTest, OtherSpellingsOfAPathAreTheSamePath) {
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/f", "one"));
  for (const char* spelling : {"/d//f", "/./d/f", "/d/./f", "/d/f/"}) EXPECT_EQ(read(spelling), "one") << spelling;
  ASSERT_TRUE(write("/d/f", "two"));
  for (const char* spelling : {"/d//f", "/./d/f", "/d/./f", "/d/f/"}) EXPECT_EQ(read(spelling), "two") << spelling;
}

// The link is not followed, whatever was cached under its name before.
TEST_F(AliasTest, SymlinkOutOfTheRootIsNotFollowed) {
  char name[] = "/tmp/ragfs_alias_XXXXXX";
  ASSERT_NE(::mkdtemp(name), nullptr);
  std::filesystem::copy_file("/etc/hostname", std::string(name) + "/secret");
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/secret", "mine"));
  EXPECT_EQ(read("/d/secret"), "mine");
  EXPECT_EQ(list("/d"), "secret");
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  std::filesystem::create_directory_symlink(name, root + "/d");
  for (int pass = 0; pass < 2; ++pass) {
    EXPECT_EQ(read("/d/secret"), read_backend("/d/secret"));
    EXPECT_TRUE(read("/d/secret").starts_with("ERROR"));
    EXPECT_TRUE(list("/d").starts_with("ERROR"));
    EXPECT_FALSE(write("/d/secret", "over it"));
  }
  std::filesystem::remove_all(name);
}

// Each memfs instance has its own identity, so it never sees the entries of an earlier one in the provider.
TEST_F(AliasTest, NewMemfsDoesNotSeeEntriesOfTheOldOne) {
  for (int run = 0; run < 2; ++run) {
    backend = std::shared_ptr<FileSystem>(as_file_system(MemBackend::open({})).value());
    open_over({}, {});
    EXPECT_EQ(read("/f"), "ERROR not_found");
    EXPECT_EQ(list("/"), "");
    EXPECT_TRUE(write("/f", "of run " + std::to_string(run)));
    EXPECT_EQ(read("/f"), "of run " + std::to_string(run));
  }
}

TEST_F(AliasTest, RemountedDirectoryDoesNotSeeEntriesOfTheOldOne) {
  ASSERT_TRUE(write("/f", "first"));
  EXPECT_EQ(read("/f"), "first");
  char name[] = "/tmp/ragfs_alias_XXXXXX";
  ASSERT_NE(::mkdtemp(name), nullptr);
  LocalConfig config;
  config.root_dir = name;
  auto other = as_file_system(LocalBackend::open(config));
  ASSERT_TRUE(other);
  CachedFileSystem remounted(std::shared_ptr<FileSystem>(*std::move(other)), core, {});
  EXPECT_EQ(text_of(remounted.read(ctx, path_of("/f"), 0, 0)), "ERROR not_found");
  std::filesystem::remove_all(name);
}

}  // namespace
}  // namespace ragfs
