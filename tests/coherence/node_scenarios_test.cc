// Scenarios for the rules about leases, epochs and presence locks (rule_scenarios.h).
//
// Several nodes run the real coordinator and log sources in virtual time, so that waiting for a lease costs nothing.
// The epoch record and the Redis servers are in memory. tests/multi_writer uses real ones.
#include <gtest/gtest.h>

#include <deque>
#include <filesystem>
#include <random>
#include <utility>

#include "ragfs/backends/mem/mem_backend.h"
#include "ragfs/base/sleep.h"
#include "ragfs/base/thread.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/coordination/epoch/record_log_source.h"
#include "ragfs/coordination/ring_log.h"
#include "tests/coherence/rule_scenarios.h"
#include "tests/support/as_file_system.h"
#include "tests/support/hooks/deterministic_scheduler.h"
#include "tests/support/hooks/pause_points.h"
#include "tests/support/scripted/scripted_provider.h"
#include "tools/stress/scratch.h"
#include "tools/stress/setting.h"

namespace ragfs {
namespace {

// A Redis server. Replacing `log` is a restart.
struct LogServer {
  std::shared_ptr<InvalidationLog> log = private_ring();
};

// The connections of one host.
struct HostLinks {
  bool reaches_log = true;
  bool reaches_record = true;
  bool may_write_record = true;
  std::function<void()> before_next_reply;  // of the log
};

class RemoteLog final : public InvalidationLog {
 public:
  RemoteLog(const LogServer& server, HostLinks& links) : server_(server), links_(links), log_(server.log) {}

  const std::string& id() const override { return log_->id(); }
  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
    if (!links_.reaches_log) return fail(ErrorCode::unavailable, "the log is unreachable");
    if (server_.log != log_) return fail(ErrorCode::not_found, "the log is lost");
    Result<LogReply> reply = log_->exchange(after, entry, deadline);
    if (links_.before_next_reply) std::exchange(links_.before_next_reply, nullptr)();
    return reply;
  }
  const std::atomic<uint64_t>* shared_head() const override { return nullptr; }
  bool is_replaced() const override { return false; }

 private:
  const LogServer& server_;
  HostLinks& links_;
  const std::shared_ptr<InvalidationLog> log_;
};

class RemoteEpochStore final : public EpochStore {
 public:
  RemoteEpochStore(StoredEpoch& record, const HostLinks& links) : record_(record), links_(links) {}

  Result<StoredEpoch> read_epoch(Deadline /*deadline*/) override {
    if (links_.reaches_record) return record_;
    sleep_until(Deadline::in_ms(1'600));  // a lease ends meanwhile, before the node learns of the failure
    return fail(ErrorCode::timeout, "the record is unreachable");
  }
  Result<Swap> swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline /*deadline*/) override {
    if (!links_.may_write_record) return fail(ErrorCode::permission_denied, "the record may not be written");
    if (version != record_.version) return Swap::conflict;
    record_ = {.bytes = std::string(bytes), .version = {.exists = true, .tag = version.tag.value_or("") + "+"}};
    return Swap::written;
  }

 private:
  StoredEpoch& record_;
  const HostLinks& links_;
};

struct TestNode {
  HostLinks links;
  std::shared_ptr<CachedFileSystem> fs;

  std::string read() const {
    const Result<Bytes> data = fs->read(Context(), PathView::from_normal("/f"), 0, 0);
    return data ? data->str() : data.error().text();
  }
  void write(std::string_view data, std::string_view path = "/f") const {
    const auto written = fs->write(Context(), PathView::from_normal(path), data, 0, WriteFlag::create);
    EXPECT_TRUE(written) << written.error().text();
  }
  void cache_file() const {
    EXPECT_EQ(read(), "old");
    const uint64_t cached_bytes = fs->count(CacheCounter::bytes_from_cache);
    EXPECT_EQ(read(), "old");
    EXPECT_GT(fs->count(CacheCounter::bytes_from_cache), cached_bytes) << "the scenario needs a cached entry";
  }
};

// Nodes over one backend, whose file /f is "old". Background threads run only while the scenario's thread waits.
class TestCluster {
 public:
  TestCluster() { EXPECT_TRUE(backend_->write(Context(), PathView::from_normal("/f"), "old", 0, WriteFlag::create)); }
  ~TestCluster() { PausePoints::clear(); }

