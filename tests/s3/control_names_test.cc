// The name of a control file, such as "status", bypasses the cache for a file but not for a directory.
#include <fmt/format.h>

#include <random>

#include "tests/s3/two_nodes_fixture.h"
#include "tests/support/scripted/scripted_provider.h"
#include "tests/support/seed.h"

namespace ragfs::s3_test {
namespace {

class S3ControlNames : public S3TwoNodes {
 protected:
  std::shared_ptr<CacheProvider> make_provider() override { return std::make_shared<ScriptedProvider>(); }

  std::string describe_as_file(FileSystem& on, std::string_view path) {
    const Result<FileInfo> info = on.stat(ctx, P(path));
    const Result<Bytes> data = on.read(ctx, P(path), 0, 0);
    const std::string attributes = info ? fmt::format("{} {}", info->is_dir(), info->size) : kind(info);
    return fmt::format("{}, {}, {}", attributes, on.exists(ctx, P(path)).value(), data ? data->str() : kind(data));
  }
  std::string describe_as_directory(FileSystem& on, std::string_view path) {
    std::string text = kind(on.read_dir(ctx, P(path)));
    for (const TreeEntry& entry : on.tree(ctx, P(path), {}).value_or(std::vector<TreeEntry>())) {
      text += fmt::format(" {}:{}", entry.path, entry.info.size);
    }
    return text;
  }

  // Returns the number of requests of each call that uses /NAME/NAME as a directory.
  std::vector<uint64_t> requests_for_directory(const std::string& name) {
    const std::string top = "/top-of-" + name;
    const std::string dir = fmt::format("{0}/{1}/{1}", top, name);
    const std::vector<std::function<void()>> calls = {
        [&] { (void)mkdir(top + "/" + name); },
        [&] { (void)mkdir(dir); },
        [&] { write(*ours, dir + "/f.md"); },
        [&] { (void)describe_as_directory(*ours, top); },
        [&] { (void)describe_as_directory(*ours, dir); },
        [&] { (void)describe_as_file(*ours, dir + "/absent.md"); },
        [&] { (void)ours->glob(ctx, P(dir), "**/*.md", {}); },
    };
    EXPECT_EQ(mkdir(top), "ok");
    for (const auto& call : calls) call();
    std::vector<uint64_t> requests;
    for (const auto& call : calls) requests.push_back(count_requests(call));
    return requests;
  }
};

TEST_F(S3ControlNames, DirectoriesNeedNoMoreRequestsThanOthers) {
  const std::vector<uint64_t> ordinary = requests_for_directory("docs");
  EXPECT_EQ(requests_for_directory("messages"), ordinary);
  EXPECT_EQ(requests_for_directory("status"), ordinary);
}

// Control files change without a mutation, so `fs` changes the path here.
TEST_F(S3ControlNames, AFileIsNeverDescribedByTheCache) {
  const auto expect_current = [&] {
    EXPECT_EQ(describe_as_file(*ours, "/a/status"), describe_as_file(*fs, "/a/status"));
    EXPECT_EQ(describe_as_directory(*ours, "/a/status"), describe_as_directory(*fs, "/a/status"));
    (void)describe_as_directory(*ours, "/a");  // caches the listings that could give an outdated answer next time
  };
  put("/a/other", "x");
  for (int round = 0; round < 2; ++round) {
    expect_current();
    put("/a/status", "a file");
    expect_current();
    put("/a/status", "a longer file");
    expect_current();
    ASSERT_TRUE(fs->remove(ctx, P("/a/status")));
    put("/a/status/f", "in a directory");
    expect_current();
    ASSERT_TRUE(fs->remove_all(ctx, P("/a/status")));
    put("/a/status", "a file again");
    expect_current();
    ASSERT_TRUE(fs->remove(ctx, P("/a/status")));
  }
}

TEST_F(S3ControlNames, RandomMutationsOfEitherNodeAreSeen) {
  const std::vector<std::string> paths = {"/r/status", "/r/status/pid", "/r/status/pid/f", "/r/d", "/r/d/pid"};
  const uint64_t seed = seed_of_run();
  std::mt19937_64 random(seed);
  const auto any_path = [&] { return P(paths[random() % paths.size()]); };
  put("/r/other", "x");
  for (int step = 0, changes = 0; changes < 30; ++step) {
    FileSystem& node = random() % 2 == 0 ? *ours : *theirs;
    const PathView path = any_path();
    switch (random() % 4) {
      case 0: changes += node.write(ctx, path, std::string(step, 'x'), 0, WriteFlag::create).has_value(); break;
      case 1: changes += node.mkdir(ctx, path, kDefaultDirMode).has_value(); break;
      case 2: changes += node.remove_all(ctx, path).has_value(); break;
      default: changes += node.rename(ctx, path, any_path()).has_value();
    }
    SCOPED_TRACE(fmt::format("RAGFS_STRESS_SEED={}, step {}", seed, step));
    ASSERT_EQ(describe_as_directory(*ours, "/r"), describe_as_directory(*fs, "/r"));
    const std::string& checked = paths[random() % paths.size()];
    ASSERT_EQ(describe_as_directory(*ours, checked), describe_as_directory(*fs, checked)) << checked;
    ASSERT_EQ(describe_as_file(*ours, checked), describe_as_file(*fs, checked)) << checked;
  }
}

}  // namespace
}  // namespace ragfs::s3_test
