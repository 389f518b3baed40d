// A repeated read-only call on a cached s3fs sends no request, and has the result of the uncached backend.
#include <fmt/format.h>

#include "ragfs/cache/cached_file_system.h"
#include "tests/s3/s3_fixture.h"
#include "tests/support/scripted/scripted_provider.h"

namespace ragfs::s3_test {
namespace {

class S3WarmRequests : public S3Test {
 protected:
  void SetUp() override {
    open();
    CacheCoreConfig coherence;
    coherence.guard.operation_timeout_ms = 10'000;
    MountCacheConfig mount;
    mount.cached_grep = true;  // the default for configured mounts
    cached = std::make_unique<CachedFileSystem>(
        as_file_system(s3::S3Backend::open(config)).value(),
        std::make_shared<CacheCore>(coherence, std::make_shared<ScriptedProvider>()), mount);
  }

  template <typename T>
  static std::string error_text(const Result<T>& result) {
    return result ? "ok" : result.error().text();
  }
  // The outcomes of all read-only calls that apply to `path`.
  std::string describe(FileSystem& on, PathView path) {
    const Result<FileInfo> info = on.stat(ctx, path);
    std::string text = error_text(info);
    if (info)
      text += fmt::format(" {} {} {} {} {}", info->name, info->size, info->mode, info->mtime_ns, info->is_dir());
    if (!info || !info->is_dir()) text += error_text(on.read(ctx, path, 0, 0));
    if (info && !info->is_dir()) return text;
    text += error_text(on.read_dir(ctx, path)) + error_text(on.tree(ctx, path, {}));
    text += error_text(on.glob(ctx, path, "**/*.md", {}));
    const auto on_match = [&](GrepMatch&& match) { return !text.append(match.file).empty(); };
    const std::string searched = error_text(on.grep(ctx, path, {.pattern = "x", .recursive = true}, on_match));
    return text + searched;
  }

  std::unique_ptr<CachedFileSystem> cached;
};

TEST_F(S3WarmRequests, AreZeroAndResultsAreEqual) {
  put("/a/d/f.md", "x");
  put("/a/d/.hidden", "x");
  ASSERT_TRUE(fs->mkdir(ctx, P("/a/empty"), kDefaultDirMode));
  const auto check = [&] {
    for (const char* path : {"/a/d/none", "/a/n/o/ne", "/a/d/f.md/below", "/a/empty/none", "/a/d/.hidden", "/a/d/F.md",
                             "/a/d/f.md", "/a/d", "/a/n", "/a/empty", "/a"}) {
      const std::string expected = describe(*fs, P(path));
      EXPECT_EQ(describe(*cached, P(path)), expected);
      EXPECT_EQ(count_requests([&] { EXPECT_EQ(describe(*cached, P(path)), expected); }), 0U) << path;
    }
  };
  check();
  EXPECT_EQ(count_requests([&] { EXPECT_TRUE(cached->ensure_parent_dirs(ctx, P("/a/n/o/f"), kDefaultDirMode)); }), 0U);
  ASSERT_TRUE(cached->write(ctx, P("/a/n/o/ne/f.md"), "x", 0, WriteFlag::create));  // creates directories implicitly
  EXPECT_TRUE(cached->stat(ctx, P("/a/n/o/ne")));
  ASSERT_TRUE(cached->remove(ctx, P("/a/n/o/ne/f.md")));
  check();

  const std::string name(250, 'n');
  for (const std::string& path : {std::string("/a/.ragfs-s3-x"), fmt::format("/a/{0}/{0}/{0}/{0}/{0}", name)}) {
    EXPECT_EQ(kind(cached->stat(ctx, P(path))), "invalid_path");
  }
}

TEST_F(S3WarmRequests, ABoundedListingFails) {
  for (const char* path : {"/d/1", "/d/2", "/d/3"}) put(path, "x");
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/d"), {.max_entries = 2})), "too_large");
}

}  // namespace
}  // namespace ragfs::s3_test
