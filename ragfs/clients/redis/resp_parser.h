// RespParser: turns the bytes received from a Redis server into RESP2 replies, using the hiredis reader.
//
// Receive into space(), call commit(), then call next() until it returns no reply.
//
// This class adds two things to hiredis. It enforces RespLimits before it allocates or buffers the announced data.
// It also receives a large bulk string directly into the buffer that the reply will own, which saves two copies.
// Thread-safety: one thread at a time.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string_view>

#include "ragfs/clients/redis/resp_value.h"
#include "ragfs/error.h"

struct redisReader;
struct redisReadTask;

namespace ragfs::redis {

struct RespLimits {
  size_t max_line_bytes = 16 << 10;    // one status, error or header line
  size_t max_bulk_bytes = 512U << 20;  // one bulk string; the default limit of Redis
  size_t max_reply_bytes = 1U << 30;   // all bulk strings of one reply
  size_t max_elements = 1U << 20;      // all elements of one reply, including nested ones
  size_t max_depth = 8;                // nested arrays; hiredis 0.14 supports at most 8
};

class RespParser {
 public:
  explicit RespParser(RespLimits limits = {});
  ~RespParser();
  RespParser(const RespParser&) = delete;
  RespParser& operator=(const RespParser&) = delete;

  // Returns the buffer for the next received bytes. It is never empty and is valid until the next call of any method.
  std::span<char> space();
  // Reports that the first `count` bytes of space() were filled.
  void commit(size_t count);
  // Returns the next complete reply, or nullopt if more bytes are needed.
  // Errors: invalid_data if the input is malformed or exceeds a limit. All later calls then fail too.
  Result<std::optional<RespValue>> next();

 private:
  struct Callbacks;
  struct LargeString {
    ByteBuffer buffer;  // the content and its CRLF
    size_t filled;
  };

  // Reader callbacks. Each returns the new element, or nullptr to stop the reader.
  RespValue* add_element(const redisReadTask& task, RespType type);
  RespValue* add_string(const redisReadTask& task, std::string_view text);
  RespValue* add_array(const redisReadTask& task, size_t count);
  std::nullptr_t reject(const char* reason);

  bool bulk_fits(size_t size) const;
  // Applies the limits to the element that the reader is waiting to complete. If it is a large bulk string, moves the
  // bytes received so far from the reader to `large_`, which also receives the rest.
  void check_incomplete_element();

  const RespLimits limits_;
  const std::unique_ptr<char[]> buffer_;
  redisReader* const reader_;
  std::optional<LargeString> large_;  // a string whose content bypasses the reader
  RespValue reply_;                   // the reply being parsed
  size_t nested_elements_ = 0;        // announced by the array headers of reply_
  size_t bulk_bytes_ = 0;             // in reply_
  const char* error_ = nullptr;
};

}  // namespace ragfs::redis
