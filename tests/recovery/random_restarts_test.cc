// A random sequence of runs: with and without the cache, closed cleanly or killed, with several mounts, a near cache,
// prefetching, and external edits between runs. Every read must match the backend.
#include <fmt/format.h>
#include <signal.h>

#include <array>
#include <cstdlib>
#include <map>
#include <optional>
#include <random>

#include "tests/recovery/instance_fixture.h"
#include "tests/redis/redis_server.h"
#include "tests/support/seed.h"

namespace ragfs {
namespace {

constexpr std::array kDirectories{"", "/a", "/a/b", "/a/b/c", "/d"};
constexpr std::array kNames{"f", "g", ".abstract.md", ".overview.md"};

class RandomRestarts : public InstanceFixture, public ::testing::WithParamInterface<Engine> {
 protected:
  void SetUp() override {
    InstanceFixture::SetUp();
    if (GetParam() == Engine::redis) redis.emplace();
    std::filesystem::create_directories(root + "/disk");
    seed = seed_of_run();
    random.seed(seed);
  }
  size_t below(size_t end) { return std::uniform_int_distribution<size_t>(0, end - 1)(random); }
  bool one_in(size_t count) { return below(count) == 0; }
  std::string directory() { return kDirectories[below(kDirectories.size())]; }
  std::string file() { return directory() + "/" + kNames[below(kNames.size())]; }
  std::string text() { return fmt::format("{:06}", below(1'000'000)); }  // fixed length

  // Mounts the tree up to three times.
  Config any_config() {
    std::string cache = fmt::format("      state_dir: {}/state\n      operation_timeout_ms: 20000\n", root);
    if (one_in(6)) cache += "      enabled: false\n";
    if (one_in(2)) cache += "      prefetch: {enabled: true, cooldown_ms: 1000}\n";
    if (one_in(3)) cache += "      warm_on_start: true\n";
    if (redis) {
      cache += fmt::format(
          "      provider: redis\n      near_cache_bytes: {}\n      redis: {{connect_timeout_ms: 20000, endpoints: "
          "['{}']}}\n",
          one_in(2) ? "0" : "1MiB", redis->unix_endpoint());
    } else {
      cache += fmt::format(
          "      embedded: {{dram_bytes: 1MiB, disk: {{directories: ['{}/disk'], capacity_bytes: 8MiB, "
          "min_free_bytes: 0}}}}\n",
          root);
    }
    std::string mounts = mount("/all");
    if (!one_in(3)) mounts += mount("/a");
    if (!one_in(3)) mounts += mount("/b");
    const auto parsed =
        parse_config("storage:\n  agfs:\n    mounts:\n" + mounts + "    cache:\n" + cache, root + "/t.yaml");
    EXPECT_TRUE(parsed) << parsed.error().message;
    return *parsed;
  }
  std::string mount(std::string_view path) {
    return fmt::format("      - {{path: {}, type: localfs, durability: none, local_dir: {}/files{}}}\n", path, root,
                       one_in(8) ? ", cache: false" : "");
  }

  // Returns a path to the file through a random mount.
  Path place_of(const Instance& instance, const std::string& path) {
    const std::vector<MountStatus> mounts = instance.mounts();
    return Path::parse(mounts[below(mounts.size())].path + path).value();
  }

  std::string backend_file(const std::string& path) const {
    const std::string name = root + "/files" + path;
    return std::filesystem::is_regular_file(name) ? backend_content(path) : "";
  }
  std::map<std::string, uint64_t> backend_listing(const std::string& path) const {
    std::map<std::string, uint64_t> all;
    std::error_code error;
    for (const auto& entry : std::filesystem::directory_iterator(root + "/files" + path, error)) {
      all[entry.path().filename()] = entry.is_regular_file() ? entry.file_size() : 0;
    }
    return all;
  }

