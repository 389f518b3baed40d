// The settings, requests and responses of the HTTP client (http_session.h).
// Thread-safety: plain values, not synchronized.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/clients/s3/signature.h"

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

  bool is_mutating() const { return method != "GET" && method != "HEAD"; }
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
  ConnectStage stage = ConnectStage::other;  // of a fault

  // Returns "" if the header is absent.
  std::string_view header(std::string_view name) const {
    for (const auto& [known, value] : headers) {
      if (known == name) return value;
    }
    return {};
  }
};

}  // namespace ragfs::s3
