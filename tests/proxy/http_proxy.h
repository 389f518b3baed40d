// HttpProxy: a loopback HTTP proxy that counts requests and injects faults chosen by the test.
//
// Unlike FaultProxy it parses HTTP, so it can return a status such as 503, truncate a body, or drop the response to a
// request that the server has executed.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/base/sync.h"

namespace ragfs::proxy_test {

struct ProxyRequest {
  std::string method;
  std::string target;  // "/bucket/key?list-type=2"
  std::string head;    // request line and headers
  std::string body;
};

// Specifies how the proxy handles one request.
struct ProxyAction {
  enum class Kind : uint8_t {
    pass,
    respond,        // responds with `text` and does not contact the server
    drop_response,  // forwards the request, then closes the connection without a response
    cut,            // closes the connection after `after_bytes` of the body
    stall,          // stops after `after_bytes` of the body, but keeps the connection open
    trickle,        // sends the body in chunks of `after_bytes`, waiting `delay_ms` before each
  };
  Kind kind = Kind::pass;
  std::string text;
  size_t after_bytes = 0;
  int delay_ms = 0;  // delay before the request is handled

  static ProxyAction status(int status, const std::string& body = "");
};

class HttpProxy {
 public:
  explicit HttpProxy(uint16_t server_port);
  ~HttpProxy();
  HttpProxy(const HttpProxy&) = delete;
  HttpProxy& operator=(const HttpProxy&) = delete;

  std::string endpoint() const { return "http://127.0.0.1:" + std::to_string(port_); }
  // Sets the function that chooses the action for each later request. It is called from several threads. Without one,
  // all requests are forwarded.
  void set_handler(std::function<ProxyAction(const ProxyRequest&)> handler);
  uint64_t requests() const { return requests_.load(); }
  uint64_t connections() const { return connections_.load(); }
  // Returns the peak number of concurrent requests.
  uint64_t peak_concurrency() const { return peak_concurrency_.load(); }

 private:
  class Socket;
  void serve();
  void relay(int client);
  // Handles one request. Returns false to close the connection.
  bool handle_request(Socket& client, Socket& server);
  bool wait_for_close(int client);

  const uint16_t server_port_;
  uint16_t port_ = 0;
  int listener_;
  std::atomic<bool> stop_{false};
  std::atomic<uint64_t> requests_{0};
  std::atomic<uint64_t> connections_{0};
  std::atomic<uint64_t> in_flight_{0};
  std::atomic<uint64_t> peak_concurrency_{0};
  Mutex mutex_;
  std::function<ProxyAction(const ProxyRequest&)> handler_ RAGFS_GUARDED_BY(mutex_);
  std::vector<std::thread> relays_ RAGFS_GUARDED_BY(mutex_);
  std::thread server_;
};

}  // namespace ragfs::proxy_test
