#include "ragfs/clients/s3/credential_fetch.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <nlohmann/json.hpp>
#include <pugixml.hpp>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/priority_scope.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/clients/s3/credential_process.h"
#include "ragfs/clients/s3/http_session.h"
#include "ragfs/json/json.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kFetchTimeoutMs = 60'000;
constexpr int64_t kFetchStallTimeoutMs = 5'000;
constexpr int kFetchAttempts = 3;
constexpr int64_t kFetchBackoffMs = 200;
constexpr int64_t kMetadataConnectTimeoutMs = 1'000;  // outside EC2, nothing responds at this address
constexpr size_t kMaxCredentialResponseBytes = 1 << 20;

// Parses "2013-05-24T00:00:00", an optional fraction, and "Z" or an offset. Returns 0 for invalid input.
int64_t parse_expiration_ns(const std::string& text) {
  constexpr int kMaxYear = 2200;  // later times overflow; some programs print the year 9999 for "never"
  std::tm parts{};
  const char* rest = ::strptime(text.c_str(), "%Y-%m-%dT%H:%M:%S", &parts);
  if (rest == nullptr) return 0;
  while (*rest == '.' || (*rest >= '0' && *rest <= '9')) ++rest;
  if (*rest != '\0' && ::strptime(rest, "%z", &parts) == nullptr) return 0;
  const std::chrono::year year(std::clamp(parts.tm_year + 1900, 1971, kMaxYear));
  const std::chrono::sys_days day = year / (parts.tm_mon + 1) / parts.tm_mday;
  const int64_t seconds = parts.tm_hour * 3600 + parts.tm_min * 60 + parts.tm_sec - parts.tm_gmtoff;
  return (day.time_since_epoch().count() * 86'400 + seconds) * kNsPerSec;
}

bool is_header_value(std::string_view text) {
  return std::ranges::none_of(text, [](unsigned char c) { return c < ' '; });
}

// `field` returns a value of the response by name, or "".
Result<ExpiringCredentials> credentials_from(const std::function<std::string(const char*)>& field,
                                             const char* token_name) {
  ExpiringCredentials out{{field("AccessKeyId"), field("SecretAccessKey"), field(token_name)}};
  const Credentials& keys = out.credentials;
  if (keys.access_key_id.empty() || keys.secret_access_key.empty() ||
      !is_header_value(keys.access_key_id + keys.session_token)) {
    return fail(ErrorCode::config, "the response has no valid AccessKeyId and SecretAccessKey");
  }
  const std::string expiration = field("Expiration");
  if (expiration.empty()) return out;
  out.expires_ns = parse_expiration_ns(expiration);
  if (out.expires_ns == 0) return fail(ErrorCode::config, "the response's Expiration is not an ISO 8601 time");
  return out;
}

Result<ExpiringCredentials> parse_json_credentials(const Result<std::string>& body, bool from_process) {
  RAGFS_RETURN_IF_ERROR(body);
  const Json json = parse_json(*body);
  if (!json.is_object()) return fail(ErrorCode::config, "the response is not a JSON object");
  if (from_process && (!json.contains("Version") || json["Version"] != 1)) {
    return fail(ErrorCode::config, "the response must have \"Version\": 1");
  }
  const auto field = [&](const char* name) {
    const auto found = json.find(name);
    return found != json.end() && found->is_string() ? found->get<std::string>() : std::string();
  };
  return credentials_from(field, from_process ? "SessionToken" : "Token");
}

Result<std::string> read_token(const std::string& file) {
  Result<std::string> token = read_secret_file(file);
  if (token) token->erase(token->find_last_not_of(" \r\n") + 1);
  return token;
}

struct FetchFailure {
  ErrorCode code;  // io if the origin of the credentials is failing, and config if it refuses the request
  std::string problem;
  bool is_retried;
};

FetchFailure failure_of(const HttpResponse& response) {
  if (response.fault != HttpFault::none) {
    const bool is_transient = response.fault != HttpFault::permanent && response.fault != HttpFault::unreadable;
    return {is_transient ? ErrorCode::io : ErrorCode::config, response.problem, is_transient};
  }
  pugi::xml_document document;
  document.load_buffer(response.body.data(), response.body.size());
  const pugi::xml_node error = document.child("ErrorResponse").child("Error");
  const std::string_view code = error.child_value("Code");
  const bool is_transient = response.status == 408 || response.status == 429 || response.status >= 500 ||
                            code == "IDPCommunicationError" || code == "RequestLimitExceeded" ||
                            code.starts_with("Throttling");
  std::string problem = fmt::format("status {}", response.status);
  if (error) problem += fmt::format(": {}: {}", code, error.child_value("Message"));
  // STS also rejects a valid token while it cannot fetch the keys of the identity provider.
  return {is_transient ? ErrorCode::io : ErrorCode::config, std::move(problem),
          is_transient || code == "InvalidIdentityToken"};
}

// Sends the requests of one fetch.
class CredentialClient {
 public:
  CredentialClient(ConnectionPool::Reservation slots, Deadline deadline)
      : session_(std::move(slots)), deadline_(deadline) {}

  // Returns the body of a response with status 200. Retries transient failures. If `retry_faults` is false, a request
  // that got no complete response (HttpFault) is not retried, so that an absent server is detected quickly.
  Result<std::string> send(HttpRequest request, bool retry_faults = true) {
    request.stall_timeout_ms = kFetchStallTimeoutMs;
    request.max_response_bytes = kMaxCredentialResponseBytes;
    for (int attempt = 1;; ++attempt) {
      session_.start(1, request);
      std::vector<HttpSession::Completion> done;
      while (done.empty()) {
        if (deadline_.expired() || should_abandon_wait()) return fail(ErrorCode::timeout, "no response in time");
        done = session_.wait(next_interrupt_check(deadline_));
      }
      HttpResponse& response = done.front().response;
      const bool has_fault = response.fault != HttpFault::none;
      if (!has_fault && response.status == 200) return std::move(response.body);
      const FetchFailure failure = failure_of(response);
      if (!failure.is_retried || attempt == kFetchAttempts || (has_fault && !retry_faults)) {
        return fail(failure.code, failure.problem);
      }
      session_.wait(Deadline::earlier(deadline_, Deadline::in_ms(kFetchBackoffMs * attempt)));
    }
  }

 private:
  HttpSession session_;
  const Deadline deadline_;
};

Result<ExpiringCredentials> fetch_web_identity(const CredentialOrigin& origin, CredentialClient& client) {
  if (origin.role_arn.empty()) return fail(ErrorCode::config, "set AWS_ROLE_ARN, or role_arn in the profile");
  RAGFS_ASSIGN_OR_RETURN(const std::string token, read_token(origin.token_file));
  const std::string form = canonical_query({{"Action", "AssumeRoleWithWebIdentity"},
                                            {"Version", "2011-06-15"},
                                            {"RoleArn", origin.role_arn},
                                            {"RoleSessionName", origin.session_name},
                                            {"WebIdentityToken", token}});
  RAGFS_ASSIGN_OR_RETURN(const std::string body,
                         client.send({.method = "POST",
                                      .url = origin.url,
                                      .headers = {{"content-type", "application/x-www-form-urlencoded"}},
                                      .body = form}));
  pugi::xml_document document;
  document.load_buffer(body.data(), body.size());
  const pugi::xml_node keys = document.document_element().child("AssumeRoleWithWebIdentityResult").child("Credentials");
  return credentials_from([&](const char* name) { return keys.child_value(name); }, "SessionToken");
}

// Without TLS, the token may only be sent to this host or to the link-local addresses of ECS and EKS.
bool is_local_http_url(const std::string& url) {
  const std::unique_ptr<CURLU, void (*)(CURLU*)> parsed(curl_url(), curl_url_cleanup);
  char* part = nullptr;
  if (curl_url_set(parsed.get(), CURLUPART_URL, url.c_str(), 0) != CURLUE_OK ||
      curl_url_get(parsed.get(), CURLUPART_HOST, &part, 0) != CURLUE_OK) {
    return false;
  }
  const std::string host = part;
  curl_free(part);
  in_addr address{};
  if (::inet_pton(AF_INET, host.c_str(), &address) == 1 && host.starts_with("127.")) return true;
  return host == "localhost" || host == "[::1]" || host == "169.254.170.2" || host == "169.254.170.23" ||
         host == "[fd00:ec2::23]";
}

Result<ExpiringCredentials> fetch_container(const CredentialOrigin& origin, CredentialClient& client) {
  HttpRequest request{.method = "GET", .url = origin.url, .bypass_proxy = true};
  if (!origin.url.starts_with("https://") && !is_local_http_url(origin.url)) {
    return fail(ErrorCode::config,
                "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, a loopback address or the address of ECS or EKS");
  }
  RAGFS_ASSIGN_OR_RETURN(const std::string token,
                         origin.token_file.empty() ? origin.token : read_token(origin.token_file));
  if (!is_header_value(token)) return fail(ErrorCode::config, "the authorization token contains a control character");
  if (!token.empty()) request.headers.emplace_back("authorization", token);
  return parse_json_credentials(client.send(request), /*from_process=*/false);
}

Result<ExpiringCredentials> fetch_instance_role(const CredentialOrigin& origin, CredentialClient& client) {
  Result<std::string> token = client.send({.method = "PUT",
                                           .url = origin.url + "/latest/api/token",
                                           .headers = {{"x-aws-ec2-metadata-token-ttl-seconds", "21600"}},
                                           .bypass_proxy = true},
                                          /*retry_faults=*/false);
  if (!token) {
    return fail(token.error().code, token.error().message + " (in a container, IMDSv2 needs a hop limit of 2)");
  }
  if (!is_header_value(*token)) return fail(ErrorCode::config, "the response is not an IMDSv2 token");
  HttpRequest request{.method = "GET",
                      .url = origin.url + "/latest/meta-data/iam/security-credentials/",
                      .headers = {{"x-aws-ec2-metadata-token", *token}},
                      .bypass_proxy = true};
  const Result<std::string> roles = client.send(request);
  if (!roles) return fail(roles.error().code, "cannot read the instance's role: " + roles.error().message);
  request.url += roles->substr(0, roles->find_first_of("\r\n"));
  return parse_json_credentials(client.send(request), /*from_process=*/false);
}

}  // namespace

Result<ExpiringCredentials> fetch_credentials(const CredentialOrigin& origin, HttpLimits limits, Deadline deadline) {
  using Kind = CredentialOrigin::Kind;
  deadline = Deadline::earlier(deadline, Deadline::in_ms(kFetchTimeoutMs));
  if (origin.kind == Kind::process) {
    return parse_json_credentials(run_credential_process(origin.command, deadline), /*from_process=*/true);
  }
  if (origin.kind == Kind::instance_metadata) limits.connect_timeout_ms = kMetadataConnectTimeoutMs;
  ConnectionPool connections(std::move(limits), /*max_calls=*/1);
  const PriorityScope priority;  // the calls that occupy the other connections may be waiting for these credentials
  RAGFS_ASSIGN_OR_RETURN(ConnectionPool::Reservation slots, connections.reserve(deadline));
  CredentialClient client(std::move(slots), deadline);
  if (origin.kind == Kind::web_identity) return fetch_web_identity(origin, client);
  return origin.kind == Kind::container ? fetch_container(origin, client) : fetch_instance_role(origin, client);
}

}  // namespace ragfs::s3
