#include "ragfs/clients/sql/pool.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/interrupt.h"

namespace ragfs::sql {

Result<void> PoolConfig::validate() const {
  constexpr int64_t kMax = 1024;
  if (connections >= 1 && connections <= kMax && writers >= 1) return {};
  return fail(ErrorCode::config, fmt::format("pool_size: {} is not allowed; it must be 1 to {}", connections, kMax));
}

Pool::Pool(const PoolConfig& config, Open open)
    : config_(config), open_(std::move(open)), fork_guard_([this] { in_child(); }, [this] { before_fork(); }) {}

Pool::~Pool() {
  const std::optional<DeferFork> deferred = defer_fork();
  idle_.clear();
}

std::optional<DeferFork> Pool::defer_fork() const {
  return config_.embedded ? std::optional<DeferFork>(std::in_place) : std::nullopt;
}

// No thread is using an embedded pool now. An in-memory database stays open, and the child gets a copy.
void Pool::before_fork() {
  if (config_.embedded) std::erase_if(idle_, [](const auto& connection) { return connection->locks_file(); });
}

// abandon() resets the members without running destructors, which would close the sessions of the parent.
void Pool::in_child() {
  if (!config_.embedded) abandon(&mutex_, &freed_, &idle_, &in_use_, &writing_);
}

bool Pool::is_free(bool for_writing) const {
  return in_use_ < config_.connections && (!for_writing || writing_ < config_.writers);
}

Result<Pool::Loan> Pool::take(Deadline deadline, bool for_writing) {
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxWaitMs));
  const Deadline reconnect_end = Deadline::earlier(deadline, Deadline::in_ms(config_.reconnect_ms));
  while (true) {
    auto loan = take_until(next_interrupt_check(deadline), deadline, for_writing);
    if (loan) {
      // One call that gives up on a silent server closes all idle connections. The other calls must still wait for
      // that server as long as they would on an open connection.
      const bool is_silent = !*loan && loan->error().code == ErrorCode::timeout && has_connected_;
      if (is_silent && !reconnect_end.expired() && !is_interrupted()) continue;
      return *std::move(loan);
    }
    // An interrupt check may take Python's GIL, which is forbidden inside a DeferFork. take_until() holds one for an
    // embedded pool, so it waits in short periods and the check runs here between them.
    if (deadline.expired() || should_abandon_wait()) {
      return fail(ErrorCode::timeout, fmt::format("all {} database connections are in use", config_.connections));
    }
  }
}

std::optional<Result<Pool::Loan>> Pool::take_until(Deadline wait_end, Deadline deadline, bool for_writing) {
  const std::optional<DeferFork> deferred = defer_fork();
  std::unique_ptr<Connection> connection;
  {
    const MutexLock lock(mutex_);
    while (!is_free(for_writing)) {
      if (!freed_.wait_until(mutex_, wait_end) && !is_free(for_writing)) return std::nullopt;
    }
    ++in_use_;
    if (for_writing) ++writing_;
    if (!idle_.empty()) {
      connection = std::move(idle_.back());
      idle_.pop_back();
    }
  }
  if (connection == nullptr) {
    auto opened = open_(deadline);
    if (!opened) {
      release(nullptr, for_writing);
      return Result<Loan>(std::unexpected(std::move(opened.error())));
    }
    connection = std::move(*opened);
    has_connected_ = true;
  }
  return Result<Loan>(Loan(*this, std::move(connection), for_writing));
}

void Pool::release(std::unique_ptr<Connection> connection, bool writes) {
  std::vector<std::unique_ptr<Connection>> lost;  // closed after the lock is released
  const MutexLock lock(mutex_);
  if (connection != nullptr && !connection->usable()) {
    // The cause of the failure, such as a server restart, has probably broken the idle connections too.
    lost.swap(idle_);
    lost.push_back(std::move(connection));
  }
  --in_use_;
  if (writes) --writing_;
  if (connection != nullptr) idle_.push_back(std::move(connection));
  // Wake all waiters, because readers and writers wait for different conditions.
  freed_.notify_all();
}

Pool::Loan::~Loan() {
  if (connection_ != nullptr) pool_->release(std::move(connection_), writes_);
}

}  // namespace ragfs::sql
