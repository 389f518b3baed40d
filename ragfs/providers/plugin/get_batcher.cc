#include "ragfs/providers/plugin/get_batcher.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs::engine {
namespace {

constexpr uint32_t kMaxInFlight = 2;  // one in the engine and one queued at the host
constexpr size_t kMaxKeys = 32;
constexpr int64_t kMaxQueueWaitMs = 5;

}  // namespace

std::shared_ptr<GetBatcher::Batch> GetBatcher::join(const ChannelItem& item, Deadline deadline, size_t* index) {
  const MutexLock lock(mutex_);
  if (waiting_ == nullptr) {
    waiting_ = std::make_shared<Batch>();
    waiting_->request = session_.prepare();
  }
  if (waiting_->keys.size() == kMaxKeys) return nullptr;
  *index = waiting_->keys.size();
  waiting_->keys.emplace_back(item.key);
  waiting_->capacities.push_back(item.capacity);
  if (deadline.at_monotonic_ns() > waiting_->latest_deadline.at_monotonic_ns()) waiting_->latest_deadline = deadline;
  ++waiting_->waiters;
  return waiting_;
}

void GetBatcher::send_waiting_batch() {
  std::shared_ptr<Batch> batch;
  {
    const MutexLock lock(mutex_);
    if (waiting_ == nullptr || in_flight_ == kMaxInFlight) return;
    batch = std::exchange(waiting_, nullptr);
    ++in_flight_;
    batch->in_flight = true;
  }
  std::vector<ChannelItem> items;
  items.reserve(batch->keys.size());
  for (size_t i = 0; i < batch->keys.size(); ++i) {
    items.push_back({.key = batch->keys[i], .capacity = batch->capacities[i]});
  }
  // The expired deadline means that send() does not wait for space in the memory shared with the host (arena.h).
  // A failure is stored in the request, where the waiting callers find it.
  (void)session_.send(batch->request, Op::get, items, Deadline::in_ms(0), batch->latest_deadline);
}

void GetBatcher::finish(Batch& batch) {
  if (!batch.in_flight.exchange(false)) return;
  {
    const MutexLock lock(mutex_);
    --in_flight_;
  }
  send_waiting_batch();
}

Result<std::shared_ptr<HostSession::Request>> GetBatcher::get(ChannelItem& item, Deadline deadline) {
  size_t index = 0;
  const std::shared_ptr<Batch> batch = join(item, deadline, &index);
  if (batch == nullptr) return fail(ErrorCode::would_block, "the waiting batch is full");
  send_waiting_batch();
  if (!session_.wait(*batch->request, Deadline::earlier(deadline, Deadline::in_ms(kMaxQueueWaitMs)))) {
    const MutexLock lock(mutex_);
    if (waiting_ == batch) {
      // The last caller discards the batch. If it were sent with no caller left, its slot would never be freed.
      if (--batch->waiters == 0) waiting_ = nullptr;
      return fail(ErrorCode::would_block, "the batches in flight are slow");
    }
  }
  // The batch has left the queue. If it still has no reply, it may be waiting for a failed node, and must not delay the
  // gets of other keys until its timeout.
  finish(*batch);
  auto received = session_.receive(*batch->request, std::span(&item, 1), deadline, index);
  RAGFS_RETURN_IF_ERROR(received);
  return batch->request;
}

}  // namespace ragfs::engine
