#include "ragfs/server/dispatch/dispatcher.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <strings.h>

#include <algorithm>
#include <exception>
#include <new>
#include <nlohmann/json.hpp>
#include <string>

#include "ragfs/json/json.h"
#include "ragfs/server/console.h"
#include "ragfs/server/dispatch/openapi.h"
#include "ragfs/server/dispatch/redaction.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

bool equals_ignoring_case(std::string_view a, std::string_view b) {
  return a.size() == b.size() && ::strncasecmp(a.data(), b.data(), a.size()) == 0;
}

// True for a Host header that DNS cannot redirect: "localhost:8080", "[::1]:8080", "127.0.0.2".
bool is_loopback_host(std::string_view host) {
  const size_t colon = host.find_last_not_of("0123456789");
  if (colon != std::string_view::npos && host[colon] == ':') host = host.substr(0, colon);
  in_addr address{};
  const bool is_ipv4 = ::inet_pton(AF_INET, std::string(host).c_str(), &address) == 1;
  return equals_ignoring_case(host, "localhost") || host == "[::1]" ||
         (is_ipv4 && ntohl(address.s_addr) >> 24 == IN_LOOPBACKNET);
}

// Returns "" unless the request has exactly one Authorization header, with the Bearer scheme.
std::string_view bearer_token(const HttpRequest& request) {
  const auto is_authorization = [](const auto& line) { return line.first == "authorization"; };
  if (std::ranges::count_if(request.headers, is_authorization) != 1) return "";
  constexpr std::string_view kScheme = "Bearer ";
  const std::string_view value = *request.header("authorization");
  if (!equals_ignoring_case(value.substr(0, kScheme.size()), kScheme)) return "";
  return value.substr(std::min(value.find_first_not_of(' ', kScheme.size()), value.size()));
}

// Returns the name of the scope that `access` needs and `scopes` lacks, or "".
std::string_view missing_scope(const Scopes& scopes, Access access) {
  switch (access) {
    case Access::open:
    case Access::token: return "";
    case Access::read: return scopes.read ? "" : "read";
    case Access::write: return scopes.write ? "" : "write";
    case Access::metrics: return scopes.metrics ? "" : "metrics";
    case Access::admin: break;
  }
  return scopes.admin ? "" : "admin";
}

// Returns the text that replaces a redacted error message: the paths that the request names, or else its route.
std::string subject_of(const Target& target, const HttpRequest& request) {
  std::vector<std::string> paths;
  if (const std::string* path = target.parameter("path")) paths.push_back(*path);
  // The size limit avoids parsing a large body again only for an error message. A rename names two paths.
  if (request.method == "POST" && request.body.size() <= 2 * kMaxPathBytes) {
    const Json body = parse_json(request.body);
    for (const char* field : {"path", "newPath"}) {
      if (body.contains(field) && body[field].is_string()) paths.push_back(body[field].get<std::string>());
    }
  }
  return paths.empty() ? std::string(target.path()) : fmt::format("{}", fmt::join(paths, " -> "));
}

}  // namespace

Dispatcher::Dispatcher(Services& services, TokenSet tokens, bool local_only)
    : services_(services),
      has_tokens_(!tokens.empty()),
      tokens_(std::make_shared<const TokenSet>(std::move(tokens))),
      local_only_(local_only) {
  add_console_routes(router_);
  add_file_routes(router_);
  add_batch_routes(router_);
  add_search_routes(router_);
  add_handle_routes(router_);
  add_mount_routes(router_);
  add_admin_routes(router_);
  add_status_routes(router_);
  add_openapi_routes(router_, services.version, has_tokens_);
  rules_ = RequestRules::for_routes(router_);
}

std::vector<size_t> Dispatcher::replace_tokens(TokenSet tokens) {
  std::vector<size_t> revoked = tokens.inherit_ids(*tokens_.pin());
  tokens_.replace(std::make_shared<const TokenSet>(std::move(tokens)));
  return revoked;
}

HttpResponse Dispatcher::forbid(std::string_view reason) const {
  services_.counters.forbidden.fetch_add(1, std::memory_order_relaxed);
  return error_reply(403, "permission_denied", reason);
}

