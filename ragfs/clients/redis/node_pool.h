// NodePool: the connection pool for one logical server, such as the primary or one cluster node.
//
// A request uses the least loaded connection. If all are busy, another one is opened, up to pool_size. Connections are
// opened one at a time on a background thread with connect_timeout_ms. A caller stops waiting at its own deadline, but
// the attempt continues for later callers.
//
// The server behind a pool can change, for example in a failover. If a new connection reports a different identity
// (process, role or replication ID), the pool closes the old connections before it uses the new one.
// Active connections repeat the check every verify_interval_ms, pipelined with a regular request.
// Thread-safety: all methods may be called from any thread. No lock is held during I/O.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/clients/redis/connection.h"

namespace ragfs::redis {

enum class ServerRole : uint8_t { primary, replica };

class NodePool {
 public:
  // Returns the candidate addresses in order of preference. Called for each new connection. Errors: unavailable,
  // timeout.
  using Locate = std::function<Result<std::vector<Endpoint>>(Deadline)>;

  // `name` identifies the logical server in messages. `context` must outlive the pool.
  NodePool(ClientContext& context, std::string name, ServerRole role, Locate locate);
  ~NodePool();
  NodePool(const NodePool&) = delete;
  NodePool& operator=(const NodePool&) = delete;

  // Sends `commands` together and returns their replies, including error replies. After a lost connection the commands
  // are retried if they are `repeatable` or were not sent.
  // Errors: timeout, unavailable, invalid_data, would_block (the connection has too many pending requests).
  Result<std::vector<RespValue>> run(std::string_view commands, size_t reply_count, Deadline deadline, bool repeatable);

  // Sends one command on a temporary connection, so that losing it affects no other request.
  // Returns the reply, which may be an error reply. Errors: timeout, unavailable, invalid_data.
  Result<RespValue> run_isolated(std::string_view command, Deadline deadline);

  // Closes all connections. The next request locates the server again.
  void drop_connections(const std::string& reason);
  // Closes the pool permanently. Later requests fail.
  void close();
  size_t connections() const;
  size_t load() const;  // the number of requests that are waiting for replies
  const std::string& name() const { return name_; }

 private:
  Result<std::shared_ptr<Connection>> acquire(Deadline deadline);
  std::shared_ptr<Connection> pick_locked() RAGFS_REQUIRES(mutex_);
  // pool_size, or 1 if the server does not report its identity: each new connection then closes the others.
  size_t max_connections_locked() const RAGFS_REQUIRES(mutex_);
  std::unexpected<Error> wait_timeout_locked() const RAGFS_REQUIRES(mutex_);
  // Starts to open a connection, unless one is being opened or the pool is full.
  void grow_locked() RAGFS_REQUIRES(mutex_);
  void open_one();
  Result<std::shared_ptr<Connection>> open_any(Deadline deadline);
  void close_connections_locked(const std::string& reason) RAGFS_REQUIRES(mutex_);
  Result<void> run_on(Connection& connection, Request& request);
  Result<void> run_with_identity_check(Connection& connection, Request& request);

  ClientContext& context_;
  const std::string name_;
  const ServerRole role_;
  const Locate locate_;

  mutable Mutex mutex_;
  CondVar opened_;
  std::vector<std::shared_ptr<Connection>> connections_ RAGFS_GUARDED_BY(mutex_);
  std::string identity_ RAGFS_GUARDED_BY(mutex_);       // of the server behind connections_
  bool unidentified_ RAGFS_GUARDED_BY(mutex_) = false;  // the server does not report its identity
  bool opening_ RAGFS_GUARDED_BY(mutex_) = false;
  bool closed_ RAGFS_GUARDED_BY(mutex_) = false;
  uint64_t failed_openings_ RAGFS_GUARDED_BY(mutex_) = 0;  // a waiter that sees this change returns open_error_
  Error open_error_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool opener_{{.name = "ragfs-connect", .idle_ms = 0}, [this] { open_one(); }};
};

}  // namespace ragfs::redis
