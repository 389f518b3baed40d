// Tests what the library adds to a backend that a program supplies.
#include <gtest/gtest.h>

#include <atomic>

#include "ragfs/runtime/instance.h"
#include "tests/contract/backend_contract.h"

namespace ragfs::contract {
namespace {

class ObservedMapBackend final : public example::MapBackend {
 public:
  FileSystemTraits& mutable_traits() { return traits_; }
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override {
    if (path.text() == "/f") ++reads;
    if (path.text() == "/throws") return std::optional<FileContent>().value();
    return MapBackend::read(ctx, path, range);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options) override {
    if (data == "no response") return fail_at(ErrorCode::timeout, path);
    return MapBackend::write(ctx, path, data, offset, flag, options);
  }
  std::atomic<int> reads{0};
};

TEST(CustomBackend, IsMountedBehindTheCache) {
  for (const bool process_local : {true, false}) {
    const TempDir state;
    const auto backend = std::make_shared<ObservedMapBackend>();
    backend->mutable_traits().process_local = process_local;
    ASSERT_EQ(kind(backend->write({}, P("/f"), "old", 0, WriteFlag::create, {})), "ok");
    Config config;
    config.cache.state_dir = state.path();
    config.mounts.push_back({.path = "/m", .type = "custom", .custom_backend = backend});
    config.mounts[0].content_revalidate_ms = kDefaultRevalidateMs;
    const auto instance = Instance::open(config);
    ASSERT_TRUE(instance) << instance.error().text();
    FileSystem& fs = (*instance)->fs();
    for (int i = 0; i < 100; ++i) EXPECT_EQ(fs.read({}, P("/m/f"), 0, 0)->view(), "old");
    EXPECT_LT(backend->reads, 10);
    ASSERT_EQ(kind(fs.write({}, P("/m/f"), "+new", 0, WriteFlag::append)), "ok");
    EXPECT_EQ(fs.read({}, P("/m/f"), 0, 0)->view(), "old+new");
    EXPECT_EQ(kind(fs.read({.bypass = {.cache = true}}, P("/m/throws"), 0, 0)), "internal");
  }
}

TEST(CustomBackend, AReadReturnsThePresentContentByDefault) {
  const TempDir state;
  const auto backend = std::make_shared<ObservedMapBackend>();
  backend->mutable_traits().process_local = false;
  Config config;
  config.cache.state_dir = state.path();
  config.mounts.push_back({.path = "/", .type = "custom", .custom_backend = backend});
  const auto instance = Instance::open(config);
  ASSERT_TRUE(instance) << instance.error().text();
  for (const std::string_view content : {"old", "new"}) {
    ASSERT_EQ(kind(backend->write({}, P("/f"), content, 0, WriteFlag::create, {})), "ok");
    EXPECT_EQ((*instance)->fs().read({}, P("/f"), 0, 0)->view(), content);
  }
}

TEST(CustomBackend, DefaultTraitsAreSafe) {
  const TempDir state;
  const auto backend = std::make_shared<ObservedMapBackend>();
  backend->mutable_traits() = {.type = "mapfs", .identity = backend->traits().identity};
  Config config;
  config.cache.state_dir = state.path();
  config.mounts.push_back({.path = "/", .type = "custom", .custom_backend = backend});
  config.mounts[0].content_revalidate_ms = kDefaultRevalidateMs;
  const auto instance = Instance::open(config);
  ASSERT_TRUE(instance) << instance.error().text();
  FileSystem& fs = (*instance)->fs();
  ASSERT_EQ(kind(fs.write({}, P("/f"), "old", 0, WriteFlag::create)), "ok");
  for (int i = 0; i < 100; ++i) EXPECT_EQ(fs.read({}, P("/f"), 0, 0)->view(), "old");
  EXPECT_LT(backend->reads, 10);

  EXPECT_EQ(fs.write({}, P("/f"), "x", 0, WriteFlag::create_new).error().effect, Effect::none);
  EXPECT_EQ(fs.write({}, P("/f"), "no response", 0, WriteFlag::create).error().effect, Effect::unknown);
  EXPECT_EQ(fs.read({}, P("/f"), 0, 0)->view(), "old");
  ASSERT_EQ(kind(backend->write({}, P("/f"), "applied late", 0, WriteFlag::create, {})), "ok");
  EXPECT_EQ(fs.read({}, P("/f"), 0, 0)->view(), "applied late");
}

TEST(CustomBackend, MustMatchTheTypeOfItsMount) {
  Config config;
  config.mounts = {{.path = "/", .type = "custom"}};
  EXPECT_EQ(kind(Instance::open(config)), "config");
  config.mounts = {{.path = "/", .type = "memfs", .custom_backend = std::make_shared<example::MapBackend>()}};
  EXPECT_EQ(kind(Instance::open(config)), "config");
}

TEST(CustomBackend, AnExceptionFailsTheCallWithAllPossibleFlags) {
  const auto backend = std::make_shared<ObservedMapBackend>();
  backend->mutable_traits().guarantees.no_aliases = false;
  backend->mutable_traits().guarantees.late_apply_bound_ms = 1;
  BackendFileSystem fs(backend);
  const Result<WriteResult> copied = fs.copy({}, P("/throws"), P("/g"));
  EXPECT_EQ(kind(copied), "internal");
  EXPECT_TRUE(flags_of(copied).aliased && flags_of(copied).may_apply_late);
  const std::vector<PathView> paths = {P("/f"), P("/throws")};
  const auto batch = fs.read_many({}, paths);
  ASSERT_EQ(batch.size(), 2U);
  EXPECT_EQ(kind(batch[0]) + " " + kind(batch[1]), "internal internal");
  EXPECT_EQ(fs.stats().snapshot(Operation::read).count, 2U);
}

}  // namespace
}  // namespace ragfs::contract
