// HttpConnection: one persistent connection, which runs one request at a time without blocking.
//
// Each connection has its own multi handle of libcurl. A multi handle owns its connections and may be used by only one
// thread, so this is what lets a single connection pass from one call to another.
// The owner polls the sockets of sockets() for at most timeout_ms(), and then calls advance().
// Thread-safety: a connection is used by one thread at a time.
#pragma once

#include <poll.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/s3/http_message.h"

namespace ragfs::s3 {

class TlsContext;

class HttpConnection {
 public:
  // libcurl's wakeup socket pair, and the socket of the connection.
  static constexpr size_t kDescriptors = 3;

  // Connects with the first request. `limits` must outlive the connection.
  explicit HttpConnection(const HttpLimits& limits);
  // Cancels a running request.
  ~HttpConnection();
  HttpConnection(const HttpConnection&) = delete;
  HttpConnection& operator=(const HttpConnection&) = delete;

  // No other request may be running. Nothing is sent before the next advance().
  void start(const HttpRequest& request);
  std::span<const pollfd> sockets() const { return watched_; }
  // The time after which advance() must be called even if no socket is ready, or -1.
  int64_t timeout_ms() const;
  // `polled` is a copy of sockets() after poll(). Returns the response once the request has ended.
  std::optional<HttpResponse> advance(std::span<const pollfd> polled);

  // Whether the last request has left the connection ready for another one.
  bool is_reusable() const { return is_reusable_; }
  // Whether the server closed the connection instead of answering the last request, which was not the first one.
  bool was_closed_on_reuse() const { return was_closed_on_reuse_; }
  // Whether the server has closed the idle connection. Makes one system call.
  bool is_closed() const;

 private:
  struct Transfer;
  void set_connection_options();
  void set_request_options(const HttpRequest& request);
  // Returns the result of libcurl, a CURLcode, if the transfer has ended.
  std::optional<int> run(std::span<const pollfd> polled);
  HttpResponse finish(int result);
  bool has_stalled();

  const HttpLimits& limits_;
  void* multi_ = nullptr;  // CURLM
  void* easy_ = nullptr;   // CURL
  std::shared_ptr<TlsContext> tls_;
  std::unique_ptr<Transfer> transfer_;
  std::vector<pollfd> watched_;
  std::map<int, ForkGuard> socket_guards_;  // by descriptor, so that a child of fork() keeps no connection alive
  bool is_reusable_ = false;
  bool was_closed_on_reuse_ = false;
};

}  // namespace ragfs::s3
