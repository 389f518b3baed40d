// Scenarios for the rules about the near cache (rule_scenarios.h).
#include "ragfs/providers/embedded/embedded_provider.h"
#include "tests/coherence/rule_scenarios.h"

namespace ragfs {

void RuleScenarios::begin_near(CoherenceConfig config, const Clock& clock) {
  begin();
  close_watched();
  ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
  capabilities.zero_copy = false;
  capabilities.enumerates = false;
  provider->set_capabilities(capabilities);
  near = EmbeddedProvider::create({}).value();
  open_watched_over(std::move(config), {}, 60'000, clock);
  near.reset();  // so that the next scenario has no near cache
}

// The provider's entry is deleted and the record dropped. An entry left in the near cache would be served forever.
bool RuleScenarios::near_erase(bool /*off*/) {
  begin_near();
  (void)read("/d/f");
  EXPECT_TRUE(append("/d/f", "+"));
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  return is_stale("/d/f");
}

// An older fill stores into the near cache between the mutation's delete and its check for running fills.
bool RuleScenarios::local_erase_after_fills(bool /*off*/) {
  begin_near();
  auto put = PausePoints::arm("fill.before_put");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(put->wait_for_arrival());
  auto before_fill_check = PausePoints::arm("mutation.before_fill_check");
  std::jthread writer([&] { EXPECT_TRUE(append("/d/f", "+")); });
  EXPECT_TRUE(before_fill_check->wait_for_arrival());
  put->release();
  reader.join();
  before_fill_check->release();
  writer.join();
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  return is_stale("/d/f");
}

// A whole mutation runs between the provider get and the copy to the near cache.
bool RuleScenarios::near_registered_before_get(bool /*off*/) {
  begin_near();
  (void)read("/d/f");
  domain->near()->clear();
  auto before_copy = PausePoints::arm("near.before_copy");
  std::jthread reader([&] { (void)read("/d/f"); });
  EXPECT_TRUE(before_copy->wait_for_arrival());
  EXPECT_TRUE(append("/d/f", "+"));
  before_copy->release();
  reader.join();
  const bool stale = is_stale("/d/f");
  EXPECT_TRUE(domain->invalidation_worker().drain(Deadline::in_ms(20'000)));
  return stale || is_stale("/d/f");
}

// The entry is copied to the near cache shortly before it expires.
bool RuleScenarios::expiry_not_rearmed(bool /*off*/) {
  ManualClock clock(1'000'000'000'000'000'000);
  CoherenceConfig config;
  config.default_ttl_ms = 10'000;
  begin_near(config, clock);
  (void)read("/d/f");
  domain->near()->clear();
  put_in_backend("/d/f", "changed behind");
  clock.advance_ms(9'000);
  EXPECT_EQ(read("/d/f"), "old") << "not expired yet; this read copies it to the near cache";
  clock.advance_ms(2'000);
  const bool stale = is_stale("/d/f");
  close_watched();  // must be closed before `clock` is destroyed
  return stale;
}

}  // namespace ragfs
