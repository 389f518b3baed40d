// A directory in S3 stays known while its files change, but not after any node may have removed it.
#include "tests/s3/two_nodes_fixture.h"
#include "tests/support/scripted/scripted_provider.h"

namespace ragfs::s3_test {
namespace {

class S3KnownDirectories : public S3TwoNodes {
 protected:
  std::shared_ptr<CacheProvider> make_provider() override { return std::make_shared<ScriptedProvider>(); }
  void expect_known(std::string_view path) {
    const FileInfo expected = fs->stat(ctx, P(path)).value();
    const uint64_t requests = count_requests([&] {
      EXPECT_TRUE(ours->stat(ctx, P(path)).value_or(FileInfo()) == expected) << path;
      EXPECT_EQ(mkdir(path), "already_exists") << path;
    });
    EXPECT_EQ(requests, 0U) << path;
  }
  // Makes `dir` a known directory without a marker, whose only file is "f".
  void know_implicit(const std::string& dir) {
    write(*ours, dir + "/f");
    EXPECT_EQ(stat(dir), "directory");
    write(*ours, dir + "/f");
    expect_known(dir);
  }
};

TEST_F(S3KnownDirectories, OutlastMutationsInAndBesideThem) {
  put("/a/old", "x");
  EXPECT_EQ(mkdir("/a"), "already_exists");
  expect_known("/a");
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(mkdir("/a/d"), "ok"); }), 3U) << "a lookup, a listing and a PUT";
  expect_known("/a/d");
  expect_known("/a");
  write(*ours, "/a/d/f");
  for (const char* path : {"/a/d/g", "/a/beside/g", "/g"}) {
    write(*theirs, path);
    ASSERT_TRUE(theirs->remove(ctx, P(path)));
    expect_known("/a/d");
    expect_known("/a");
  }
  EXPECT_EQ(kind(ours->mkdir(ctx, P("/a/d"), 0700)), kind(fs->mkdir(ctx, P("/a/d"), 0700)));
}

TEST_F(S3KnownDirectories, EndWithEveryKindOfRemovalByEitherNode) {
  using Removal = std::function<bool(FileSystem&)>;
  const std::vector<Removal> removals = {
      [&](FileSystem& node) { return node.remove(ctx, P("/a/d/f")).has_value(); },
      [&](FileSystem& node) { return node.compare_and_remove(ctx, P("/a/d/f"), "x").value_or(false); },
      [&](FileSystem& node) { return node.replace(ctx, P("/a/d/f"), P("/replaced")).has_value(); },
      [&](FileSystem& node) { return node.rename(ctx, P("/a/d/f"), P("/renamed")).has_value(); },
      [&](FileSystem& node) { return node.remove_all(ctx, P("/a/d")).has_value(); },
      [&](FileSystem& node) { return node.rename(ctx, P("/a"), P("/b")) && node.remove_all(ctx, P("/b")); }};
  for (FileSystem* node : {ours.get(), theirs.get()}) {
    for (const Removal& removal : removals) {
      know_implicit("/a/d");
      EXPECT_EQ(stat("/a"), "directory");
      ASSERT_TRUE(removal(*node));
      EXPECT_EQ(stat("/a/d"), "not_found");
      EXPECT_EQ(stat("/a"), "not_found");
    }
    EXPECT_EQ(mkdir("/made"), "ok");
    ASSERT_TRUE(node->remove(ctx, P("/made")));
    write(*node, "/made");
    EXPECT_EQ(stat("/made"), "file");
    ASSERT_TRUE(node->remove(ctx, P("/made")));
  }
}

TEST_F(S3KnownDirectories, AreNotLearnedFromACallThatARemovalOvertook) {
  const auto remove = [&](const char* path) { return [this, path] { EXPECT_TRUE(theirs->remove(ctx, P(path))); }; };
  for (const char* point : {"mutation.after_backend", "mutation.committed"}) {
    know_implicit("/d");
    interleave(point, [&] { write(*ours, "/d/f"); }, remove("/d/f"));
    EXPECT_EQ(stat("/d"), "not_found") << point;
    interleave(point, [&] { EXPECT_EQ(mkdir("/d"), "ok"); }, remove("/d"));
    EXPECT_EQ(stat("/d"), "not_found") << point;
  }
  write(*theirs, "/d/f");
  interleave("fill.after_backend_list", [&] { EXPECT_EQ(stat("/d"), "directory"); }, remove("/d/f"));
  EXPECT_EQ(stat("/d"), "not_found");

  know_implicit("/d");
  interleave("mutation.after_backend", remove("/d/f"), [&] { EXPECT_EQ(stat("/d"), "not_found"); });
}

TEST_F(S3KnownDirectories, ObeyTheRulesForOutsideChanges) {
  know_implicit("/old");
  clock.advance_ms(59'000);
  write(*ours, "/old/f");
  ASSERT_TRUE(fs->remove(ctx, P("/old/f")));
  clock.advance_ms(1'000);
  EXPECT_EQ(stat("/old"), "not_found");

  know_implicit("/locked");
  ASSERT_TRUE(fs->remove(ctx, P("/locked/f")));
  EXPECT_EQ(kind(ours->stat(Context{.bypass = {.cache = true}}, P("/locked"))), "not_found");
  ours->require_revalidation(P("/locked/f"));
  EXPECT_EQ(stat("/locked"), "not_found");

  mount.policy.bypass_prefixes = {"/d"};
  for (const bool shared : {false, true}) {
    ours = open_node();
    EXPECT_EQ(mkdir("/d"), "ok");
    ASSERT_TRUE(fs->remove(ctx, P("/d")));
    EXPECT_EQ(stat("/d"), "not_found") << shared;
    mount.policy.bypass_prefixes.clear();
    mount.use.shared = true;
  }
}

TEST_F(S3KnownDirectories, AreNotLearnedFromAMkdirWithoutAMarker) {
  config.directory_marker_mode = "none";
  mount.has_markers = false;
  ours = open_node();
  EXPECT_EQ(mkdir("/d"), "ok");
  EXPECT_EQ(stat("/d"), "not_found");
}

}  // namespace
}  // namespace ragfs::s3_test
