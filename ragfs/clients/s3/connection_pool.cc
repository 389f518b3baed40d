#include "ragfs/clients/s3/connection_pool.h"

#include <sys/resource.h>

#include <algorithm>
#include <list>
#include <thread>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/priority_scope.h"
#include "ragfs/base/sync.h"

namespace ragfs::s3 {

// Only its call changes this record, and holds the mutex of ProcessConnections for that.
struct CallSlots {
  const ConnectionPool* pool = nullptr;
  std::thread::id holder;
  size_t slots = 1;
  size_t connections = 0;
};

namespace {

// A store that closes a connection sooner than this has failed, and has not merely found it idle.
constexpr int64_t kMinIdleTimeoutMs = 500;

struct IdleConnection {
  const ConnectionPool* pool = nullptr;
  std::unique_ptr<HttpConnection> connection;
  int64_t since_ns = 0;  // by the pool's clock
};

// Destroying a connection closes its socket, so callers move it to a list that outlives their lock.
using IdleList = std::list<IdleConnection>;

// Global, because the descriptor limit applies to the process. The mutex protects both lists.
struct ProcessConnections {
  Mutex mutex;
  CondVar slot_freed;
  std::list<CallSlots> calls;
  IdleList idle;  // the most recently used first, which the store is the least likely to have closed
  ForkGuard fork_guard{[this] { abandon(&mutex, &slot_freed, &calls, &idle); }};

  size_t sum_of_calls(size_t CallSlots::* member) const {
    size_t sum = 0;
    for (const CallSlots& call : calls) sum += call.*member;
    return sum;
  }

  // Returns the pool's oldest connection that was used at `oldest_ns` or later, and otherwise its newest one.
  IdleList::iterator choose_idle(const ConnectionPool* pool, int64_t oldest_ns) {
    auto chosen = std::ranges::find(idle, pool, &IdleConnection::pool);
    for (auto next = chosen; next != idle.end(); ++next) {
      if (next->pool == pool && next->since_ns >= oldest_ns) chosen = next;
    }
    return chosen;
  }

