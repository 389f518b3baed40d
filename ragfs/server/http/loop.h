// Loop: an event loop thread that serves a subset of the connections.
//
// A connection stays on one loop, so its state needs no lock. Instead of keeping a timer per request, the loop checks
// the deadlines of all its connections every kSweepMs.
// Thread-safety: start(), stop() and post() may be called from any thread, and the rest only on the loop's thread.
#pragma once

#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstdint>
#include <memory>
#include <set>
#include <vector>

#include "ragfs/base/thread.h"

namespace ragfs::server {

class Connection;

class Loop {
 public:
  static constexpr int64_t kSweepMs = 100;
  static constexpr int64_t kGraceMs = 500;  // during shutdown, lets requests that are already in transit arrive

  Loop();
  ~Loop();
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;

  void start();
  // Joins the thread. All connections must have ended.
  void stop();

  boost::asio::io_context& io() { return io_; }
  template <typename Function>
  void post(Function function) {
    boost::asio::post(io_, std::move(function));
  }
  // The loop does not own `connection`, which must call remove() before it is destroyed. A connection that is added
  // after close_all() is closed immediately.
  void add(Connection* connection);
  void remove(Connection* connection);
  // From now on, closes connections that have been idle for kGraceMs.
  void close_idle();
  void close_all();
  // Closes the connections that are serving a request of one of these callers (Caller::id, in ascending order).
  void close_requests_of(const std::vector<size_t>& callers);

 private:
  // Closes the connections that have timed out, and schedules its own next call.
  void sweep();

  boost::asio::io_context io_;
  boost::asio::executor_work_guard<boost::asio::io_context::executor_type> guard_;
  boost::asio::steady_timer timer_;
  enum class Closing : uint8_t { none, idle, all };
  std::set<Connection*> connections_;
  Closing closing_ = Closing::none;
  int64_t previous_sweep_ns_ = 0;
  Thread thread_;
};

}  // namespace ragfs::server
