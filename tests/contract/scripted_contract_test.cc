// Runs the provider contract on ScriptedProvider with different capabilities. This shows that the test double behaves
// like a real provider unless a rule injects a fault.
#include "tests/contract/provider_contract.h"
#include "tests/support/scripted/scripted_provider.h"

namespace ragfs::contract {
namespace {

void inject_fault(ScriptedProvider& provider, EngineFault fault) {
  provider.clear_rules();
  provider.set_down(fault == EngineFault::gone);
  if (fault == EngineFault::hangs) provider.add_rule({.delay_ms = 600'000});
  if (fault == EngineFault::breaks) {
    provider.add_rule({.action = scripted::Action::fail, .code = ErrorCode::internal});
  }
}

// In-process (zero_copy) providers are called without a deadline, so they are not tested with `hangs`.
ProviderCase scripted_case(std::string name, const ProviderCapabilities& capabilities) {
  return {.name = std::move(name),
          .make =
              [capabilities] {
                const auto clock = std::make_shared<ManualClock>();
                const auto provider = std::make_shared<ScriptedProvider>(*clock);
                provider->set_capabilities(capabilities);
                return ProviderHarness{.engine = clock,
                                       .provider = provider,
                                       .advance_time = [clock](int64_t ms) { clock->advance_ms(ms); },
                                       .set_fault = [provider](EngineFault fault) { inject_fault(*provider, fault); }};
              },
          .faults = capabilities.zero_copy ? std::vector{EngineFault::gone, EngineFault::breaks}
                                           : std::vector{EngineFault::gone, EngineFault::hangs, EngineFault::breaks}};
}

ProviderCase all_capabilities_case() {
  ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
  capabilities.max_value_bytes = 2 << 20;
  return scripted_case("all_capabilities", capabilities);
}
ProviderCase remote_engine_case() {
  ProviderCapabilities capabilities = ScriptedProvider::all_capabilities();
  capabilities.zero_copy = false;
  capabilities.enumerates = false;
  return scripted_case("remote_engine", capabilities);
}
ProviderCase no_capabilities_case() {
  ProviderCapabilities capabilities;
  capabilities.max_value_bytes = 2 << 20;
  return scripted_case("no_capabilities", capabilities);
}

RAGFS_PROVIDER_CONTRACT(Scripted, all_capabilities_case());
RAGFS_PROVIDER_CONTRACT(ScriptedRemote, remote_engine_case());
RAGFS_PROVIDER_CONTRACT(ScriptedBare, no_capabilities_case());

}  // namespace
}  // namespace ragfs::contract
