// A node's own writes keep its cached S3 listings valid, and writes of other nodes and programs are not hidden by that.
#include <fmt/format.h>

#include <atomic>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/s3/two_nodes_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3ListingUpdates : public S3TwoNodes {
 protected:
  std::shared_ptr<CacheProvider> make_provider() override {
    EmbeddedConfig embedded;
    embedded.dram_bytes = 16 << 20;
    return EmbeddedProvider::create(embedded).value();
  }

  std::string describe(FileSystem& node, std::string_view dir) {
    FlaggedResult<std::vector<FileInfo>> entries = node.read_dir(ctx, P(dir));
    if (!entries) return kind(entries);
    sort_entries(*entries);
    std::string text;
    for (const FileInfo& e : *entries) {
      text += fmt::format("{} {} {} {} {} {}\n", e.name, e.is_dir(), e.size, e.mode, e.mtime_ns, e.version_hash);
    }
    return text;
  }
  // Compares our listings with the store's, and returns the number of our requests.
  uint64_t compare(std::initializer_list<const char*> dirs) {
    uint64_t requests = 0;
    for (const char* dir : dirs) {
      const std::string expected = describe(*fs, dir);
      requests += count_requests([&] { EXPECT_EQ(describe(*ours, dir), expected) << dir; });
    }
    return requests;
  }
};

TEST_F(S3ListingUpdates, OwnWritesNeedNoNewListing) {
  put("/a/old", "x");
  compare({"/", "/a"});
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(mkdir("/a/d"), "ok"); }), 2U) << "a PUT and a concurrent HEAD";
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(mkdir("/a/d/e?"), "ok"); }), 2U);
  EXPECT_EQ(compare({"/", "/a", "/a/d", "/a/d/e?"}), 0U);
  write(*ours, "/a/d/f");
  write(*ours, "/a/new/ne#sted/f");
  ASSERT_TRUE(ours->write(ctx, P("/a/old"), "more", 0, WriteFlag::append));
  ASSERT_TRUE(ours->copy(ctx, P("/a/old"), P("/a/d/copy")));
  EXPECT_EQ(compare({"/", "/a", "/a/d", "/a/d/e?", "/a/new", "/a/new/ne#sted"}), 0U);
  EXPECT_EQ(mkdir("/a/d/f"), "already_exists");

  // One name as both a file and a directory, and mutations that update no listing.
  for (const char* path : {"/a/old/below", "/a/new"}) {
    compare({"/", "/a"});
    (void)ours->write(ctx, P(path), "x", 0, WriteFlag::create);
    compare({"/", "/a"});
  }
  compare({"/a/d"});
  ASSERT_TRUE(ours->remove(ctx, P("/a/d/f")));
  write(*ours, "/a/d/g");
  compare({"/", "/a", "/a/d"});
}

TEST_F(S3ListingUpdates, IncludeConcurrentChangesOfOtherNodes) {
  int number = 0;
  const auto write_new = [&](FileSystem& node) {
    return [this, &node, path = fmt::format("/d/{}", ++number)] { write(node, path); };
  };
  for (const char* point : {"mutation.before_backend", "mutation.after_backend", "mutation.committed"}) {
    write(*ours, "/d/f");
    compare({"/", "/d"});
    interleave(point, write_new(*ours), write_new(*theirs));
    compare({"/", "/d"});
    interleave(point, write_new(*theirs), write_new(*ours));
    compare({"/", "/d"});
  }
  interleave("mutation.after_backend", [&] { EXPECT_EQ(mkdir("/d/e"), "ok"); }, [&] { write(*theirs, "/d/e/f"); });
  compare({"/d", "/d/e"});
}

TEST_F(S3ListingUpdates, DoNotDelayOrOverwriteOutsideChanges) {
  write(*ours, "/d/f");
  compare({"/d"});
  put("/d/outside", "x");
  put("/d/implicit/f", "x");
  clock.advance_ms(59'000);
  write(*ours, "/d/g");
  EXPECT_EQ(mkdir("/d/implicit"), "ok") << "as the cached listing implies";
  clock.advance_ms(1'000);
  compare({"/d", "/d/implicit"});

  for (const std::string content : {"x", ""}) {
    const std::string path = "/d/file" + content;
    put(path, content);
    EXPECT_EQ(mkdir(path), "already_exists");
    EXPECT_EQ(get(path), content);
    ASSERT_TRUE(fs->remove(ctx, P(path)));
    EXPECT_EQ(kind(fs->stat(ctx, P(path))), "not_found") << "no marker remains";
    ours->suspect(P("/d"));
    compare({"/d"});
  }
  ASSERT_TRUE(fs->mkdir(ctx, P("/d/marked"), kDefaultDirMode));
  EXPECT_EQ(mkdir("/d/marked"), "already_exists");
  EXPECT_EQ(stat("/d/marked"), "directory");

  compare({"/d"});
  put("/d/locked", "x");
  ours->suspect(P("/d"));
  write(*ours, "/d/h");
  compare({"/d"});
}

TEST_F(S3ListingUpdates, AColdTreeOrGlobIsOneRequest) {
  for (const char* path : {"/t/a/1.md", "/t/b/c/2.md", "/g/a/1.md", "/g/b/c/2.md"}) put(path, "x");
  compare({"/"});
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(ours->tree(ctx, P("/t"), {}).value().size(), 5U); }), 1U);
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(ours->glob(ctx, P("/g"), "**/*.md", {}).value().entries.size(), 2U); }), 1U);
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(kind(ours->tree(ctx, P("/none"), {})), "not_found"); }), 0U);
}

TEST_F(S3ListingUpdates, ARecursiveRemoveSendsItsLookupsTogether) {
  put("/d/f", "x");
  const auto listed = std::make_shared<OneShotEvent>();
  const auto probed = std::make_shared<OneShotEvent>();
  const auto overlapped = std::make_shared<std::atomic<int>>(0);
  proxy.set_handler([=](const ProxyRequest& request) {
    if (request.method != "HEAD" && request.method != "GET") return ProxyAction();
    const bool is_head = request.method == "HEAD";
    (is_head ? probed : listed)->set();
    if ((is_head ? listed : probed)->wait_until(Deadline::in_ms(15'000))) ++*overlapped;
    return ProxyAction();
  });
  EXPECT_EQ(count_requests([&] { EXPECT_TRUE(fs->remove_all(ctx, P("/d"))); }), 3U);
  EXPECT_EQ(*overlapped, 2);
}

}  // namespace
}  // namespace ragfs::s3_test
