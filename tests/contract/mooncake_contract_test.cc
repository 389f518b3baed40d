// Runs the provider contract on a real Mooncake cluster, using the client from the Python wheel. The plugin built on
// libmooncake_store runs only the value and batch suites.
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/mooncake_cluster.h"

namespace ragfs::contract {
namespace {

using engine_test::MooncakeCluster;

void inject_fault(MooncakeCluster& cluster, EngineFault fault) {
  if (!cluster.running()) cluster.start();
  cluster.resume();
  if (fault == EngineFault::gone) cluster.kill();
  if (fault == EngineFault::hangs) cluster.pause();
}

ProviderCase mooncake(std::string name, bool library) {
  return {.name = std::move(name),
          .make =
              [library] {
                // Shared by all tests, each with its own keys, because a client that owns a segment takes seconds to
                // exit.
                static const auto cluster = [] {
                  auto started = std::make_shared<MooncakeCluster>();
                  started->add_owner();
                  return started;
                }();
                const auto config = library ? cluster->library_config(false, 0) : cluster->config(0);
                const std::shared_ptr<CacheProvider> provider = engine_test::connected_provider(config);
                EXPECT_TRUE(eventually([&] { return provider->health(Deadline::in_ms(1'000)).has_value(); }));
                return ProviderHarness{.engine = cluster,
                                       .provider = provider,
                                       .advance_time = engine_test::wait_ms,
                                       .set_fault = [](EngineFault fault) { inject_fault(*cluster, fault); }};
              },
          .faults = {EngineFault::gone, EngineFault::hangs}};
}

ProviderCase mooncake_case() { return mooncake("mooncake", false); }
RAGFS_PROVIDER_BASICS(Mooncake_INTEGRATION, mooncake_case());
RAGFS_PROVIDER_SUITE(Mooncake_INTEGRATION, ProviderBatches, mooncake_case());
RAGFS_PROVIDER_SUITE(Mooncake_INTEGRATION, ProviderValues, mooncake_case());
RAGFS_PROVIDER_SUITE(Mooncake_INTEGRATION, ProviderCapabilitiesContract, mooncake_case());
RAGFS_PROVIDER_SUITE(Mooncake_FULL, ProviderLoad, mooncake_case());

RAGFS_PROVIDER_SUITE(MooncakeLibrary_INTEGRATION, ProviderValues, mooncake("mooncake_library", true));
RAGFS_PROVIDER_SUITE(MooncakeLibrary_FULL, ProviderBatches, mooncake("mooncake_library", true));

}  // namespace
}  // namespace ragfs::contract
