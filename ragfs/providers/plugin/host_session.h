// HostSession: one life of an engine host: its process, the socket to it, the memory shared with it, what it owes.
//
// A call that stops waiting leaves its blocks of memory with the host until the late answer comes; they are never
// handed out before. Answers are read by the caller who waits alone: a thread in between would be one more to wake.
// When he has his and others are owed some, a thread of the session goes on until nothing is owed. For: HostChannel,
// which starts the next one. Thread-safety: all methods may be called from any thread.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sync.h"
#include "ragfs/providers/plugin/arena.h"
#include "ragfs/providers/plugin/channel.h"

namespace ragfs::engine {

class GatheredGets;

class HostSession {
 public:
  // Starts a host and waits for it to reach its engine. Errors: config (trying again cannot help), unavailable,
  // timeout; the process is gone then. `ended` is called, from a thread of the session, when the host has hung up;
  // `given_up` is asked now and then while the host starts, and true ends the wait for it.
  static Result<std::shared_ptr<HostSession>> start(const EngineConfig& config, EngineStats& stats, Deadline deadline,
                                                    std::function<void()> ended, const std::function<bool()>& given_up);
  ~HostSession();
  HostSession(const HostSession&) = delete;
  HostSession& operator=(const HostSession&) = delete;

  // A request under way. The session holds it too until the answer has come, so its memory comes back no sooner.
  struct Sent {
    explicit Sent(std::shared_ptr<Arena> from) : arena(std::move(from)) {}
    ~Sent() { arena->give_back(blocks); }
    Sent(const Sent&) = delete;
    Sent& operator=(const Sent&) = delete;
    const std::shared_ptr<Arena> arena;
    std::vector<Arena::Block> blocks;
    uint64_t id = 0;
    int64_t since_ns = 0;
    // The answer, written before `answered` is set.
    std::optional<Error> failure;  // it was not sent, or the host is gone
    FrameHeader header;
    std::vector<WireResult> results;
    std::string message;
    OneShotEvent answered;
  };
  // Sends at most kMaxItems items. Errors: unavailable, would_block (no room in the memory until `room`, or kMaxOwed
  // requests are unanswered), timeout.
  static constexpr size_t kMaxOwed = 4096;
  Result<std::shared_ptr<Sent>> send(Op op, std::span<const ChannelItem> items, Deadline room, Deadline deadline);
  // The same for a request that others wait for already: where it cannot be sent, that is its answer.
  std::shared_ptr<Sent> prepare() const { return std::make_shared<Sent>(arena_); }
  Result<void> send(const std::shared_ptr<Sent>& sent, Op op, std::span<const ChannelItem> items, Deadline room,
                    Deadline deadline);
  // Waits for the answer and writes that of the request's items from `first` on into `items`. Errors: unavailable (the
  // host is gone), timeout, and why it could not be sent.
  Result<void> receive(Sent& sent, std::span<ChannelItem> items, Deadline deadline, size_t first = 0);
  // Waits for the answer alone; false at the deadline.
  bool wait(Sent& sent, Deadline deadline);
  GatheredGets& gathered() { return *gathered_; }

  const Abilities& abilities() const { return abilities_; }
  const std::string& engine_text() const { return engine_text_; }
  bool ended() const { return ended_.load(); }
  // How long the oldest request has been unanswered; 0 = none.
  int64_t owing_ns() const;
  pid_t pid() const { return pid_; }
  uint64_t used_bytes() const { return arena_->used_bytes(); }
  size_t owed() const;

  // Hangs up, waits for the process to end, and kills it at the deadline. Errors: timeout, when it had to be killed;
  // unavailable, when it ended with a failure, as a host does whose engine did not end. A
  // process that not even that ends within a second (it hangs in the kernel) is left behind.
  Result<void> end(Deadline deadline);

 private:
  HostSession(EngineStats& stats, std::shared_ptr<Arena> arena, std::function<void()> ended);
  Result<void> spawn(const EngineConfig& config);
  Result<void> greet(const EngineConfig& config, Deadline deadline, const std::function<bool()>& given_up);
  Result<void> try_to_send(const std::shared_ptr<Sent>& sent, Op op, std::span<const ChannelItem> items, Deadline room,
                           Deadline deadline);
  Result<void> send_frame(std::string_view frame, Deadline deadline);
  // Whose it is reads from the socket. False when somebody reads already.
  bool begin_reading();
  // True when nothing is owed: nobody reads any more.
  bool end_reading();
  // Waits for an answer and delivers it. False when none will come.
  bool receive_one();
  // The session's thread: reads for those who do not, and notices the host's end.
  void watch();
  void deliver(const Frame& frame);
  void lose_all();
  // Waits for the process to end; false at the deadline.
  bool reap(Deadline deadline) RAGFS_REQUIRES(reaping_);

  EngineStats& stats_;
  const std::shared_ptr<Arena> arena_;
  const std::function<void()> on_end_;
  int socket_ = -1;
  ForkGuard socket_guard_;  // the host exits when the last copy of socket_ is closed
  pid_t pid_ = 0;
  Abilities abilities_;
  std::string engine_text_;
  std::atomic<bool> ended_{false};
  int hand_over_ = -1;  // an eventfd: the session's thread is to read
  std::string packet_;  // of whoever reads
  std::thread watcher_;
  const std::unique_ptr<GatheredGets> gathered_;

  // Held while the process is waited for, by those who end the session alone.
  Mutex reaping_;
  bool reaped_ RAGFS_GUARDED_BY(reaping_) = false;
  int status_ RAGFS_GUARDED_BY(reaping_) = 0;  // as waitpid() tells it
  mutable Mutex mutex_;
  bool reading_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t last_id_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, std::shared_ptr<Sent>> owed_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::engine
