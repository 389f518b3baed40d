// SharedLog: a ring that several nodes in one process use, as the processes of a host do. It can be trimmed.
//
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/coordination/coordinator.h"
#include "ragfs/coordination/ring_log.h"

namespace ragfs::stress {

// Must be owned by a shared_ptr.
class SharedLog final : public InvalidationLog, public std::enable_shared_from_this<SharedLog> {
 public:
  // The log trims itself after every `trim_interval` exchanges; 0 = never.
  explicit SharedLog(uint64_t trim_interval = 0) : trim_interval_(trim_interval) {}

  // Returns the coordinator of a new node, for IdentityUse::make_coordinator.
  std::shared_ptr<Coordinator> join(CoordinatorOptions options);
  // Discards all entries, so that each node that is behind the head has a gap.
  void trim() { oldest_.store(ring_->shared_head()->load()); }

  const std::string& id() const override { return ring_->id(); }
  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override;
  const std::atomic<uint64_t>* shared_head() const override { return ring_->shared_head(); }
  bool is_replaced() const override { return false; }

 private:
  const uint64_t trim_interval_;
  const std::shared_ptr<InvalidationLog> ring_ = private_ring();
  std::atomic<uint64_t> exchanges_{0};
  std::atomic<uint64_t> oldest_{0};  // the lowest position from which a node can continue
};

}  // namespace ragfs::stress
