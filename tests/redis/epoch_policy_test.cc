// Tests when nodes change the epoch record, and which leases they obtain. The logs are real, and the clock is manual.
// tests/s3 and tests/sql cover the real stores of the record.
#include "ragfs/clients/redis/redis_client.h"
#include "ragfs/coordination/epoch/epoch_record.h"
#include "ragfs/coordination/redis/redis_log.h"
#include "tests/redis/redis_fixture.h"
#include "tests/support/epoch_store_checks.h"

namespace ragfs::redis_test {
namespace {

struct MemoryEpochStore final : EpochStore {
  explicit MemoryEpochStore(ManualClock& time) : clock(time) {}
  Result<StoredEpoch> read_epoch(Deadline /*deadline*/) override {
    clock.advance_ms(read_ms);
    if (read_error) return fail(*read_error, "the read failed");
    return StoredEpoch{bytes, {.exists = !bytes.empty(), .tag = bytes}};
  }
  Result<Swap> swap_epoch(const EpochVersion& version, std::string_view next, Deadline /*deadline*/) override {
    ++swaps;
    if (swap_error) return fail(*swap_error, "the swap failed");
    if (version.tag.value_or("") != bytes) return Swap::conflict;
    bytes = next;
    return Swap::written;
  }

  ManualClock& clock;
  std::string bytes;
  int64_t read_ms = 0;
  int swaps = 0;
  std::optional<ErrorCode> read_error;
  std::optional<ErrorCode> swap_error;
};

class EpochPolicy : public ::testing::Test {
 protected:
  using Node = std::unique_ptr<LogSource>;

