// Scenarios for the rules about epochs, versions and time (rule_scenarios.h).
#include <gtest/gtest.h>

#include <thread>

#include "tests/coherence/hooked_file_system.h"
#include "tests/coherence/rule_scenarios.h"

namespace ragfs {
namespace {

// The clock runs ahead of the backend's, so that no file looks recently modified.
int64_t a_minute_ahead_ns() { return Clock::system().wall_ns() + 60'000'000'000; }

CachedMountConfig revalidated() {
  CachedMountConfig mount;
  mount.revalidate_ms = 1'000;
  return mount;
}

}  // namespace

// An external edit follows right after the backend call of a slow fill, and then of a slow write.
bool RuleScenarios::filled_at_before_backend(bool off) {
  ManualClock clock(a_minute_ahead_ns());
  open_watched({}, revalidated(), 60'000, clock);
  put_in_backend("/d/f", "old");
  auto has_read = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(has_read->wait_for_arrival());
  put_in_backend("/d/f", "edited behind the cache");
  clock.advance_ms(10'000);
  has_read->release();
  reader.join();
  const bool stale_after_fill = is_stale("/d/f");

  auto has_written = PausePoints::arm("mutation.before_publish");
  std::jthread writer([&] { EXPECT_TRUE(write("/d/g", "written")); });
  EXPECT_TRUE(has_written->wait_for_arrival());
  put_in_backend("/d/g", "edited behind the cache");
  clock.advance_ms(10'000);
  has_written->release();
  writer.join();
  const bool stale_after_write = is_stale("/d/g");
  close_watched();  // must be closed before `clock` is destroyed
  return off ? stale_after_fill && stale_after_write : stale_after_fill || stale_after_write;
}

// The file changes between the read of its data and the read of its version.
bool RuleScenarios::version_before_bytes(bool /*off*/) {
  ManualClock clock(a_minute_ahead_ns());
  open_watched({}, revalidated(), 60'000, clock);
  put_in_backend("/d/f", "old");
  auto has_read = PausePoints::arm("fill.after_backend_read");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(has_read->wait_for_arrival());
  put_in_backend("/d/f", "new");
  has_read->release();
  reader.join();
  clock.advance_ms(10'000);
  const bool stale = is_stale("/d/f");
  close_watched();  // must be closed before `clock` is destroyed
  return stale;
}

// The delete of the listing fails, so it stays in the provider with the file's old size.
bool RuleScenarios::stat_listing_record(bool /*off*/) {
  begin();
  (void)list("/d");
  provider->add_rule({.op = ScriptedProvider::Op::erase,
                      .key_prefix = std::string(key_of("/d", ObjectKind::listing).text()),
                      .action = ScriptedProvider::Action::fail,
                      .times = 1});
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  EXPECT_TRUE(append("/d/f", "+"));
  return cached->stat(ctx, path_of("/d/f"))->size != backend->stat(ctx, path_of("/d/f"))->size;
}

// A read stores its negative entry after the file was created and a new epoch has dropped the record.
bool RuleScenarios::negative_epoch(bool /*off*/) {
  open_watched({}, {});
  close_watched();
  ProviderCapabilities remote = ScriptedProvider::all_capabilities();
  remote.zero_copy = false;  // the worker then blocks at its second delete, before it erases the negative entry
  provider->set_capabilities(remote);
  open_watched_over({}, with_negative("f"));
  auto before_negative_put = PausePoints::arm("negative.before_insert");
  std::jthread reader([&] { (void)read("/f"); });
  EXPECT_TRUE(before_negative_put->wait_for_arrival());
  auto hold = PausePoints::arm("invalidation.before_erase", 1'000);
  EXPECT_TRUE(write("/f", "there"));
  domain->new_epoch();
  before_negative_put->release();
  reader.join();
  return is_stale("/f");
}

// A fill and a mutation run after the epoch has changed, but before the old records are dropped.
bool RuleScenarios::epoch_drops_older_only(bool /*off*/) {
  begin();
  auto before_reset = PausePoints::arm("epoch.before_reset");
  std::jthread epoch_thread([&] { domain->new_epoch(); });
  EXPECT_TRUE(before_reset->wait_for_arrival());
  EXPECT_EQ(read("/d/f"), "old");
  auto hold = fail_next_erase("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  before_reset->release();
  epoch_thread.join();
  return is_stale("/d/f");
}

// A write takes its sequence number in the old epoch and stores its entry in the new one.
bool RuleScenarios::clock_kept_in_run(bool /*off*/) {
  begin();
  for (int i = 0; i < 20; ++i) EXPECT_TRUE(write("/d/g", std::to_string(i)));
  auto before_publish = PausePoints::arm("mutation.before_publish");
  std::jthread writer([&] { EXPECT_TRUE(write("/d/f", "one")); });
  EXPECT_TRUE(before_publish->wait_for_arrival());
  domain->new_epoch();
  before_publish->release();
  writer.join();
  auto hold = fail_next_erase("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  return is_stale("/d/f");
}

// The wall clock has stepped back since the fill, so the entry's age is unknown.
bool RuleScenarios::future_expired(bool /*off*/) {
  ManualClock clock(1'700'000'000'000'000'000);
  CoherenceConfig config;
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
bool RuleScenarios::racy_timestamp(bool /*off*/) {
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

}  // namespace ragfs
