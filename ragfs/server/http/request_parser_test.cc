// Each request must get one verdict with every version of Beast, however the network splits it.
#include "ragfs/server/http/request_parser.h"

#include <gtest/gtest.h>

#include <string>

namespace ragfs::server {
namespace {

constexpr unsigned kRequestAccepted = 200;
constexpr unsigned kRequestIncomplete = 0;

unsigned parse_in_pieces(std::string_view request, size_t piece_bytes) {
  RequestParser parser(RequestLimits{});
  std::string buffer;
  for (size_t start = 0; start < request.size(); start += piece_bytes) {
    buffer += request.substr(start, piece_bytes);
    buffer.erase(0, parser.feed(buffer));
    if (parser.error() != nullptr) return parser.error()->status;
  }
  return parser.done() ? kRequestAccepted : kRequestIncomplete;
}

void expect_status_of_chunks(const std::string& chunks, unsigned status) {
  const std::string header = "PUT /f HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n";
  for (const char* first_chunk : {"", "1\r\nx\r\n"}) {
    const std::string request = header + first_chunk + chunks;
    for (const size_t piece_bytes : {1, 7, 1460, 4096, 9000, 1 << 20}) {
      EXPECT_EQ(parse_in_pieces(request, piece_bytes), status) << request.size() << " in pieces of " << piece_bytes;
    }
  }
}

TEST(RequestParser, AcceptsTheLastChunk) { expect_status_of_chunks("0\r\n\r\n", kRequestAccepted); }

TEST(RequestParser, AcceptsLargeChunksAndShortExtensions) {
  expect_status_of_chunks("8000\r\n" + std::string(0x8000, 'x') + "\r\n0\r\n\r\n", kRequestAccepted);
  expect_status_of_chunks("1;" + std::string(4000, 'e') + "\r\nx\r\n0\r\n\r\n", kRequestAccepted);
}

TEST(RequestParser, RejectsAnOversizedChunkHeader) {
  for (const size_t bytes : {4200, 9000, 100'000}) {
    expect_status_of_chunks("1;" + std::string(bytes, 'e'), 431);
    expect_status_of_chunks("1;" + std::string(bytes, 'e') + "\r\nx\r\n0\r\n\r\n", 431);
  }
}

TEST(RequestParser, RejectsAMalformedHeaderOfALargeChunk) {
  expect_status_of_chunks("8000;=\r\n" + std::string(0x8000, 'x') + "\r\n0\r\n\r\n", 400);
}

TEST(RequestParser, RejectsTrailers) {
  expect_status_of_chunks("0\r\nIf-Match: x\r\n\r\n", 400);
  expect_status_of_chunks("0\r\nX: " + std::string(100'000, 'x'), 431);
}

}  // namespace
}  // namespace ragfs::server
