// Tests s3fs mounts in a configured Instance: caching, restarts and nested prefixes of one bucket.
#include <fmt/format.h>

#include <atomic>
#include <filesystem>
#include <fstream>

#include "ragfs/config/loader.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/metrics/metrics_page.h"
#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Mounts : public S3Test {
 protected:
  // Returns the YAML entry that mounts `prefix` at `path`.
  std::string mount(const std::string& path, const std::string& prefix, const std::string& encoded = "?#%+@") {
    std::filesystem::create_directories(dir_.path());
    std::ofstream(dir_ / "secret") << S3Server::kSecretKey;
    return fmt::format(
        "      - {{path: {}, content_revalidate_ms: 60000, type: s3fs, "
        "s3: {{bucket: {}, endpoint: '{}', prefix: {}, access_key_id: {}, "
        "secret_access_key_file: {}, normalize_encoding_chars: '{}'}}}}\n",
        path, config.bucket, config.endpoint, prefix, config.access_key_id, dir_ / "secret", encoded);
  }
  void start(const std::string& mounts, const std::string& cache) {
    instance_.reset();
    const auto parsed = parse_config(
        "storage:\n  agfs:\n    mounts:\n" + mounts + "    cache:\n      state_dir: " + (dir_ / "state") + "\n" + cache,
        "t.yaml");
    ASSERT_TRUE(parsed) << parsed.error().message;
    auto opened = Instance::open(*parsed);
    ASSERT_TRUE(opened) << opened.error().message;
    instance_ = *std::move(opened);
  }
  std::string read(const std::string& path) {
    const auto data = instance_->fs().read(ctx, P(path), 0, 0);
    return data ? data->str() : "<" + kind(data) + ">";
  }
  void write(const std::string& path, const std::string& data) {
    EXPECT_EQ(kind(instance_->fs().write(ctx, P(path), data, 0, WriteFlag::create)), "ok") << path;
  }
  uint64_t count(std::string_view name) const {
    for (const auto& [counter, value] : instance_->cache_report().counters) {
      if (counter == name) return value;
    }
    ADD_FAILURE() << "no counter " << name;
    return 0;
  }

  // Unlike S3Test's version, omits the epoch record, which a background thread reads every second.
  template <typename Operation>
  uint64_t count_requests(Operation operation) {
    const auto requests = std::make_shared<std::atomic<uint64_t>>(0);
    proxy.set_handler([requests](const ProxyRequest& request) {
      if (!request.target.contains(".ragfs-s3-epoch")) ++*requests;
      return ProxyAction();
    });
    operation();
    proxy.set_handler({});
    return *requests;
  }

  // Searches for "needle", expects `expected` matches and returns the number of requests. `max_matches == 0` is
  // unlimited.
  uint64_t count_grep_requests(const std::string& path, uint64_t expected, uint64_t max_matches = 0) {
    GrepOptions options{.pattern = "needle", .recursive = true};
    if (max_matches != 0) options.node_limit = max_matches;
    uint64_t found = 0;
    const uint64_t request_count = count_requests([&] {
      const auto done = instance_->fs().grep(ctx, P(path), options, [&](GrepMatch&&) { return ++found, true; });
      EXPECT_EQ(kind(done), "ok");
    });
    EXPECT_EQ(found, expected);
    return request_count;
  }

  redis_test::TempDir dir_;
  std::unique_ptr<Instance> instance_;
};

TEST_F(S3Mounts, CachedFilesNeedNoRequests) {
  start(mount("/s3", config.prefix), "      provider: embedded\n");
  write("/s3/written.md", "one");
  open();
  put("/existing.md", "two");
  EXPECT_EQ(read("/s3/existing.md"), "two");
  const uint64_t requests = count_requests([&] {
    for (int i = 0; i < 10; ++i) {
      EXPECT_EQ(read("/s3/written.md"), "one");
      EXPECT_EQ(read("/s3/existing.md"), "two");
    }
  });
  EXPECT_EQ(requests, 0U);
}

