// ConnectionPool: the connections of one mount, which all of its calls share, within the descriptor limit.
//
// A call takes a connection for each request, and returns it with the response. It first reserves *slots*, each of
// which is the right to one connection. The first slot lasts as long as the call, so that a call that has begun never
// waits for a connection. Nobody waits for further slots, so a busy process runs each call with less parallelism.
//
// All pools of a process share one budget: 3/8 of the soft RLIMIT_NOFILE, and at most 768 descriptors. The further
// slots may take half of it, and an eighth is kept for the threads in a PriorityScope. Idle connections of any pool are
// closed to make room. A child of fork() starts without connections, because they belong to the parent.
//
// A store closes an idle connection at any time, and a request that races with that is lost. libcurl resends a lost
// read, but the outcome of a lost mutation is unknown. A mutation therefore takes only a recently used connection.
// Nothing is sent to keep a connection open. Instead, reads use the recently used connections in turn, so that the
// store does not close those of one burst before the next burst needs them.
// Thread-safety: a pool may be used from any thread. A reservation is used by one thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "ragfs/clients/s3/http_connection.h"
#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

struct CallSlots;

class ConnectionPool {
 public:
  // A connection that was idle for longer is closed when the next request starts, so that a burst does not hold
  // descriptors forever. After 118 s, libcurl would not reuse it anyway (CURLOPT_MAXAGE_CONN).
  static constexpr int64_t kMaxIdleMs = 115'000;
  // Amazon S3, Apache and Node.js may close a connection after five idle seconds.
  static constexpr int64_t kMaxIdleForMutationMs = 4'000;
  // If the store has closed a connection sooner, mutations get half of that connection's idle time as their limit. The
  // cause may also have been a restart, so the usual limit returns after this time.
  static constexpr int64_t kShortLimitLifetimeMs = 600'000;

  // `clock` must outlive the pool, and the pool its reservations.
  ConnectionPool(HttpLimits limits, size_t max_calls, const Clock& clock = Clock::system());
  ~ConnectionPool();
  ConnectionPool(const ConnectionPool&) = delete;
  ConnectionPool& operator=(const ConnectionPool&) = delete;

  struct Loan {
    std::unique_ptr<HttpConnection> connection;
    int64_t idle_ns = 0;  // before it was taken
  };

  // The slots of one call.
  class Reservation {
   public:
    Reservation(ConnectionPool& pool, CallSlots& slots) : pool_(&pool), slots_(&slots) {}
    Reservation(Reservation&& other) noexcept : pool_(other.pool_), slots_(std::exchange(other.slots_, nullptr)) {}
    Reservation& operator=(Reservation&&) = delete;
    ~Reservation();

    // Whether the call now has at least `count` slots. Never waits.
    bool try_grow_to(size_t count);
    // Gives up the slots beyond `count`, but never the first one.
    void shrink_to(size_t count);
    // Returns an idle connection that is fit for the request, or a new one. Needs an unused slot.
    Loan take(bool is_mutating);
    // Closes the connection unless it is reusable.
    void give_back(Loan loan);

   private:
    ConnectionPool* pool_;
    CallSlots* slots_;
  };
  // Waits until fewer than `max_calls` calls are in progress, and the budget has room. A thread that already has a
  // reservation does not wait, because that could deadlock. A thread in a PriorityScope waits only for others that are.
  // Errors: would_block if the deadline passes first.
  Result<Reservation> reserve(Deadline deadline);

 private:
  int64_t max_idle_for_mutation_ns(int64_t now_ns) const;
  void on_closed_by_store(int64_t idle_ns);

  const HttpLimits limits_;
  const size_t max_calls_;
  const Clock& clock_;
  std::atomic<int64_t> short_limit_ns_{0};
  std::atomic<int64_t> short_limit_end_ns_{0};
};

}  // namespace ragfs::s3