  // Returns a description of the mismatch, or "".
  std::string check(Instance& instance) {
    const std::string wanted = file();
    const Path place = place_of(instance, wanted);
    const auto got = instance.fs().read(Context(), place, 0, 0);
    if ((got ? got->str() : "") != backend_file(wanted)) {
      return fmt::format("{}: read {}, expected {}", place.text(), got ? got->str() : got.error().text(),
                         backend_file(wanted));
    }
    const bool there = instance.fs().exists(Context(), place).value_or(false);
    if (there != std::filesystem::exists(root + "/files" + wanted)) return place.text() + ": exists() is wrong";
    const std::string listed = directory();
    std::map<std::string, uint64_t> names;
    const auto entries = instance.fs().read_dir(Context(), *Path::parse("/all" + listed));
    if (entries) {
      for (const FileInfo& entry : *entries) names[entry.name] = entry.kind == FileKind::file ? entry.size : 0;
    }
    return names == backend_listing(listed) ? "" : fmt::format("/all{}: its listing is wrong", listed);
  }

  // Returns true if the mutation succeeded.
  bool change(Instance& instance) {
    FileSystem& fs = instance.fs();
    const Context ctx;
    const Path path = place_of(instance, file());
    const std::string from = kDirectories[1 + below(kDirectories.size() - 1)];
    const std::string to = kDirectories[1 + below(kDirectories.size() - 1)];
    switch (below(12)) {
      case 0: return fs.remove(ctx, path).has_value();
      case 1: return fs.remove_all(ctx, *Path::parse("/all" + from)).has_value();
      case 2: return fs.rename(ctx, *Path::parse("/all" + from), *Path::parse("/all" + to)).has_value();
      case 3: return fs.rename(ctx, path, *Path::parse("/all" + file())).has_value();
      case 4: return fs.write(ctx, path, text(), 0, WriteFlag::append).has_value();
      case 5: return fs.truncate(ctx, path, below(6)).has_value();
      case 6: return fs.copy(ctx, path, *Path::parse("/all" + file())).has_value();
      default:
        return fs.ensure_parent_dirs(ctx, path, kDefaultDirMode) && fs.write(ctx, path, text(), 0, WriteFlag::create);
    }
  }

  // An external edit between runs that preserves the file's size and modification time.
  void edit() {
    const std::string name = root + "/files" + file();
    std::error_code error;
    const auto time = std::filesystem::last_write_time(name, error);
    std::filesystem::create_directories(std::filesystem::path(name).parent_path(), error);
    std::ofstream(name) << text();
    if (!error) std::filesystem::last_write_time(name, time, error);
  }

  uint64_t seed = 0;
  std::mt19937_64 random;
  std::optional<redis_test::RedisServer> redis;
};

TEST_P(RandomRestarts, EveryReadMatchesTheBackend_SEEDED) {
  const int runs = std::getenv("RAGFS_TEST_FULL") != nullptr ? 1'000 : 60;
  constexpr int kSteps = 150;
  int meaningful_runs = 0;
  for (int run_index = 0; run_index < runs; ++run_index) {
    const Config config = any_config();
    std::filesystem::create_directories(root + "/files/a/b");
    random.discard(1);  // the child's random numbers do not advance this generator
    Child child([&](Child&) {
      auto instance = open(config);
      if (!instance) return 1;
      const size_t killed_at = one_in(3) ? below(kSteps) : kSteps;
      int changes = 0;
      for (size_t step = 0; step < kSteps; ++step) {
        if (step == killed_at) (void)::kill(::getpid(), SIGKILL);
        if (one_in(3) && change(*instance)) ++changes;
        if (const std::string wrong = check(*instance); !wrong.empty()) {
          fmt::print(stderr, "run {} step {}: {}\n", run_index, step, wrong);
          return 2;
        }
      }
      const bool is_meaningful = changes >= 10 && instance->cache_report().hits > 0;
      return close(*instance) ? (is_meaningful ? 10 : 0) : 3;
    });
    const int ended = child.wait();
    meaningful_runs += ended == 10 ? 1 : 0;
    ASSERT_TRUE(ended == 0 || ended == 10 || ended == -SIGKILL)
        << ended << " in run " << run_index << " of seed " << seed;
    random.discard(1'000);
    while (one_in(2)) edit();
  }
  EXPECT_GT(meaningful_runs, 0) << "no run had both hits and successful mutations, with seed " << seed;
}

INSTANTIATE_TEST_SUITE_P(Engines, RandomRestarts, ::testing::Values(Engine::redis, Engine::disk),
                         [](const auto& info) { return info.param == Engine::redis ? "redis" : "disk"; });

}  // namespace
}  // namespace ragfs
