// The provider mooncake over a real store, by the contract of all providers: on the client of the wheel, and, for what
// is its own, the plugin over libmooncake_store.
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/mooncake_cluster.h"

namespace ragfs::contract {
namespace {

using engine_test::MooncakeCluster;

void cause(MooncakeCluster& cluster, EngineFault fault) {
  if (!cluster.running()) cluster.start();
  cluster.resume();
  if (fault == EngineFault::gone) cluster.kill();
  if (fault == EngineFault::hangs) cluster.pause();
}

ProviderCase mooncake(std::string name, bool library) {
  return {.name = std::move(name),
          .make =
              [library] {
                // One for all tests, each with keys of its own; a client with a segment takes seconds to end.
                static const auto cluster = [] {
                  auto made = std::make_shared<MooncakeCluster>();
                  made->add_owner();
                  return made;
                }();
                const auto config = library ? cluster->library_config(false, 0) : cluster->config(0);
                const std::shared_ptr<CacheProvider> provider = engine::EngineProvider::create(config).value();
                engine_test::eventually([&] { return provider->health(Deadline::in_ms(1'000)).has_value(); });
                return ProviderHarness{.engine = cluster,
                                       .provider = provider,
                                       .pass_time = engine_test::wait_ms,
                                       .set_fault = [](EngineFault fault) { cause(*cluster, fault); }};
              },
          .faults = {EngineFault::gone, EngineFault::hangs}};
}

RAGFS_PROVIDER_CONTRACT(Mooncake, mooncake("mooncake", false));
INSTANTIATE_TEST_SUITE_P(MooncakeLibrary, ProviderValues, ::testing::Values(mooncake("mooncake_library", true)),
                         case_name);
INSTANTIATE_TEST_SUITE_P(MooncakeLibrary, ProviderBatches, ::testing::Values(mooncake("mooncake_library", true)),
                         case_name);

}  // namespace
}  // namespace ragfs::contract
