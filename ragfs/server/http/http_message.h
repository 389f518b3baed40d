// HttpRequest and HttpResponse: the parsed messages that Connection exchanges with the route handlers.
//
// Thread-safety: not synchronized; one thread at a time handles a request.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/spool.h"
#include "ragfs/bytes.h"
#include "ragfs/error.h"

namespace ragfs::server {

struct HttpRequest {
  std::string method;
  std::string target;                                        // as received, percent-encoded
  std::vector<std::pair<std::string, std::string>> headers;  // names in lower case
  std::string body;
  // Holds the body of an upload that is too large for memory. `body` is then empty once the request is complete.
  std::shared_ptr<Spool> spool;
  bool http11 = true;  // false: HTTP/1.0
  bool keep_alive = true;
  uint64_t content_length = 0;  // 0 if the header is absent
  // The client sent `Expect: 100-continue` and waits for an interim response before it sends the body.
  bool expects_continue = false;
  // The server has no tokens and admits only its own user and root, and the client is not known to be one of them.
  bool is_from_other_user = false;

  uint64_t body_bytes() const { return body.size() + (spool ? spool->size() : 0); }
  // Returns the value of the first header with this name, or nullptr.
  const std::string* header(std::string_view lower_name) const {
    for (const auto& [name, value] : headers) {
      if (name == lower_name) return &value;
    }
    return nullptr;
  }
};

// Produces a response body while it is being sent. next() runs on a worker and may block. The connection requests a
// part only after it has sent the previous one, so at most one part is in memory.
class BodySource {
 public:
  virtual ~BodySource() = default;
  // Returns the next part, or no bytes at the end. An error closes the connection, so the client sees a truncated body.
  virtual Result<Bytes> next() = 0;
  // True if next() would not block, so that the event loop may call it.
  virtual bool is_ready() const { return false; }
  // Makes a blocked next() return soon. May be called from any thread and does not block.
  virtual void abandon() {}
};

struct HttpResponse {
  unsigned status = 200;
  std::string content_type = "application/json";
  std::vector<std::pair<std::string, std::string>> headers;
  Bytes body;
  std::unique_ptr<BodySource> source;   // if set, replaces `body`
  std::optional<uint64_t> source_size;  // in bytes; absent = chunked encoding
  std::optional<Error> error;           // the error in `body`; Dispatcher redacts it (redaction.h)
  bool close = false;                   // close the connection after this response
};

std::string_view reason_phrase(unsigned status);

}  // namespace ragfs::server