  void move_idle_to(IdleList& closed, const auto& should_close) {
    for (auto next = idle.begin(); next != idle.end();) {
      const auto candidate = next++;
      if (should_close(*candidate)) closed.splice(closed.end(), idle, candidate);
    }
  }
};

ProcessConnections& process_connections() {
  // Never destroyed, because threads may outlive main().
  static ProcessConnections* const all = std::make_unique<ProcessConnections>().release();
  return *all;
}

size_t connection_budget() {
  rlimit limit{1024, 1024};
  (void)::getrlimit(RLIMIT_NOFILE, &limit);
  return std::clamp<rlim_t>(limit.rlim_cur, 32, 2048) * 3 / 8 / HttpConnection::kDescriptors;
}

size_t without_priority_slots(size_t budget) { return budget - std::max<size_t>(budget / 8, 1); }

}  // namespace

ConnectionPool::ConnectionPool(HttpLimits limits, size_t max_calls, const Clock& clock)
    : limits_(std::move(limits)), max_calls_(max_calls), clock_(clock) {
  const DeferFork defer_fork;  // a child must not inherit a static variable that is being initialized
  (void)process_connections();
}

ConnectionPool::~ConnectionPool() {
  ProcessConnections& all = process_connections();
  IdleList closed;
  const MutexLock lock(all.mutex);
  all.move_idle_to(closed, [this](const IdleConnection& idle) { return idle.pool == this; });
}

Result<ConnectionPool::Reservation> ConnectionPool::reserve(Deadline deadline) {
  ProcessConnections& all = process_connections();
  const size_t budget = connection_budget();
  const MutexLock lock(all.mutex);
  const bool is_nested = std::ranges::count(all.calls, std::this_thread::get_id(), &CallSlots::holder) > 0;
  const auto must_wait = [&] {
    if (is_nested) return false;
    const size_t slots = all.sum_of_calls(&CallSlots::slots);
    if (PriorityScope::is_active()) return slots >= budget;
    const auto own_calls = static_cast<size_t>(std::ranges::count(all.calls, this, &CallSlots::pool));
    return own_calls >= max_calls_ || slots >= without_priority_slots(budget);
  };
  while (must_wait()) {
    if (!wait_interruptibly(all.slot_freed, all.mutex, deadline) && must_wait()) {
      return fail(ErrorCode::would_block, "s3: timed out waiting for a connection; raise max_calls or `ulimit -n`");
    }
  }
  all.calls.push_back({.pool = this, .holder = std::this_thread::get_id()});
  return Reservation(*this, all.calls.back());
}

int64_t ConnectionPool::max_idle_for_mutation_ns(int64_t now_ns) const {
  return now_ns < short_limit_end_ns_ ? short_limit_ns_.load() : kMaxIdleForMutationMs * kNsPerMs;
}

void ConnectionPool::on_closed_by_store(int64_t idle_ns) {
  const int64_t now_ns = clock_.monotonic_ns();
  if (idle_ns < kMinIdleTimeoutMs * kNsPerMs || idle_ns / 2 >= max_idle_for_mutation_ns(now_ns)) return;
  short_limit_ns_ = idle_ns / 2;
  short_limit_end_ns_ = now_ns + kShortLimitLifetimeMs * kNsPerMs;
}

ConnectionPool::Reservation::~Reservation() {
  if (slots_ == nullptr) return;
  ProcessConnections& all = process_connections();
  const MutexLock lock(all.mutex);
  // The list of a child of fork() lacks an inherited reservation.
  all.calls.remove_if([this](const CallSlots& call) { return &call == slots_; });
  all.slot_freed.notify_all();
}

bool ConnectionPool::Reservation::try_grow_to(size_t count) {
  if (count <= slots_->slots) return true;
  const size_t budget = connection_budget();
  ProcessConnections& all = process_connections();
  const MutexLock lock(all.mutex);
  const size_t slots = all.sum_of_calls(&CallSlots::slots) + count - slots_->slots;
  if (slots > without_priority_slots(budget) || slots - all.calls.size() > budget / 2) return false;
  slots_->slots = count;
  return true;
}

void ConnectionPool::Reservation::shrink_to(size_t count) {
  count = std::max<size_t>(count, 1);
  if (count >= slots_->slots) return;
  ProcessConnections& all = process_connections();
  const MutexLock lock(all.mutex);
  slots_->slots = count;
  all.slot_freed.notify_all();
}

ConnectionPool::Loan ConnectionPool::Reservation::take(bool is_mutating) {
  const int64_t now_ns = pool_->clock_.monotonic_ns();
  Loan loan;
  {
    ProcessConnections& all = process_connections();
    IdleList closed;
    const MutexLock lock(all.mutex);
    ++slots_->connections;
    all.move_idle_to(closed, [&](const IdleConnection& idle) {
      return idle.pool == pool_ && now_ns - idle.since_ns > kMaxIdleMs * kNsPerMs;
    });
    const int64_t oldest_ns = is_mutating ? now_ns + 1 : now_ns - pool_->max_idle_for_mutation_ns(now_ns);
    if (const auto own = all.choose_idle(pool_, oldest_ns); own != all.idle.end()) {
      loan = {std::move(own->connection), now_ns - own->since_ns};
      all.idle.erase(own);
    } else if (!all.idle.empty() && all.sum_of_calls(&CallSlots::connections) + all.idle.size() > connection_budget()) {
      closed.splice(closed.end(), all.idle, std::prev(all.idle.end()));
    }
  }
  // Each request closes at most one unfit connection, so that none has to close many.
  if (loan.connection && loan.connection->is_closed()) {
    pool_->on_closed_by_store(loan.idle_ns);
  } else if (loan.connection && (!is_mutating || loan.idle_ns <= pool_->max_idle_for_mutation_ns(now_ns))) {
    return loan;
  }
  loan.connection.reset();
  return {std::make_unique<HttpConnection>(pool_->limits_)};
}

void ConnectionPool::Reservation::give_back(Loan loan) {
  if (loan.connection->was_closed_on_reuse()) pool_->on_closed_by_store(loan.idle_ns);
  if (!loan.connection->is_reusable()) loan.connection.reset();
  const int64_t now_ns = pool_->clock_.monotonic_ns();
  ProcessConnections& all = process_connections();
  const MutexLock lock(all.mutex);
  --slots_->connections;
  if (loan.connection) all.idle.push_front({pool_, std::move(loan.connection), now_ns});
}

}  // namespace ragfs::s3
