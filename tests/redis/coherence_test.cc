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
    new_epochs_ = OutageRun{.provider = provider_for(std::move(config)),
                            .near_tier = GetParam(),
                            .inject_fault = inject_fault,
                            .operation_timeout_ms = operation_timeout_ms_}
                      .run();
  }

  int64_t operation_timeout_ms_ = 50;
  uint64_t new_epochs_ = 0;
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
      expect_new_epoch(stack, [&] {
        server.kill();
        run_workload_for(100);
        server.start();
      });
    }
  });
  EXPECT_GE(new_epochs_, static_cast<uint64_t>(repeated(2, 3)));
}

// The snapshot contains keys that were deleted later.
TEST_P(RedisCoherence, ServerRestartsFromAnOldSnapshot) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < repeated(2, 3); ++i) {
      server.cli({"SAVE"});
      run_workload_for(300);
      expect_new_epoch(stack, [&] {
        server.kill();
        server.start();
      });
    }
  });
  EXPECT_GE(new_epochs_, static_cast<uint64_t>(repeated(2, 3)));
}

TEST_P(RedisCoherence, ServerIsKilledAndReplaysItsAppendOnlyFile) {
  RedisServer::Options options;
  options.arguments = {"--appendonly", "yes"};
  RedisServer server(options);
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < 2; ++i) {
      expect_new_epoch(stack, [&] {
        server.kill();
        server.start();
      });
    }
  });
  EXPECT_GE(new_epochs_, 2U);
}

// The replica is paused while deletes are issued, and is then promoted. The old primary returns and is demoted.
TEST_P(RedisCoherence, FailoverToAReplicaThatMissedDeletes) {
  SentinelGroup group;
  RedisConfig config = config_for(group.endpoints()[0]);
  config.mode = redis::Mode::sentinel;
  config.master_name = SentinelGroup::kName;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(endpoint));
  run(std::move(config), [&](Stack& stack) {
    const uint64_t epoch = stack.domain().epochs().current();
    group.replica().pause();
    run_workload_for(300);
    group.primary().pause();
    group.replica().resume();
    group.enable_failover();
    EXPECT_TRUE(eventually([&] { return group.primary_port() == std::to_string(group.replica().port()); }));
    EXPECT_TRUE(eventually(
        [&] { return !stack.domain().epochs().is_bypassed() && stack.domain().epochs().current() != epoch; }));
    group.primary().resume();
    run_workload_for(500);
  });
}

TEST_P(RedisCoherence, SlotsMoveUnderLoad) {
  operation_timeout_ms_ = 10'000;  // timeouts could begin a new epoch
  ClusterGroup group(false, 3);
  RedisConfig config = config_for(group.endpoints()[0]);
  config.connect_timeout_ms = 60'000;  // also limits the wait for a slot's old owner to confirm the move
  config.mode = redis::Mode::cluster;
  config.endpoints.clear();
  for (const std::string& endpoint : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(endpoint));
  run(std::move(config), [&](Stack& stack) {
    const uint64_t epoch = stack.domain().epochs().current();
    for (size_t i = 0; i < 20; ++i) {
      const std::string key = group.node(i % 3).cli({"RANDOMKEY"});
      if (key.find(':') == std::string::npos) continue;
      const int slot = redis::key_slot(key);
      const size_t from = group.owner(slot);
      group.migrate(slot, from, (from + 1) % 3);
    }
    EXPECT_EQ(stack.domain().epochs().current(), epoch) << "an orderly migration must not start a new epoch";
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

void exhaust_memory(const RedisServer& server, const std::string& policy) {
  server.cli({"CONFIG", "SET", "maxmemory-policy", policy});
  // The limit is below the current usage, so the server is full for every write.
  server.cli({"CONFIG", "SET", "maxmemory", "1mb"});
  run_workload_for(1'500);
  server.cli({"CONFIG", "SET", "maxmemory", "0"});
}

TEST_P(RedisCoherence, ServerIsFullWithoutEviction) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) { exhaust_memory(server, "noeviction"); });
}

TEST_P(RedisCoherence, ServerIsFullAndEvicts) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    exhaust_memory(server, "allkeys-lfu");
    EXPECT_NE(server.cli({"INFO", "stats"}).find("evicted_keys:"), std::string::npos);
  });
}

TEST_P(RedisCoherence, OnlyTheEpochPointerIsDeleted) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    const uint64_t claims = stack.recovery()->report().claims;
    for (int i = 0; i < 3; ++i) {
      const std::string key = server.cli({"--scan", "--pattern", "t:epoch:*"});
      EXPECT_EQ(server.cli({"DEL", key}), "1") << key;
      EXPECT_TRUE(eventually([&] { return server.cli({"EXISTS", key}) == "1"; }));
    }
    // The pointer is written shortly before the status reports it.
    EXPECT_TRUE(eventually([&] {
      const auto report = stack.recovery()->report();
      return report.claims >= claims + 3 && report.stage == RecoveryStage::active;
    }));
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

INSTANTIATE_TEST_SUITE_P(Near, RedisCoherence, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "WithNearTier" : "WithoutNearTier"; });

}  // namespace
}  // namespace ragfs::redis_test
