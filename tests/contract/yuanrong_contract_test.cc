// The provider yuanrong over a real worker, by the contract of all providers.
#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/plugins/engine_fixture.h"
#include "tests/plugins/engine_packages.h"
#include "tests/plugins/yuanrong_worker.h"

namespace ragfs::contract {
namespace {

using engine_test::YuanrongWorker;

void cause(YuanrongWorker& worker, EngineFault fault) {
  if (!worker.running()) worker.start();
  worker.resume();
  if (fault == EngineFault::gone) worker.kill();
  if (fault == EngineFault::hangs) worker.pause();
}

ProviderCase yuanrong(std::string name, bool in_process) {
  return {.name = std::move(name),
          .make =
              [in_process] {
                if (std::string why = engine_test::missing_plugin("yuanrong"); !why.empty()) {
                  return ProviderHarness{.skip_reason = std::move(why)};
                }
                // One for all tests, each with keys of its own: it takes a second to start.
                static const auto worker = std::make_shared<YuanrongWorker>();
                return ProviderHarness{.engine = worker,
                                       .provider = engine::EngineProvider::create(worker->config(in_process)).value(),
                                       .pass_time = engine_test::wait_ms,
                                       .set_fault = [](EngineFault fault) { cause(*worker, fault); }};
              },
          // In this process a call ends when the SDK ends it.
          .faults =
              in_process ? std::vector<EngineFault>{} : std::vector<EngineFault>{EngineFault::gone, EngineFault::hangs},
          .ttl_ms = 1'000,
          .atomic_puts_are_missed = true};
}

RAGFS_PROVIDER_CONTRACT(Yuanrong, yuanrong("yuanrong", false));
RAGFS_PROVIDER_CONTRACT(YuanrongInProcess, yuanrong("yuanrong_in_process", true));

}  // namespace
}  // namespace ragfs::contract
