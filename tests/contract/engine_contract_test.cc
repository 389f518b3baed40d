// The engine provider over the example plugin, by the contract of all providers, in both isolation modes.
#include <signal.h>

#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"

namespace ragfs::contract {
namespace {

using engine_test::ExampleEngine;

ProviderHarness harness_over(bool in_process) {
  const auto example = std::make_shared<ExampleEngine>();
  const std::shared_ptr<CacheProvider> provider = engine::EngineProvider::create(example->config(in_process)).value();
  return {.engine = example,
          .provider = provider,
          .pass_time = engine_test::wait_ms,
          .set_fault = [example, provider](EngineFault fault) {
            engine_test::signal_host(*provider, SIGCONT);
            example->restore_plugin();
            if (fault == EngineFault::hangs) engine_test::signal_host(*provider, SIGSTOP);
            if (fault != EngineFault::gone) return;
            example->remove_plugin();
            const double starts = engine_test::metric(*provider, "host_failures_total");
            engine_test::signal_host(*provider, SIGKILL);
            engine_test::eventually([&] { return engine_test::metric(*provider, "host_failures_total") > starts; });
          }};
}

ProviderCase example(std::string name, bool in_process) {
  return {.name = std::move(name),
          .make = [in_process] { return harness_over(in_process); },
          .faults =
              in_process ? std::vector<EngineFault>{} : std::vector<EngineFault>{EngineFault::gone, EngineFault::hangs},
          .ttl_ms = 100,
          .atomic_puts_are_missed = true};
}

RAGFS_PROVIDER_CONTRACT(EngineHost, example("engine_host", false));
RAGFS_PROVIDER_CONTRACT(EngineInProcess, example("engine_in_process", true));

}  // namespace
}  // namespace ragfs::contract
