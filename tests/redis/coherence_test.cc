// The property on the real code over real servers: threads read and mutate through the cache while the servers are
// stopped, killed, failed over, resharded, emptied and filled up. No answer may be one that the backend did not hold
// while the call ran, and the cache answers again within seconds. With and without a near tier.
#include <functional>

#include "ragfs/providers/redis/key_slot.h"
#include "tests/redis/outage_run.h"
#include "tests/redis/redis_fixture.h"
#include "tests/redis/redis_groups.h"

namespace ragfs::redis_test {
namespace {

using stress::Stack;

class RedisCoherence : public ::testing::TestWithParam<bool> {
 protected:
  // Runs the workload over `config` and `harm` beside it.
  void run(RedisConfig config, const std::function<void(Stack&)>& harm) {
    new_epochs_ = OutageRun{.provider = provider_for(std::move(config)),
                            .near_tier = GetParam(),
                            .harm = harm,
                            .operation_timeout_ms = operation_timeout_ms_}
                      .run();
  }

  int64_t operation_timeout_ms_ = 50;
  uint64_t new_epochs_ = 0;
};

TEST_P(RedisCoherence, ServerStopsAndGoesOn) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < repeated(2, 5); ++i) {
      server.pause();
      let_run(200);
      server.resume();
      let_run(200);
    }
  });
}

TEST_P(RedisCoherence, ServerIsKilledAndStartsEmpty) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < repeated(2, 3); ++i) {
      expect_new_epoch(stack, [&] {
        server.kill();
        let_run(100);
        server.start();
      });
    }
  });
  EXPECT_GE(new_epochs_, static_cast<uint64_t>(repeated(2, 3)));
}

// The snapshot is older than what was erased after it.
TEST_P(RedisCoherence, ServerIsKilledAndComesBackWithAnOldSnapshot) {
  RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    for (int i = 0; i < repeated(2, 3); ++i) {
      server.cli({"SAVE"});
      let_run(300);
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

// The promoted replica lacks what was erased while it did not run; the old primary comes back and is demoted.
TEST_P(RedisCoherence, FailoverToAReplicaThatLacksOurErases) {
  SentinelGroup group;
  RedisConfig config = config_for(group.endpoints()[0]);
  config.mode = redis::Mode::sentinel;
  config.master_name = SentinelGroup::kName;
  config.endpoints.clear();
  for (const std::string& at : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(at));
  run(std::move(config), [&](Stack& stack) {
    const uint64_t epoch = stack.domain().epoch();
    group.replica().pause();
    let_run(300);
    group.primary().pause();
    group.replica().resume();
    group.enable_failover();
    EXPECT_TRUE(eventually([&] { return group.primary_port() == std::to_string(group.replica().port()); }));
    EXPECT_TRUE(eventually([&] { return !stack.domain().apart() && stack.domain().epoch() != epoch; }));
    group.primary().resume();
    let_run(500);
  });
}

TEST_P(RedisCoherence, SlotsMoveUnderLoad) {
  operation_timeout_ms_ = 10'000;  // timeouts could begin a new epoch
  ClusterGroup group(false, 3);
  RedisConfig config = config_for(group.endpoints()[0]);
  config.connect_timeout_ms = 60'000;  // also limits the wait for a slot's old owner to confirm the move
  config.mode = redis::Mode::cluster;
  config.endpoints.clear();
  for (const std::string& at : group.endpoints()) config.endpoints.push_back(*Endpoint::parse(at));
  run(std::move(config), [&](Stack& stack) {
    const uint64_t epoch = stack.domain().epoch();
    for (size_t i = 0; i < 20; ++i) {
      const std::string key = group.node(i % 3).cli({"RANDOMKEY"});
      if (key.find(':') == std::string::npos) continue;
      const int slot = redis::key_slot(key);
      const size_t from = group.owner(slot);
      group.migrate(slot, from, (from + 1) % 3);
    }
    EXPECT_EQ(stack.domain().epoch(), epoch) << "slots that move in order lose nothing";
  });
}

TEST_P(RedisCoherence, EverythingIsFlushed) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < 10; ++i) {
      server.cli({"FLUSHALL"});
      let_run(100);
    }
  });
}

void fill_up(const RedisServer& server, const std::string& policy) {
  server.cli({"CONFIG", "SET", "maxmemory-policy", policy});
  // Less than it has: from now on every write finds it full.
  server.cli({"CONFIG", "SET", "maxmemory", "1mb"});
  let_run(1'500);
  server.cli({"CONFIG", "SET", "maxmemory", "0"});
}

TEST_P(RedisCoherence, ServerIsFullAndEvictsNothing) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) { fill_up(server, "noeviction"); });
}

TEST_P(RedisCoherence, ServerIsFullAndEvicts) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    fill_up(server, "allkeys-lfu");
    EXPECT_NE(server.cli({"INFO", "stats"}).find("evicted_keys:"), std::string::npos);
  });
}

TEST_P(RedisCoherence, OnlyTheEpochPointerIsDeleted) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack& stack) {
    const uint64_t claims = stack.life()->report().claims;
    for (int i = 0; i < 3; ++i) {
      const std::string key = server.cli({"--scan", "--pattern", "t:epoch:*"});
      EXPECT_EQ(server.cli({"DEL", key}), "1") << key;
      EXPECT_TRUE(eventually([&] { return server.cli({"EXISTS", key}) == "1"; }));
    }
    // The pointer is there a moment before the life says so.
    EXPECT_TRUE(eventually([&] {
      const auto report = stack.life()->report();
      return report.claims >= claims + 3 && report.stage == LifeStage::joined;
    }));
  });
}

TEST_P(RedisCoherence, ConnectionsAreKilled) {
  const RedisServer server;
  run(config_for(server.endpoint()), [&](Stack&) {
    for (int i = 0; i < 20; ++i) {
      server.cli({"CLIENT", "KILL", "TYPE", "normal"});
      let_run(50);
    }
  });
}

INSTANTIATE_TEST_SUITE_P(Near, RedisCoherence, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "WithNearTier" : "WithoutNearTier"; });

}  // namespace
}  // namespace ragfs::redis_test
