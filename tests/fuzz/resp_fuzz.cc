// Checks that no input crashes the RESP parser, and that the result does not depend on how the input is split.
#include <cstdlib>
#include <string>
#include <string_view>

#include "ragfs/clients/redis/reply_error.h"
#include "tests/support/resp.h"

namespace {

using ragfs::redis::RespValue;

void show(const RespValue& value, std::string& out) {
  out += static_cast<char>('a' + static_cast<int>(value.type));
  out += std::to_string(value.integer);
  out.append(value.text.view());
  for (const RespValue& item : value.items) show(item, out);
  out += ')';
}

std::string parse(std::string_view bytes, size_t chunk_size) {
  ragfs::redis::RespParser parser({.max_bulk_bytes = 1 << 16, .max_reply_bytes = 1 << 17, .max_elements = 1000});
  std::string out;
  const bool good = ragfs::redis::feed_in_chunks(parser, bytes, chunk_size, [&](const RespValue& reply) {
    show(reply, out);
    if (reply.is_error()) (void)ragfs::redis::parse_redirect(reply.text.view());
  });
  // space() must never be empty, even after an error.
  if (!good && parser.space().empty()) std::abort();
  return good ? out : out + "!";
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  if (parse(bytes, size + 1) != parse(bytes, 1)) std::abort();
  if (parse(bytes, 7) != parse(bytes, 4096)) std::abort();
  return 0;
}
