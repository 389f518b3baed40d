// HttpSession: runs the concurrent HTTP requests of one call on the connections of a ConnectionPool.
//
// There is no background thread; transfers progress only while the caller is in wait(), and never wait for those of
// another call. Signing and retries are in backends/s3/requests/request_group.h.
// Thread-safety: a session is used by one thread.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "ragfs/clients/s3/connection_pool.h"
#include "ragfs/clients/s3/http_message.h"
#include "ragfs/context.h"

namespace ragfs::s3 {

class HttpSession {
 public:
  explicit HttpSession(ConnectionPool::Reservation reservation) : reservation_(std::move(reservation)) {}
  HttpSession(HttpSession&&) noexcept = default;
  HttpSession& operator=(HttpSession&&) = delete;
  ~HttpSession() { cancel_all(); }

  // Whether another request may start. Always true if none is running. Never waits.
  bool try_reserve_connection() { return reservation_.try_grow_to(queued_.size() + running_.size() + 1); }
  // Queues a request for the next wait(). `id` identifies it in the result.
  void start(size_t id, HttpRequest request) { queued_.emplace_back(id, std::move(request)); }
  struct Completion {
    size_t id;
    HttpResponse response;
  };
  // Runs the transfers until at least one completes or `deadline` passes, and returns the completed ones.
  // Without transfers it sleeps, which callers use for the backoff before a retry.
  std::vector<Completion> wait(Deadline deadline);
  // Cancels all requests and closes their connections.
  void cancel_all();

 private:
  struct Running {
    size_t id;
    ConnectionPool::Loan loan;
  };
  void send_queued();
  // Waits at most `timeout_ms` for the sockets, and advances all transfers.
  std::vector<Completion> poll_once(int64_t timeout_ms);

  ConnectionPool::Reservation reservation_;
  std::vector<std::pair<size_t, HttpRequest>> queued_;
  std::vector<Running> running_;
};

}  // namespace ragfs::s3
