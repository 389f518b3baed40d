// RespValue: one RESP2 reply from a Redis server. Copies share the string buffers.
//
// Thread-safety: a value type; concurrent reads are safe.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "ragfs/bytes.h"

namespace ragfs::redis {

enum class RespType : uint8_t {
  status,   // +OK
  error,    // -ERR ...
  integer,  // :42
  text,     // bulk string
  null,     // null bulk string or null array
  array,
};

struct RespValue {
  RespType type = RespType::null;
  int64_t integer = 0;
  Bytes text;  // set for status, error and text
  std::vector<RespValue> items;

  bool is_null() const { return type == RespType::null; }
  bool is_error() const { return type == RespType::error; }
  bool is_status(std::string_view expected) const { return type == RespType::status && text.view() == expected; }
  bool is_array() const { return type == RespType::array; }
};

}  // namespace ragfs::redis
