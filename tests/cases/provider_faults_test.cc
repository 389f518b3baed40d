// Regression tests for provider faults: rejected values, wrong values and outages.
#include <gtest/gtest.h>

#include <atomic>
#include <latch>
#include <thread>

#include "tests/cases/stack_fixture.h"
#include "tests/support/catch_exceptions.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs {
namespace {

class CaseE05Cached : public CachedStack {};
// Reported bug: the store rejected an update and kept returning the older value.
TEST_P(CaseE05Cached, RejectedUpdateInvalidatesOldValue) {
  for (const ErrorCode code : {ErrorCode::full, ErrorCode::too_large, ErrorCode::unavailable, ErrorCode::timeout}) {
    open_stack({}, {});
    ASSERT_TRUE(write("/f", "v1"));
    expect_read("/f", "v1");
    const auto rule = provider->add_rule({.op = scripted::Op::put, .action = scripted::Action::fail, .code = code});
    ASSERT_TRUE(write("/f", "v2"));
    expect_read("/f", "v2");
    EXPECT_GT(provider->fired(rule), 0U);
    provider->clear_rules();
    expect_read("/f", "v2");
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseE05Cached, scripted_stacks(), stack_name);

// If an update exceeds the size limit of the cache, the older value must be invalidated.
class CaseE05TooBig : public CachedStack {};
TEST_P(CaseE05TooBig, OversizedUpdateIsServedFromBackend) {
  MountCacheConfig mount;
  mount.policy.max_file_size_bytes = 100;
  open_stack({}, mount);
  ASSERT_TRUE(write("/f", "small"));
  expect_read("/f", "small");
  ASSERT_TRUE(write("/f", std::string(101, 'x')));
  expect_read("/f", std::string(101, 'x'));
  ASSERT_TRUE(write("/f", "small again"));
  expect_read("/f", "small again");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseE05TooBig, all_stacks(), stack_name);

class CaseE07Cached : public CachedStack {};
TEST_P(CaseE07Cached, ReadsAreCorrectAfterBurstExceedsCapacity) {
  constexpr int kFiles = 1'500;
  for (int i = 0; i < kFiles; ++i) ASSERT_TRUE(write("/f" + std::to_string(i), std::string(30'000, 'a' + i % 26)));
  for (int i = 0; i < kFiles; ++i) {
    ASSERT_EQ(read("/f" + std::to_string(i)), std::string(30'000, 'a' + i % 26)) << i;
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseE07Cached, all_stacks(), stack_name);

class CaseE08 : public CachedStack {};
TEST_P(CaseE08, ExistsAndReadAgreeInEveryState) {
  const auto expect_consistent = [&](std::string_view path, const char* state) {
    for (int pass = 0; pass < 2; ++pass) {
      const bool exists = *cached->exists(ctx, path_of(path));
      EXPECT_EQ(exists, !read(path).starts_with("ERROR not_found")) << state << " " << path;
      EXPECT_EQ(exists, stat_size(path) != "ERROR not_found") << state << " " << path;
    }
  };
  expect_consistent("/f", "never created");
  put_in_backend("/f", "x");
  expect_consistent("/f", "not cached");
  (void)read("/f");
  expect_consistent("/f", "cached");
  (void)list("/");
  expect_consistent("/f", "in a cached listing");
  expect_consistent("/g", "absent from a cached listing");
  EXPECT_TRUE(core->flush());
  expect_consistent("/f", "evicted");
  ASSERT_TRUE(cached->rename(ctx, path_of("/f"), path_of("/g")));
  expect_consistent("/f", "moved away");
  expect_consistent("/g", "moved here");
  ASSERT_TRUE(cached->remove(ctx, path_of("/g")));
  expect_consistent("/g", "removed");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseE08, all_stacks(), stack_name);

class CaseE11 : public CachedStack {};
TEST_P(CaseE11, BackendErrorDuringFillIsNotCached) {
  put_in_backend("/f", std::string(5'000, 'x'));
  std::atomic<int> calls{0};
  hooked->set_after([&](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file" || calls++ % 2 == 1) return std::nullopt;
    return Error{calls % 4 == 1 ? ErrorCode::io : ErrorCode::timeout, std::string(path.text())};
  });
  for (int i = 0; i < 4; ++i) {
    EXPECT_TRUE(core->flush());
    const std::string text = read("/f");
    EXPECT_TRUE(text == std::string(5'000, 'x') || text == "ERROR io" || text == "ERROR timeout");
  }
  hooked->set_after({});
  expect_read("/f", std::string(5'000, 'x'));
  EXPECT_EQ(core->counters().read(CacheCounter::damaged), 0U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseE11, all_stacks(), stack_name);

class CaseF01 : public CachedStack {};
// Reported bug: a late reply was returned as the value of another key. RAGFS stores the key in each value and checks
// it.
TEST_P(CaseF01, ValueOfOtherKeyIsAMiss) {
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/a", "value of a"));
  ASSERT_TRUE(write("/d/b", "value of b"));
  EXPECT_EQ(list("/d"), "a b");
  std::vector<std::string> keys = provider->keys();
  std::vector<std::string> objects;
  for (const std::string& key : keys) objects.push_back(*provider->peek(key));
  for (size_t shift = 1; shift < keys.size(); ++shift) {
    for (size_t i = 0; i < keys.size(); ++i) provider->poke(keys[i], objects[(i + shift) % keys.size()]);
    EXPECT_EQ(read("/d/a"), "value of a");
    EXPECT_EQ(read("/d/b"), "value of b");
    EXPECT_EQ(list("/d"), "a b");
  }
  EXPECT_GT(core->counters().read(CacheCounter::damaged), 0U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF01, scripted_stacks(), stack_name);

class CaseF07 : public CachedStack {};
// Reported bug: an outage under load filled the connection pool with hung calls, and the client never recovered.
TEST_P(CaseF07, HitsResumeAfterOutageUnderLoad) {
  CacheCoreConfig config;
  config.guard = {
      .operation_timeout_ms = 5, .concurrency = 4, .window_ms = 3'600'000, .first_pause_ms = 1, .max_pause_ms = 5};
  open_stack(config, {});
  ProviderCapabilities remote = ScriptedProvider::all_capabilities();
  remote.zero_copy = false;
  provider->set_capabilities(remote);
  core = std::make_shared<CacheCore>(config, provider);
  cached = std::make_shared<CachedFileSystem>(backend, core, MountCacheConfig{});
  for (int i = 0; i < 16; ++i) put_in_backend("/f" + std::to_string(i), std::to_string(i));
  provider->add_rule({.delay_ms = 60'000});  // every call times out
  {
    std::vector<std::jthread> threads;
    for (int t = 0; t < 16; ++t) {
      threads.emplace_back([this, t] {
        for (int i = 0; i < 10; ++i) EXPECT_EQ(read("/f" + std::to_string(t)), std::to_string(t));
      });
    }
  }
  EXPECT_NE(core->provider().state(), BreakerState::closed);
  provider->clear_rules();
  const uint64_t before = hits();
  const Deadline deadline = Deadline::in_ms(10'000);
  while (hits() < before + 100 && !deadline.expired()) EXPECT_EQ(read("/f1"), "1");
  EXPECT_GE(hits(), before + 100);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF07, scripted_stacks(), stack_name);

class CaseF11 : public CachedStack {};
// Reported bug: the version key was evicted, its counter restarted at 0, and stale entries became valid again.
TEST_P(CaseF11, LostGenerationKeyDoesNotRevalidateEntries) {
  put_in_backend("/d/f", "old");
  EXPECT_EQ(read("/d/f"), "old");
  const ScriptedProvider::State before = provider->snapshot();
  ASSERT_TRUE(cached->rename(ctx, path_of("/d"), path_of("/e")));
  ASSERT_TRUE(mkdir("/d"));
  ASSERT_TRUE(write("/d/f", "new"));
  provider->wipe();
  for (const auto& [key, stored] : before) provider->poke(key, stored.value.view());
  expect_read("/d/f", "new");
  provider->wipe();
  expect_read("/d/f", "new");
  // A new process has a new random epoch, so no entry of the old process is valid.
  for (const auto& [key, stored] : before) provider->poke(key, stored.value.view());
  second.reset();
  open_over({}, {});
  EXPECT_EQ(read("/d/f"), "new");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF11, scripted_stacks(), stack_name);

class CaseF17 : public CachedStack {};
TEST_P(CaseF17, UsesProviderThatStartsLate) {
  CacheCoreConfig config;
  config.guard.first_pause_ms = 1;
  config.guard.max_pause_ms = 2;
  provider->set_down(true);
  second.reset();
  open_over(config, {});
  put_in_backend("/f", "x");
  for (int i = 0; i < 20; ++i) EXPECT_EQ(read("/f"), "x");
  EXPECT_EQ(hits(), 0U);
  provider->set_down(false);
  const Deadline deadline = Deadline::in_ms(10'000);
  while (hits() == 0 && !deadline.expired()) EXPECT_EQ(read("/f"), "x");
  EXPECT_GT(hits(), 0U);
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF17, scripted_stacks(), stack_name);

class CaseF19 : public CachedStack {};
// Reported bug: the single-flight leader failed, and all waiting readers then called the backend concurrently.
TEST_P(CaseF19, FailedLeaderCausesNoStampede) {
  cached = std::make_shared<CachedFileSystem>(catching_exceptions(hooked), core, MountCacheConfig());
  constexpr size_t kReaders = 500;
  put_in_backend("/f", "x");
  scripted::Gate gate;
  hooked->set_before([hook = gate.hook()](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation != "read_file") return std::nullopt;
    hook(path.text());
    return Error{ErrorCode::io, std::string().substr(1)};  // substr() throws std::out_of_range
  });
  std::vector<std::string> results(kReaders);
  {
    std::latch started(kReaders);  // under TSan, starting the threads can take longer than a reader waits
    std::vector<std::jthread> readers;
    for (size_t i = 0; i < kReaders; ++i) {
      readers.emplace_back([&, i] {
        started.arrive_and_wait();
        results[i] = read("/f");
      });
    }
    const Deadline deadline = Deadline::in_ms(20'000);
    const auto& counts = core->fills().file_flights().counts();
    while (counts.followers.load() + counts.leaders.load() < kReaders && !deadline.expired()) std::this_thread::yield();
    gate.open();
  }
  for (const std::string& result : results) EXPECT_EQ(result, "ERROR internal");
  EXPECT_EQ(hooked->calls("read_file"), 1U);
  hooked->set_before({});
  expect_read("/f", "x");
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF19, all_stacks(), stack_name);

class CaseF20 : public CachedStack {};
// Reported race: a reader misses and reads old data, a writer writes and invalidates, and the reader caches the old
// data.
TEST_P(CaseF20, SlowReaderDoesNotCacheStaleData) {
  put_in_backend("/f", "old");
  for (const char* point : {"fill.after_backend_read", "fill.before_put"}) {
    EXPECT_TRUE(core->flush());
    put_in_backend("/f", "old");
    auto armed = PausePoints::arm(point);
    std::jthread slow([this] { (void)read("/f"); });
    ASSERT_TRUE(armed->wait_for_arrival());
    ASSERT_TRUE(second->write(ctx, path_of("/f"), "new", 0, WriteFlag::create));
    armed->release();
    slow.join();
    PausePoints::clear();
    expect_read("/f", "new");
    EXPECT_TRUE(core->invalidation_worker().drain(Deadline::in_ms(10'000)));
    expect_read("/f", "new");
  }
}
INSTANTIATE_TEST_SUITE_P(Stacks, CaseF20, all_stacks(), stack_name);

}  // namespace
}  // namespace ragfs
