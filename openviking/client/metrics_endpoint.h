// MetricsEndpoint: answers GET /metrics of a Prometheus server, from a thread of its own.
//
// For: the module inside OpenViking, which has no other place for its figures. Not for: anything else of HTTP; each
// connection gets one answer. Thread-safety: the page is made on the endpoint's thread, one at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "ragfs/error.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs::openviking {

class MetricsEndpoint {
 public:
  // `address`: HOST:PORT, an IPv6 host in brackets; port 0 takes a free one. Errors: config (no such address), io
  // (somebody has it).
  static Result<std::unique_ptr<MetricsEndpoint>> open(const std::string& address, std::function<std::string()> page);
  // Waits for an answer that is being made.
  ~MetricsEndpoint();
  MetricsEndpoint(const MetricsEndpoint&) = delete;
  MetricsEndpoint& operator=(const MetricsEndpoint&) = delete;

  uint16_t port() const;

 private:
  struct Server;
  explicit MetricsEndpoint(std::unique_ptr<Server> server);
  std::unique_ptr<Server> server_;  // nullptr in a child of fork(), which serves no metrics
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::openviking
