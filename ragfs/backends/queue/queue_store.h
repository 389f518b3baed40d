// QueueStore: the storage interface behind queuefs: named FIFO queues of messages.
//
// Delivery is at least once. A delivered message stays in the state "processing" until it is acknowledged.
// Queue names may contain slashes: the queue "a/b" is nested in the queue "a".
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/durability.h"
#include "ragfs/error.h"

namespace ragfs {

struct QueueMessage {
  std::string id;  // UUID
  std::string data;
  int64_t timestamp_ns = 0;  // wall clock
  uint64_t size_bytes() const { return id.size() + data.size(); }
};

struct QueueStatus {
  uint64_t pending = 0;
  uint64_t processing = 0;
};

// After visibility_timeout_sec, a message is redelivered under a new ID, so that a late acknowledgement from the
// previous consumer has no effect.
struct QueueConfig : QueueSection {
  uint64_t capacity_bytes = 1ULL << 30;  // in-memory store only; all messages and queues, with their overhead

  Durability durability = Durability::sync;  // of the database file

  // Errors: config.
  Result<void> validate() const;
};

class QueueStore {
 public:
  virtual ~QueueStore() = default;

  // Any method may fail with io. Methods that access messages fail with not_found `queue 'X' not found`.

  // Errors: already_exists `queue 'X' already exists`.
  virtual Result<void> create(std::string_view queue) = 0;
  // Removes the queue and the queues nested in it. Returns the number of queues removed.
  virtual Result<uint64_t> remove(std::string_view queue) = 0;
  // Returns all queue names, sorted.
  virtual Result<std::vector<std::string>> names() = 0;
  virtual Result<bool> exists(std::string_view queue) = 0;

  // Errors: full.
  virtual Result<void> push(std::string_view queue, const QueueMessage& message) = 0;
  // Delivers the next message and marks it as processing. Returns nullopt if there is none.
  virtual Result<std::optional<QueueMessage>> take(std::string_view queue) = 0;
  // Returns the first pending message without delivering it, or nullopt if there is none.
  virtual Result<std::optional<QueueMessage>> peek(std::string_view queue) = 0;
  // Returns the pending and processing messages, oldest first.
  // Errors: too_large if their IDs and data exceed `max_bytes`.
  virtual Result<std::vector<QueueMessage>> messages(std::string_view queue, uint64_t max_bytes) = 0;
  virtual Result<QueueStatus> status(std::string_view queue) = 0;
  // Deletes the pending and processing messages. The queue remains.
  virtual Result<void> clear(std::string_view queue) = 0;
  // Deletes a message, also one that has become pending again because its consumer has ended.
  // Errors: invalid_argument if the queue has no message with this ID.
  virtual Result<void> acknowledge(std::string_view queue, std::string_view id) = 0;

 protected:
  // Errors: not_found, and those of exists().
  Result<void> check_exists(std::string_view queue);
};

std::unexpected<Error> queue_not_found(std::string_view queue);
std::unexpected<Error> queue_already_exists(std::string_view queue);
std::unexpected<Error> unknown_message_id();
std::unexpected<Error> queue_too_large(uint64_t max_bytes);

// Whether `name` is `queue` or nested in it.
bool is_queue_or_below(std::string_view name, std::string_view queue);

std::unique_ptr<QueueStore> make_memory_queue_store(const QueueConfig& config);
// The file format is that of upstream's `queue.db`; the two implementations can use one file alternately. Errors: io.
Result<std::unique_ptr<QueueStore>> open_sqlite_queue_store(const QueueConfig& config);

}  // namespace ragfs
