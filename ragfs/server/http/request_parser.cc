#include "ragfs/server/http/request_parser.h"

#include <boost/asio/buffer.hpp>
#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/version.hpp>
#include <optional>

namespace ragfs::server {
namespace {

namespace http = boost::beast::http;
using boost::beast::string_view;
using boost::system::error_code;

// A chunk header stays in the caller's buffer until its line ends. Older versions of Beast do not limit it, and newer
// ones report a line of 4 to 8 KiB as malformed, depending on how it arrives.
constexpr size_t kMaxChunkHeaderBytes = 4096;
constexpr const char* kChunkHeaderTooLarge = "a chunk header or trailer is too large";

// Whether Beast has stopped with `ec` at too long a line. `unparsed` may start with the CRLF of the previous chunk.
bool exceeds_chunk_header_limit(const error_code& ec, std::string_view unparsed) {
  if (unparsed.size() <= kMaxChunkHeaderBytes) return false;
  if (ec == http::error::need_more) return true;
  return ec == http::error::bad_chunk_extension && unparsed.find('\n', 2) > kMaxChunkHeaderBytes;
}

std::string lower(string_view text) {
  std::string out(text.data(), text.size());
  for (char& c : out) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return out;
}

ParseError to_parse_error(const error_code& ec) {
  if (ec == http::error::header_limit) return {431, "the request header is too large"};
  return {400, "malformed request: " + ec.message()};
}

}  // namespace

class RequestParser::Beast final : public http::basic_parser<true> {
 public:
  explicit Beast(const RequestLimits& limits) : limits_(limits) {
    header_limit(limits.header_bytes);
    body_limit(UINT64_MAX);
    eager(true);  // put() continues into the body instead of returning after the header
  }

  HttpRequest request;
  std::optional<ParseError> parse_error;

  // The fewest bytes that put() may get. Boost 1.81 fails an assertion if an empty chunked body arrives in pieces.
  size_t min_input_bytes() const {
    constexpr std::string_view kShortestChunkedBody = "0\r\n\r\n";
    return is_header_done() && chunked() && !has_chunk_ ? kShortestChunkedBody.size() : 1;
  }

 private:
  void reject(error_code& ec, unsigned status, std::string message) {
    if (!parse_error) parse_error = ParseError{status, std::move(message)};
    ec = http::error::bad_value;
  }

  void reject_trailer(error_code& ec) { reject(ec, 400, "trailer fields are not supported"); }

  void on_request_impl(http::verb, string_view method, string_view target, int version, error_code& ec) override {
    request.method.assign(method.data(), method.size());
    request.target.assign(target.data(), target.size());
    request.headers.reserve(8);
    // Beast encodes the version as 10 * major + minor.
    if (version < 10 || version > 11) reject(ec, 400, "only HTTP/1.0 and HTTP/1.1 are supported");
    request.http11 = version == 11;
  }

  void on_response_impl(int, string_view, int, error_code&) override {}

  void on_field_impl(http::field, string_view name, string_view value, error_code& ec) override {
    if (is_header_done()) return reject_trailer(ec);  // before Boost 1.90
    if (request.headers.size() >= limits_.header_count) return reject(ec, 431, "too many header lines");
    for (const char c : value) {
      if (static_cast<unsigned char>(c) < 0x20 && c != '\t') return reject(ec, 400, "a header contains a control byte");
    }
    request.headers.emplace_back(lower(name), std::string(value.data(), value.size()));
    const std::string& key = request.headers.back().first;
    if (key == "content-length") content_length_count_ += 1;
    if (key == "host") host_count_ += 1;
    if (key == "transfer-encoding") {
      transfer_encoding_count_ += 1;
      if (lower(value) != "chunked") reject(ec, 400, "Transfer-Encoding must be chunked");
    }
    if (key == "expect") {
      if (lower(value) != "100-continue") return reject(ec, 417, "Expect must be 100-continue");
      request.expects_continue = request.http11;
    }
  }

#if BOOST_VERSION >= 109000
  void on_trailer_field_impl(http::field, string_view, string_view, error_code& ec) override { reject_trailer(ec); }
#endif

  void on_header_impl(error_code& ec) override {
    if (host_count_ > 1) return reject(ec, 400, "more than one Host");
    if (host_count_ == 0 && request.http11) return reject(ec, 400, "Host is missing");
    if (content_length_count_ > 1) return reject(ec, 400, "more than one Content-Length");
    if (transfer_encoding_count_ > 1 ||
        (transfer_encoding_count_ == 1 && (content_length_count_ == 1 || !request.http11))) {
      return reject(ec, 400, "Transfer-Encoding needs HTTP/1.1, must appear once, and excludes Content-Length");
    }
    request.keep_alive = keep_alive();
    if (const auto length = content_length()) request.content_length = *length;
  }

  void on_body_init_impl(const boost::optional<std::uint64_t>&, error_code&) override {}

  size_t on_body_impl(string_view body, error_code&) override {
    request.body.append(body.data(), body.size());
    return body.size();
  }

  void on_chunk_header_impl(std::uint64_t, string_view extensions, error_code& ec) override {
    has_chunk_ = true;
    if (extensions.size() > kMaxChunkHeaderBytes) reject(ec, 431, kChunkHeaderTooLarge);
  }

  size_t on_chunk_body_impl(std::uint64_t, string_view body, error_code& ec) override { return on_body_impl(body, ec); }

  void on_finish_impl(error_code&) override {}

  const RequestLimits limits_;
  int content_length_count_ = 0;
  int host_count_ = 0;
  int transfer_encoding_count_ = 0;
  bool has_chunk_ = false;
};

RequestParser::RequestParser(const RequestLimits& limits) : beast_(std::make_unique<Beast>(limits)) {}
RequestParser::~RequestParser() = default;

size_t RequestParser::feed(std::string_view bytes) {
  size_t used = 0;
  while (bytes.size() - used >= beast_->min_input_bytes() && !beast_->is_done() && !beast_->parse_error) {
    error_code ec;
    const size_t n = beast_->put(boost::asio::const_buffer(bytes.data() + used, bytes.size() - used), ec);
    used += n;
    if (header_done() && exceeds_chunk_header_limit(ec, bytes.substr(used))) {
      beast_->parse_error = ParseError{431, kChunkHeaderTooLarge};
    }
    if (ec == http::error::need_more) break;
    if (ec) {
      if (!beast_->parse_error) beast_->parse_error = to_parse_error(ec);
      break;
    }
    if (n == 0) break;
  }
  return used;
}

bool RequestParser::header_done() const { return beast_->is_header_done() && !beast_->parse_error; }
bool RequestParser::done() const { return beast_->is_done() && !beast_->parse_error; }
const ParseError* RequestParser::error() const { return beast_->parse_error ? &*beast_->parse_error : nullptr; }
HttpRequest& RequestParser::request() { return beast_->request; }

}  // namespace ragfs::server
