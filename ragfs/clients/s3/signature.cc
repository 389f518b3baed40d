#include "ragfs/clients/s3/signature.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <array>
#include <ctime>

#include "ragfs/base/encoding.h"
#include "ragfs/base/fork_guard.h"

namespace ragfs::s3 {
namespace {

std::string digest(const EVP_MD* kind, std::string_view bytes) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> out;
  unsigned size = 0;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  EVP_Digest(bytes.data(), bytes.size(), out.data(), &size, kind, nullptr);
  return {reinterpret_cast<const char*>(out.data()), size};
}

std::string hmac(std::string_view key, std::string_view text) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> out;
  unsigned size = 0;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), reinterpret_cast<const unsigned char*>(text.data()),
       text.size(), out.data(), &size);
  return {reinterpret_cast<const char*>(out.data()), size};
}

bool is_unreserved(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' || c == '.' ||
         c == '_' || c == '~';
}

// The form in which the value of a header is signed.
std::string with_single_spaces(std::string_view value) {
  std::string out;
  for (const char c : value) {
    if (c != ' ' && c != '\t') {
      out += c;
    } else if (!out.empty() && out.back() != ' ') {
      out += ' ';
    }
  }
  if (out.ends_with(' ')) out.pop_back();
  return out;
}

}  // namespace

std::string uri_encode(std::string_view text, bool keep_slash) {
  std::string out;
  out.reserve(text.size() + 16);
  for (const char c : text) {
    if (is_unreserved(c) || (keep_slash && c == '/')) {
      out += c;
    } else {
      out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
    }
  }
  return out;
}

std::string canonical_query(Pairs query) {
  for (auto& [name, value] : query) {
    name = uri_encode(name, /*keep_slash=*/false);
    value = uri_encode(value, /*keep_slash=*/false);
  }
  std::ranges::sort(query);
  std::string out;
  for (const auto& [name, value] : query) {
    if (!out.empty()) out += '&';
    out += name;
    out += '=';
    out += value;
  }
  return out;
}

std::string sha256_hex(std::string_view bytes) { return to_hex(digest(EVP_sha256(), bytes)); }

std::string md5_hex(std::string_view bytes) { return to_hex(digest(EVP_md5(), bytes)); }

std::string md5_base64(std::string_view bytes) { return to_base64(digest(EVP_md5(), bytes)); }

std::string amz_date(int64_t unix_seconds) {
  const time_t when = unix_seconds;
  std::tm parts{};
  const DeferFork defer_fork;  // gmtime_r() takes a global lock
  gmtime_r(&when, &parts);
  return fmt::format("{:04}{:02}{:02}T{:02}{:02}{:02}Z", parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday,
                     parts.tm_hour, parts.tm_min, parts.tm_sec);
}

std::string authorization(const Signable& request, const Credentials& credentials, std::string_view region,
                          std::string_view date) {
  // The steps of Signature Version 4: the canonical request, the string to sign, the signing key, and the signature.
  Pairs headers = request.headers;
  std::ranges::sort(headers);
  std::string names;
  std::string canonical = fmt::format("{}\n{}\n{}\n", request.method, request.path, request.query);
  for (const auto& [name, value] : headers) {
    canonical += fmt::format("{}:{}\n", name, with_single_spaces(value));
    if (!names.empty()) names += ';';
    names += name;
  }
  canonical += fmt::format("\n{}\n{}", names, request.body_sha256);
  const std::string scope = fmt::format("{}/{}/s3/aws4_request", date.substr(0, 8), region);
  const std::string to_sign = fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", date, scope, sha256_hex(canonical));
  std::string key = hmac("AWS4" + credentials.secret_access_key, date.substr(0, 8));
  for (const std::string_view step : {region, std::string_view("s3"), std::string_view("aws4_request")}) {
    key = hmac(key, step);
  }
  return fmt::format("AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}", credentials.access_key_id,
                     scope, names, to_hex(hmac(key, to_sign)));
}

}  // namespace ragfs::s3
