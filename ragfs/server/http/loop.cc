#include "ragfs/server/http/loop.h"

#include <algorithm>
#include <chrono>

#include "ragfs/clock.h"
#include "ragfs/server/http/connection.h"

namespace ragfs::server {

// The 1 tells Asio that only one thread runs `io_`. `guard_` keeps io_.run() from returning until stop().
Loop::Loop() : io_(1), guard_(boost::asio::make_work_guard(io_)), timer_(io_) {}

Loop::~Loop() { stop(); }

void Loop::start() {
  thread_ = Thread("ragfs-http", [this] {
    sweep();
    io_.run();
  });
}

void Loop::stop() {
  if (!thread_.joinable()) return;
  post([this] {
    timer_.cancel();
    guard_.reset();
  });
  thread_.join();
}

void Loop::add(Connection* connection) {
  connections_.insert(connection);
  if (closing_ == Closing::all) connection->close();
}

void Loop::remove(Connection* connection) { connections_.erase(connection); }

void Loop::close_idle() { closing_ = Closing::idle; }

void Loop::close_all() {
  closing_ = Closing::all;
  // close() does not modify `connections_`. A connection calls remove() later, when its coroutine has ended.
  for (Connection* connection : connections_) connection->close();
}

void Loop::close_requests_of(const std::vector<size_t>& callers) {
  for (Connection* connection : connections_) {
    if (std::ranges::binary_search(callers, connection->caller_id())) connection->close();
  }
}

void Loop::sweep() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  for (Connection* connection : connections_) {
    connection->check(now_ns);  // closes the connection if it has timed out
    // Measure the idle time up to the previous sweep, because the loop has read all input that had arrived by then.
    // If this thread was delayed, a connection that seems idle now may have an unread request.
    if (closing_ == Closing::idle) connection->close_if_idle_since(previous_sweep_ns_ - kGraceMs * 1'000'000);
  }
  previous_sweep_ns_ = now_ns;
  if (!guard_.owns_work()) return;  // stop() was called
  timer_.expires_after(std::chrono::milliseconds(kSweepMs));
  timer_.async_wait([this](const boost::system::error_code& ec) {
    if (!ec) sweep();
  });
}

}  // namespace ragfs::server