  RecordLogOptions options(const TempDir& host, const RedisServer* server = nullptr) {
    RecordLogOptions result = epoch_test::node_options(store, host.path());
    result.clock = &clock;
    if (server == nullptr) return result;
    RedisConfig config = config_for(server->endpoint());
    config.connect_timeout_ms = 20'000;
    const std::shared_ptr client = redis::RedisClient::create(config).value();
    result.open_redis = [client](std::string_view id, Deadline deadline) {
      return open_redis_log(client, "", 7, id, deadline, /*timeout_ms=*/20'000);
    };
    return result;
  }
  Node node(const TempDir& host, const RedisServer* server = nullptr) {
    return make_record_log_source(options(host, server));
  }

  static LogGrant read(const Node& source, uint64_t failed = 0) {
    return source->acquire(LogNeed::read, failed, soon()).value();
  }
  static LogGrant renew(const Node& source) { return source->acquire(LogNeed::background, 0, soon()).value(); }
  // Each read of the record takes one lease, so that a pending record becomes active.
  Result<LogGrant> write(const Node& source, uint64_t failed = 0) {
    store->read_ms = kLeaseMs;
    Result<LogGrant> grant = source->acquire(LogNeed::write, failed, soon());
    store->read_ms = 0;
    return grant;
  }
  // Completes a change that `source` has seen.
  LogGrant settle(const Node& source) {
    EXPECT_TRUE(record().pending);
    clock.advance_ms(kLeaseMs);
    return renew(source);
  }
  // Lets the background threads of `nodes` run, and returns the first node's last grant.
  LogGrant run_for(int seconds, std::initializer_list<const Node*> nodes) {
    for (int tick = 0; tick < 2 * seconds; ++tick) {
      clock.advance_ms(500);
      for (const Node* each : nodes) renew(*each);
    }
    return read(**nodes.begin());
  }
  EpochRecord record() const { return decode_epoch_record(store->bytes).value(); }

  ManualClock clock{1'700'000'000 * kNsPerSec};
  std::shared_ptr<MemoryEpochStore> store = std::make_shared<MemoryEpochStore>(clock);
  TempDir host_a;
  TempDir host_b;
};

TEST_F(EpochPolicy, TheFirstRecordIsActiveAndItsLeaseRunsFromTheRequest) {
  const Node first = node(host_a);
  const LogGrant created = read(first);
  EXPECT_EQ(created.mode, CoordinationMode::host);
  store->read_ms = 500;
  const int64_t sent_ns = clock.monotonic_ns();
  const LogGrant joined = read(node(host_a));
  EXPECT_EQ(joined.epoch, created.epoch);
  EXPECT_EQ(joined.log->id(), created.log->id());
  EXPECT_EQ(joined.valid_until_ns, sent_ns + 1'980 * kNsPerMs);
  const LogGrant renewed = renew(first);
  EXPECT_TRUE(renewed.log == created.log && renewed.presence == created.presence);
  EXPECT_EQ(store->swaps, 1);

  const LogGrant replaced = write(first, created.epoch).value();
  EXPECT_NE(replaced.log->id(), created.log->id()) << "a ring that fails is replaced";
  EXPECT_NE(replaced.epoch, created.epoch);
  EXPECT_EQ(store->swaps, 1);

  store->bytes.clear();
  EXPECT_EQ(read(first).log, nullptr) << "others may hold leases on the deleted record";
  EXPECT_EQ(settle(first).mode, CoordinationMode::host);
}

TEST_F(EpochPolicy, ALostLogIsReplacedAfterOneLease) {
  const RedisServer server;
  const Node a = node(host_a, &server);
  const Node b = node(host_b, &server);
  const LogGrant old = read(a);
  EXPECT_EQ(old.mode, CoordinationMode::redis);
  EXPECT_EQ(old.read_lease_ns, 10 * kNsPerMs);
  EXPECT_EQ(read(b).epoch, old.epoch);

  server.cli({"CLIENT", "KILL", "TYPE", "normal"});
  const LogGrant kept = write(a, old.epoch).value();
  EXPECT_TRUE(kept.epoch == old.epoch && kept.log == old.log) << "a lost connection is not a lost log";

  server.cli({"FLUSHALL"});
  EXPECT_FALSE(read(node(host_b, &server)).may_write);
  EXPECT_EQ(store->swaps, 1) << "a reader that never used the log may have another Redis";
  EXPECT_FALSE(read(a, old.epoch).may_write);
  EXPECT_EQ(b->acquire(LogNeed::write, 0, Deadline::in_ms(50)).error().code, ErrorCode::timeout);
  clock.advance_ms(kLeaseMs - 1);
  EXPECT_EQ(renew(b).log, nullptr);
  clock.advance_ms(1);
  EXPECT_EQ(renew(node(host_b, &server)).log, nullptr) << "this node has only just seen the record";
  const LogGrant next = renew(b);  // not the node that proposed it
  EXPECT_EQ(next.mode, CoordinationMode::redis);
  EXPECT_NE(next.epoch, old.epoch);
  EXPECT_EQ(read(a).epoch, next.epoch);

  for (int restart = 0; restart < 8; ++restart) {
    const uint64_t lost = read(a).epoch;
    server.cli({"FLUSHALL"});
    EXPECT_EQ(write(a, lost).value().mode, CoordinationMode::redis);
  }
}

TEST_F(EpochPolicy, WritesContinueWithoutRedisAndCachingReturns) {
  RedisServer server;
  const Node a = node(host_a, &server);
  const LogGrant old = read(a);
  server.cli({"CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "1"});
  EXPECT_TRUE(read(a, old.epoch).reason.contains("OOM"));
  EXPECT_EQ(store->swaps, 1) << "a reader changes nothing";
  server.cli({"CONFIG", "SET", "maxmemory", "0"});
  clock.advance_ms(1'000);
  EXPECT_EQ(renew(a).epoch, old.epoch);

  server.kill();
  const LogGrant without = write(a, old.epoch).value();
  EXPECT_TRUE(without.may_write && without.log == nullptr);
  EXPECT_TRUE(without.reason.contains("Last cause: redis 127.0.0.1:")) << without.reason;
  clock.advance_ms(10'000);
  EXPECT_EQ(renew(a).epoch, without.epoch) << "Redis is still down";
  server.start();
  clock.advance_ms(2'000);
  EXPECT_EQ(read(a).epoch, without.epoch) << "only the background thread tries again";
  EXPECT_EQ(run_for(6, {&a}).mode, CoordinationMode::redis);
}

TEST_F(EpochPolicy, WritersThatShareNoLogUseNoneUntilOneHasStopped) {
  const RedisServer server;
  const RedisServer other_server;
  RecordLogOptions other_spelling = options(host_b, &server);
  ++other_spelling.tree.tree_hash;
  for (const RecordLogOptions& stranger : {options(host_b), options(host_b, &other_server), other_spelling}) {
    store->bytes.clear();
    const Node a = node(host_a, &server);
    const Node b = make_record_log_source(stranger);
    const LogGrant first = read(a);
    const LogGrant excluded = renew(b);
    EXPECT_TRUE(excluded.log == nullptr && !excluded.may_write && !excluded.reason.empty());
    EXPECT_EQ(run_for(30, {&a, &b}).epoch, first.epoch) << "a stranger that only reads disturbs nobody";

    EXPECT_NE(write(b).value().log, nullptr) << "the first node might have stopped";
    EXPECT_EQ(read(a).log, nullptr);
    const LogGrant none = write(a).value();
    EXPECT_EQ(none.log, nullptr);
    EXPECT_EQ(write(b).value().epoch, none.epoch);
    EXPECT_TRUE(read(b).reason.ends_with(excluded.reason)) << "the precise cause is kept";

    EXPECT_EQ(run_for(60, {&a, &b}).epoch, none.epoch) << "no write stalls while both run";
    const LogGrant retried = run_for(9, {&a});
    ASSERT_NE(retried.log, nullptr);
    EXPECT_EQ(retried.log->id(), first.log->id());
    EXPECT_NE(retried.epoch, first.epoch) << "the log has missed the writes in between";
    EXPECT_EQ(write(b).value().log, nullptr);
    EXPECT_EQ(record().failures, 3U);
  }
}

TEST_F(EpochPolicy, AReaderReplacesAnAbandonedLog) {
  const RedisServer server;
  EXPECT_EQ(read(node(host_a)).mode, CoordinationMode::host);
  const Node rebooted = node(host_b, &server);
  EXPECT_EQ(read(rebooted).log, nullptr);
  EXPECT_EQ(store->swaps, 1) << "only the background thread replaces it";
  EXPECT_EQ(run_for(8, {&rebooted}).mode, CoordinationMode::redis);

  server.cli({"FLUSHALL"});
  const EpochRecord before = record();
  const Node without_redis = node(host_a);
  run_for(30, {&without_redis});
  EXPECT_EQ(record(), before) << "a misconfigured reader does not disturb the users of a Redis";
  const Node restarted = node(host_b, &server);
  EXPECT_EQ(run_for(8, {&restarted}).mode, CoordinationMode::redis);
  EXPECT_EQ(record().failures, 0U) << "a restart is no failure";
}

TEST_F(EpochPolicy, AReaderLeavesALogAloneUntilItsLastUserHasStopped) {
  const Node writer = node(host_a);
  const Node reader = node(host_b);
  const LogGrant first = write(writer).value();
  EXPECT_EQ(run_for(700, {&writer, &reader}).epoch, first.epoch);
  EXPECT_TRUE(renew(writer).renews_soon) << "it must answer in time, even while it is idle";
  EXPECT_EQ(run_for(9, {&reader}).mode, CoordinationMode::host);
}

TEST_F(EpochPolicy, HitsReturnSoonAfterEachMisconfiguredCommand) {
  RecordLogOptions command = options(host_b);
  command.is_short_lived = true;
  ++command.tree.tree_hash;
  renew(make_record_log_source(command));
  EXPECT_EQ(store->swaps, 0) << "a command that only reads creates nothing";
  const Node server = node(host_a);
  for (int round = 0; round < 10; ++round) {
    ASSERT_TRUE(write(make_record_log_source(command)));
    ASSERT_TRUE(round < 3 || write(server).has_value());
    EXPECT_EQ(run_for(9, {&server}).mode, CoordinationMode::host) << round;
  }
  const uint64_t epoch = write(make_record_log_source(command)).value().epoch;
  for (int round = 0; round < 10; ++round) {
    EXPECT_EQ(run_for(4, {&server}).epoch, epoch) << "frequent commands stall no further write";
    ASSERT_TRUE(make_record_log_source(command)->acquire(LogNeed::write, 0, soon()));
  }
}

TEST_F(EpochPolicy, AReaderDoesNotStallFrequentCommandsOfAnotherHost) {
  RecordLogOptions command = options(host_b);
  command.is_short_lived = true;
  const Node reader = node(host_a);
  read(reader);
  ASSERT_TRUE(write(make_record_log_source(command)));
  const uint64_t epoch = record().epoch;
  for (int round = 0; round < 10; ++round) {
    run_for(3, {&reader});
    ASSERT_TRUE(write(make_record_log_source(command)));
    ASSERT_EQ(record().epoch, epoch) << round;
  }
  EXPECT_EQ(run_for(9, {&reader}).mode, CoordinationMode::host);
}

TEST_F(EpochPolicy, ACommandWithoutRedisLeavesItsRingInUseOnlyOnASingleHost) {
  const RedisServer server;
  RecordLogOptions command = options(host_a);
  command.is_short_lived = true;
  const Node beside = node(host_a, &server);
  read(beside);
  ASSERT_TRUE(write(make_record_log_source(command)));
  EXPECT_EQ(run_for(30, {&beside}).mode, CoordinationMode::host) << "further commands stall nothing";
  const Node remote = node(host_b, &server);
  EXPECT_EQ(run_for(9, {&remote, &beside}).mode, CoordinationMode::redis);
}

TEST_F(EpochPolicy, AWriterWhoseRedisIsDownIsNotStalledAgain) {
  RedisServer server;
  const Node cut_off = node(host_a, &server);
  const Node other = node(host_b);
  const uint64_t lost = read(cut_off).epoch;
  server.kill();
  const uint64_t none = write(cut_off, lost).value().epoch;
  EXPECT_EQ(run_for(30, {&other, &cut_off}).epoch, none);
}

TEST_F(EpochPolicy, ANewReadLeaseIsProposedOnce) {
  const RedisServer server;
  const Node a = node(host_a, &server);
  renew(a);
  RecordLogOptions changed = options(host_b, &server);
  changed.read_lease_ms = 100;
  const Node b = make_record_log_source(changed);
  EXPECT_EQ(read(b).read_lease_ns, 10 * kNsPerMs);
  renew(b);
  EXPECT_EQ(settle(b).read_lease_ns, 100 * kNsPerMs);
  EXPECT_EQ(renew(a).read_lease_ns, 100 * kNsPerMs);
}

TEST_F(EpochPolicy, ARecordThatCannotBeWrittenGrantsNoLease) {
  store->swap_error = ErrorCode::not_supported;
  const Node a = node(host_a);
  const LogGrant grant = a->acquire(LogNeed::write, 0, soon()).value();
  EXPECT_TRUE(grant.may_write && grant.log == nullptr);
  EXPECT_EQ(grant.valid_until_ns, clock.monotonic_ns());
  renew(a);
  EXPECT_EQ(store->swaps, 1);
  RecordLogOptions alone = options(host_a);
  alone.single_host = true;
  EXPECT_EQ(read(make_record_log_source(alone)).mode, CoordinationMode::host);

  store->swap_error.reset();
  clock.advance_ms(60'000);
  EXPECT_EQ(renew(a).mode, CoordinationMode::host);

  store->swap_error = ErrorCode::permission_denied;
  EXPECT_EQ(write(node(host_b)).error().code, ErrorCode::unavailable) << "the other host would miss the write";
  store->read_error = ErrorCode::permission_denied;
  EXPECT_FALSE(write(a)) << "a known record does not become a missing one";
}

TEST_F(EpochPolicy, ADamagedRecordIsNotUsed) {
  const Node a = node(host_a);
  read(a);
  const std::string intact = store->bytes;
  for (size_t i = 0; i < intact.size(); ++i) {
    EXPECT_FALSE(decode_epoch_record(intact.substr(0, i)));
    store->bytes = intact;
    store->bytes[i] ^= 1;
    EXPECT_FALSE(renew(a).may_write) << i;
  }
  EXPECT_EQ(write(a).value().mode, CoordinationMode::host);
}

}  // namespace
}  // namespace ragfs::redis_test
