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
                // Shared by all tests, each with its own keys, because it takes a second to start.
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

RAGFS_PROVIDER_CONTRACT(Yuanrong, yuanrong("yuanrong", false));
RAGFS_PROVIDER_CONTRACT(YuanrongInProcess, yuanrong("yuanrong_in_process", true));

}  // namespace
}  // namespace ragfs::contract