  // Starts a node on a host of its own.
  TestNode& add_host(const LogServer& server, HostLinks links = {}) {
    TestNode& node = nodes_.emplace_back(TestNode{std::move(links), nullptr});
    RecordLogOptions options;
    options.store = std::make_shared<RemoteEpochStore>(record_, node.links);
    options.tree = tree_on(host_ + nodes_.size());
    options.open_redis = [&](std::string_view id, Deadline) -> Result<std::shared_ptr<InvalidationLog>> {
      if (!node.links.reaches_log) return fail(ErrorCode::unavailable, "the log is unreachable");
      if (!id.empty() && id != server.log->id()) return fail(ErrorCode::not_found, "the server has another log");
      return std::make_shared<RemoteLog>(server, node.links);
    };
    return start(node, make_record_log_source(std::move(options)));
  }
  // Starts a node with a ring of its own, on the same host as the others.
  TestNode& add_container() {
    TestNode& node = nodes_.emplace_back();
    return start(node, make_host_log_source(tree_on(host_)));
  }

  // Runs `action` when a thread next reaches `point`.
  static void at_next(std::string_view point, std::function<void()> action) {
    PausePoints::set_handler(point, [pending = std::make_shared<std::function<void()>>(std::move(action))] {
      if (*pending) std::exchange(*pending, nullptr)();
    });
  }
  // Advances the time while all threads stand still.
  void freeze_ms(int64_t ms) { scheduler_.advance_ns(ms * kNsPerMs); }

 private:
  HostTree tree_on(uint64_t host) const {
    HostTree tree{.tree_hash = 1, .identity_hash = host};
    tree.ring_directory = scratch_->path() + "/" + std::to_string(nodes_.size());
    std::filesystem::create_directory(tree.ring_directory);
    return tree;
  }
  TestNode& start(TestNode& node, std::unique_ptr<LogSource> source) {
    MountCacheConfig mount;
    mount.use.make_coordinator = [&](CoordinatorOptions options) {
      return std::make_shared<Coordinator>(std::move(source), std::move(options));
    };
    const auto core = std::make_shared<CacheCore>(CacheCoreConfig(), std::make_shared<ScriptedProvider>());
    node.fs = std::make_shared<CachedFileSystem>(backend_, core, mount);
    return node;
  }

  const std::shared_ptr<stress::ScratchDirectory> scratch_ = stress::ScratchDirectory::make().value();
  const uint64_t host_ = std::random_device()();  // presence locks are visible to concurrent tests
  DeterministicScheduler scheduler_{1};

 public:
  LogServer primary;
  LogServer promoted;

