#include "ragfs/clients/s3/session_pool.h"

#include <sys/resource.h>

#include <algorithm>
#include <list>
#include <optional>
#include <thread>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"

namespace ragfs::s3 {

struct PooledSession {
  const HttpSessionPool* pool = nullptr;
  std::optional<HttpSession> http;
  size_t extra_connections = 0;
  std::thread::id holder;
  int64_t released_ns = 0;  // by the pool's clock
};

namespace {

constexpr size_t kDescriptorsPerSession = 3;    // libcurl's wakeup socket pair, and one connection
constexpr int64_t kMinIdleToReclaimMs = 1'000;  // for an extra connection; otherwise busy calls would keep reconnecting

// Destroying a session closes sockets, so callers move it to a list that outlives their lock.
using SessionList = std::list<PooledSession>;

// Global, because the descriptor limit applies to the process. The mutex protects both lists.
struct ProcessSessions {
  Mutex mutex;
  CondVar released;
  SessionList lent;
  SessionList idle;  // the most recently used first, which is the most likely to have open connections
  ForkGuard fork_guard{[this] { abandon(&mutex, &released, &lent, &idle); }};

  size_t extra_connections() const {
    size_t count = 0;
    for (const SessionList* list : {&lent, &idle}) {
      for (const PooledSession& session : *list) count += session.extra_connections;
    }
    return count;
  }
  size_t descriptors() const { return (lent.size() + idle.size()) * kDescriptorsPerSession + extra_connections(); }

  // Offers the idle sessions to `should_close`, the oldest first.
  void take_idle(SessionList& closed, const auto& should_close) {
    for (auto next = idle.end(); next != idle.begin();) {
      if (should_close(*std::prev(next))) {
        closed.splice(closed.end(), idle, std::prev(next));
      } else {
        --next;
      }
    }
  }
};

ProcessSessions& process_sessions() {
  static auto* const sessions = new ProcessSessions;  // never destroyed, because threads may outlive main()
  return *sessions;
}

size_t descriptor_budget() {
  rlimit limit{1024, 1024};
  (void)::getrlimit(RLIMIT_NOFILE, &limit);
  return std::clamp<rlim_t>(limit.rlim_cur, 32, 2048) * 3 / 8;
}

}  // namespace

HttpSessionPool::HttpSessionPool(HttpLimits limits, size_t max_sessions, const Clock& clock)
    : limits_(std::move(limits)), max_sessions_(max_sessions), clock_(clock) {
  const DeferFork defer_fork;  // a child must not inherit a static variable that is being initialized
  (void)process_sessions();
}

HttpSessionPool::~HttpSessionPool() {
  ProcessSessions& all = process_sessions();
  SessionList closed;
  const MutexLock lock(all.mutex);
  all.take_idle(closed, [this](const PooledSession& session) { return session.pool == this; });
}

Result<HttpSessionPool::Loan> HttpSessionPool::acquire(Deadline deadline) {
  ProcessSessions& all = process_sessions();
  PooledSession* session = nullptr;
  {
    SessionList closed;
    const MutexLock lock(all.mutex);
    const bool is_nested = std::ranges::count(all.lent, std::this_thread::get_id(), &PooledSession::holder) > 0;
    const auto lacks_room = [&] { return all.descriptors() + kDescriptorsPerSession > descriptor_budget(); };
    const auto must_wait = [&] {
      const auto lent = static_cast<size_t>(std::ranges::count(all.lent, this, &PooledSession::pool));
      return !is_nested && (lent >= max_sessions_ || (all.idle.empty() && lacks_room()));
    };
    while (must_wait()) {
      if (!wait_interruptibly(all.released, all.mutex, deadline) && must_wait()) {
        return fail(ErrorCode::would_block, "s3: timed out waiting for a connection; raise max_calls or `ulimit -n`");
      }
    }
    if (const auto own = std::ranges::find(all.idle, this, &PooledSession::pool); own != all.idle.end()) {
      all.lent.splice(all.lent.end(), all.idle, own);
    } else {
      all.take_idle(closed, [&](const PooledSession&) { return lacks_room(); });
      all.lent.emplace_back().pool = this;
    }
    session = &all.lent.back();
    session->holder = std::this_thread::get_id();
  }
  if (!session->http) session->http.emplace(limits_);
  return Loan(*session);
}

HttpSession* HttpSessionPool::Loan::operator->() const { return &*session_->http; }

bool HttpSessionPool::Loan::try_reserve_connection(size_t in_flight) {
  if (in_flight <= session_->extra_connections) return true;
  const size_t budget = descriptor_budget();
  ProcessSessions& all = process_sessions();
  SessionList closed;
  const MutexLock lock(all.mutex);
  const auto has_room = [&] { return all.descriptors() < budget && all.extra_connections() < budget / 2; };
  all.take_idle(closed, [&](const PooledSession& session) {
    return session.pool->clock_.monotonic_ns() - session.released_ns > kMinIdleToReclaimMs * kNsPerMs && !has_room();
  });
  if (!has_room()) return false;
  ++session_->extra_connections;
  return true;
}

HttpSessionPool::Loan::~Loan() {
  if (session_ == nullptr) return;
  session_->http->cancel_all();
  ProcessSessions& all = process_sessions();
  SessionList closed;
  const MutexLock lock(all.mutex);
  const auto own = std::ranges::find_if(all.lent, [&](const PooledSession& session) { return &session == session_; });
  if (own == all.lent.end()) return;  // inherited through fork()
  own->released_ns = own->pool->clock_.monotonic_ns();
  all.take_idle(closed, [&](const PooledSession& session) {
    return session.pool == own->pool && own->released_ns - session.released_ns > kMaxIdleMs * kNsPerMs;
  });
  all.idle.splice(all.idle.begin(), all.lent, own);
  all.released.notify_all();
}

}  // namespace ragfs::s3
