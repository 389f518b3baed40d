#include "ragfs/clients/redis/node_pool.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"

namespace ragfs::redis {
namespace {

// Another connection is opened when every connection has this many pending requests. In measurements, two callers were
// faster with one connection each than with a shared one.
constexpr size_t kBusyLoad = 1;
// A connection that was idle for this long is checked before use, because the server may have closed it.
constexpr int64_t kIdleNs = 500 * kNsPerMs;
constexpr int kMaxAttempts = 3;

// Returns false, and closes the connection, if the server has closed it while it was idle.
bool passes_idle_check(Connection& connection, int64_t now_ns) {
  const bool idle = connection.pipeline.load() == 0 && now_ns - connection.used_ns.load() > kIdleNs;
  if (!idle || connection.pipeline.looks_alive()) return true;
  connection.pipeline.close({ErrorCode::unavailable, "the server closed the idle connection"});
  return false;
}

}  // namespace

NodePool::NodePool(ClientContext& context, std::string name, ServerRole role, Locate locate)
    : context_(context), name_(std::move(name)), role_(role), locate_(std::move(locate)) {}

NodePool::~NodePool() { close(); }

Result<std::vector<RespValue>> NodePool::run(std::string_view commands, size_t reply_count, Deadline deadline,
                                             bool repeatable) {
  Error last_error{ErrorCode::unavailable, "no connection"};
  for (int attempt = 0; attempt < kMaxAttempts; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(auto connection, acquire(deadline));
    Request request(commands, reply_count, deadline);
    Result<void> done = run_on(*connection, request);
    if (done) return std::move(request.replies);
    last_error = std::move(done.error());
    const bool lost = last_error.code == ErrorCode::unavailable;
    if (!lost || (request.sent && !repeatable) || deadline.expired()) break;
    if (request.sent) context_.stats.add(Event::retries);
  }
  return std::unexpected(std::move(last_error));
}

Result<RespValue> NodePool::run_isolated(std::string_view command, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto connection,
                         open_any(Deadline::earlier(deadline, Deadline::in_ms(context_.config.connect_timeout_ms))));
  Request request(command, 1, deadline);
  RAGFS_RETURN_IF_ERROR(connection->pipeline.run(request));
  return std::move(request.replies.front());
}

Result<void> NodePool::run_on(Connection& connection, Request& request) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  connection.used_ns.store(now_ns, std::memory_order_relaxed);
  int64_t verified_ns = connection.verified_ns.load(std::memory_order_relaxed);
  const bool due = connection.identity.known && now_ns - verified_ns > context_.config.verify_interval_ms * kNsPerMs;
  // Of the concurrent callers that find the check due, only the one that updates the timestamp runs it.
  const bool must_verify = due && connection.verified_ns.compare_exchange_strong(verified_ns, now_ns);
  const bool was_usable = connection.pipeline.usable();
  Result<void> done = must_verify ? run_with_identity_check(connection, request) : connection.pipeline.run(request);
  if (!done && was_usable && !connection.pipeline.usable()) context_.stats.add(Event::connections_lost);
  return done;
}

// Pipelines the identity commands in front of the request, so the check costs no extra round trip.
Result<void> NodePool::run_with_identity_check(Connection& connection, Request& request) {
  std::string all(identity_commands());
  all.append(request.commands);
  Request combined(all, request.reply_count + kIdentityReplies, request.deadline);
  Result<void> done = connection.pipeline.run(combined);
  request.sent = combined.sent;
  if (!done) return done;
  const ServerIdentity current = parse_identity(combined.replies);
  context_.stats.record_server_counts(current.run_id, current.evicted_keys, current.expired_keys);
  if (current.text() != connection.identity.text()) {
    // The replies are discarded, because the server may no longer be the primary.
    drop_connections("the server's identity changed");
    return fail(ErrorCode::unavailable,
                fmt::format("redis {}: the server's role or identity changed", connection.pipeline.server()));
  }
  request.replies.assign(std::make_move_iterator(combined.replies.begin() + kIdentityReplies),
                         std::make_move_iterator(combined.replies.end()));
  return {};
}

size_t NodePool::max_connections_locked() const {
  return unidentified_ ? 1 : static_cast<size_t>(context_.config.pool_size);
}

std::shared_ptr<Connection> NodePool::pick_locked() {
  std::erase_if(connections_, [](const auto& connection) { return !connection->pipeline.usable(); });
  std::shared_ptr<Connection> best;
  for (const auto& connection : connections_) {
    if (best == nullptr || connection->pipeline.load() < best->pipeline.load()) best = connection;
    if (best->pipeline.load() == 0) break;
  }
  return best;
}

