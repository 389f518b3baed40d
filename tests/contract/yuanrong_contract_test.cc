// Runs the provider contract on a real openYuanrong worker.
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/yuanrong_worker.h"

namespace ragfs::contract {
namespace {

using engine_test::YuanrongWorker;

void inject_fault(YuanrongWorker& worker, EngineFault fault) {
  if (!worker.running()) worker.start();
  worker.resume();
  if (fault == EngineFault::gone) worker.kill();
  if (fault == EngineFault::hangs) worker.pause();
}

ProviderCase yuanrong(std::string name, bool in_process) {
  return {.name = std::move(name),
          .make =
              [in_process] {
                if (std::string reason = engine_test::missing_plugin("yuanrong"); !reason.empty()) {
                  return ProviderHarness{.skip_reason = std::move(reason)};
                }
                // Shared by all tests, each with its own keys, because it takes seconds to start.
                static const auto worker = std::make_shared<YuanrongWorker>();
                return ProviderHarness{.engine = worker,
                                       .provider = engine_test::connected_provider(worker->config(in_process)),
                                       .advance_time = engine_test::wait_ms,
                                       .set_fault = [](EngineFault fault) { inject_fault(*worker, fault); }};
              },
          // An in-process SDK call cannot be interrupted at the deadline, so faults are not tested there.
          .faults =
              in_process ? std::vector<EngineFault>{} : std::vector<EngineFault>{EngineFault::gone, EngineFault::hangs},
          .ttl_ms = 1'000,
          .misses_during_atomic_put = true};
}

// The SDK crashes under ThreadSanitizer, so that build has no plugin for it.
ProviderCase in_engine_host() { return yuanrong("yuanrong_NOTSAN", false); }
RAGFS_PROVIDER_BASICS(Yuanrong_INTEGRATION, in_engine_host());
RAGFS_PROVIDER_SUITE(Yuanrong_INTEGRATION, ProviderBatches, in_engine_host());
RAGFS_PROVIDER_SUITE(Yuanrong_INTEGRATION, ProviderValues, in_engine_host());
RAGFS_PROVIDER_SUITE(Yuanrong_FULL, ProviderCapabilitiesContract, in_engine_host());
RAGFS_PROVIDER_SUITE(Yuanrong_FULL, ProviderLoad, in_engine_host());

// Inside our process, the SDK needs RTLD_DEEPBIND to keep its RE2 apart from ours. AddressSanitizer forbids that flag.
ProviderCase inside_process() { return yuanrong("yuanrong_in_process_NOASAN_NOTSAN", true); }
RAGFS_PROVIDER_BASICS(YuanrongInProcess_INTEGRATION, inside_process());
RAGFS_PROVIDER_SUITE(YuanrongInProcess_FULL, ProviderBatches, inside_process());
RAGFS_PROVIDER_SUITE(YuanrongInProcess_FULL, ProviderValues, inside_process());
RAGFS_PROVIDER_SUITE(YuanrongInProcess_FULL, ProviderCapabilitiesContract, inside_process());
RAGFS_PROVIDER_SUITE(YuanrongInProcess_FULL, ProviderLoad, inside_process());

}  // namespace
}  // namespace ragfs::contract
