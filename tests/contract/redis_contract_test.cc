// Runs the provider contract on real Redis servers: standalone (TCP, Unix socket, TLS), Valkey, Sentinel and Cluster.
#include <chrono>
#include <thread>

#include "ragfs/providers/redis/redis_provider.h"
#include "tests/contract/provider_contract.h"
#include "tests/redis/redis_groups.h"
#include "tests/redis/redis_server.h"

namespace ragfs::contract {
namespace {

using redis_test::ClusterGroup;
using redis_test::RedisServer;
using redis_test::SentinelGroup;

redis::RedisConfig make_config(const std::vector<std::string>& endpoints, redis::Mode mode, const std::string& ca) {
  redis::RedisConfig config;
  config.mode = mode;
  for (const std::string& endpoint : endpoints) config.endpoints.push_back(redis::Endpoint::parse(endpoint).value());
  config.key_prefix = "contract";
  config.connect_timeout_ms = 10'000;
  config.tls.ca_file = ca;
  return config;
}

ProviderHarness make_harness(std::shared_ptr<void> engine, redis::RedisConfig config) {
  return {.engine = std::move(engine),
          .provider = std::shared_ptr<CacheProvider>(redis::RedisProvider::create(std::move(config)).value()),
          // Keys expire by the server's clock.
          .advance_time = [](int64_t ms) { std::this_thread::sleep_for(std::chrono::milliseconds(ms)); }};
}

// Undoes the previous fault and applies `fault`. For `breaks`, an ACL makes the server reject the provider's commands.
void inject_fault(RedisServer& server, EngineFault fault) {
  if (!server.running()) server.start();
  server.resume();
  server.cli({"ACL", "SETUSER", "default", fault == EngineFault::breaks ? "-@all" : "+@all", "+acl|setuser"});
  if (fault == EngineFault::gone) server.kill();
  if (fault == EngineFault::hangs) server.pause();
}

ProviderCase standalone(std::string name, bool tls, bool unix_socket, bool valkey = false) {
  return {.name = std::move(name),
          .make =
              [tls, unix_socket, valkey] {
                RedisServer::Options options;
                options.tls = tls;
                if (valkey) options.program = redis_test::valkey_server();
                const auto server = std::make_shared<RedisServer>(options);
                ProviderHarness harness =
                    make_harness(server, make_config({unix_socket ? server->unix_endpoint() : server->endpoint()},
                                                     redis::Mode::standalone, tls ? server->dir() / "ca.crt" : ""));
                harness.set_fault = [server](EngineFault fault) { inject_fault(*server, fault); };
                return harness;
              },
          .faults = {EngineFault::gone, EngineFault::hangs, EngineFault::breaks},
          .ttl_ms = 100};
}

ProviderCase behind_sentinels(std::string name, bool tls) {
  return {.name = std::move(name),
          .make =
              [tls] {
                const auto group = std::make_shared<SentinelGroup>(tls);
                redis::RedisConfig config =
                    make_config(group->endpoints(), redis::Mode::sentinel, tls ? group->ca_file() : "");
                config.master_name = SentinelGroup::kName;
                return make_harness(group, std::move(config));
              },
          .faults = {},
          .ttl_ms = 100};
}

ProviderCase cluster(std::string name, bool tls) {
  return {.name = std::move(name),
          .make =
              [tls] {
                // Shared by the tests of one process: a new cluster rejects commands for two seconds.
                static std::shared_ptr<ClusterGroup> groups[2];
                auto& group = groups[tls ? 1 : 0];
                if (group == nullptr) group = std::make_shared<ClusterGroup>(tls, 3);
                for (size_t i = 0; i < group->size(); ++i) group->node(i).cli({"FLUSHALL"});
                return make_harness(group,
                                    make_config(group->endpoints(), redis::Mode::cluster, tls ? group->ca_file() : ""));
              },
          .faults = {},
          .ttl_ms = 100};
}

RAGFS_PROVIDER_CONTRACT(Redis, standalone("redis", /*tls=*/false, /*unix_socket=*/false));
RAGFS_PROVIDER_CONTRACT(RedisUnix, standalone("redis_unix", /*tls=*/false, /*unix_socket=*/true));
RAGFS_PROVIDER_CONTRACT(Valkey_INTEGRATION,
                        standalone("valkey", /*tls=*/false, /*unix_socket=*/false, /*valkey=*/true));
RAGFS_PROVIDER_CONTRACT(RedisSentinel_INTEGRATION, behind_sentinels("redis_sentinel", /*tls=*/false));
RAGFS_PROVIDER_CONTRACT(RedisCluster_INTEGRATION, cluster("redis_cluster", /*tls=*/false));

ProviderCase standalone_tls() { return standalone("redis_tls", /*tls=*/true, /*unix_socket=*/false); }
RAGFS_PROVIDER_BASICS(RedisTls_INTEGRATION, standalone_tls());
RAGFS_PROVIDER_SUITE(RedisTls, ProviderBatches, standalone_tls());
RAGFS_PROVIDER_SUITE(RedisTls_INTEGRATION, ProviderValues, standalone_tls());
RAGFS_PROVIDER_SUITE(RedisTls_FULL, ProviderCapabilitiesContract, standalone_tls());
RAGFS_PROVIDER_SUITE(RedisTls_FULL, ProviderLoad, standalone_tls());

ProviderCase sentinel_tls() { return behind_sentinels("redis_sentinel_tls", /*tls=*/true); }
RAGFS_PROVIDER_BASICS(RedisSentinelTls_FULL, sentinel_tls());
RAGFS_PROVIDER_SUITE(RedisSentinelTls_FULL, ProviderBatches, sentinel_tls());
RAGFS_PROVIDER_SUITE(RedisSentinelTls_FULL, ProviderValues, sentinel_tls());
RAGFS_PROVIDER_SUITE(RedisSentinelTls_FULL, ProviderCapabilitiesContract, sentinel_tls());
RAGFS_PROVIDER_SUITE(RedisSentinelTls_FULL, ProviderLoad, sentinel_tls());

ProviderCase cluster_tls() { return cluster("redis_cluster_tls", /*tls=*/true); }
RAGFS_PROVIDER_BASICS(RedisClusterTls_INTEGRATION, cluster_tls());
RAGFS_PROVIDER_SUITE(RedisClusterTls_FULL, ProviderBatches, cluster_tls());
RAGFS_PROVIDER_SUITE(RedisClusterTls_FULL, ProviderValues, cluster_tls());
RAGFS_PROVIDER_SUITE(RedisClusterTls_FULL, ProviderCapabilitiesContract, cluster_tls());
RAGFS_PROVIDER_SUITE(RedisClusterTls_FULL, ProviderLoad, cluster_tls());

}  // namespace
}  // namespace ragfs::contract