std::optional<HttpResponse> Dispatcher::check_origin(const HttpRequest& request) const {
  if (has_tokens_) return std::nullopt;  // browsers do not attach bearer tokens by themselves
  const std::string* host = request.header("host");
  if (local_only_ && host != nullptr && !is_loopback_host(*host)) {
    return error_reply(421, "permission_denied", "a server without tokens accepts only localhost as Host");
  }
  // Any page may link to the console. Opening it changes nothing, and its policy forbids frames.
  if (request.method == "GET" && request.target == "/" && prefers_html(request)) return std::nullopt;
  // Browsers set Host from the URL, so this is the server's own origin even behind a forwarded port.
  const std::string_view scheme = services_.config.tls_certificate_file.empty() ? "http" : "https";
  const auto is_own = [&](std::string_view origin) {
    return host != nullptr && equals_ignoring_case(origin, fmt::format("{}://{}", scheme, *host));
  };
  for (const auto& [name, value] : request.headers) {
    // An <img> or a link sends a GET without Origin, and a GET can dequeue a message.
    const bool foreign = (name == "origin" && !is_own(value)) ||
                         (name == "sec-fetch-site" && value != "same-origin" && value != "none") ||
                         (name == "referer" && !is_own(value.substr(0, value.find('/', scheme.size() + 3))));
    if (foreign) return forbid("a server without tokens rejects cross-origin requests");
    // A browser presents the prefetch that a foreign page requests as if the user had typed the URL.
    if (name == "sec-purpose" || name == "purpose" || name == "x-purpose" || name == "x-moz") {
      return forbid("a server without tokens rejects a browser's prefetch");
    }
  }
  return std::nullopt;
}

Caller Dispatcher::authenticate(const HttpRequest& request) const {
  Caller caller;
  const auto tokens = tokens_.pin();
  if (!has_tokens_) {
    if (!request.is_from_other_user) caller.scopes = {.read = true, .write = true, .admin = true, .metrics = true};
  } else if (const Caller* known = tokens->find(bearer_token(request))) {
    caller = *known;
  }
  // Each token gets an equal share of the open file handles, so that it cannot exhaust those of another.
  const size_t shares = std::max<size_t>(tokens->size(), 1);
  caller.max_handles = std::max<size_t>(static_cast<size_t>(services_.config.max_handles) / shares, 1);
  if (services_.live.read_only) caller.scopes.write = false;
  return caller;
}

std::optional<HttpResponse> Dispatcher::authorize(const HttpRequest& request, const Caller& caller, Access access,
                                                  std::string_view method) const {
  if (access != Access::open && request.is_from_other_user) {
    return forbid(
        "a server without tokens answers only its own user and root; to admit other users, give it tokens "
        "(server.tokens_file)");
  }
  // ID 0 means that the request has no valid token.
  if (access != Access::open && caller.id == 0 && has_tokens_) {
    services_.counters.unauthorized.fetch_add(1, std::memory_order_relaxed);
    return error_reply(401, "permission_denied", "a valid bearer token is required");
  }
  const bool mutates = access == Access::write || (access == Access::admin && method != "GET");
  if (mutates && services_.live.read_only) {
    return forbid("this server is read-only; to allow changes, start it without --read-only and server.read_only");
  }
  if (const std::string_view scope = missing_scope(caller.scopes, access); !scope.empty()) {
    return forbid(fmt::format("this token lacks the {} scope; see scopes= in the server's tokens", scope));
  }
  return std::nullopt;
}

Admission Dispatcher::admit(const HttpRequest& request) const {
  Admission admission;
  admission.rejection = check_origin(request);
  if (admission.rejection) return admission;
  auto target = Target::parse(request.target);
  if (!target) {
    admission.rejection = error_reply(target.error());
    return admission;
  }
  admission.target = std::move(*target);
  Router::Match match = router_.match(request.method, admission.target.path());
  admission.route = match.route;
  admission.captures = std::move(match.captures);
  admission.caller = authenticate(request);
  if (match.route == nullptr) {
    // Do not reveal to an unauthenticated caller which routes exist.
    admission.rejection = authorize(request, admission.caller, Access::token, request.method);
    if (admission.rejection) return admission;
    if (match.allowed.empty()) {
      admission.rejection = error_reply(404, "not_found", "unknown operation: no such route");
      return admission;
    }
    admission.rejection =
        error_reply(405, "invalid_operation", "method not allowed for this route; see the Allow header");
    admission.rejection->headers.emplace_back("Allow", fmt::format("{}", fmt::join(match.allowed, ", ")));
    return admission;
  }
  admission.rejection = authorize(request, admission.caller, admission.route->access, admission.route->method);
  const bool is_public = admission.route->access == Access::open;
  if (!admission.rejection && services_.draining && !is_public) {
    admission.rejection = error_reply(503, "unavailable", "the server is shutting down; nothing was done");
    admission.rejection->close = true;
  }
  if (admission.rejection) return admission;
  admission.rules = &rules_[static_cast<size_t>(admission.route - router_.routes().data())];
  admission.rejection = admission.rules->check_header(request, admission.target, admission.caller);
  if (admission.rejection) return admission;
  admission.may_spool = admission.route->accepts_spool && !admission.rules->expects_json(request) &&
                        admission.route->accepts_spool(services_, admission.target);
  admission.rejection = check_body_size(admission, request, request.content_length);
  return admission;
}

