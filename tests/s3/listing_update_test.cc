// A node's own writes keep its cached S3 listings valid, and writes of other nodes and programs are not hidden by that.
#include <fmt/format.h>

#include <array>
#include <atomic>
#include <random>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/coordination/redis/redis_log.h"
#include "ragfs/fs/names.h"
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/redis/redis_server.h"
#include "tests/s3/two_nodes_fixture.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/seed.h"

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
      if (&node == fs.get() && is_lock_file_name(e.name)) continue;  // only the bare backend lists them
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
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(mkdir("/a/d"), "ok"); }), 2U) << "a PUT and a concurrent lookup";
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

TEST_F(S3ListingUpdates, WritesWithoutAHeadReturnTheStoredVersion) {
  write(*ours, "/d/f");
  compare({"/d"});
  const Deadline until = Deadline::in_ms(120'000);
  for (int without_head = 0; without_head < 20;) {
    ASSERT_FALSE(until.expired());
    FileMeta meta;
    const auto overwrite = [&] { meta = ours->write(ctx, P("/d/f"), "x", 0, WriteFlag::create).value().meta; };
    if (count_requests(overwrite) == 2) ++without_head;  // a listing and the PUT
    ASSERT_EQ(meta.version, fs->version(ctx, P("/d/f")).value());
    compare({"/d"});
  }
}

TEST_F(S3ListingUpdates, SurviveALockFileUnlessADirectoryDependsOnIt) {
  const auto lock = [&](const std::string& dir) { write(*ours, dir + "/.path.ovlock"); };
  const auto unlock = [&](const std::string& dir) {
    const std::string file = dir + "/.path.ovlock";
    EXPECT_TRUE(ours->compare_and_remove(ctx, P(file), "x").value());
  };
  put("/a/d/f", "x");
  compare({"/", "/a", "/a/d"});
  lock("/a/d");
  write(*ours, "/a/d/g");
  unlock("/a/d");
  EXPECT_EQ(compare({"/", "/a", "/a/d"}), 0U);

  lock("/a/new/d");
  compare({"/", "/a", "/a/new", "/a/new/d"});
  unlock("/a/new/d");
  EXPECT_EQ(compare({"/"}), 0U);
  compare({"/a", "/a/new", "/a/new/d"});

  ASSERT_TRUE(ours->remove(ctx, P("/a/d/g")));
  compare({"/", "/a", "/a/d"});
  lock("/a/d");
  interleave(
      "mutation.before_backend", [&] { unlock("/a/d"); }, [&] { EXPECT_TRUE(theirs->remove(ctx, P("/a/d/f"))); });
  compare({"/", "/a", "/a/d"});
}

// The parameter is the kind of log.
class S3ListingUpdatesByLog : public S3ListingUpdates, public ::testing::WithParamInterface<std::string> {
 protected:
  static constexpr size_t kWriters = 3;
  static constexpr std::array kDirs = {"/r", "/r/a", "/r/a/b"};

  LogGrant make_grant() override {
    if (GetParam() == "ring") return S3ListingUpdates::make_grant();
    redis::RedisConfig redis_config;
    redis_config.endpoints = {*redis::Endpoint::parse(redis_server_.emplace().endpoint())};
    redis_config.connect_timeout_ms = 20'000;
    const std::shared_ptr<redis::RedisClient> client = redis::RedisClient::create(redis_config).value();
    return {.epoch = 1,
            .mode = CoordinationMode::redis,
            .log = open_redis_log(client, "t", 1, "", Deadline::in_ms(20'000), 20'000).value(),
            .read_lease_ns = 10 * kNsPerMs};
  }
  void TearDown() override {
    PausePoints::clear();
    ours.reset();
    theirs.reset();
  }

  // Each writer has one file in each directory, which grows with every write.
  void grow_file(FileSystem& node, size_t writer, size_t dir) {
    const size_t size = acknowledged_sizes_[dir][writer] + 1;
    const std::string path = fmt::format("{}/{}", kDirs[dir], writer);
    ASSERT_EQ(kind(node.write(ctx, P(path), std::string(size, 'x'), 0, WriteFlag::create)), "ok");
    acknowledged_sizes_[dir][writer] = size;
  }
  void expect_acknowledged_sizes(FileSystem& node, size_t dir) {
    std::array<size_t, kWriters> before{};
    for (size_t writer = 0; writer < kWriters; ++writer) before[writer] = acknowledged_sizes_[dir][writer];
    const std::vector<FileInfo> entries = node.read_dir(ctx, P(kDirs[dir])).value();
    for (size_t writer = 0; writer < kWriters; ++writer) {
      const auto entry = std::ranges::find(entries, std::to_string(writer), &FileInfo::name);
      EXPECT_GE(entry == entries.end() ? 0 : entry->size, before[writer]) << kDirs[dir] << "/" << writer;
    }
  }
  void run_random_step(size_t writer, uint64_t seed) {
    FileSystem& node = writer == 0 ? *theirs : *ours;
    std::mt19937 random(seed);
    const size_t dir = random() % kDirs.size();
    const std::string other = fmt::format("{}/other{}", kDirs[dir], random() % 2);
    const std::string lock_file = fmt::format("{}/.exact.ovlock.{}", other, writer);
    switch (random() % 10) {
      case 0: (void)node.mkdir(ctx, P(other), kDefaultDirMode); break;
      case 1: (void)node.remove_all(ctx, P(other)); break;
      case 2:
      case 3:
      case 4: grow_file(node, writer, dir); break;
      case 5: (void)node.write(ctx, P(lock_file), "x", 0, WriteFlag::create_new); break;
      case 6: (void)node.compare_and_remove(ctx, P(lock_file), "x"); break;
      default: break;
    }
    expect_acknowledged_sizes(node, dir);
  }

  std::optional<redis_test::RedisServer> redis_server_;
  std::array<std::array<std::atomic<size_t>, kWriters>, kDirs.size()> acknowledged_sizes_{};
};

INSTANTIATE_TEST_SUITE_P(Logs, S3ListingUpdatesByLog, ::testing::Values("ring", "redis"),
                         [](const auto& info) { return info.param; });

// Our read lease never ends here, so with Redis, our intent may be what reveals their write.
TEST_P(S3ListingUpdatesByLog, SkipAListingThatAnotherNodeHasChanged) {
  lease_clock = &clock;
  ours = open_node();
  write(*ours, "/d/f");
  compare({"/", "/d"});
  write(*ours, "/d/g");
  EXPECT_EQ(compare({"/", "/d"}), 0U);
  write(*theirs, "/d/h");
  write(*ours, "/d/i");
  EXPECT_EQ(compare({"/d"}), 1U);
  EXPECT_EQ(compare({"/"}), 0U) << "a write inside /d cannot change it";
}

TEST_P(S3ListingUpdatesByLog, RandomConcurrentWritersSeeEveryAcknowledgedWrite) {
  put("/r/a/b/keep", "x");
  const auto updates = std::make_shared<std::atomic<int>>(0);
  PausePoints::set_handler("listing_update.before_store", [updates] { ++*updates; });
  const uint64_t first_seed = seed_of_run();
  for (uint32_t round = 0; round < 40 || *updates < 10; ++round) {
    ASSERT_LT(round, 1'000U) << "too few listings were updated";
    std::vector<std::future<void>> writers;
    for (size_t writer = 0; writer < kWriters; ++writer) {
      const uint64_t seed = first_seed + round * kWriters + writer;
      writers.push_back(std::async(std::launch::async, [this, writer, seed] { run_random_step(writer, seed); }));
    }
    for (std::future<void>& writer : writers) writer.get();
    for (const char* dir : {"/", "/r", "/r/other0", "/r/a", "/r/a/other1", "/r/a/b"}) {
      const std::string expected = describe(*fs, dir);
      ASSERT_EQ(describe(*ours, dir), expected) << dir << " in round " << round;
      ASSERT_EQ(describe(*theirs, dir), expected) << dir << " in round " << round;
    }
  }
}

TEST_P(S3ListingUpdatesByLog, IncludeConcurrentChangesOfOtherNodes) {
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
    ours->require_revalidation(P("/d"));
    compare({"/d"});
  }
  ASSERT_TRUE(fs->mkdir(ctx, P("/d/marked"), kDefaultDirMode));
  EXPECT_EQ(mkdir("/d/marked"), "already_exists");
  EXPECT_EQ(stat("/d/marked"), "directory");

  compare({"/d"});
  put("/d/locked", "x");
  ours->require_revalidation(P("/d"));
  write(*ours, "/d/h");
  compare({"/d"});
}

// They could take over our cache directory, and must not find a listing from before their mark with a later stamp.
TEST_F(S3ListingUpdates, DoNotPassTheMarkOfAnotherNode) {
  write(*ours, "/d/f");
  compare({"/d"});
  put("/d/outside", "x");
  theirs->require_revalidation(P("/d"));
  (void)describe(*ours, "/d");  // applies the mark to our view
  write(*ours, "/d/g");
  EXPECT_EQ(compare({"/d"}), 1U);
  write(*ours, "/d/h");
  EXPECT_EQ(compare({"/d"}), 0U);
}

TEST_F(S3ListingUpdates, AFailedMkdirKeepsADirectoryThatAnotherNodeHasSeen) {
  write(*ours, "/d/f");
  compare({"/d"});
  const auto seen = std::make_shared<OneShotEvent>();
  proxy.set_handler([seen](const ProxyRequest& request) {
    if (request.method != "HEAD" && request.method != "GET") return ProxyAction();  // a listing replaces a denied HEAD
    (void)seen->wait_until(Deadline::in_ms(20'000));
    return ProxyAction::status(403);
  });
  std::future<std::string> failing = std::async(std::launch::async, [&] { return mkdir("/d/e"); });
  const auto other = open_second_client();
  for (const Deadline until = Deadline::in_ms(20'000); !other->stat(ctx, P("/d/e"));) ASSERT_FALSE(until.expired());
  EXPECT_EQ(kind(other->mkdir(ctx, P("/d/e"), kDefaultDirMode)), "already_exists");
  seen->set();
  EXPECT_EQ(failing.get(), "permission_denied");
  proxy.set_handler({});
  EXPECT_EQ(stat("/d/e"), "directory");
  compare({"/d"});
}

TEST_F(S3ListingUpdates, AColdWalkOfAFileOrMissingPathCachesNoListing) {
  put("/a/file", "x");
  for (const char* path : {"/a/file", "/b/none"}) {
    EXPECT_EQ(kind(ours->tree(ctx, P(path), {})), kind(fs->tree(ctx, P(path), {}))) << path;
    compare({path});
  }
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
    const bool is_lookup = !request.target.contains('?');
    (is_lookup ? probed : listed)->set();
    if ((is_lookup ? listed : probed)->wait_until(Deadline::in_ms(15'000))) ++*overlapped;
    return ProxyAction();
  });
  EXPECT_EQ(count_requests([&] { EXPECT_TRUE(fs->remove_all(ctx, P("/d"))); }), 3U);
  EXPECT_EQ(*overlapped, 2);
}

}  // namespace
}  // namespace ragfs::s3_test
