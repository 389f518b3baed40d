#include "ragfs/cli/admin/server_client.h"

#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <nlohmann/json.hpp>

#include "ragfs/base/ca_bundle.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/json/json.h"

namespace ragfs::cli {
namespace {

constexpr long kConnectTimeoutMs = 10'000;
// These two apply if the command has no time limit.
constexpr int64_t kMaxQueryMs = 30'000;
constexpr int64_t kMaxCallMs = 300'000;
constexpr size_t kMaxResponseBytes = size_t{64} << 20;

Result<std::string> read_token(const std::string& file) {
  const char* from_environment = std::getenv("RAGFS_TOKEN");
  Result<std::string> token = std::string(from_environment == nullptr ? "" : from_environment);
  if (!file.empty()) token = read_secret_file(file);
  if (!token) return token;
  while (token->ends_with('\n') || token->ends_with('\r')) token->pop_back();
  const bool one_word = std::ranges::all_of(*token, [](char c) { return c > ' ' && c <= '~'; });
  if (one_word && (file.empty() || !token->empty())) return token;
  return fail(ErrorCode::invalid_argument,
              fmt::format("{} must hold one token and nothing else", file.empty() ? "RAGFS_TOKEN" : file));
}

size_t append_response(char* data, size_t size, size_t count, void* response) {
  std::string& text = *static_cast<std::string*>(response);
  if (text.size() > kMaxResponseBytes) return 0;  // aborts the transfer
  text.append(data, size * count);
  return size * count;
}

// Percent-encodes every byte except the slash.
std::string encode_query_value(std::string_view value) {
  std::string encoded;
  for (const char c : value) encoded += c == '/' ? "/" : fmt::format("%{:02X}", static_cast<unsigned char>(c));
  return encoded;
}

}  // namespace

Result<ServerClient> ServerClient::create(Session& session) {
  std::string url = session.server_url();
  while (url.ends_with('/')) url.pop_back();
  // The message does not quote the URL, which may contain a password.
  if ((!url.starts_with("http://") && !url.starts_with("https://")) || url.find_first_of("@?#") != std::string::npos) {
    return fail(ErrorCode::invalid_argument, "the server's URL must look like http://HOST:PORT or https://HOST:PORT");
  }
  RAGFS_ASSIGN_OR_RETURN(std::string token, read_token(session.options().token_file));
  return ServerClient(std::move(url), std::move(token));
}

Result<Json> ServerClient::call(std::string_view operation, const Json& arguments, Deadline deadline) const {
  if (!Admin::is_query(operation)) return send(operation, arguments.empty() ? "" : dump(arguments), deadline);
  std::string route(operation);
  for (const auto& [name, value] : arguments.items()) {
    route += fmt::format("{}{}={}", route.contains('?') ? '&' : '?', name,
                         encode_query_value(value.is_string() ? value.get<std::string>() : dump(value)));
  }
  return send(route, std::nullopt, deadline.is_never() ? Deadline::in_ms(kMaxQueryMs) : deadline);
}

Result<Json> ServerClient::send(std::string_view route, const std::optional<std::string>& body,
                                Deadline deadline) const {
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> handle(curl_easy_init(), curl_easy_cleanup);
  const std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)> headers(
      curl_slist_append(nullptr, "Content-Type: application/json"), curl_slist_free_all);
  CURL* const curl = handle.get();
  if (curl == nullptr) return fail(ErrorCode::internal, "cannot initialize libcurl");
  std::string response;
  char problem[CURL_ERROR_SIZE] = {};
  // Rounded up, because libcurl treats 0 as no timeout.
  const int64_t timeout_ms = deadline.is_never() ? kMaxCallMs : deadline.remaining_ns() / 1'000'000 + 1;
  curl_easy_setopt(curl, CURLOPT_URL, fmt::format("{}/api/v1/{}", url_, route).c_str());
  curl_easy_setopt(curl, CURLOPT_PROXY, "");  // ignore $http_proxy and similar variables
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, kConnectTimeoutMs);
  curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, static_cast<long>(timeout_ms));
  curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, static_cast<char*>(problem));
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append_response);
  curl_easy_setopt(curl, CURLOPT_WRITEDATA, &response);
  if (const char* trusted = std::getenv("SSL_CERT_FILE"); trusted != nullptr && *trusted != '\0') {
    curl_easy_setopt(curl, CURLOPT_CAINFO, trusted);
  } else if (const std::string bundle = fallback_ca_bundle(); !bundle.empty()) {
    curl_easy_setopt(curl, CURLOPT_CAINFO, bundle.c_str());
  }
  if (!token_.empty()) {
    curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
    curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, token_.c_str());
  }
  if (body) {
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers.get());
    curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body->c_str());
  }
  if (const CURLcode code = curl_easy_perform(curl); code != CURLE_OK) {
    const char* reason = problem[0] != '\0' ? static_cast<const char*>(problem) : curl_easy_strerror(code);
    const char* advice = code == CURLE_PEER_FAILED_VERIFICATION ? "SSL_CERT_FILE names the certificates to trust"
                                                                : "check the URL and that `ragfs serve` is running";
    return fail(code == CURLE_OPERATION_TIMEDOUT ? ErrorCode::timeout : ErrorCode::network,
                fmt::format("{}: {}; {}", url_, reason, advice));
  }
  long status = 0;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
  return parse_response(status, response);
}

Result<Json> ServerClient::parse_response(long status, const std::string& text) const {
  Json json = parse_json(text);
  if (json.is_object() && status / 100 == 2) return json;
  if (!json.is_object() || !json["kind"].is_string() || !json["error"].is_string()) {
    return fail(ErrorCode::serialization,
                fmt::format("{}: unexpected response with status {}; is this a RAGFS server?", url_, status));
  }
  Error error = error_from_reply(json["kind"].get<std::string>(), json["error"].get<std::string>());
  if (status == 401) error.message += "; set RAGFS_TOKEN or use --token-file";
  return std::unexpected(std::move(error));
}

}  // namespace ragfs::cli
