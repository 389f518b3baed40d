// HttpSessionPool: lends the HTTP sessions of one mount to callers, within the descriptor limit of the process.
//
// All pools of a process share one budget: 3/8 of the soft RLIMIT_NOFILE, and at most 768 descriptors. A session with
// one connection takes three of them. Further connections may take half of the budget, and nobody waits for them, so a
// busy process runs each call with less parallelism. Idle sessions of any pool are closed to make room.
// A child of fork() starts without sessions, because their connections belong to the parent.
// Thread-safety: a pool may be used from any thread. A loan is used by one thread.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>

#include "ragfs/clients/s3/http_session.h"
#include "ragfs/clock.h"

namespace ragfs::s3 {

struct PooledSession;

class HttpSessionPool {
 public:
  // A session that was idle for longer is closed when the next loan ends, so that a burst does not hold descriptors
  // forever. libcurl would not reuse its connections anyway (CURLOPT_MAXAGE_CONN is 118 s).
  static constexpr int64_t kMaxIdleMs = 120'000;

  // `clock` must outlive the pool, and the pool its loans.
  HttpSessionPool(HttpLimits limits, size_t max_sessions, const Clock& clock = Clock::system());
  ~HttpSessionPool();
  HttpSessionPool(const HttpSessionPool&) = delete;
  HttpSessionPool& operator=(const HttpSessionPool&) = delete;

  class Loan {
   public:
    explicit Loan(PooledSession& session) : session_(&session) {}
    Loan(Loan&& other) noexcept : session_(std::exchange(other.session_, nullptr)) {}
    Loan& operator=(Loan&&) = delete;
    ~Loan();
    HttpSession* operator->() const;
    // Whether the session may start a request while `in_flight` others run. Always true for 0. Never waits.
    bool try_reserve_connection(size_t in_flight);

   private:
    PooledSession* session_;
  };
  // Waits until the pool has lent fewer than `max_sessions` and the budget has room. A thread that already has a loan
  // does not wait, because that could deadlock. Errors: would_block if the deadline passes first.
  Result<Loan> acquire(Deadline deadline);

 private:
  const HttpLimits limits_;
  const size_t max_sessions_;
  const Clock& clock_;
};

}  // namespace ragfs::s3
