// MetricsEndpoint: serves GET /metrics for the Python module with prometheus-cpp's HTTP exposer.
//
// A child of fork() serves nothing and does not keep the port open.
// Thread-safety: `collect` runs on the exposer's threads, one call at a time.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/error.h"

namespace ragfs {
class MetricsPage;
}

namespace ragfs::openviking {

class MetricsEndpoint {
 public:
  // `address` is IP:PORT or localhost:PORT, with an IPv6 address in brackets.
  // Errors: config (malformed address), io (the address cannot be bound).
  static Result<std::unique_ptr<MetricsEndpoint>> open(const std::string& address,
                                                       std::function<MetricsPage()> collect);
  // Waits for requests in progress.
  ~MetricsEndpoint();
  MetricsEndpoint(const MetricsEndpoint&) = delete;
  MetricsEndpoint& operator=(const MetricsEndpoint&) = delete;

 private:
  struct Server;
  explicit MetricsEndpoint(std::unique_ptr<Server> server);
  std::unique_ptr<Server> server_;  // nullptr in a child of fork()
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::openviking