std::optional<HttpResponse> Dispatcher::check_body_size(const Admission& admission, const HttpRequest& request,
                                                        uint64_t bytes) const {
  if (auto rejection = admission.rules->check_body_size(request, bytes)) return rejection;
  const uint64_t in_memory = services_.config.max_request_body_bytes;
  const uint64_t limit = std::max(in_memory, admission.may_spool ? services_.spools.max_file_bytes() : 0);
  if (bytes <= limit) return std::nullopt;
  return error_reply(413, "invalid_argument",
                     fmt::format("the request body exceeds {} bytes; send less, or raise server.{}", limit,
                                 limit == in_memory ? "max_request_body_bytes" : "max_spooled_bytes"));
}

Call Dispatcher::make_call(const Admission& admission, const Caller& caller, HttpRequest& request) const {
  Call call{request, admission.target, caller, Context(), admission.captures};
  call.context.account = caller.account;
  call.context.root = caller.root;
  // Reading a queuefs file can dequeue a message. HEAD discards the body, so that message would be lost.
  // Sec-Fetch-Site is "none" for a URL that the user has opened, even after a foreign server has redirected it here.
  const std::string* site = has_tokens_ ? nullptr : request.header("sec-fetch-site");
  call.context.queues.may_dequeue =
      caller.scopes.write && request.method != "HEAD" && (site == nullptr || *site != "none");
  call.context.queues.max_listing_bytes = services_.config.max_buffered_bytes / 4;
  call.context.deadline = Deadline::earlier(admission.deadline, Deadline::in_ms(services_.live.request_timeout_ms));
  call.context.cancellation = admission.cancellation;
  return call;
}

HttpResponse Dispatcher::redact_reply(const Admission& admission, const HttpRequest& request,
                                      HttpResponse response) const {
  if (!response.error) return response;
  Log* const log = response.status < 500 ? services_.error_log.get() : nullptr;  // Connection logs every 5xx
  const Error redacted = redact(admission.caller, *response.error, subject_of(admission.target, request), log);
  const bool is_move = admission.route != nullptr && admission.route->path == "/api/v1/rename";
  response.body = error_reply(redacted, is_move ? "move" : "request").body;
  return response;
}

HttpResponse Dispatcher::handle(const Admission& admission, HttpRequest& request) const {
  try {
    // A reload may have made the server read-only while the body arrived, or while the request waited for a worker.
    Caller caller = admission.caller;
    if (services_.live.read_only) {
      const Route& route = *admission.route;
      if (auto rejection = authorize(request, caller, route.access, route.method)) return *std::move(rejection);
      caller.scopes.write = false;  // for reads that change something, such as a dequeue
    }
    Call call = make_call(admission, caller, request);
    // The deadline passed, or the request was cancelled, while it waited for a worker.
    if (call.context.should_stop()) {
      return error_reply({ErrorCode::would_block, "the server is busy; nothing was done"});
    }
    if (auto rejection = admission.rules->check_body(request)) return *std::move(rejection);
    return redact_reply(admission, request, admission.route->handler(services_, call));
  } catch (const std::bad_alloc&) {
    return error_reply({ErrorCode::unavailable, "not enough memory for this request"});
  } catch (const std::exception& e) {
    return redact_reply(admission, request, error_reply({ErrorCode::internal, e.what()}));
  }
}

std::optional<HttpResponse> Dispatcher::try_handle(const Admission& admission, HttpRequest& request) const {
  if (!admission.route->fast_path) return std::nullopt;
  try {
    Call call = make_call(admission, admission.caller, request);
    std::optional<HttpResponse> response = admission.route->fast_path(services_, call);
    if (response && response->error) return redact_reply(admission, request, *std::move(response));
    return response;
  } catch (const std::exception&) {
    return std::nullopt;  // handle() runs next and reports the error
  }
}

}  // namespace ragfs::server
