// Time-dependent behaviour: expiry, wall clock steps, revalidation, and entries that arrive late.
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <fstream>

#include "ragfs/backends/local/local_backend.h"
#include "tests/coherence/hooked_fixture.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

constexpr int64_t kTtlMs = 10'000;

class ExpiryTest : public HookedFixture {
 protected:
  void SetUp() override { open_timed({}); }
  void open_timed(MountCacheConfig mount) {
    config.default_ttl_ms = kTtlMs;
    open_hooked(config, std::move(mount), clock);
  }
  ManualClock clock{1'700'000'000'000'000'000};
  CacheCoreConfig config;
};

TEST_F(ExpiryTest, FileEntryExpires) {
  ProviderCapabilities no_ttl = ScriptedProvider::all_capabilities();
  no_ttl.native_ttl = false;  // so that only the envelope's expiry applies
  provider->set_capabilities(no_ttl);
  open_over(config, {}, clock);
  ASSERT_TRUE(write("/f", "one"));
  put_in_backend("/f", "behind");
  clock.advance_ms(kTtlMs - 1);
  EXPECT_EQ(read("/f"), "one");
  clock.advance_ms(1);
  EXPECT_EQ(read("/f"), "behind");
  EXPECT_EQ(core->counters().read(CacheCounter::expired), 1U);
}

TEST_F(ExpiryTest, ListingExpires) {
  ASSERT_TRUE(mkdir("/d"));
  EXPECT_EQ(list("/d"), "");
  put_in_backend("/d/f", "x");
  clock.advance_ms(kTtlMs - 1);
  EXPECT_EQ(list("/d"), "");
  clock.advance_ms(1);
  EXPECT_EQ(list("/d"), "f");
}

// Within a run, expiry uses only the monotonic clock.
TEST_F(ExpiryTest, IgnoresWallClockSteps) {
  ASSERT_TRUE(write("/f", "one"));
  put_in_backend("/f", "behind");
  clock.advance_ms(kTtlMs - 1);
  clock.step_wall_ns(-3'600'000'000'000);
  EXPECT_EQ(read("/f"), "one");
  clock.advance_ms(1);
  clock.step_wall_ns(-3'600'000'000'000);
  EXPECT_EQ(read("/f"), "behind");
}

// The wall clock has stepped back since an earlier run stored the entry, so its age is unknown.
TEST_F(ExpiryTest, EntryFromTheFutureIsExpired) {
  ASSERT_TRUE(write("/f", "one"));
  EXPECT_EQ(read("/f"), "one");
  put_in_backend("/f", "truth");
  for (const std::string& key : provider->keys()) {
    const std::string object = *provider->peek(key);
    auto decoded = decode_envelope(object, true);
    ASSERT_TRUE(decoded);
    if (decoded->info.kind != ObjectKind::file) continue;
    decoded->info.filled_at_ns += 3'600'000'000'000;
    decoded->info.expires_at_ns += 3'600'000'000'000;
    provider->poke(key, encode_envelope(decoded->info, decoded->payload) + std::string(decoded->payload));
  }
  EXPECT_EQ(read("/f"), "truth");
}

// An entry's age counts from the start of its backend read.
TEST_F(ExpiryTest, SlowFillDoesNotExtendTheTtl) {
  put_in_backend("/f", "one");
  auto armed = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/f"); });
  ASSERT_TRUE(armed->wait_for_arrival());
  clock.advance_ms(kTtlMs - 1);
  armed->release();
  reader.join();
  put_in_backend("/f", "behind");
  EXPECT_EQ(read("/f"), "one");
  clock.advance_ms(1);
  EXPECT_EQ(read("/f"), "behind");
}