 private:
  const std::shared_ptr<FileSystem> backend_ = as_file_system(MemBackend::open({}, stress::backdated_clock())).value();
  StoredEpoch record_;
  std::deque<TestNode> nodes_;
};

bool read_right_after_a_write() {
  TestCluster cluster;
  const TestNode& reader = cluster.add_host(cluster.primary);
  const TestNode& writer = cluster.add_host(cluster.primary);
  reader.cache_file();
  writer.write("new");
  return reader.read() != "new";
}

bool reader_is_cut_off_from_the_log() {
  TestCluster cluster;
  TestNode& reader = cluster.add_host(cluster.primary);
  const TestNode& writer = cluster.add_host(cluster.primary);
  reader.cache_file();
  reader.links.reaches_log = false;
  writer.write("new");
  return reader.read() != "new";
}

bool intent_expires_during_the_write() {
  TestCluster cluster;
  const TestNode& reader = cluster.add_host(cluster.primary);
  const TestNode& writer = cluster.add_host(cluster.primary);
  TestCluster::at_next("mutation.before_backend", [&] {
    cluster.freeze_ms(kIntentTtlMs + 1'000);
    reader.cache_file();
  });
  writer.write("new");
  return reader.read() != "new";
}

bool write_overtakes_the_reply_to_a_poll() {
  TestCluster cluster;
  TestNode& reader = cluster.add_host(cluster.primary);
  const TestNode& writer = cluster.add_host(cluster.primary);
  reader.cache_file();
  cluster.freeze_ms(20);
  reader.links.before_next_reply = [&] {
    reader.links.reaches_log = false;
    writer.write("new");
  };
  (void)reader.read();
  return reader.read() != "new";
}

// The writer uses a promoted replica, and the old primary still answers the reader.
bool failover(bool reader_reaches_record) {
  TestCluster cluster;
  TestNode& reader = cluster.add_host(cluster.primary);
  const TestNode& writer = cluster.add_host(cluster.promoted);
  reader.cache_file();
  reader.links.reaches_record = reader_reaches_record;
  writer.write("new");
  return reader.read() != "new";
}

// The old primary still answers the writer.
bool failover_during_a_write() {
  TestCluster cluster;
  TestNode& writer = cluster.add_host(cluster.primary);
  const TestNode& reader = cluster.add_host(cluster.promoted);
  TestCluster::at_next("mutation.before_backend", [&] {
    writer.links.reaches_record = false;
    reader.write("changes the epoch", "/g");
    reader.cache_file();
    writer.links.reaches_record = true;
  });
  writer.write("new");
  return reader.read() != "new";
}

bool write_is_overtaken_in_a_new_epoch() {
  TestCluster cluster;
  const TestNode& slow = cluster.add_host(cluster.primary);
  const TestNode& fast = cluster.add_host(cluster.primary);
  TestCluster::at_next("mutation.after_backend", [&] {
    cluster.primary.log = private_ring();
    fast.write("second");
    // The slow node must join the new epoch before its commit. A later floor would hide the stored value.
    sleep_until(Deadline::in_ms(kLeaseMs));
    (void)slow.fs->read(Context(), PathView::from_normal("/g"), 0, 0);
  });
  slow.write("first");
  return slow.read() != "second";
}

bool record_is_created_after_the_writer_has_started() {
  TestCluster cluster;
  const TestNode& writer = cluster.add_host(cluster.primary, {.may_write_record = false});
  const TestNode& reader = cluster.add_host(cluster.primary);
  reader.cache_file();
  writer.write("new");
  return reader.read() != "new";
}

bool read_without_a_log() {
  TestCluster cluster;
  const TestNode& reader = cluster.add_host(cluster.primary, {.may_write_record = false});
  const TestNode& writer = cluster.add_host(cluster.primary, {.may_write_record = false});
  reader.cache_file();
  writer.write("new");
  return reader.read() != "new";
}

bool flight_without_a_log() {
  TestCluster cluster;
  const TestNode& reader = cluster.add_host(cluster.primary, {.may_write_record = false});
  const TestNode& writer = cluster.add_host(cluster.primary, {.may_write_record = false});
  std::string seen;
  Thread follower;
  TestCluster::at_next("fill.after_backend_read", [&] {
    writer.write("new");
    follower = Thread("follower", [&] { seen = reader.read(); });
    sleep_until(Deadline::in_ms(1));
  });
  (void)reader.read();
  follower.join();
  return seen != "new";
}

bool writer_with_another_ring(bool leaves) {
  TestCluster cluster;
  const TestNode& reader = cluster.add_container();
  reader.cache_file();
  TestNode& writer = cluster.add_container();
  writer.write("new");
  if (leaves) {
    writer.fs.reset();
    sleep_until(Deadline::in_ms(kLeaseMs));
  }
  return reader.read() != "new";
}

bool writer_arrives_while_the_reader_takes_its_lock() {
  TestCluster cluster;
  const TestNode& writer = cluster.add_container();
  (void)writer.read();
  TestCluster::at_next("presence.before_lock", [&] { writer.write("announces the writer", "/g"); });
  const TestNode& reader = cluster.add_container();
  reader.cache_file();
  writer.write("new");
  return reader.read() != "new";
}

}  // namespace

std::vector<RuleScenario> node_rule_scenarios() {
  return {
      {Rule::kCommitWait, read_right_after_a_write},
      {Rule::kWaitAgain, intent_expires_during_the_write},
      {Rule::kWriterChecksEpoch, failover_during_a_write},
      {Rule::kWriteThroughSameEpoch, write_is_overtaken_in_a_new_epoch},
      {Rule::kReadLease, reader_is_cut_off_from_the_log},
      {Rule::kLeaseFromSend, write_overtakes_the_reply_to_a_poll},
      {Rule::kNoHitWithoutLog, read_without_a_log},
      {Rule::kNoJoinWithoutLog, flight_without_a_log},
      {Rule::kEpochWait, [] { return failover(/*reader_reaches_record=*/true); }},
      {Rule::kActiveEpochOnly, [] { return failover(/*reader_reaches_record=*/true); }},
      {Rule::kReaderChecksEpoch, [] { return failover(/*reader_reaches_record=*/false); }},
      {Rule::kNoLeaseWithoutRecord, record_is_created_after_the_writer_has_started},
      {Rule::kLockBeforeProbe, writer_arrives_while_the_reader_takes_its_lock},
      {Rule::kForeignWriterWaits, [] { return writer_with_another_ring(/*leaves=*/false); }},
      {Rule::kLapseRaisesFloor, [] { return writer_with_another_ring(/*leaves=*/true); }},
  };
}

}  // namespace ragfs
