// Runs the provider contract on the provider `dynamic`. The library is libfake_provider.so with a real Redis server.
#include <fmt/format.h>

#include "ragfs/providers/dynamic/dynamic_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/redis/redis_server.h"
#include "tests/support/build_paths.h"

namespace ragfs::contract {
namespace {

ProviderHarness make_dynamic_harness() {
  const auto server = std::make_shared<redis_test::RedisServer>(redis_test::RedisServer::Options());
  const std::string parameters = fmt::format(R"({{"redis": "{}"}})", server->endpoint());
  return {.engine = server,
          .provider = dynamic::DynamicProvider::create(built_program("libfake_provider.so"), parameters).value(),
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
