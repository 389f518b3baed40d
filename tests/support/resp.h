// Feeds bytes to a RespParser in chunks, as a socket would. Used by the parser's unit test and fuzzer.
// Thread-safety: keeps no state.
#pragma once

#include <algorithm>
#include <cstring>
#include <span>
#include <string_view>

#include "ragfs/clients/redis/resp_parser.h"

namespace ragfs::redis {

// Feeds at most `chunk_size` bytes at a time and passes each complete reply to `on_reply`. Returns false on a parse
// error.
template <typename OnReply>
bool feed_in_chunks(RespParser& parser, std::string_view bytes, size_t chunk_size, const OnReply& on_reply) {
  while (!bytes.empty()) {
    const std::span<char> space = parser.space();
    const size_t count = std::min({chunk_size, bytes.size(), space.size()});
    if (count == 0) return false;
    std::memcpy(space.data(), bytes.data(), count);
    parser.commit(count);
    bytes.remove_prefix(count);
    while (true) {
      auto reply = parser.next();
      if (!reply) return false;
      if (!reply->has_value()) break;
      on_reply(**reply);
    }
  }
  return true;
}

}  // namespace ragfs::redis