Result<std::shared_ptr<Connection>> NodePool::acquire(Deadline deadline) {
  int64_t waited_since_ns = 0;
  MutexLock lock(mutex_);
  const uint64_t failed_before = failed_openings_;
  for (;;) {
    if (closed_) return closed_error();
    std::shared_ptr<Connection> best = pick_locked();
    // A failure from before this call does not count, because the server may have recovered.
    if (best == nullptr && failed_openings_ != failed_before) return std::unexpected(open_error_);
    const bool busy = best == nullptr || best->pipeline.load() >= kBusyLoad;
    if (busy) grow_locked();

    // The caller shares a busy connection instead of waiting for the new one.
    if (best != nullptr) {
      const int64_t now_ns = Clock::system().monotonic_ns();
      if (waited_since_ns != 0) {
        context_.stats.add(Event::pool_wait_ns, static_cast<uint64_t>(now_ns - waited_since_ns));
      }
      if (passes_idle_check(*best, now_ns)) return best;
      continue;
    }

    if (failed_openings_ != failed_before) return std::unexpected(open_error_);  // the thread could not start
    if (waited_since_ns == 0) {
      waited_since_ns = Clock::system().monotonic_ns();
      context_.stats.add(Event::pool_waits);
    }
    if (wait_interruptibly(opened_, mutex_, deadline)) continue;
    // An attempt may have ended together with the wait. The next round then returns its result.
    if (connections_.empty() && failed_openings_ == failed_before) return wait_timeout_locked();
  }
}

// Nothing was sent, but the caller waited until its deadline, so this counts as a server timeout.
std::unexpected<Error> NodePool::wait_timeout_locked() const {
  const std::string previous =
      open_error_.message.empty() ? "" : fmt::format("; previous error: {}", open_error_.message);
  return fail(ErrorCode::timeout, fmt::format("redis {}: timed out waiting for a connection{}", name_, previous));
}

void NodePool::grow_locked() {
  if (opening_ || connections_.size() >= max_connections_locked()) return;
  const Result<void> started = opener_.wake();
  opening_ = started.has_value();
  if (started) return;
  ++failed_openings_;
  open_error_ = {ErrorCode::unavailable, fmt::format("redis {}: {}", name_, started.error().message)};
}

void NodePool::open_one() {
  // close() joins this thread, and must not wait for a silent server.
  const InterruptScope until_closed([this] {
    MutexLock lock(mutex_);
    return closed_;
  });
  Result<std::shared_ptr<Connection>> opened = open_any(Deadline::in_ms(context_.config.connect_timeout_ms));
  if (opened) {
    context_.stats.add(Event::connects);
    const std::string identity = (*opened)->identity.known ? (*opened)->identity.text() : "";
    if (role_ == ServerRole::primary) context_.behind_proxy.store((*opened)->identity.is_proxy);
    MutexLock lock(mutex_);
    if (identity.empty() || identity != identity_) {
      close_connections_locked(fmt::format("redis {}: the server was replaced", name_));
      if (role_ == ServerRole::primary) context_.stats.add(Event::identity_changes);
    }
    identity_ = identity;
    unidentified_ = identity.empty();
  } else {
    context_.stats.add(Event::connect_failures);
  }
  MutexLock lock(mutex_);
  opening_ = false;
  if (opened && !closed_) {
    connections_.push_back(std::move(*opened));
  } else if (!opened) {
    ++failed_openings_;
    open_error_ = opened.error();
  }
  opened_.notify_all();
}

Result<std::shared_ptr<Connection>> NodePool::open_any(Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(auto candidates, locate_(deadline));
  Error last_error{ErrorCode::unavailable, fmt::format("redis {}: no server address is known", name_)};
  for (size_t i = 0; i < candidates.size(); ++i) {
    // The remaining candidates share the remaining time equally, so that an unreachable one cannot use all of it.
    const int64_t share_ns = deadline.remaining_ns() / static_cast<int64_t>(candidates.size() - i);
    auto opened = open_connection(context_, candidates[i], Deadline::in_ns(share_ns));
    if (!opened) {
      last_error = opened.error();
      continue;
    }
    const ServerIdentity& identity = (*opened)->identity;
    if (role_ == ServerRole::replica || !identity.known || identity.primary) return opened;
    last_error = {ErrorCode::unavailable,
                  fmt::format("redis {}: the server is a replica, but a primary is required", candidates[i].text())};
  }
  return std::unexpected(std::move(last_error));
}

void NodePool::close_connections_locked(const std::string& reason) {
  for (const auto& connection : connections_) connection->pipeline.close({ErrorCode::unavailable, reason});
  connections_.clear();
}

void NodePool::drop_connections(const std::string& reason) {
  MutexLock lock(mutex_);
  close_connections_locked(reason);
}

void NodePool::close() {
  {
    MutexLock lock(mutex_);
    closed_ = true;
    close_connections_locked("the redis provider is closed");
    opened_.notify_all();
  }
  opener_.stop();
}

size_t NodePool::connections() const {
  MutexLock lock(mutex_);
  return connections_.size();
}

size_t NodePool::load() const {
  MutexLock lock(mutex_);
  size_t sum = 0;
  for (const auto& connection : connections_) sum += connection->pipeline.load();
  return sum;
}

}  // namespace ragfs::redis