// Regression test: behind the cache, a walk sent one request per directory, and every search read every file again.
TEST_F(S3Mounts, CachedWalksNeedOneRequestPerPage) {
  constexpr uint64_t kFiles = 2'100;
  constexpr uint64_t kDirs = kFiles / 3 + 10;
  S3Server::Objects objects;
  for (uint64_t i = 0; i < kFiles; ++i) {
    const std::string key = fmt::format("{}/w/p{}/d{}/f{}.md", config.prefix, i % 30 / 3, i / 3, i);
    objects[key] = i % 100 == 0 ? "a needle\n" : "hay\n";
  }
  server.put_objects(objects);
  start(mount("/s3", config.prefix), "      prefetch: {enabled: false}\n");  // it would add requests at any time
  const auto tree = [&] {
    return count_requests([&] { EXPECT_EQ(instance_->fs().tree(ctx, P("/s3/w"), {})->size(), kFiles + kDirs); });
  };
  const auto grep = [&] { return count_grep_requests("/s3/w", kFiles / 100); };
  constexpr uint64_t kPages = (kFiles + 999) / 1000;
  EXPECT_LE(count_grep_requests("/s3/w", 1, 1), 2 * kPages + 2 + 64) << "a search for one match reads few files";
  EXPECT_LE(tree(), 2 * kPages + 2);
  EXPECT_EQ(tree(), 0U);
  EXPECT_LE(grep(), kFiles + 2) << "each file once";
  EXPECT_LE(grep(), 2U);
  write("/s3/w/p0/d10/f30.md", "more hay\n");
  EXPECT_LE(tree(), 2U) << "the write invalidated one listing";
  EXPECT_LE(grep(), 3U);
}

