// Runs the consistency workload (outage_run.h) while Redis servers are paused, killed, failed over, resharded, flushed
// or out of memory. Each test runs with and without a near cache.
#include <functional>

#include "ragfs/clients/redis/key_slot.h"
#include "tests/redis/outage_run.h"
#include "tests/redis/redis_fixture.h"
#include "tests/redis/redis_groups.h"

namespace ragfs::redis_test {
namespace {

using stress::Stack;

class RedisCoherence : public ::testing::TestWithParam<bool> {
 protected:
  // Runs the workload against `config` and calls `inject_fault` concurrently.
  void run(RedisConfig config, const std::function<void(Stack&)>& inject_fault) {
    OutageRun{.provider = provider_for(std::move(config)), .near_tier = GetParam(), .inject_fault = inject_fault}.run();
  }
};

TEST_P(RedisCoherence, ServerIsPausedAndResumed) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < repeated(2, 5); ++i) {
      server.pause();
      run_workload_for(200);
      server.resume();
      run_workload_for(200);
    }
  });
}

TEST_P(RedisCoherence, ServerIsKilledAndStartsEmpty) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < repeated(2, 3); ++i) {
      expect_recovery(stack, [&] {
        server.kill();
        run_workload_for(100);
        server.start();
      });
    }
  });
}

// The snapshot contains keys that were deleted later.
TEST_P(RedisCoherence, ServerRestartsFromAnOldSnapshot) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < repeated(2, 3); ++i) {
      server.cli({"SAVE"});
      run_workload_for(300);
      expect_recovery(stack, [&] {
        server.kill();
        server.start();
      });
    }
  });
}

TEST_P(RedisCoherence, ServerIsKilledAndReplaysItsAppendOnlyFile) {
  RedisServer::Options options;
  options.arguments = {"--appendonly", "yes"};
  RedisServer server(options);
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < 2; ++i) {
      expect_recovery(stack, [&] {
        server.kill();
        server.start();
      });
    }
  });
}

// The replica is paused while deletes are issued, and is then promoted. The old primary returns and is demoted.
TEST_P(RedisCoherence, FailoverToAReplicaThatMissedDeletes_INTEGRATION) {
  SentinelGroup group;
  RedisConfig config = config_for(group.endpoints()[0], kShortConnectMs);
  config.mode = redis::Mode::sentinel;
  config.master_name = SentinelGroup::kName;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(endpoint));
  run(std::move(config), [&](Stack& stack) {
    group.replica().pause();
    run_workload_for(300);
    group.primary().pause();
    group.replica().resume();
    group.enable_failover();
    EXPECT_TRUE(eventually([&] { return group.primary_port() == std::to_string(group.replica().port()); }));
    expect_recovery(stack, [] {});
    group.primary().resume();
    run_workload_for(500);
  });
}

class RedisClusterCoherence : public RedisCoherence {};
INSTANTIATE_TEST_SUITE_P(Near_SEEDED, RedisClusterCoherence, ::testing::Bool(), [](const auto& info) {
  return info.param ? "WithNearTier_INTEGRATION" : "WithoutNearTier_FULL";
});

TEST_P(RedisClusterCoherence, SlotsMoveUnderLoad) {
  ClusterGroup group(false, 3);
  RedisConfig config = config_for(group.endpoints()[0], kShortConnectMs);
  config.mode = redis::Mode::cluster;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(endpoint));
  run(std::move(config), [&](Stack&) {
    for (size_t i = 0, moved = 0; moved < 20; ++i) {
      ASSERT_LT(i, 1'000U) << "the cluster has no keys";
      const std::string key = group.node(i % 3).cli({"RANDOMKEY"});
      if (key.find(':') == std::string::npos) continue;
      const int slot = redis::key_slot(key);
      const size_t from = group.owner(slot);
      group.migrate(slot, from, (from + 1) % 3);
      ++moved;
    }
  });
}

TEST_P(RedisCoherence, EverythingIsFlushed) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < 10; ++i) {
      server.cli({"FLUSHALL"});
      run_workload_for(100);
    }
  });
}

void exhaust_memory(const RedisServer& server, const std::string& policy, const std::function<bool()>& took_effect) {
  server.cli({"CONFIG", "SET", "maxmemory-policy", policy});
  // The limit is below the current usage, so the server is full for every write.
  server.cli({"CONFIG", "SET", "maxmemory", "512kb"});
  EXPECT_TRUE(eventually(took_effect)) << "the server is not full";
  run_workload_for(1'500);
  server.cli({"CONFIG", "SET", "maxmemory", "0"});
}

TEST_P(RedisCoherence, ServerIsFullWithoutEviction) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    exhaust_memory(server, "noeviction", [&] { return server.cli({"INFO", "errorstats"}).contains("errorstat_OOM"); });
  });
}

TEST_P(RedisCoherence, ServerIsFullAndEvicts) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    exhaust_memory(server, "allkeys-lfu", [&] {
      const std::string stats = server.cli({"INFO", "stats"});
      return stats.contains("evicted_keys:") && !stats.contains("evicted_keys:0");
    });
  });
}

TEST_P(RedisCoherence, ConnectionsAreKilled) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < 20; ++i) {
      server.cli({"CLIENT", "KILL", "TYPE", "normal"});
      run_workload_for(50);
    }
  });
}

INSTANTIATE_TEST_SUITE_P(Near_SEEDED, RedisCoherence, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "WithNearTier" : "WithoutNearTier_FULL"; });

}  // namespace
}  // namespace ragfs::redis_test
