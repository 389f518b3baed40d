// HostSession: one engine host process, with its socket, its shared memory and its pending requests.
//
// Keys and statuses travel over the socket, and values through blocks of the shared memory (the Arena). A request's
// blocks stay allocated until its reply arrives, even if the caller has timed out.
//
// One thread at a time reads the socket. A waiting caller takes that role if it is free, which saves a thread wake-up.
// If other requests are still pending when the caller is done, it hands the role to the session's thread, which reads
// until none remain.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/providers/plugin/arena.h"
#include "ragfs/providers/plugin/channel.h"

namespace ragfs::engine {

class GetBatcher;

class HostSession {
 public:
  // Starts a host and waits until it has connected to its engine. `cancelled` is polled during the wait. `ended` is
  // called on the session's thread when the host disconnects.
  // Errors: config (permanent), unavailable, timeout. After an error, the process has been terminated.
  static Result<std::shared_ptr<HostSession>> start(const EngineConfig& config, EngineStats& stats, Deadline deadline,
                                                    std::function<void()> ended,
                                                    const std::function<bool()>& cancelled);
  ~HostSession();
  HostSession(const HostSession&) = delete;
  HostSession& operator=(const HostSession&) = delete;

  // Shared by the caller and the session, so that its blocks are released only after the reply has arrived.
  struct Request {
    explicit Request(std::shared_ptr<Arena> from) : arena(std::move(from)) {}
    ~Request() { arena->release(blocks); }
    Request(const Request&) = delete;
    Request& operator=(const Request&) = delete;
    const std::shared_ptr<Arena> arena;
    std::vector<Arena::Block> blocks;
    uint64_t id = 0;
    int64_t sent_at_ns = 0;
    // The reply. Written before `completed` is set.
    std::optional<Error> failure;  // sending failed, or the host exited
    FrameHeader header;
    std::vector<WireResult> results;
    std::string message;
    OneShotEvent completed;
  };
  static constexpr size_t kMaxPending = 4096;
  // Sends at most kMaxItems items, without waiting for the reply. `space_deadline` limits the wait for arena space.
  // `deadline` limits the wait for room in the socket, and the host uses the remaining time as the engine's timeout.
  // With expired deadlines, the request is still sent if that needs no waiting.
  // Errors: unavailable; timeout; would_block if there is no arena space in time, or kMaxPending requests are pending.
  Result<std::shared_ptr<Request>> send(Op op, std::span<const ChannelItem> items, Deadline space_deadline,
                                        Deadline deadline);
  // Two-step form of send(). GetBatcher creates a batch's request first, so that all callers in the batch can wait for
  // it before one of them sends it. An error also completes the request, which wakes those callers.
  std::shared_ptr<Request> prepare() const { return std::make_shared<Request>(arena_); }
  Result<void> send(const std::shared_ptr<Request>& request, Op op, std::span<const ChannelItem> items,
                    Deadline space_deadline, Deadline deadline);
  // Waits for the reply and copies its results, starting at index `first`, into `items`.
  // Errors: unavailable (the host exited), timeout, or the error of send().
  Result<void> receive(Request& request, std::span<ChannelItem> items, Deadline deadline, size_t first = 0);
  // Waits for the reply without copying results. Returns false at the deadline.
  bool wait(Request& request, Deadline deadline);
  // Combines this session's concurrent single-key gets into one request.
  GetBatcher& get_batcher() { return *get_batcher_; }

  const Abilities& abilities() const { return abilities_; }
  const std::string& engine_version() const { return engine_version_; }
  bool ended() const { return ended_.load(); }
  // The age of the oldest pending request, or 0 if there is none.
  int64_t oldest_pending_ns() const;
  pid_t pid() const { return pid_; }
  uint64_t used_bytes() const { return arena_->used_bytes(); }
  size_t pending_count() const;

  // Disconnects and waits for the process to exit. Kills it at the deadline, and abandons it if it still exists a
  // second later. Errors: timeout if it had to be killed; unavailable if it exited with an error.
  Result<void> end(Deadline deadline);

 private:
  HostSession(EngineStats& stats, std::shared_ptr<Arena> arena, std::function<void()> ended);
  Result<void> spawn(const EngineConfig& config);
  Result<void> handshake(const EngineConfig& config, Deadline deadline, const std::function<bool()>& cancelled);
  Result<void> try_to_send(const std::shared_ptr<Request>& request, Op op, std::span<const ChannelItem> items,
                           Deadline space_deadline, Deadline deadline);
  Result<void> send_frame(std::string_view frame, Deadline deadline);
  // Takes the reader role. Returns false if another thread has it.
  bool begin_reading();
  // Releases the reader role and returns true if no request is pending. Otherwise the caller keeps the role, and must
  // continue to read or hand it over.
  bool end_reading();
  // Waits for one reply and delivers it. Returns false if the connection is closed.
  bool receive_one();
  // The session's thread. Reads replies after a handover and detects the host's exit.
  void watch();
  void deliver(const Frame& frame);
  void fail_pending();
  // Waits for the process to exit. Returns false at the deadline.
  bool reap(Deadline deadline) RAGFS_REQUIRES(reap_mutex_);

  EngineStats& stats_;
  const std::shared_ptr<Arena> arena_;
  const std::function<void()> on_end_;
  int socket_ = -1;
  ForkGuard socket_guard_;  // the host exits when the last copy of socket_ is closed
  pid_t pid_ = 0;
  Abilities abilities_;
  std::string engine_version_;
  std::atomic<bool> ended_{false};
  int handover_fd_ = -1;  // an eventfd that hands the reader role to the session's thread
  std::string packet_;    // receive buffer, owned by the thread with the reader role
  Thread watcher_;
  const std::unique_ptr<GetBatcher> get_batcher_;

  // Held while waiting for the process to exit. Only end() takes it.
  Mutex reap_mutex_;
  bool reaped_ RAGFS_GUARDED_BY(reap_mutex_) = false;
  int status_ RAGFS_GUARDED_BY(reap_mutex_) = 0;  // from waitpid()
  mutable Mutex mutex_;
  bool reading_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t last_id_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, std::shared_ptr<Request>> pending_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::engine
