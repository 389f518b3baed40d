// Scenarios for the rules about aliases, versions and clocks (rule_scenarios.h).
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <thread>

#include "ragfs/backends/local/local_backend.h"
#include "tests/coherence/hooked_file_system.h"
#include "tests/coherence/rule_scenarios.h"
#include "tests/coherence/watched_fixture.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class CacheRules : public WatchedFixture {
 public:
  // Runs one scenario in a new fixture.
  static bool run(bool (CacheRules::*scenario)()) {
    CacheRules fixture;
    fixture.SetUp();
    const bool stale = (fixture.*scenario)();
    fixture.TearDown();
    return stale;
  }

  bool no_put_after_alias_write();
  bool stat_plain_entries();
  bool filled_at_before_backend();
  bool future_expired();
  bool racy_timestamp();
  bool inherited_listings();
  bool shared_verifies();
  bool write_through_no_mark();
  bool fresh_position();
  bool lock_mark_check();
  bool lock_mark_kept();
  bool lock_mark_apart();
  bool lock_mark_own();

 private:
  void TestBody() override {}
  bool is_stale(std::string_view path) { return read(path) != read_backend(path); }
  LockMark lock(std::string_view path) { return cached->require_revalidation_of_contents(path_of(path)); }
  // Starts over, with "old" in the backend's /d/f and an empty cache.
  void begin(CacheCoreConfig config = {}, MountCacheConfig mount = {}) {
    open_watched(std::move(config), std::move(mount), 60'000, clock_);
    put_in_backend("/d/f", "old");
  }
  static MountCacheConfig revalidated() {
    MountCacheConfig mount;
    mount.revalidate_ms = 1'000;
    return mount;
  }

  // Runs ahead of the backend's clock, so that no file looks recently modified.
  ManualClock clock_{Clock::system().wall_ns() + 60'000'000'000};
};

// One file is written concurrently through two names. Reads must return the write that reached the backend last.
bool CacheRules::no_put_after_alias_write() {
  std::string root = "/tmp/ragfs_alias_XXXXXX";
  EXPECT_NE(::mkdtemp(root.data()), nullptr);
  LocalConfig config;
  config.root_dir = root;
  backend = std::shared_ptr<FileSystem>(as_file_system(LocalBackend::open(config)).value());
  put_in_backend("/real/f", "old");
  std::filesystem::create_directory_symlink("real", root + "/link");
  open_watched_over({}, {});
  auto paused = PausePoints::arm("mutation.after_backend");
  std::jthread writer([&] { EXPECT_TRUE(write("/real/f", "first")); });
  EXPECT_TRUE(paused->wait_for_arrival());
  EXPECT_TRUE(write("/link/f", "second"));
  paused->release();
  writer.join();
  const bool stale = is_stale("/real/f");
  std::filesystem::remove_all(root);
  return stale;
}

bool CacheRules::stat_plain_entries() {
  close_watched();
  char name[] = "/tmp/ragfs_rule_XXXXXX";
  EXPECT_NE(::mkdtemp(name), nullptr);
  const std::string root = name;
  LocalConfig config;
  config.root_dir = root;
  auto local = as_file_system(LocalBackend::open(config));
  EXPECT_TRUE(local);
  backend = std::shared_ptr<FileSystem>(*std::move(local));
  provider = std::make_shared<ScriptedProvider>();
  open_watched_over({}, {});
  EXPECT_TRUE(write("/f", "bytes"));
  std::filesystem::create_symlink("f", root + "/l");
  (void)list("/");
  const bool stale = *cached->stat(ctx, path_of("/l")) != *backend->stat(ctx, path_of("/l"));
  std::filesystem::remove_all(root);
  return stale;
}

// An external edit follows right after the backend call of a slow write. A script does the same with a fill.
bool CacheRules::filled_at_before_backend() {
  begin({}, revalidated());
  PausePoints::set_handler("mutation.before_publish", [&] {
    put_in_backend("/d/f", "edited behind the cache");
    clock_.advance_ms(10'000);
  });
  EXPECT_TRUE(write("/d/f", "written"));
  return is_stale("/d/f");
}

// The wall clock has stepped back since the fill, so the entry's age is unknown.
bool CacheRules::future_expired() {
  ManualClock clock(1'700'000'000'000'000'000);
  CacheCoreConfig config;
  config.default_ttl_ms = 10'000;
  open_watched(config, {}, 60'000, clock);
  put_in_backend("/d/f", "old");
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  const std::string key(key_of("/d/f", ObjectKind::file).text());
  const std::string object = *provider->peek(key);
  auto decoded = decode_envelope(object, true);
  EXPECT_TRUE(decoded);
  decoded->info.filled_at_ns += 3'600'000'000'000;
  decoded->info.expires_at_ns += 3'600'000'000'000;
  provider->poke(key, encode_envelope(decoded->info, decoded->payload) + std::string(decoded->payload));
  clock.advance_ms(60'000);
  const bool stale = is_stale("/d/f");
  close_watched();  // must be closed before `clock` is destroyed
  return stale;
}

// A file that changes twice within one tick of its timestamps.
bool CacheRules::racy_timestamp() {
  ManualClock clock(Clock::system().wall_ns());
  open({}, {});
  const auto coarse = std::make_shared<HookedFileSystem>(backend);
  coarse->set_fixed_version("same tick");
  backend = coarse;
  open_watched_over({}, revalidated(), 60'000, clock);
  put_in_backend("/d/f", "old");
  (void)read("/d/f");
  put_in_backend("/d/f", "new");
  clock.advance_ms(10'000);
  const bool stale = is_stale("/d/f");
  close_watched();  // must be closed before `clock` is destroyed
  return stale;
}

// A file is added to a directory between two runs.
bool CacheRules::inherited_listings() {
  begin();
  EXPECT_EQ(list("/d"), "f");
  put_in_backend("/d/g", "new");
  open_watched_over({}, {}, 60'000, clock_);
  return list("/d") != "f g";
}

bool CacheRules::shared_verifies() {
  MountCacheConfig mount;
  mount.use.shared = true;
  begin({}, mount);
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  return is_stale("/d/f");
}

// Another program overwrites the file, and the change is reported before the write commits.
bool CacheRules::write_through_no_mark() {
  begin();
  PausePoints::set_handler("mutation.after_backend", [&] {
    put_in_backend("/d/f", "changed behind");
    cached->require_revalidation(path_of("/d"));
  });
  EXPECT_TRUE(write("/d/f", "written"));
  return is_stale("/d/f");
}

// The entry's stamp is the head of the log when an outside change is reported.
bool CacheRules::fresh_position() {
  begin();
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  EXPECT_TRUE(cached->on_outside_change(path_of("/d/f"), false, false));
  return is_stale("/d/f");
}

// The previous holder of the lock has not announced its write.
bool CacheRules::lock_mark_check() {
  begin();
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  const LockMark mark = lock("/d");
  return is_stale("/d/f");
}

// The holder finds that a directory is gone, so no new listing replaces the cached one.
bool CacheRules::lock_mark_kept() {
  begin();
  (void)list("/d");
  EXPECT_TRUE(backend->remove_all(ctx, path_of("/d")));
  const LockMark mark = lock("/d");
  EXPECT_EQ(list("/d"), "ERROR not_found");
  mark.end();
  return list("/d") != "ERROR not_found";
}

// A commit and a later mark name the same subtree.
bool CacheRules::lock_mark_apart() {
  begin();
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  const ObjectId subtree = cached->identity().object_id(path_of("/d"), ObjectKind::subtree);
  Coordinator& log = cached->coordinator();
  EXPECT_TRUE(log.commit(log.begin({subtree}, {}, {}).value(), {}, 0));
  lock("/d").end();
  return is_stale("/d/f");
}

// One of two lock sets of the same path is released.
bool CacheRules::lock_mark_own() {
  begin();
  (void)read("/d/f");
  put_in_backend("/d/f", "changed behind");
  const LockMark outer = lock("/d");
  lock("/d").end();
  return is_stale("/d/f");
}

}  // namespace

std::vector<RuleScenario> cache_rule_scenarios() {
  const auto of = [](bool (CacheRules::*scenario)()) { return std::bind_front(CacheRules::run, scenario); };
  return {
      {Rule::kNoPutAfterAliasWrite, of(&CacheRules::no_put_after_alias_write)},
      {Rule::kStatPlainEntries, of(&CacheRules::stat_plain_entries)},
      {Rule::kFilledAtBeforeBackend, of(&CacheRules::filled_at_before_backend)},
      {Rule::kFutureExpired, of(&CacheRules::future_expired)},
      {Rule::kRacyTimestamp, of(&CacheRules::racy_timestamp)},
      {Rule::kInheritedListings, of(&CacheRules::inherited_listings)},
      {Rule::kSharedVerifies, of(&CacheRules::shared_verifies)},
      {Rule::kWriteThroughNoMark, of(&CacheRules::write_through_no_mark)},
      {Rule::kFreshPosition, of(&CacheRules::fresh_position)},
      {Rule::kLockMarkCheck, of(&CacheRules::lock_mark_check)},
      {Rule::kLockMarkKept, of(&CacheRules::lock_mark_kept)},
      {Rule::kLockMarkApart, of(&CacheRules::lock_mark_apart)},
      {Rule::kLockMarkOwn, of(&CacheRules::lock_mark_own)},
  };
}

}  // namespace ragfs
