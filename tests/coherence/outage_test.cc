// The cost of a provider outage, the recovery from it, and the isolation of blocked writers from other paths.
#include <gtest/gtest.h>

#include <atomic>

#include "tests/coherence/hooked_fixture.h"
#include "tests/support/eventually.h"

namespace ragfs {
namespace {

class Outage : public HookedFixture {
 protected:
  // Uses a remote provider whose calls all time out.
  void open_hanging() {
    open_hooked({}, {});
    ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
    capabilities.zero_copy = false;
    capabilities.by_hash = false;
    provider->set_capabilities(capabilities);
    open_over(outage_config, {});
    for (int i = 0; i < 200; ++i) put_in_backend("/d/f" + std::to_string(i), "data");
    provider->add_rule({.action = ScriptedProvider::Action::lose, .delay_ms = 60'000});
  }
  static CacheCoreConfig guard() {
    CacheCoreConfig config;
    config.guard.operation_timeout_ms = 20;
    config.guard.failures_to_open = 1;
    config.guard.first_pause_ms = 60'000;
    config.guard.max_pause_ms = 60'000;
    config.invalidation.sweep_interval_ms = 0;
    return config;
  }
  CacheCoreConfig outage_config = guard();
  void read_files(int count) {
    for (int i = 0; i < count; ++i) EXPECT_EQ(read("/d/f" + std::to_string(i)), "data");
  }
};

TEST_F(Outage, CostsReadersOnlyOneTimeout) {
  open_hanging();
  (void)read("/d/f0");
  const uint64_t sent = provider->total_calls();
  EXPECT_GE(sent, 1U);
  read_files(200);
  EXPECT_EQ(provider->total_calls(), sent) << "the breaker rejects further calls";
  EXPECT_EQ(core->provider().state(), BreakerState::open);
}

TEST_F(Outage, CostsWritersOnlyOneTimeout) {
  open_hanging();
  EXPECT_TRUE(write("/d/f0", "data"));
  const uint64_t sent = provider->total_calls();
  for (int i = 0; i < 100; ++i) EXPECT_TRUE(write("/d/f" + std::to_string(i), "data"));
  read_files(100);
  EXPECT_EQ(provider->total_calls(), sent);
}

TEST_F(Outage, EndsAfterASuccessfulProbe) {
  outage_config.guard.first_pause_ms = 50;
  outage_config.guard.max_pause_ms = 50;
  open_hanging();
  (void)read("/d/f0");
  ASSERT_EQ(core->provider().state(), BreakerState::open);
  provider->clear_rules();
  EXPECT_TRUE(eventually([&, before = hits()] {
    EXPECT_EQ(read("/d/f1"), "data");
    return hits() > before && core->provider().state() == BreakerState::closed;
  }));
}

class CaseA20Cached : public HookedFixture {};

// 200 writers of one path block on the backend. Other paths are not delayed, a writer with a short deadline fails, and
// all writers finish once the backend responds.
TEST_F(CaseA20Cached, BlockedWritersDoNotDelayOtherPaths) {
  put_in_backend("/hot/f", "old");
  put_in_backend("/cool/f", "data");
  EXPECT_EQ(read("/cool/f"), "data");
  const scripted::Gate gate;
  const auto block = gate.hook();
  hooked->set_before([block](std::string_view operation, PathView path) -> std::optional<Error> {
    if (operation == "write" && path.text() == "/hot/f") block(path.text());
    return std::nullopt;
  });
  std::atomic<int> done{0};
  std::atomic<int> rejected{0};
  std::vector<std::jthread> writers;
  for (int i = 0; i < 200; ++i) {
    writers.emplace_back([&] {
      Context writer_ctx;
      writer_ctx.deadline = Deadline::in_ms(20'000);
      const auto written = cached->write(writer_ctx, path_of("/hot/f"), "new", 0, WriteFlag::create);
      (written ? done : rejected).fetch_add(1);
    });
  }
  ASSERT_TRUE(gate.wait_for_arrivals());
  // Concurrent calls with shorter deadlines must succeed.
  for (int i = 0; i < 50; ++i) {
    Context short_deadline;
    short_deadline.deadline = Deadline::in_ms(5'000);
    EXPECT_EQ(text_of(cached->read(short_deadline, path_of("/cool/f"), 0, 0)), "data");
    EXPECT_TRUE(cached->stat(short_deadline, path_of("/cool/f")));
    EXPECT_TRUE(cached->write(short_deadline, path_of("/cool/g" + std::to_string(i)), "x", 0, WriteFlag::create));
    EXPECT_EQ(text_of(cached->read(short_deadline, path_of("/hot/f"), 0, 0)), "old")
        << "the blocked path can still be read";
  }
  // One more writer that cannot wait.
  Context short_deadline;
  short_deadline.deadline = Deadline::in_ms(20);
  const auto late = cached->write(short_deadline, path_of("/hot/f"), "late", 0, WriteFlag::create);
  ASSERT_FALSE(late);
  EXPECT_TRUE(late.error().code == ErrorCode::timeout || late.error().code == ErrorCode::would_block)
      << late.error().text();
  EXPECT_EQ(done.load(), 0);
  gate.open();
  writers.clear();
  EXPECT_EQ(done + rejected, 200);
  EXPECT_GE(done.load(), 1);
  EXPECT_EQ(read("/hot/f"), "new");
}

}  // namespace
}  // namespace ragfs
