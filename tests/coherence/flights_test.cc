// Single-flight: concurrent misses of one path share one backend read, including its errors and timeouts.
#include <gtest/gtest.h>

#include <atomic>
#include <thread>
#include <vector>

#include "tests/coherence/hooked_fixture.h"
#include "tests/support/catch_exceptions.h"
#include "tests/support/eventually.h"

namespace ragfs {
namespace {

class FlightsTest : public HookedFixture {
 protected:
  // Blocks the backend's whole-file reads until the gate opens.
  void block_reads() {
    hooked->set_before([hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
      if (operation == "read_file") hook(path.text());
      return std::nullopt;
    });
  }
  // Reads `path` on `count` threads and returns their results.
  std::vector<std::string> read_by(size_t count, const std::string& path) {
    std::vector<std::string> results(count);
    {
      std::vector<std::jthread> threads;
      for (size_t i = 0; i < count; ++i) threads.emplace_back([&, i] { results[i] = read(path); });
      wait_for_readers(count);
      gate.open();
    }
    return results;
  }
  // Waits until there is one leader and all other readers follow it.
  void wait_for_readers(size_t count) {
    ASSERT_TRUE(gate.wait_for_arrivals());
    const auto& counts = core->fills().file_flights().counts();
    const Deadline until = Deadline::in_ms(20'000);
    while (counts.followers.load() + counts.leaders.load() < count && !until.expired()) std::this_thread::yield();
    ASSERT_EQ(counts.leaders.load(), 1U);
    ASSERT_EQ(counts.followers.load(), count - 1);
  }
  scripted::Gate gate;
};

TEST_F(FlightsTest, ConcurrentMissesShareOneBackendRead) {
  put_in_backend("/f.md", "shared");
  block_reads();
  for (const std::string& result : read_by(100, "/f.md")) EXPECT_EQ(result, "shared");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_EQ(read("/f.md"), "shared");
  EXPECT_EQ(hooked->calls("read_file"), 1U) << "it was filled";
  EXPECT_EQ(core->fills().file_flights().active(), 0U);
}

TEST_F(FlightsTest, ConcurrentListingsShareOneBackendCall) {
  constexpr size_t kReaders = 8;
  put_in_backend("/d/f.md", "x");
  hooked->set_before([hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation == "read_dir") hook(path.text());
    return std::nullopt;
  });
  std::vector<std::jthread> readers;
  for (size_t i = 0; i < kReaders; ++i) readers.emplace_back([&] { EXPECT_EQ(list("/d"), "f.md"); });
  EXPECT_TRUE(eventually([&] { return core->fills().listing_flights().counts().followers.load() == kReaders - 1; }));
  gate.open();
  readers.clear();
  EXPECT_EQ(hooked->calls("read_dir"), 1U);
}

TEST_F(FlightsTest, ConcurrentMissesShareTheError) {
  put_in_backend("/f.md", "never read");
  hooked->set_before([hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file") return std::nullopt;
    hook(path.text());
    return Error{ErrorCode::io, "/f.md", 5};
  });
  for (const std::string& result : read_by(100, "/f.md")) EXPECT_EQ(result, "ERROR io");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  hooked->set_before({});
  EXPECT_EQ(read("/f.md"), "never read") << "errors are not cached";
}

TEST_F(FlightsTest, LargeFileIsSharedButNotCached) {
  MountCacheConfig mount;
  mount.policy.max_file_size_bytes = 4;
  open_hooked({}, mount);
  put_in_backend("/big", "12345");
  block_reads();
  for (const std::string& result : read_by(20, "/big")) EXPECT_EQ(result, "12345");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_TRUE(provider->keys().empty());
}

// The leader and its followers get an error, and later reads of the key work.
TEST_F(FlightsTest, BackendExceptionFailsAllReaders) {
  cached = std::make_shared<CachedFileSystem>(catching_exceptions(hooked), core, MountCacheConfig());
  put_in_backend("/f.md", "fine");
  hooked->set_before([hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file") return std::nullopt;
    hook(path.text());
    return Error{ErrorCode::io, std::string().substr(1)};  // throws std::out_of_range
  });
  for (const std::string& result : read_by(50, "/f.md")) EXPECT_EQ(result, "ERROR internal");
  hooked->set_before({});
  EXPECT_EQ(read("/f.md"), "fine");
  EXPECT_EQ(core->fills().file_flights().active(), 0U);
}

TEST_F(FlightsTest, EveryOperationConvertsExceptionsToErrors) {
  cached = std::make_shared<CachedFileSystem>(catching_exceptions(hooked), core, MountCacheConfig());
  put_in_backend("/d/f.md", "x");
  EXPECT_EQ(read("/d/f.md"), "x");
  hooked->set_before(
      [](std::string_view, PathView) -> std::optional<Error> { return Error{ErrorCode::io, std::string().substr(1)}; });
  const Path file = path_of("/d/f.md");
  const Path other = path_of("/d/g.md");
  EXPECT_EQ(kind_of(cached->create(ctx, other)), "internal");
  EXPECT_EQ(kind_of(cached->mkdir(ctx, other, kDefaultDirMode)), "internal");
  EXPECT_EQ(kind_of(cached->ensure_parent_dirs(ctx, path_of("/x/y"), kDefaultDirMode)), "internal");
  EXPECT_EQ(kind_of(cached->write(ctx, file, "y", 0, WriteFlag::create)), "internal");
  EXPECT_EQ(kind_of(cached->compare_and_write(ctx, file, "x", "y")), "internal");
  EXPECT_EQ(kind_of(cached->compare_and_remove(ctx, file, "x")), "internal");
  EXPECT_EQ(kind_of(cached->truncate(ctx, file, 0)), "internal");
  EXPECT_EQ(kind_of(cached->touch(ctx, file)), "internal");
  EXPECT_EQ(kind_of(cached->chmod(ctx, file, 0600)), "internal");
  EXPECT_EQ(kind_of(cached->rename(ctx, file, other)), "internal");
  EXPECT_EQ(kind_of(cached->replace(ctx, file, other)), "internal");
  EXPECT_EQ(kind_of(cached->copy(ctx, file, other)), "internal");
  EXPECT_EQ(kind_of(cached->remove(ctx, file)), "internal");
  EXPECT_EQ(kind_of(cached->remove_all(ctx, file)), "internal");
  EXPECT_EQ(kind_of(cached->read(ctx, other, 1, 1)), "internal");
  EXPECT_EQ(kind_of(cached->read_file(ctx, other)), "internal");
  EXPECT_EQ(kind_of(cached->read_dir(ctx, path_of("/d"))), "internal");
  EXPECT_EQ(kind_of(cached->read_internal_dir(ctx, path_of("/d"))), "internal");
  EXPECT_EQ(kind_of(cached->stat(ctx, other)), "internal");
  EXPECT_EQ(kind_of(cached->exists(ctx, other)), "internal");
  EXPECT_EQ(kind_of(cached->version(ctx, file)), "internal");
  EXPECT_EQ(kind_of(cached->resolve(ctx, file)), "internal");
  EXPECT_EQ(kind_of(cached->tree(ctx, path_of("/d"), {})), "internal");
  EXPECT_EQ(kind_of(cached->glob(ctx, path_of("/d"), "*", {})), "internal");
  EXPECT_EQ(kind_of(cached->grep(ctx, path_of("/d"), {.pattern = "x"}, [](GrepMatch&&) { return true; })), "internal");
  hooked->set_before({});
  EXPECT_EQ(read("/d/f.md"), "x");
  EXPECT_EQ(list("/d"), "f.md");
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(5'000)));
}

// The backend throws after it has applied the write.
TEST_F(FlightsTest, MutationThatThrowsStillInvalidates) {
  cached = std::make_shared<CachedFileSystem>(catching_exceptions(hooked), core, MountCacheConfig());
  put_in_backend("/f.md", "old");
  EXPECT_EQ(read("/f.md"), "old");
  hooked->set_after([](std::string_view operation, PathView) -> std::optional<Error> {
    if (operation != "write") return std::nullopt;
    return Error{ErrorCode::io, std::string().substr(1)};
  });
  EXPECT_FALSE(write("/f.md", "new"));
  EXPECT_EQ(read("/f.md"), "new");
}

TEST_F(FlightsTest, FollowerTimesOutWithoutASecondRead) {
  put_in_backend("/f.md", "late");
  block_reads();
  std::string leader_result;
  std::jthread leader([&] { leader_result = read("/f.md"); });
  ASSERT_TRUE(gate.wait_for_arrivals());
  Context short_deadline;
  short_deadline.deadline = Deadline::in_ms(20);
  const Deadline default_timeout = Deadline::in_ms(InflightLimits().follower_timeout_ms);
  EXPECT_EQ(text_of(cached->read(short_deadline, path_of("/f.md"), 0, 0)), "ERROR timeout");
  EXPECT_FALSE(default_timeout.expired()) << "the follower ignored its deadline";
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  EXPECT_EQ(core->fills().file_flights().counts().follower_timeouts.load(), 1U);
  gate.open();
  leader.join();
  EXPECT_EQ(leader_result, "late");
}

TEST_F(FlightsTest, FollowerDoesNotInheritTheDeadlineOfItsLeader) {
  put_in_backend("/f.md", "late");
  const Context short_deadline{.deadline = Deadline::in_ms(20)};
  std::atomic<int> reads{0};
  hooked->set_before([&, hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file" || reads.fetch_add(1) != 0) return std::nullopt;
    hook(path.text());
    return Error{ErrorCode::timeout, "no response before the deadline"};
  });
  std::jthread leader(
      [&] { EXPECT_EQ(text_of(cached->read(short_deadline, path_of("/f.md"), 0, 0)), "ERROR timeout"); });
  ASSERT_TRUE(gate.wait_for_arrivals());
  std::jthread follower([&] { EXPECT_EQ(read("/f.md"), "late"); });
  EXPECT_TRUE(eventually([&] {
    return core->fills().file_flights().counts().followers.load() == 1 && short_deadline.deadline.expired();
  }));
  gate.open();
}

TEST_F(FlightsTest, FollowerWithoutADeadlineUsesTheDefaultTimeout) {
  CacheCoreConfig config;
  config.inflight.follower_timeout_ms = 20;
  open_hooked(config, {});
  put_in_backend("/f.md", "late");
  block_reads();
  std::jthread leader([&] { (void)read("/f.md"); });
  ASSERT_TRUE(gate.wait_for_arrivals());
  EXPECT_EQ(read("/f.md"), "ERROR timeout");
  gate.open();
}

TEST_F(FlightsTest, TimedOutLeaderIsReplaced) {
  CacheCoreConfig config;
  config.inflight.leader_timeout_ms = 1;
  open_hooked(config, {});
  put_in_backend("/f.md", "fine");
  std::atomic<int> reads{0};
  hooked->set_before([&, hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation == "read_file" && reads.fetch_add(1) == 0) hook(path.text());  // only the first one hangs
    return std::nullopt;
  });
  std::jthread hung([&] { (void)read("/f.md"); });
  ASSERT_TRUE(gate.wait_for_arrivals());
  const Deadline until = Deadline::in_ms(2);
  while (!until.expired()) std::this_thread::yield();
  EXPECT_EQ(read("/f.md"), "fine");
  EXPECT_EQ(core->fills().file_flights().counts().leaders_replaced.load(), 1U);
  gate.open();
  hung.join();
  EXPECT_EQ(read("/f.md"), "fine");
  EXPECT_EQ(core->fills().file_flights().active(), 0U);
}

TEST_F(FlightsTest, FullTableFallsBackToBoundedDirectReads) {
  CacheCoreConfig config;
  config.inflight.max_flights = 1;
  config.max_direct_reads = 1;
  open_hooked(config, {});
  for (const char* path : {"/a", "/b", "/c"}) put_in_backend(path, path);
  block_reads();
  std::string a;
  std::string b;
  std::jthread first([&] { a = read("/a"); });
  ASSERT_TRUE(gate.wait_for_arrivals(1));
  std::jthread second([&] { b = read("/b"); });  // the table is full: a direct read
  ASSERT_TRUE(gate.wait_for_arrivals(2));
  Context short_deadline;
  short_deadline.deadline = Deadline::in_ms(20);
  EXPECT_EQ(text_of(cached->read(short_deadline, path_of("/c"), 0, 0)), "ERROR timeout")
      << "the limit of direct reads is reached too";
  EXPECT_EQ(core->counters().read(CacheCounter::direct_read_timeout), 1U);
  gate.open();
  first.join();
  second.join();
  EXPECT_EQ(a, "/a");
  EXPECT_EQ(b, "/b");
  EXPECT_EQ(read("/c"), "/c");
}

}  // namespace
}  // namespace ragfs
