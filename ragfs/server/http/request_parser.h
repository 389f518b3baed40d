// RequestParser: incrementally parses one HTTP request, using Boost.Beast. Create a new parser for each request.
//
// To prevent request smuggling, it rejects messages that two programs could interpret differently: both Content-Length
// and Transfer-Encoding, a transfer coding other than "chunked", a repeated Host or Content-Length, and control bytes
// in a header.
// The caller limits the size of the body.
// Thread-safety: not synchronized.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

struct RequestLimits {
  uint32_t header_bytes = 16 << 10;
  uint32_t header_count = 100;
};

// The status and message to send before closing the connection.
struct ParseError {
  unsigned status = 400;
  std::string message;
};

class RequestParser {
 public:
  explicit RequestParser(const RequestLimits& limits);
  ~RequestParser();

  // Returns the number of bytes consumed. Pass the remaining bytes again, followed by new input.
  size_t feed(std::string_view bytes);
  bool header_done() const;  // request() has everything but the body
  bool done() const;
  // Returns nullptr unless the request is invalid. The connection cannot be reused after an error.
  const ParseError* error() const;
  HttpRequest& request();

 private:
  class Beast;
  std::unique_ptr<Beast> beast_;
};

}  // namespace ragfs::server
