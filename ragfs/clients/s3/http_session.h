// HttpSession: runs concurrent HTTP requests over persistent connections, using libcurl's multi interface.
//
// There is no background thread; transfers progress only while the caller is in wait(). Signing and retries are in
// backends/s3/requests/request_group.h.
// Thread-safety: a session is used by one thread at a time.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/clock.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

struct HttpLimits {
  int64_t connect_timeout_ms = 3'000;
  std::string ca_file;     // "" = the system's CA certificates
  std::string ca_dir;      // likewise, as a directory with hashed names
  std::string http_proxy;  // for http:// URLs; "" = libcurl reads http_proxy and all_proxy
};

struct HttpRequest {
  std::string method;
  std::string url;
  Pairs headers;
  std::string_view body;         // must stay valid until the request has completed
  int64_t stall_timeout_ms = 0;  // the request fails if no byte is transferred for this long
  // A longer response body fails the request with HttpFault::unreadable.
  size_t max_response_bytes = SIZE_MAX;
  bool bypass_proxy = false;  // ignore http_proxy and similar variables
};

enum class HttpFault : uint8_t {
  none,
  not_sent,    // connecting failed, so the server received nothing
  lost,        // the request may have been sent, but no complete response arrived
  stalled,     // like `lost`, but caused by the stall timeout
  permanent,   // a retry cannot help, as with an invalid certificate or a malformed URL
  unreadable,  // the request was sent, but its response does not fit into memory; a retry cannot help
};

// The step of opening a connection that has failed, where that step points to a wrong address.
enum class ConnectStage : uint8_t { other, name_lookup, tls_handshake };

struct HttpResponse {
  HttpFault fault = HttpFault::none;
  std::string problem;  // describes the fault
  int status = 0;
  Pairs headers;  // names in lower case
  std::string body;
  ConnectStage stage = ConnectStage::other;              // of a fault
  std::string_view header(std::string_view name) const;  // "" = absent
};

class HttpSession {
 public:
  explicit HttpSession(const HttpLimits& limits);
  ~HttpSession();
  HttpSession(const HttpSession&) = delete;
  HttpSession& operator=(const HttpSession&) = delete;

  // Starts a request. `id` identifies it in the result of wait(). Errors: internal (out of memory).
  Result<void> start(size_t id, const HttpRequest& request);
  struct Completion {
    size_t id;
    HttpResponse response;
  };
  // Runs the transfers until at least one completes or `deadline` passes, and returns the completed ones.
  std::vector<Completion> wait(Deadline deadline);
  // Cancels all running requests and closes their connections.
  void cancel_all();

 private:
  struct Transfer;
  void collect(std::vector<Completion>& completed);
  void fail_stalled(std::vector<Completion>& completed);
  std::unique_ptr<Transfer> release(const void* easy);  // ends the transfer of a CURL ("easy") handle
  // Applies close_on_fork() to each socket that `easy` opens, so that a child of fork() keeps no connection alive.
  void watch_sockets(void* easy);

  const HttpLimits limits_;
  void* multi_;              // CURLM
  std::vector<void*> idle_;  // CURL handles kept for reuse
  std::vector<std::unique_ptr<Transfer>> transfers_;
  std::map<int, ForkGuard> socket_guards_;  // by descriptor
  bool reuses_connections_ = true;
};

}  // namespace ragfs::s3
