// AWS Signature Version 4 and the encodings that it uses. Presigned URLs and chunked bodies are not supported.
//
// docs/reference/dependencies.md explains why libcurl's CURLOPT_AWS_SIGV4 is not used.
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace ragfs::s3 {

struct Credentials {
  std::string access_key_id;
  std::string secret_access_key;
  std::string session_token;  // "" = none
  friend bool operator==(const Credentials&, const Credentials&) = default;
};

using Pairs = std::vector<std::pair<std::string, std::string>>;

// Percent-encodes everything except letters, digits and "-._~" (RFC 3986). With `keep_slash`, '/' is kept too.
std::string uri_encode(std::string_view text, bool keep_slash);
// Returns the encoded and sorted query string "name=value&...", which is both sent and signed.
std::string canonical_query(Pairs query);

std::string sha256_hex(std::string_view bytes);
std::string md5_hex(std::string_view bytes);
std::string md5_base64(std::string_view bytes);

struct Signable {
  std::string_view method;
  std::string_view path;   // percent-encoded, with a leading '/'
  std::string_view query;  // from canonical_query()
  Pairs headers;           // all are signed; names must be lower case and include "host"
  std::string_view body_sha256;
};

// Formats a Unix time as in "20130524T000000Z".
std::string amz_date(int64_t unix_seconds);

// Returns the value of the Authorization header. `date` must equal the x-amz-date header.
std::string authorization(const Signable& request, const Credentials& credentials, std::string_view region,
                          std::string_view date);

}  // namespace ragfs::s3