// Regression: joining a slow flight used to hide an external edit for as long as the leader was delayed.
TEST_F(ExpiryTest, FlightOlderThanTheTtlIsNotJoined) {
  put_in_backend("/f", "old");
  auto held = PausePoints::arm("fill.before_put");
  std::jthread first([&] { EXPECT_EQ(read("/f"), "old"); });
  ASSERT_TRUE(held->wait_for_arrival());
  put_in_backend("/f", "edited");
  clock.advance_ms(kTtlMs - 1);
  EXPECT_EQ(read("/f"), "old") << "joined";
  clock.advance_ms(1);
  EXPECT_EQ(read("/f"), "edited");
  held->release();
}

TEST_F(ExpiryTest, LatePutIsRejectedBeforeAndAfterItsTtl) {
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::land_late, .times = 1});
  ASSERT_TRUE(write("/f", "doubtful"));
  ASSERT_TRUE(cached->remove(ctx, path_of("/f")));
  EXPECT_EQ(provider->land_all(), 1U);
  EXPECT_EQ(read("/f"), "ERROR not_found");
  clock.advance_ms(kTtlMs + 2'000);
  EXPECT_EQ(read("/f"), "ERROR not_found");
}

TEST_F(ExpiryTest, LatePutWithoutATtlIsRejectedAfterAYear) {
  open_hooked({}, {}, clock);
  provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::land_late, .times = 1});
  ASSERT_TRUE(write("/f", "doubtful"));
  ASSERT_TRUE(cached->remove(ctx, path_of("/f")));
  clock.advance_ms(365LL * 86'400'000);
  EXPECT_EQ(provider->land_all(), 1U);
  EXPECT_EQ(read("/f"), "ERROR not_found");
  EXPECT_TRUE(core->flush());
  EXPECT_EQ(read("/f"), "ERROR not_found");
}

// A provider may bring deleted entries back, as a lagging replica does.
class ResurrectTest : public ExpiryTest {};

TEST_F(ResurrectTest, RejectsAResurrectedEntry) {
  ASSERT_TRUE(write("/f", "old"));
  ScriptedProvider::State before = provider->snapshot();
  ASSERT_TRUE(cached->remove(ctx, path_of("/f")));
  EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
  provider->restore(before);
  EXPECT_EQ(read("/f"), "ERROR not_found");
  ASSERT_TRUE(write("/f", "new"));
  provider->restore(std::move(before));
  EXPECT_EQ(read("/f"), "new");
}

TEST_F(ResurrectTest, RejectsAnEntryResurrectedAfterASweep) {
  put_in_backend("/d/f", "old");
  EXPECT_EQ(read("/d/f"), "old");
  ScriptedProvider::State before = provider->snapshot();
  ASSERT_TRUE(cached->remove_all(ctx, path_of("/d")));
  ASSERT_TRUE(core->invalidation_worker().sweep());
  provider->restore(std::move(before));
  EXPECT_EQ(read("/d/f"), "ERROR not_found");
}

// An old fill stores its entry long after the mutation.
TEST_F(ResurrectTest, RejectsTheEntryOfASlowFill) {
  put_in_backend("/f", "old");
  auto armed = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)read("/f"); });
  ASSERT_TRUE(armed->wait_for_arrival());
  ASSERT_TRUE(write("/f", "new"));
  clock.advance_ms(kTtlMs / 2);
  armed->release();
  reader.join();
  EXPECT_EQ(read("/f"), "new");
}

class RevalidateTest : public CacheFixture {
 protected:
  void SetUp() override {
    auto local = as_file_system(LocalBackend::open({.root_dir = dir.path()}));
    ASSERT_TRUE(local);
    backend = std::shared_ptr<FileSystem>(*std::move(local));
    provider = std::make_shared<ScriptedProvider>(clock);
    MountCacheConfig mount;
    mount.revalidate_ms = 1'000;
    open_over({}, mount, clock);
  }
  void edit_externally(const std::string& name, std::string_view data) {
    std::ofstream(dir.path() + name, std::ios::trunc) << data;
  }
  // Backdates a file, so that its timestamps can be trusted.
  void make_old(const std::string& name) {
    const timespec times[2] = {{.tv_sec = 1'000'000'000, .tv_nsec = 0}, {.tv_sec = 1'000'000'000, .tv_nsec = 0}};
    ASSERT_EQ(::utimensat(AT_FDCWD, (dir.path() + name).c_str(), times, 0), 0);
  }
  contract::TempDir dir;
  // Starts at the real time, to be comparable with file timestamps.
  ManualClock clock{Clock::system().wall_ns()};
};

