// Signature Version 4 of AWS, and the encodings that it is made over.
//
// Ours rather than libcurl's (CURLOPT_AWS_SIGV4): Debian 12 has 7.88.1, which neither signs with another clock than the
// machine's nor tells what it signed when a store says that a signature does not match.
// Not for: presigned URLs and chunked bodies. Thread-safety: pure functions.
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

// Percent-encoding of RFC 3986: all but letters, digits and "-._~"; '/' too unless `keep_slash`.
std::string uri_encode(std::string_view text, bool keep_slash);
// Sorted "name=value&..." of a query, as it is sent and signed.
std::string canonical_query(Pairs query);

std::string sha256_hex(std::string_view bytes);
std::string md5_hex(std::string_view bytes);
std::string md5_base64(std::string_view bytes);

struct Signable {
  std::string_view method;
  std::string_view path;   // encoded, with its first '/'
  std::string_view query;  // of canonical_query()
  Pairs headers;           // names in lower case; every one of them is signed, "host" is among them
  std::string_view body_sha256;
};

// "20130524T000000Z" of seconds since 1970.
std::string amz_date(int64_t unix_seconds);

// The value of the Authorization header. `date` is that of the x-amz-date header.
std::string authorization(const Signable& request, const Credentials& credentials, std::string_view region,
                          std::string_view date);

}  // namespace ragfs::s3
