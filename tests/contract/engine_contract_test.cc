// Runs the provider contract on EngineProvider with the example plugin, both in a host process and in-process.
#include <signal.h>

#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"

namespace ragfs::contract {
namespace {

using engine_test::ExampleEngine;

ProviderHarness make_harness(bool in_process) {
  const auto example = std::make_shared<ExampleEngine>();
  const std::shared_ptr<CacheProvider> provider = engine::EngineProvider::create(example->config(in_process)).value();
  return {.engine = example,
          .provider = provider,
          .advance_time = engine_test::wait_ms,
          .set_fault = [example, provider](EngineFault fault) {
            engine_test::signal_host(*provider, SIGCONT);
            example->restore_plugin();
            if (fault == EngineFault::hangs) engine_test::signal_host(*provider, SIGSTOP);
            if (fault != EngineFault::gone) return;
            example->remove_plugin();
            const double failures_before = engine_test::metric(*provider, "host_failures_total");
            engine_test::signal_host(*provider, SIGKILL);
            EXPECT_TRUE(
                eventually([&] { return engine_test::metric(*provider, "host_failures_total") > failures_before; }));
          }};
}

ProviderCase example(std::string name, bool in_process) {
  return {.name = std::move(name),
          .make = [in_process] { return make_harness(in_process); },
          .faults =
              in_process ? std::vector<EngineFault>{} : std::vector<EngineFault>{EngineFault::gone, EngineFault::hangs},
          .ttl_ms = 100,
          .misses_during_atomic_put = true};
}

RAGFS_PROVIDER_CONTRACT(EngineHost, example("engine_host", false));
RAGFS_PROVIDER_CONTRACT(EngineInProcess, example("engine_in_process", true));

}  // namespace
}  // namespace ragfs::contract