TEST_F(RevalidateTest, SeesAnExternalEditAfterTheInterval) {
  edit_externally("/f", "one");
  make_old("/f");
  EXPECT_EQ(read("/f"), "one");
  edit_externally("/f", "two");
  EXPECT_EQ(read("/f"), "one") << "within the interval the cache is trusted";
  clock.advance_ms(1'000);
  EXPECT_EQ(read("/f"), "two");
  EXPECT_EQ(core->counters().read(CacheCounter::revalidate_failed), 1U);
}

TEST_F(RevalidateTest, DoesNotRereadAnUnchangedFile) {
  edit_externally("/f", "one");
  make_old("/f");
  EXPECT_EQ(read("/f"), "one");
  for (int i = 1; i <= 3; ++i) {
    clock.advance_ms(1'000);
    EXPECT_EQ(read("/f"), "one");
    EXPECT_EQ(core->counters().read(CacheCounter::revalidated), static_cast<uint64_t>(i));
    EXPECT_EQ(read("/f"), "one");
    EXPECT_EQ(core->counters().read(CacheCounter::revalidated), static_cast<uint64_t>(i))
        << "the revalidated entry was stored again";
  }
  EXPECT_EQ(cached->count(CacheCounter::bytes_from_backend), 3U);
  EXPECT_EQ(cached->count(CacheCounter::file_miss), 4U) << "each version check counts as a miss";
}

// A file that changed within two seconds of its read may have changed again with the same timestamps.
TEST_F(RevalidateTest, DistrustsARacyTimestamp) {
  edit_externally("/f", "one");  // now: racy
  EXPECT_EQ(read("/f"), "one");
  clock.advance_ms(1'000);
  EXPECT_EQ(read("/f"), "one");
  EXPECT_EQ(core->counters().read(CacheCounter::revalidated), 0U);
  EXPECT_EQ(cached->count(CacheCounter::file_miss), 2U);
}

// The racy-timestamp rule uses the time of the backend read, not that of the put.
TEST_F(RevalidateTest, DistrustsARacyTimestampAfterASlowFill) {
  edit_externally("/f", "one");
  auto armed = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/f"); });
  ASSERT_TRUE(armed->wait_for_arrival());
  clock.advance_ms(5'000);
  armed->release();
  reader.join();
  clock.advance_ms(1'000);
  EXPECT_EQ(read("/f"), "one");
  EXPECT_EQ(core->counters().read(CacheCounter::revalidated), 0U);
}

TEST_F(RevalidateTest, ListingsHaveNoVersionAndAreReadAgain) {
  edit_externally("/f", "one");
  EXPECT_EQ(list("/"), "f");
  edit_externally("/g", "two");
  EXPECT_EQ(list("/"), "f");
  EXPECT_EQ(stat_size("/f"), "3");
  clock.advance_ms(1'000);
  EXPECT_EQ(list("/"), "f g");
}

TEST_F(RevalidateTest, SeesAnExternalRemoval) {
  edit_externally("/f", "one");
  make_old("/f");
  EXPECT_EQ(read("/f"), "one");
  ASSERT_EQ(::unlink((dir.path() + "/f").c_str()), 0);
  clock.advance_ms(1'000);
  EXPECT_EQ(read("/f"), "ERROR not_found");
  EXPECT_EQ(stat_size("/f"), "ERROR not_found");
}

}  // namespace
}  // namespace ragfs
