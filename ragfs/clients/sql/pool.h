// Pool: a bounded set of SQL connections, opened on demand and lent to one caller at a time.
//
// A child of fork() opens its own connections. SQLite tracks its file locks in global memory, which would be wrong in a
// child. For SQLite (PoolConfig::embedded), fork() therefore waits until all lent connections have been returned, and
// then closes those that use a database file.
// Thread-safety: all methods may be called from any thread. A Loan belongs to one thread and must not outlive the
// pool.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/sql/connection.h"

namespace ragfs::sql {

struct PoolConfig {
  int64_t connections = 8;  // maximum number of connections
  int64_t writers = 8;      // maximum number lent for writing; 1 for a single-writer database
  bool embedded = false;    // SQLite: the database engine runs in this process
  // For this long, take() repeats an attempt to connect that has timed out, if the server has responded before.
  int64_t reconnect_ms = 0;

  // Errors: config.
  Result<void> validate() const;
};

class Pool {
 public:
  using Open = std::function<Result<std::unique_ptr<Connection>>(Deadline)>;

  Pool(const PoolConfig& config, Open open);
  ~Pool();
  Pool(const Pool&) = delete;
  Pool& operator=(const Pool&) = delete;

  // A lent connection. The destructor returns it to the pool.
  class Loan {
   public:
    Loan(Loan&&) noexcept = default;
    Loan& operator=(Loan&&) = delete;
    ~Loan();
    Connection& operator*() const { return *connection_; }
    Connection* operator->() const { return connection_.get(); }

   private:
    friend class Pool;
    Loan(Pool& pool, std::unique_ptr<Connection> connection, bool writes)
        : defer_fork_(pool.defer_fork()), pool_(&pool), connection_(std::move(connection)), writes_(writes) {}
    std::optional<DeferFork> defer_fork_;
    Pool* pool_;
    std::unique_ptr<Connection> connection_;
    bool writes_;
  };

  // Waits for a free connection, or opens one. Errors: timeout, and those of the Open function.
  Result<Loan> take(Deadline deadline, bool for_writing);

 private:
  static constexpr int64_t kMaxWaitMs = 600'000;  // for a caller without a deadline; longer than a bulk statement

  // Returns nothing if no connection is free by `wait_end`. `deadline` limits the opening of a new connection.
  std::optional<Result<Loan>> take_until(Deadline wait_end, Deadline deadline, bool for_writing);
  bool is_free(bool for_writing) const RAGFS_REQUIRES(mutex_);
  void release(std::unique_ptr<Connection> connection, bool writes);
  std::optional<DeferFork> defer_fork() const;  // if embedded: fork() waits while the result exists
  void before_fork() RAGFS_NO_THREAD_SAFETY_ANALYSIS;
  void in_child() RAGFS_NO_THREAD_SAFETY_ANALYSIS;

  const PoolConfig config_;
  const Open open_;
  std::atomic<bool> has_connected_{false};  // until then, silence more likely means a wrong address than an outage
  Mutex mutex_;
  CondVar freed_;
  std::vector<std::unique_ptr<Connection>> idle_ RAGFS_GUARDED_BY(mutex_);
  int64_t in_use_ RAGFS_GUARDED_BY(mutex_) = 0;
  int64_t writing_ RAGFS_GUARDED_BY(mutex_) = 0;
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::sql
