// HttpSession: HTTP requests of one thread, side by side, over connections that are kept. LanePool: the lanes of a mount.
//
// A call takes a lane for as long as it talks, and drives it itself: no thread of ours stands behind it (libcurl's
// multi interface). Not for: what requests mean, signatures, retries (object_calls.h). Thread-safety: a lane belongs to
// who took it; a LanePool may be used from any thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/clients/s3/signature.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"

namespace ragfs::s3 {

struct HttpLimits {
  int64_t connect_timeout_ms = 3'000;
  std::string ca_file;  // "" = the system's authorities
};

struct HttpRequest {
  std::string method;
  std::string url;
  Pairs headers;
  std::string_view body;         // borrowed until the exchange has ended
  int64_t stall_timeout_ms = 0;  // without a byte in either direction it ends
};

enum class HttpFault : uint8_t {
  none,
  not_sent,  // no connection, or none that could be trusted: the server saw nothing
  lost,      // sent, at least in part; the answer did not come, or not whole
  stalled,   // the same, by time
  refused,   // asking again cannot help: no such host's certificate, a malformed URL
};

struct HttpAnswer {
  HttpFault fault = HttpFault::none;
  std::string problem;  // of a fault, in words
  int status = 0;
  Pairs headers;  // names in lower case
  std::string body;
  std::string_view header(std::string_view name) const;  // "" = absent
};

class HttpSession {
 public:
  explicit HttpSession(const HttpLimits& limits);
  ~HttpSession();
  HttpSession(const HttpSession&) = delete;
  HttpSession& operator=(const HttpSession&) = delete;

  // Begins an exchange; `id` names it in what wait() gives. Errors: internal (no memory).
  Result<void> start(size_t id, const HttpRequest& request);
  struct Ended {
    size_t id;
    HttpAnswer answer;
  };
  // Moves all exchanges on until one has ended or `deadline` passed; what ended by then.
  std::vector<Ended> wait(Deadline deadline);
  size_t under_way() const { return exchanges_.size(); }
  // Ends all exchanges; their connections are closed.
  void drop_all();

 private:
  struct Exchange;
  void collect(std::vector<Ended>& ended);
  void end_stalled(std::vector<Ended>& ended);
  std::unique_ptr<Exchange> release(const void* easy);
  void watch_sockets(void* easy);

  const HttpLimits limits_;
  void* multi_;              // CURLM
  std::vector<void*> idle_;  // CURL handles that are used again
  std::vector<std::unique_ptr<Exchange>> exchanges_;
  std::map<int, ForkGuard> socket_guards_;  // by descriptor
};

class LanePool {
 public:
  // At most `most` lanes are out at once. A child of fork() starts with none.
  LanePool(HttpLimits limits, size_t most)
      : limits_(std::move(limits)), most_(most), fork_guard_([this] { abandon(&mutex_, &freed_, &out_, &free_); }) {}

  // Gives the lane back when destroyed.
  class Taken {
   public:
    Taken(LanePool& pool, std::unique_ptr<HttpSession> lane) : pool_(&pool), lane_(std::move(lane)) {}
    Taken(Taken&& other) noexcept = default;
    Taken& operator=(Taken&&) = delete;
    ~Taken() {
      if (lane_) pool_->give_back(std::move(lane_));
    }
    HttpSession* operator->() const { return lane_.get(); }

   private:
    LanePool* pool_;
    std::unique_ptr<HttpSession> lane_;
  };
  // Errors: would_block when none became free by the deadline.
  Result<Taken> take(Deadline deadline);

 private:
  void give_back(std::unique_ptr<HttpSession> lane);

  const HttpLimits limits_;
  const size_t most_;
  Mutex mutex_;
  CondVar freed_;
  size_t out_ RAGFS_GUARDED_BY(mutex_) = 0;
  // The one that was used last is taken first: its connections are the likeliest to be open.
  std::vector<std::unique_ptr<HttpSession>> free_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::s3
