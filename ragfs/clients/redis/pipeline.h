// Pipeline: multiplexes the requests of many threads on one connection, without a background thread.
//
// A single caller writes its commands and reads its replies on its own thread. With concurrent callers, one acts as the
// writer and sends the queued commands of the others in one system call. One acts as the reader and dispatches replies
// until its own have arrived; another caller then takes over.
//
// Replies are matched to requests only by their order. After a timeout or any other error the connection is therefore
// shut down, and all pending and later requests fail.
// Thread-safety: all methods may be called from any thread. No lock is held during I/O.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/resp_parser.h"
#include "ragfs/clients/redis/transport.h"

namespace ragfs::redis {

// Encoded commands that are sent together, and their replies. The caller owns the object and the command buffer.
struct Request {
  Request(std::string_view commands_in, size_t reply_count_in, Deadline deadline_in)
      : commands(commands_in), reply_count(reply_count_in), deadline(deadline_in) {}
  const std::string_view commands;
  const size_t reply_count;
  const Deadline deadline;
  std::vector<RespValue> replies;  // complete if run() succeeded
  bool sent = false;               // true if any part may have reached the server

 private:
  friend class Pipeline;
  // Guarded by the pipeline's mutex.
  CondVar changed_;
  bool is_writer_ = false;
  bool done_ = false;
  std::optional<Error> error_;
};

class Pipeline {
 public:
  static constexpr size_t kMaxInFlight = 4096;  // Request objects that are waiting for replies

  explicit Pipeline(std::unique_ptr<Transport> transport) : transport_(std::move(transport)) {}

  // Sends the request and waits for its replies. An error reply is returned like any other reply.
  // Errors: timeout, unavailable (connection lost), invalid_data (protocol error), would_block (queue is full).
  Result<void> run(Request& request);

  bool usable() const { return !broken_flag_.load(std::memory_order_acquire); }
  // Returns the number of requests that are waiting for replies.
  size_t load() const { return load_.load(std::memory_order_relaxed); }
  // Closes the connection permanently and fails all pending requests. Their messages include `error`.
  void close(const Error& error);
  // Returns false if the server has closed the idle connection. Does not block.
  bool looks_alive() const { return transport_->looks_alive(); }
  const std::string& server() const { return transport_->server(); }

 private:
  enum class WaitResult : uint8_t { done, became_reader };

  // Adds the request to pending_, and makes it the writer if there is none. Returns false and sets its error_ if the
  // connection is broken or the queue is full.
  bool enqueue(Request& request);
  void flush(Request& request);  // as the writer: sends its own commands, then all that others queue
  WaitResult wait_or_become_reader(Request& request);
  void read_replies(Request& request);
  // Dispatches all replies received so far. Returns false if the connection has failed.
  bool dispatch_replies(Request& reader);
  void deliver_locked(RespValue reply, const Request& reader) RAGFS_REQUIRES(mutex_);
  void release_reader_locked() RAGFS_REQUIRES(mutex_);
  // Shuts the connection down. `cause`, which may be null, fails with `error`; all other requests fail as unavailable.
  void fail_all_locked(const Error& error, const Request* cause) RAGFS_REQUIRES(mutex_);

  const std::unique_ptr<Transport> transport_;
  RespParser parser_;  // used only by the current reader
  std::atomic<bool> broken_flag_{false};
  std::atomic<size_t> load_{0};
  Mutex mutex_;
  std::deque<Request*> pending_ RAGFS_GUARDED_BY(mutex_);  // in send order
  std::string outgoing_ RAGFS_GUARDED_BY(mutex_);          // commands queued while another thread is writing
  bool writing_ RAGFS_GUARDED_BY(mutex_) = false;
  bool reading_ RAGFS_GUARDED_BY(mutex_) = false;
  std::optional<Error> broken_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::redis
