// The in-memory queue store, whose messages are lost when the process exits, and the functions that all stores share.
#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <map>

#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/random.h"
#include "ragfs/base/sync.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

class MemoryQueueStore final : public QueueStore {
 public:
  explicit MemoryQueueStore(const QueueConfig& config) : config_(config) {}

  Result<void> create(std::string_view queue) override {
    const ForkSafeLock lock(mutex_);
    if (queues_.contains(queue)) return queue_already_exists(queue);
    queues_.emplace(queue, Queue());
    return {};
  }

  Result<uint64_t> remove(std::string_view queue) override {
    const ForkSafeLock lock(mutex_);
    size_t messages = 0;
    const uint64_t removed = std::erase_if(queues_, [&](const auto& entry) {
      const bool matches = is_queue_or_below(entry.first, queue);
      if (matches) messages += entry.second.pending.size() + entry.second.taken.size();
      return matches;
    });
    total_ -= messages;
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
    if (total_ >= config_.max_messages)
      return fail(ErrorCode::full, "the in-memory queues have reached max_messages; dequeue and acknowledge some");
    queue->pending.push_back(message);
    ++total_;
    return {};
  }

  Result<std::optional<QueueMessage>> take(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    const int64_t now_ns = Clock::system().monotonic_ns();
    const int64_t visibility_ns = config_.visibility_timeout_secs * 1'000'000'000;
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

  Result<std::vector<QueueMessage>> messages(std::string_view name) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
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
    total_ -= queue->pending.size() + queue->taken.size();
    *queue = Queue();
    return {};
  }

  Result<void> acknowledge(std::string_view name, std::string_view id) override {
    const ForkSafeLock lock(mutex_);
    Queue* queue = find(name);
    if (queue == nullptr) return queue_not_found(name);
    const auto has_id = [&](const Taken& taken) { return taken.message.id == id; };
    total_ -= std::erase_if(queue->taken, has_id);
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
  };

  Queue* find(std::string_view name) RAGFS_REQUIRES(mutex_) {
    const auto it = queues_.find(name);
    return it == queues_.end() ? nullptr : &it->second;
  }

  const QueueConfig config_;
  Mutex mutex_;  // always taken with ForkSafeLock, so that a child of fork() finds it unlocked
  // The pending and taken messages of all queues, which config_.max_messages limits.
  size_t total_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::map<std::string, Queue, std::less<>> queues_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace

Result<void> QueueStore::check_exists(std::string_view queue) {
  const auto found = exists(queue);
  if (!found) return std::unexpected(found.error());
  return *found ? Result<void>() : queue_not_found(queue);
}

std::unexpected<Error> queue_not_found(std::string_view queue) {
  return fail(ErrorCode::not_found, fmt::format("queue '{}' not found", queue));
}

std::unexpected<Error> queue_already_exists(std::string_view queue) {
  return fail(ErrorCode::already_exists, fmt::format("queue '{}' already exists", queue));
}

bool is_queue_or_below(std::string_view name, std::string_view queue) {
  return name.starts_with(queue) && (name.size() == queue.size() || name[queue.size()] == '/');
}

std::unique_ptr<QueueStore> make_memory_queue_store(const QueueConfig& config) {
  return std::make_unique<MemoryQueueStore>(config);
}

}  // namespace ragfs
