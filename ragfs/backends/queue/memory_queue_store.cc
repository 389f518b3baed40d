// The in-memory queue store, whose messages are lost when the process exits, and the functions that all stores share.
#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <map>

#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sync.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

// Estimates for the containers and allocations.
constexpr uint64_t kQueueOverheadBytes = 2048;
constexpr uint64_t kMessageOverheadBytes = 192;

uint64_t cost_of(const QueueMessage& message) { return kMessageOverheadBytes + message.data.size(); }

class MemoryQueueStore final : public QueueStore {
 public:
  explicit MemoryQueueStore(const QueueConfig& config) : config_(config) {}

  Result<void> create(std::string_view queue) override {
    const ForkSafeLock lock(mutex_);
    if (queues_.contains(queue)) return queue_already_exists(queue);
    RAGFS_RETURN_IF_ERROR(charge(kQueueOverheadBytes + queue.size()));
    queues_.emplace(queue, Queue());
    return {};
  }

  Result<uint64_t> remove(std::string_view queue) override {
    const ForkSafeLock lock(mutex_);
    uint64_t freed_bytes = 0;
    const uint64_t removed = std::erase_if(queues_, [&](const auto& entry) {
      const bool matches = is_queue_or_below(entry.first, queue);
      if (matches) freed_bytes += kQueueOverheadBytes + entry.first.size() + entry.second.bytes;
      return matches;
    });
    used_bytes_ -= freed_bytes;
    return removed;
  }

  Result<std::vector<std::string>> names() override {
    const ForkSafeLock lock(mutex_);
    std::vector<std::string> names;
    for (const auto& [name, queue] : queues_) names.push_back(name);
    return names;
  }

  Result<bool> exists(std::string_view queue) override {
    const ForkSafeLock lock(mutex_);
    return queues_.contains(queue);
  }

  Result<void> push(std::string_view name, const QueueMessage& message) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    RAGFS_RETURN_IF_ERROR(charge(cost_of(message)));
    queue->pending.push_back(message);
    queue->bytes += cost_of(message);
    return {};
  }

  Result<std::optional<QueueMessage>> take(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    const int64_t now_ns = Clock::system().monotonic_ns();
    const int64_t visibility_ns = config_.visibility_timeout_sec * 1'000'000'000;
    if (visibility_ns > 0 && !queue->taken.empty() && queue->taken.front().since_ns <= now_ns - visibility_ns) {
      // The visibility timeout has expired. Redeliver under a new ID, so that a late acknowledgement has no effect.
      Taken overdue = std::move(queue->taken.front());
      queue->taken.pop_front();
      overdue.message.id = random_uuid();
      overdue.since_ns = now_ns;
      queue->taken.push_back(std::move(overdue));
      return queue->taken.back().message;
    }
    if (queue->pending.empty()) return std::optional<QueueMessage>();
    queue->taken.push_back({std::move(queue->pending.front()), now_ns});
    queue->pending.pop_front();
    return queue->taken.back().message;
  }

  Result<std::optional<QueueMessage>> peek(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    if (queue->pending.empty()) return std::optional<QueueMessage>();
    return queue->pending.front();
  }

  Result<std::vector<QueueMessage>> messages(std::string_view name, uint64_t max_bytes) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    uint64_t bytes = 0;
    for (const Taken& taken : queue->taken) bytes += taken.message.size_bytes();
    for (const QueueMessage& message : queue->pending) bytes += message.size_bytes();
    if (bytes > max_bytes) return queue_too_large(max_bytes);
    std::vector<QueueMessage> all;
    for (const Taken& taken : queue->taken) all.push_back(taken.message);
    all.insert(all.end(), queue->pending.begin(), queue->pending.end());
    return all;
  }

  Result<QueueStatus> status(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    return QueueStatus{.pending = queue->pending.size(), .processing = queue->taken.size()};
  }

  Result<void> clear(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    used_bytes_ -= queue->bytes;
    *queue = Queue();
    return {};
  }

  Result<void> acknowledge(std::string_view name, std::string_view id) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    const auto taken = std::ranges::find_if(queue->taken, [&](const Taken& each) { return each.message.id == id; });
    uint64_t freed_bytes = 0;
    if (taken != queue->taken.end()) {
      freed_bytes = cost_of(taken->message);
      queue->taken.erase(taken);
    } else {
      const auto pending = std::ranges::find(queue->pending, id, &QueueMessage::id);
      if (pending == queue->pending.end()) return unknown_message_id();
      freed_bytes = cost_of(*pending);
      queue->pending.erase(pending);
    }
    queue->bytes -= freed_bytes;
    used_bytes_ -= freed_bytes;
    return {};
  }

 private:
  struct Taken {
    QueueMessage message;
    int64_t since_ns = 0;  // monotonic time of delivery
  };
  struct Queue {
    std::deque<QueueMessage> pending;
    std::deque<Taken> taken;  // oldest delivery first
    uint64_t bytes = 0;       // the cost of all messages
  };

  Result<void> charge(uint64_t bytes) RAGFS_REQUIRES(mutex_) {
    if (bytes > config_.capacity_bytes - used_bytes_) {
      return fail(ErrorCode::full,
                  fmt::format("queues in memory are limited to {} bytes; acknowledge messages, or set db_path",
                              config_.capacity_bytes));
    }
    used_bytes_ += bytes;
    return {};
  }

  Queue* find(std::string_view name) RAGFS_REQUIRES(mutex_) {
    const auto it = queues_.find(name);
    return it == queues_.end() ? nullptr : &it->second;
  }

  const QueueConfig config_;
  Mutex mutex_;  // always taken with ForkSafeLock, so that a child of fork() finds it unlocked
  uint64_t used_bytes_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::map<std::string, Queue, std::less<>> queues_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace

Result<void> QueueStore::check_exists(std::string_view queue) {
  RAGFS_ASSIGN_OR_RETURN(const auto found, exists(queue));
  return found ? Result<void>() : queue_not_found(queue);
}

std::unexpected<Error> queue_not_found(std::string_view queue) {
  return fail(ErrorCode::not_found, fmt::format("queue '{}' not found", queue));
}

std::unexpected<Error> queue_already_exists(std::string_view queue) {
  return fail(ErrorCode::already_exists, fmt::format("queue '{}' already exists", queue));
}

std::unexpected<Error> unknown_message_id() {
  return fail(ErrorCode::invalid_argument,
              "the queue has no message with this ID; it was acknowledged, cleared, or delivered again with a new ID");
}

std::unexpected<Error> queue_too_large(uint64_t max_bytes) {
  return fail(ErrorCode::too_large,
              fmt::format("the list of the queue's messages exceeds {} bytes; use status, peek or dequeue", max_bytes));
}

bool is_queue_or_below(std::string_view name, std::string_view queue) {
  return name.starts_with(queue) && (name.size() == queue.size() || name[queue.size()] == '/');
}

std::unique_ptr<QueueStore> make_memory_queue_store(const QueueConfig& config) {
  return std::make_unique<MemoryQueueStore>(config);
}

}  // namespace ragfs
