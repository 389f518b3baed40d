// The periodic renewal sends no request for a young token, unless that token is part of a handoff.
#include <gtest/gtest.h>

#include <map>
#include <string>

#include "tests/locks/lock_world.h"
#include "tests/support/seed.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {
namespace {

// The parameter is WorldConfig::has_holders. The first lock starts the renewals, which follow every 10 s.
class LockSimulationOfYoungTokens : public testing::TestWithParam<bool> {
 protected:
  void SetUp() override {
    world_.bucket.on_request = [this](const RequestEvent& event) {
      if (event.verb == RequestEvent::Verb::arrival) ++puts_[std::string(event.key)];
    };
    ASSERT_TRUE(first_);
  }

  LockWorld::Held lock(const std::string& path) { return world_.acquire(0, {of_lock_set(path, false)}); }
  void pass_until_ms(int64_t time_ms) const {
    pass_ms(time_ms - (Clock::system().monotonic_ns() - start_ns_) / kNsPerMs);
  }
  int puts_of(const LockWorld::Held& held) { return puts_[key_of_path(held->lock_set.lock_paths.front())]; }

  std::map<std::string, int> puts_;  // by key
  LockWorld world_{kFixedSeed, {.has_holders = GetParam()}};
  const int64_t start_ns_ = Clock::system().monotonic_ns();
  const LockWorld::Held first_ = lock("/m/a/e");
};

INSTANTIATE_TEST_SUITE_P(Holders, LockSimulationOfYoungTokens, testing::Bool());

TEST_P(LockSimulationOfYoungTokens, AreLeftToTheNextRenewal) {
  pass_until_ms(6'000);
  const LockWorld::Held older = lock("/m/a/d/g");
  pass_until_ms(8'000);
  const LockWorld::Held young = lock("/m/a/d/f");
  ASSERT_TRUE(older && young);
  puts_.clear();
  pass_until_ms(12'000);
  EXPECT_EQ(puts_of(first_), 1);
  EXPECT_EQ(puts_of(older), 1);
  EXPECT_EQ(puts_of(young), 0);
  pass_until_ms(22'000);
  EXPECT_EQ(puts_of(young), 1);
  pass_until_ms(22'000 + kTokenLifetimeMs);
  EXPECT_TRUE(world_.check(young));
}

TEST_P(LockSimulationOfYoungTokens, AreRenewedDuringAHandoff) {
  pass_until_ms(8'000);
  const LockWorld::Held described = lock("/m/a/d/f");
  const LockWorld::Held parked = lock("/m/a/d/g");
  ASSERT_TRUE(described && parked);
  world_.describe_for_handoff(described);
  world_.hand_off(parked);
  puts_.clear();
  pass_until_ms(12'000);
  EXPECT_EQ(puts_of(described), 1);
  EXPECT_EQ(puts_of(parked), 1);
}

}  // namespace
}  // namespace ragfs

#endif
