// Runs the provider contract on the provider `dynamic`. The library is libragfs_openviking.so with a real Redis server.
#include <fmt/format.h>

#include "ragfs/providers/dynamic/dynamic_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/redis/redis_server.h"
#include "tests/support/build_paths.h"

namespace ragfs::contract {
namespace {

ProviderHarness make_dynamic_harness() {
  const auto server = std::make_shared<redis_test::RedisServer>(redis_test::RedisServer::Options());
  // The library's own timeout is long, so that only the provider can end a hung call in time.
  const std::string parameters =
      fmt::format(R"({{"provider": "redis", "operation_timeout_ms": 20000, "redis": {{"endpoints": ["{}"]}}}})",
                  server->endpoint());
  return {.engine = server,
          .provider = dynamic::DynamicProvider::create(built_program("libragfs_openviking.so"), parameters).value(),
          .advance_time = [](int64_t /*ms*/) {},
          .set_fault =
              [server](EngineFault fault) {
                if (!server->running()) server->start();
                server->resume();
                if (fault == EngineFault::gone) server->kill();
                if (fault == EngineFault::hangs) server->pause();
              }};
}

ProviderCase dynamic_case() {
  return {.name = "dynamic", .make = make_dynamic_harness, .faults = {EngineFault::gone, EngineFault::hangs}};
}

RAGFS_PROVIDER_CONTRACT(Dynamic, dynamic_case());

}  // namespace
}  // namespace ragfs::contract
