// SimulatedTree: Coordinators that share an epoch record and a log with read leases, in virtual time.
//
// Background threads run only while the test's thread waits. DeterministicScheduler::advance_ns() thus resembles a
// pause of all processes, and sleep_ms() an idle period.
// Thread safety: the scheduler runs one thread at a time.
#pragma once

#include <gtest/gtest.h>

#include <list>
#include <memory>
#include <vector>

#include "ragfs/base/sleep.h"
#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/ring_log.h"
#include "tests/support/hooks/deterministic_scheduler.h"

#if defined(RAGFS_TEST_HOOKS)

namespace ragfs {

class SimulatedTree : public ::testing::Test {
 protected:
  static constexpr ObjectId kRoot = 0x1111'0000'0000'0011;
  static constexpr ObjectId kFile = 0x2222'0000'0000'0020;
  static constexpr ObjectId kOtherFile = 0x3333'0000'0000'0030;
  static constexpr int64_t kReadLeaseMs = 10;

  struct Record {
    uint64_t epoch = 1;
    std::shared_ptr<InvalidationLog> log = private_ring();  // nullptr = the epoch has no log
    bool is_missing = false;
  };

  // One process, with the faults that it experiences.
  struct Node {
    // Whether a read that starts now would be served from an entry of kFile.
    bool serves(Stamp stamp) const {
      return coordinator->make_current({}) && coordinator->view().check(kFile, stamp) == Validity::valid;
    }
    // Returns the stamp of a fill that starts now.
    Stamp fill() const {
      EXPECT_TRUE(coordinator->make_current({}));
      return coordinator->view().now();
    }
    Coordinator::Intent begin() const { return coordinator->begin({kFile}, {kFile}, {}).value(); }
    Coordinator::Committed commit(Coordinator::Intent intent) const {
      return coordinator->commit(std::move(intent), {}, 0).value();
    }
    Coordinator::Committed write() const { return commit(begin()); }
    Coordinator* operator->() const { return coordinator.get(); }

    int64_t reply_delay_ms = 0;
    int64_t probe_delay_ms = 0;
    int64_t record_delay_ms = 0;
    std::shared_ptr<InvalidationLog> unreachable_log;
    bool record_is_unreachable = false;
    bool sees_foreign_writer = false;
    bool sees_foreign_reader = false;
    int exchanges = 0;
    int record_reads = 0;
    int probes = 0;
    std::vector<CoordinationMode> reported_modes;
    std::unique_ptr<Coordinator> coordinator;  // last, because its thread uses the other members
  };

  static void sleep_ms(int64_t ms) { sleep_interruptibly(Deadline::in_ms(ms)); }
  template <typename Work>
  static int64_t duration_ms(Work work) {
    const int64_t start_ns = boot_clock().monotonic_ns();
    work();
    return (boot_clock().monotonic_ns() - start_ns) / kNsPerMs;
  }
  void pause_all_ms(int64_t ms) { scheduler.advance_ns(ms * kNsPerMs); }

  Node& add_node(bool caches = true) { return start_node(nodes.emplace_back(), caches); }
  Node& start_node(Node& node, bool caches = true) {
    const auto on_change = [&node](const CoordinationStatus& status) { node.reported_modes.push_back(status.mode); };
    node.coordinator =
        std::make_unique<Coordinator>(std::make_unique<Source>(*this, node),
                                      CoordinatorOptions{.root = kRoot, .caches = caches, .on_change = on_change});
    return node;
  }
  // Activates a new epoch after the leases on the old one have ended.
  void change_epoch(std::shared_ptr<InvalidationLog> log) {
    pause_all_ms(kLeaseMs);
    record = {record.epoch + 1, std::move(log)};
  }

  DeterministicScheduler scheduler{1};
  Record record;
  bool is_ring = false;  // whether readers see the log's head
  std::list<Node> nodes;

 private:
  class Connection final : public InvalidationLog {
   public:
    Connection(std::shared_ptr<InvalidationLog> log, Node& node, bool shows_head)
        : log_(std::move(log)), node_(node), shows_head_(shows_head) {}
    const std::string& id() const override { return log_->id(); }
    const std::atomic<uint64_t>* shared_head() const override { return shows_head_ ? log_->shared_head() : nullptr; }
    bool is_replaced() const override { return false; }
    Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
      ++node_.exchanges;
      if (node_.unreachable_log == log_) return fail(ErrorCode::unavailable, "connection refused");
      Result<LogReply> reply = log_->exchange(after, entry, deadline);
      if (node_.reply_delay_ms > 0) sleep_ms(node_.reply_delay_ms);
      return reply;
    }

   private:
    const std::shared_ptr<InvalidationLog> log_;
    Node& node_;
    const bool shows_head_;
  };

  class Locks final : public Presence {
   public:
    explicit Locks(Node& node) : node_(node) {}
    Result<void> probe_for_writers() override {
      ++node_.probes;
      if (node_.probe_delay_ms > 0) sleep_ms(node_.probe_delay_ms);
      return node_.sees_foreign_writer ? fail(ErrorCode::lock_conflict, "a foreign writer") : Result<void>();
    }
    Result<ForeignReaders> announce_writer() override {
      return node_.sees_foreign_reader ? ForeignReaders::found : ForeignReaders::none;
    }

   private:
    Node& node_;
  };

  // A writer whose log has failed changes to an epoch without a log.
  class Source final : public LogSource {
   public:
    Source(SimulatedTree& tree, Node& node) : tree_(tree), node_(node) {}
    Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline) override {
      ++node_.record_reads;
      if (node_.record_delay_ms > 0) sleep_ms(node_.record_delay_ms);
      if (node_.record_is_unreachable) return fail(ErrorCode::network, "the backend is down");
      const Record& current = tree_.record;
      if (need == LogNeed::write && failed == current.epoch) tree_.change_epoch(nullptr);
      if (grant_.epoch != current.epoch) {
        grant_ = {.epoch = current.epoch, .presence = std::make_shared<Locks>(node_), .reason = "no log"};
        if (current.log != nullptr) {
          grant_.mode = tree_.is_ring ? CoordinationMode::host : CoordinationMode::redis;
          grant_.log = std::make_shared<Connection>(current.log, node_, tree_.is_ring);
          grant_.read_lease_ns = tree_.is_ring ? 0 : kReadLeaseMs * kNsPerMs;
        }
      }
      grant_.valid_until_ns = boot_clock().monotonic_ns() + (current.is_missing ? 0 : kLeaseMs * kNsPerMs);
      return grant_;
    }

   private:
    SimulatedTree& tree_;
    Node& node_;
    LogGrant grant_;
  };
};

}  // namespace ragfs

#endif
