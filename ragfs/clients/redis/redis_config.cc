#include "ragfs/clients/redis/redis_config.h"

#include <fmt/format.h>

#include <charconv>

#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_text.h"

namespace ragfs::redis {
namespace {

constexpr uint16_t kDefaultPort = 6379;
// Cache keys have at most 128 characters, so this also bounds the length of a Redis key.
constexpr size_t kMaxPrefixBytes = 64;

std::unexpected<Error> invalid_endpoint(std::string_view text, std::string_view reason) {
  return fail(
      ErrorCode::config,
      fmt::format("\"{}\" is not a valid endpoint: {}; use redis://HOST:PORT, rediss://HOST:PORT or unix:///PATH",
                  address_has_credentials(text) ? "***" : text, reason));
}

}  // namespace

Result<Endpoint> Endpoint::parse(std::string_view text) {
  Endpoint out;
  std::string_view rest = text;
  if (rest.starts_with("unix://")) {
    out.path = rest.substr(7);
    if (!out.path.starts_with('/')) return invalid_endpoint(text, "the path is not absolute");
    if (address_has_credentials(text)) return invalid_endpoint(text, "options are separate configuration keys");
    // The path must fit in sockaddr_un::sun_path, which has 108 bytes on Linux.
    if (out.path.size() > 100) return invalid_endpoint(text, "the socket path is longer than 100 bytes");
    return out;
  }
  out.tls = rest.starts_with("rediss://");
  if (!out.tls && !rest.starts_with("redis://")) return invalid_endpoint(text, "unknown scheme");
  rest.remove_prefix(out.tls ? 9 : 8);
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find_first_of("@/?# ") != std::string_view::npos) {
    return invalid_endpoint(text, "the user, password, database and options are separate configuration keys");
  }
  std::string_view port;
  if (rest.starts_with('[')) {  // an IPv6 address
    const size_t close = rest.find(']');
    if (close == std::string_view::npos) return invalid_endpoint(text, "'[' without ']'");
    out.host = rest.substr(1, close - 1);
    port = rest.substr(close + 1);
  } else {
    const size_t colon = rest.find(':');
    out.host = rest.substr(0, colon);
    port = colon == std::string_view::npos ? "" : rest.substr(colon);
  }
  if (out.host.empty()) return invalid_endpoint(text, "the host is missing");
  out.port = kDefaultPort;
  if (port.empty()) return out;
  const auto [end, error] = std::from_chars(port.data() + 1, port.data() + port.size(), out.port);
  if (port[0] != ':' || error != std::errc() || end != port.data() + port.size() || out.port == 0) {
    return invalid_endpoint(text, "the port must be a number from 1 to 65535");
  }
  return out;
}

std::string Endpoint::text() const {
  if (!path.empty()) return path;
  return host.find(':') == std::string::npos ? fmt::format("{}:{}", host, port) : fmt::format("[{}]:{}", host, port);
}

Result<void> RedisConfig::validate() const {
  if (endpoints.empty()) return fail(ErrorCode::config, "endpoints: is empty; list at least one server");
  if (mode == Mode::sentinel && master_name.empty()) {
    return fail(ErrorCode::config, "master_name: is missing; mode sentinel needs it");
  }
  if (mode == Mode::cluster && db != 0) {
    return fail(ErrorCode::config, fmt::format("db: {} is not allowed; a cluster supports only database 0", db));
  }
  if (hash_tag.find_first_of("{}") != std::string::npos) {
    return fail(ErrorCode::config,
                fmt::format("hash_tag: \"{}\" is not allowed; it must not contain braces", hash_tag));
  }
  if (key_prefix.size() + hash_tag.size() > kMaxPrefixBytes) {
    return fail(ErrorCode::config,
                fmt::format("key_prefix: is too long; key_prefix and hash_tag together are limited to {} bytes",
                            kMaxPrefixBytes));
  }
  if (tls.cert_file.empty() != tls.key_file.empty()) {
    return fail(ErrorCode::config, "tls_cert_file, tls_key_file: one is missing; a client certificate needs both");
  }
  RAGFS_RETURN_IF_ERROR(require_in_range("db", db, 0, 1'000'000));
  RAGFS_RETURN_IF_ERROR(require_in_range("pool_size", pool_size, 1, 1024));
  RAGFS_RETURN_IF_ERROR(require_in_range("connect_timeout_ms", connect_timeout_ms, 1, 60'000));
  RAGFS_RETURN_IF_ERROR(require_in_range("max_batch_keys", max_batch_keys, 1, 100'000));
  RAGFS_RETURN_IF_ERROR(require_in_range("max_batch_bytes", max_batch_bytes, 1024, int64_t{1} << 30));
  RAGFS_RETURN_IF_ERROR(require_in_range("wait_replicas", wait_replicas, 0, 100));
  RAGFS_RETURN_IF_ERROR(require_in_range("wait_timeout_ms", wait_timeout_ms, 1, 60'000));
  return require_in_range("verify_interval_ms", verify_interval_ms, 1, 3'600'000);
}

}  // namespace ragfs::redis