// Regression test: after a restart or after revalidate_ms, a search sent one HEAD per file.
TEST_F(S3Mounts, SearchRevalidatesFilesFromTheListing) {
  constexpr size_t kFiles = 1'500;
  constexpr uint64_t kPages = 2;
  constexpr uint64_t kMaxRequests = 2 * kPages + 4;  // excluding reads of changed files
  const std::string cache =
      "      scan_requests_per_minute: 0\n"
      "      operation_timeout_ms: 10000\n      embedded: {disk: {directories: [" +
      (dir_ / "cache") + "]}}\n";
  std::filesystem::create_directories(dir_ / "cache");
  start(mount("/s3", config.prefix), cache);
  std::vector<std::string> paths;
  std::vector<WriteItem> items;
  for (size_t i = 0; i < kFiles; ++i) paths.push_back(fmt::format("/s3/w/{}/f{}.md", i % 3, i));
  for (size_t i = 0; i < kFiles; ++i) items.push_back({P(paths[i]), i % 100 == 0 ? "a needle\n" : "some hay\n"});
  for (size_t i = 0; i < kFiles; i += 20) {  // a batch that takes seconds renews its intent, and is then not cached
    for (const auto& written : instance_->fs().write_many(ctx, std::span(items).subspan(i, 20))) {
      ASSERT_EQ(kind(written), "ok");
    }
  }
  EXPECT_LE(count_grep_requests("/s3", kFiles / 100), kMaxRequests);

  ASSERT_TRUE(instance_->close(Deadline::in_ms(10'000)));
  instance_.reset();
  open();  // another client
  put("/w/0/f0.md", "no noodle");
  put("/w/1/f1.md", "a needle\n");
  put("/w/2/new.md", "a needle\n");
  ASSERT_EQ(kind(fs->remove(ctx, P("/w/1/f100.md"))), "ok");
  start(mount("/s3", config.prefix), cache);
  EXPECT_LE(count_grep_requests("/s3", kFiles / 100), kMaxRequests + 3);
  EXPECT_EQ(count("revalidated"), kFiles - 3);
  EXPECT_LE(count_grep_requests("/s3", kFiles / 100), 2U);

  // A small directory, because the search must end before its listing expires.
  for (int i = 0; i < 40; ++i) put(fmt::format("/few/f{}.md", i), "some hay\n");
  std::string revalidating_mount = mount("/s3", config.prefix);
  revalidating_mount.insert(revalidating_mount.find("type:"), "revalidate_ms: 3000, ");
  start(revalidating_mount, cache);
  (void)count_grep_requests("/s3/few", 0);
  put("/few/f9.md", "a needle\n");
  const Deadline deadline = Deadline::in_ms(30'000);
  while (read("/s3/few/f9.md") != "a needle\n" && !deadline.expired()) {
  }
  // Count the reads that wait instead of the requests, because each file also gets a HEAD in the background.
  const uint64_t misses = count("file_miss");
  (void)count_grep_requests("/s3/few", 1);
  EXPECT_LE(count("file_miss") - misses, 1U);
}

TEST_F(S3Mounts, MetricsCountRequests) {
  start(mount("/s3", config.prefix), "      provider: embedded\n");  // creates the epoch record
  instance_.reset();
  std::string uncached = mount("/s3", config.prefix);
  // Turn the cache off, or the first write would probe the store's conditions.
  const size_t setting = uncached.find("content_revalidate_ms");
  uncached.replace(setting, uncached.find("type:") - setting, "cache: false, ");
  start(uncached + "      - {path: /memory, type: memfs}\n", "      provider: embedded\n");
  proxy.set_handler([first = std::make_shared<std::atomic<bool>>(true)](const ProxyRequest& request) {
    const bool is_throttled = request.method == "PUT" && first->exchange(false);
    return is_throttled ? ProxyAction::status(503, "<Error><Code>SlowDown</Code></Error>") : ProxyAction();
  });
  write("/s3/f.md", "twelve bytes");
  EXPECT_EQ(kind(instance_->fs().copy(ctx, P("/s3/f.md"), P("/s3/g.md"))), "ok");
  EXPECT_EQ(instance_->fs().read_dir(ctx, P("/s3"))->size(), 2U);
  EXPECT_EQ(kind(instance_->fs().remove(ctx, P("/s3/g.md"))), "ok");
  MetricsPage page;
  add_backend_metrics(page, instance_->backends());
  const std::string text = page.text();
  for (const char* line :
       {"ragfs_s3_requests_total{mount=\"/s3\",kind=\"put\"} 2", "ragfs_s3_retries_total{mount=\"/s3\"} 1",
        "ragfs_s3_errors_total{mount=\"/s3\",kind=\"throttled\"} 1",
        "ragfs_s3_requests_total{mount=\"/s3\",kind=\"copy\"} 1", "ragfs_s3_sent_bytes_total{mount=\"/s3\"} 24",
        "ragfs_s3_requests_total{mount=\"/s3\",kind=\"delete\"} 1",
        "ragfs_s3_request_duration_seconds_count{mount=\"/s3\",kind=\"put\"} 2"}) {
    EXPECT_NE(text.find(std::string(line) + "\n"), std::string::npos) << line << "\n" << text;
  }
  EXPECT_EQ(text.find("/memory"), std::string::npos);
}

TEST_F(S3Mounts, NestedPrefixesOfOneConfigurationAreRejected) {
  const std::string mounts = mount("/outer", config.prefix) + mount("/inner", config.prefix + "/team/one");
  const auto parsed = parse_config("storage:\n  agfs:\n    mounts:\n" + mounts, "t.yaml");
  ASSERT_FALSE(parsed);
  EXPECT_TRUE(parsed.error().message.contains("overlaps")) << parsed.error().message;
}

// Regression test: these mounts shared cache keys, although a name with '+' has another object in each of them.
TEST_F(S3Mounts, MountsWithDifferentKeyEncodingsDoNotShareEntries) {
  start(mount("/one", config.prefix, "+") + mount("/two", config.prefix, ""), "      provider: embedded\n");
  write("/one/a+b", "first mount");
  EXPECT_EQ(read("/two/a+b"), "<not_found>");
  write("/two/a+b", "second mount");
  EXPECT_EQ(read("/one/a+b"), "first mount");
  for (const std::string data : {"old", "new"}) {
    write("/one/plain", data);
    EXPECT_EQ(read("/two/plain"), data) << "both mounts have this object";
  }
}

TEST_F(S3Mounts, ChangedKeyEncodingDropsTheEntries) {
  const redis_test::RedisServer redis;
  const std::string cache = "      provider: redis\n      operation_timeout_ms: 10000\n      redis: {endpoints: ['" +
                            redis.endpoint() + "']}\n";
  start(mount("/s3", config.prefix, "+"), cache);
  write("/s3/a+b", "escaped");
  EXPECT_EQ(read("/s3/a+b"), "escaped");
  ASSERT_TRUE(instance_->close(Deadline::in_ms(30'000)));
  start(mount("/s3", config.prefix, "#"), cache);
  EXPECT_EQ(read("/s3/a+b"), "<not_found>");
}

// Two independent instances: neither may serve cached data for a file that the other can write.
TEST_F(S3Mounts, ClientsOfNestedPrefixesSeeEachOthersWrites) {
  const std::string cache = "      provider: embedded\n";
  start(mount("/outer", config.prefix), cache);
  const std::unique_ptr<Instance> outer = std::move(instance_);
  start(mount("/inner", config.prefix + "/team/one"), cache);
  for (const std::string data : {"first", "second", "third"}) {
    EXPECT_EQ(kind(outer->fs().write(ctx, P("/outer/team/one/f.md"), data, 0, WriteFlag::create)), "ok");
    for (int i = 0; i < 2; ++i) EXPECT_EQ(read("/inner/f.md"), data);
  }
  write("/inner/f.md", "last");
  EXPECT_EQ(outer->fs().read(ctx, P("/outer/team/one/f.md"), 0, 0)->str(), "last");
}

// Another program modifies the bucket while the instance is stopped.
TEST_F(S3Mounts, RestartReusesOnlyUnchangedEntries) {
  const redis_test::RedisServer redis;
  const std::string cache = "      provider: redis\n      operation_timeout_ms: 10000\n      redis: {endpoints: ['" +
                            redis.endpoint() + "']}\n      scan_requests_per_minute: 0\n";
  open();
  constexpr int kFiles = 20;
  const auto name = [](int i) { return "/f" + std::to_string(i) + ".md"; };
  for (int i = 0; i < kFiles; ++i) {
    put(name(i), "content " + std::to_string(i));
    // The cache does not trust the version of a file that was modified just before it was cached.
    server.backdate_object(config.prefix + name(i));
  }
  start(mount("/s3", config.prefix), cache);
  for (int i = 0; i < kFiles; ++i) EXPECT_EQ(read("/s3" + name(i)), "content " + std::to_string(i));
  instance_.reset();
  put(name(3), "content X");  // same length as before
  ASSERT_EQ(kind(fs->remove(ctx, P(name(5)))), "ok");

  start(mount("/s3", config.prefix), cache);
  const uint64_t request_count = count_requests([&] {
    for (int i = 0; i < kFiles; ++i) {
      const std::string expected = i == 3 ? "content X" : i == 5 ? "<not_found>" : "content " + std::to_string(i);
      EXPECT_EQ(read("/s3" + name(i)), expected);
    }
  });
  EXPECT_EQ(count("revalidated"), static_cast<uint64_t>(kFiles - 2));
  EXPECT_GE(request_count, 6U) << "one per file up to the missing one, whose parent's listing confirms the others";
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(read("/s3" + name(7)), "content 7"); }), 0U);
}

}  // namespace
}  // namespace ragfs::s3_test
