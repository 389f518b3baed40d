// GetBatcher: combines concurrent single-key gets into one request to an engine host.
//
// The fixed cost of a request exceeds that of ten keys. At most two batches are in flight. Further gets join a waiting
// batch, which is sent by the first caller that sees a batch complete. If that takes more than a few milliseconds, the
// waiting callers send their own requests, so a hung request does not block them.
// Thread safety: get() may be called from any thread. The session must outlive this object.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/providers/plugin/host_session.h"

namespace ragfs::engine {

class GetBatcher {
 public:
  // Larger gets are not batched, because they would delay the other keys.
  static constexpr uint64_t kMaxBytes = 64 << 10;

  explicit GetBatcher(HostSession& session) : session_(session) {}

  // Sets the result fields of `item` and returns the request that carried it, which holds the reply's message.
  // Errors: would_block (the item was not sent; the caller must send it itself); those of HostSession.
  Result<std::shared_ptr<HostSession::Request>> get(ChannelItem& item, Deadline deadline);

 private:
  struct Batch {
    std::shared_ptr<HostSession::Request> request;
    std::vector<std::string> keys;  // copies, because a caller may time out before the batch is sent
    // For each key, the size in bytes of the buffer for its value (ChannelItem::capacity).
    std::vector<uint64_t> capacities;
    Deadline latest_deadline = Deadline::in_ms(0);  // among all callers
    std::atomic<bool> in_flight{false};
    size_t waiters = 0;  // guarded by GetBatcher::mutex_ until the batch is sent
  };
  // Adds `item` to the waiting batch and sets `*index` to its position there. Returns nullptr if that batch is full.
  std::shared_ptr<Batch> join(const ChannelItem& item, Deadline deadline, size_t* index);
  // Does nothing if no batch is waiting or two are in flight.
  void send_waiting_batch();
  // Called by each caller once `batch` is complete or slow. The first one frees its slot for the next batch.
  void finish(Batch& batch);

  HostSession& session_;
  Mutex mutex_;
  uint32_t in_flight_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::shared_ptr<Batch> waiting_ RAGFS_GUARDED_BY(mutex_);  // the batch that has not been sent yet, or nullptr
};

}  // namespace ragfs::engine
