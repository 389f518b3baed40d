#include "ragfs/backends/s3/request_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <deque>

#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/clock.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kInitialBackoffMs = 50;
constexpr int64_t kMaxBackoffMs = 5'000;
constexpr int64_t kSlowTimeoutFactor = 15;     // multiplies the stall timeout of is_slow requests
constexpr int kMaxStalledAttempts = 2;         // each one takes a whole stall timeout
constexpr int64_t kMaxClockSkewSeconds = 240;  // S3 rejects a skew of 900 s or more

// Exponential backoff. Half of the delay is random, so that callers that failed together do not retry together.
int64_t backoff_ms(int attempt) {
  const int64_t full = std::min(kInitialBackoffMs << std::min(attempt - 1, 10), kMaxBackoffMs);
  return full / 2 + static_cast<int64_t>(random_u64() % static_cast<uint64_t>(full / 2 + 1));
}

bool is_transient(int status, const std::optional<S3Error>& error) {
  if (status == 408 || status == 429 || status >= 500) return status != 501;
  if (!error) return false;
  // Concurrent conditional writes (409), or a request body that was sent too slowly (400).
  return error->code == "ConditionalRequestConflict" || error->code == "OperationAborted" ||
         error->code == "RequestTimeout";
}

std::string describe_request(const S3Request& request) {
  if (request.key.empty()) return request.method == "GET" ? "listing" : "deleting";
  return fmt::format("{} {}", request.method, request.key);
}

S3Call kind_of(const S3Request& request) {
  if (request.method == "GET") return request.key.empty() ? S3Call::list : S3Call::get;
  if (request.method == "HEAD") return S3Call::head;
  const bool copies =
      std::ranges::any_of(request.headers, [](const auto& header) { return header.first == "x-amz-copy-source"; });
  if (request.method == "PUT") return copies ? S3Call::copy : S3Call::put;
  // The only POST to the bucket itself is DeleteObjects.
  return request.method == "DELETE" || request.key.empty() ? S3Call::remove : S3Call::other;
}

// Whether readers can observe the request's effect. Uploaded parts are invisible until the upload is completed.
bool changes_objects(const S3Request& request) {
  // "POST ?uploads" only begins a multipart upload. A PUT or DELETE with a query uploads a part or aborts an upload.
  if (request.method == "POST") return request.query.front().first != "uploads";
  return request.method != "GET" && request.method != "HEAD" && request.query.empty();
}

// The session token was rejected. InvalidTokenId is MinIO's code.
bool is_token_error(std::string_view code) {
  return code == "ExpiredToken" || code == "InvalidToken" || code == "InvalidTokenId" || code == "TokenRefreshRequired";
}

bool has_name(const Pairs& pairs, std::string_view name) {
  return std::ranges::any_of(pairs, [&](const auto& pair) { return pair.first == name; });
}

// Returns the feature that the request uses but can do without.
std::optional<StoreFeature> optional_feature_of(const S3Request& request) {
  if (has_name(request.query, "list-type") && !has_name(request.query, "continuation-token")) {
    return StoreFeature::list_v2;
  }
  const bool replaces = has_name(request.headers, "if-match");
  if (!request.conditions_are_optional || (!replaces && !has_name(request.headers, "if-none-match"))) {
    return std::nullopt;
  }
  if (request.method == "DELETE") return StoreFeature::delete_condition;
  if (request.method == "POST") return StoreFeature::upload_condition;
  return replaces ? StoreFeature::replace_condition : StoreFeature::create_condition;
}

// Removes the part of the request that optional_feature_of() has found.
void remove_optional_feature(S3Request& request) {
  std::erase_if(request.headers, [](const auto& header) { return header.first.starts_with("if-"); });
  std::erase_if(request.query, [](const auto& pair) { return pair.first == "list-type"; });
  for (auto& [name, value] : request.query) {
    if (name == "start-after") name = "marker";
  }
}

// Infers from the Server response header whether the store has real directories. A proxy may replace that header. The
// namespace is then detected as described in hierarchy.h.
Namespace namespace_of_server(std::string_view server) {
  if (server.starts_with("SeaweedFS")) return Namespace::hierarchical;
  return server == "AmazonS3" || server.starts_with("MinIO") ? Namespace::flat : Namespace::unknown;
}

// SeaweedFS reads a backslash as a slash, so the request would reach another path.
bool has_backslash(const S3Request& request) {
  const auto is_such_prefix = [](const auto& pair) { return pair.first == "prefix" && pair.second.contains('\\'); };
  return request.key.contains('\\') || std::ranges::any_of(request.query, is_such_prefix);
}

// A server may ignore the Range header and send the whole object.
void apply_ignored_range(const S3Request& request, S3Response& response) {
  if (response.status != 200 || (request.range_offset == 0 && request.range_bytes == 0)) return;
  // Some servers apply the range, but respond with 200 instead of 206.
  const bool starts_at_offset =
      response.http.header("content-range").starts_with(fmt::format("bytes {}-", request.range_offset));
  std::string& body = response.http.body;
  if (!starts_at_offset) body.erase(0, request.range_offset);
  if (request.range_bytes != 0 && request.range_bytes < body.size()) body.resize(request.range_bytes);
}

}  // namespace

bool S3Response::is_not_implemented() const {
  const std::string_view code = error ? std::string_view(error->code) : "";
  return status == 501 || status == 405 || code == "NotImplemented" || code == "NotSupported";
}

Endpoint::Endpoint(const S3Config& settings, std::unique_ptr<CredentialSource> source, HttpLimits limits)
    : config(settings),
      key_base(KeyCodec(settings.prefix, "").base()),
      credentials(std::move(source)),
      sessions(std::move(limits), static_cast<size_t>(settings.max_calls)) {
  std::string_view rest = config.endpoint;
  std::string scheme = config.disable_tls ? "http://" : "https://";
  if (const size_t at = rest.find("://"); at != std::string_view::npos) {
    scheme = rest.substr(0, at + 3);
    rest.remove_prefix(at + 3);
  }
  while (rest.ends_with('/')) rest.remove_suffix(1);
  const size_t slash = rest.find('/');
  host = rest.substr(0, slash);
  if (slash != std::string_view::npos) path_base = rest.substr(slash);
  // A proxy removes the default port from the Host header, which would invalidate the signature.
  if (host.ends_with(scheme == "http://" ? ":80" : ":443")) host.erase(host.rfind(':'));
  if (host.empty()) host = fmt::format("s3.{}.amazonaws.com", config.region);
  if (config.use_path_style) {
    path_base += "/" + config.bucket;
  } else {
    host = config.bucket + "." + host;
  }
  scheme_and_host = scheme + host;
}

struct RequestGroup::PendingRequest {
  S3Request request;
  std::string path;   // encoded
  std::string query;  // canonical
  std::string body_sha256;
  std::shared_ptr<const Credentials> signed_with;
  int attempt = 0;
  int stalled_attempts = 0;
  bool auth_corrected = false;
  bool in_flight = false;
  bool has_unknown_attempt = false;
  int64_t due_ns = 0;  // earliest monotonic time of the next attempt
  int64_t sent_ns = 0;
  std::optional<Result<S3Response>> result;
};

Error error_of(const S3Response& response, std::string_view operation, const S3Config& config) {
  const std::string code = response.error ? response.error->code : fmt::format("status {}", response.status);
  std::string detail = response.error ? response.error->message : std::string();
  while (detail.ends_with('.')) detail.pop_back();
  const auto make_error = [&](ErrorCode kind, std::string_view advice) {
    std::string text = fmt::format("s3 {}: {}{}{}", operation, code, detail.empty() ? "" : ": ", detail);
    if (!advice.empty()) text += fmt::format("; {}", advice);
    return Error{kind, std::move(text)};
  };
  if (code == "NoSuchBucket") {
    return make_error(ErrorCode::config, fmt::format("bucket {} does not exist at this endpoint", config.bucket));
  }
  if (code == "SignatureDoesNotMatch") {
    return make_error(ErrorCode::permission_denied,
                      "check the secret access key, and that no proxy changes the path or a header such as Host");
  }
  if (code == "InvalidAccessKeyId" || code == "XAdminUserNotFound")
    return make_error(ErrorCode::permission_denied, "check the access key ID");
  if (is_token_error(code)) return make_error(ErrorCode::permission_denied, "renew the session token");
  if (code == "RequestTimeTooSkewed")
    return make_error(ErrorCode::permission_denied, "synchronize this machine's clock");
  std::string region(response.http.header("x-amz-bucket-region"));
  if (region.empty() && response.error) region = response.error->region;
  const bool misdirected = response.status == 301 || code == "AuthorizationHeaderMalformed" || response.status == 307;
  if (misdirected) {
    return make_error(ErrorCode::config, region.empty()
                                             ? "check region and endpoint"
                                             : fmt::format("the bucket is in region {}; set region to it", region));
  }
  if (response.status == 401 || response.status == 403) {
    Error error = make_error(ErrorCode::permission_denied,
                             fmt::format("check the credentials and their permissions on bucket {}", config.bucket));
    if (code == "AccessDenied") error.sys_errno = EACCES;
    return error;
  }
  if (response.status == 407) return make_error(ErrorCode::config, "add the proxy's credentials to http_proxy");
  if (response.status == 413) {
    return make_error(
        ErrorCode::full,
        fmt::format("raise the request size limit of the proxy or store to part_bytes ({})", config.part_bytes));
  }
  if (response.status == 404) return make_error(ErrorCode::not_found, "");
  if (code == "KeyTooLongError") return make_error(ErrorCode::invalid_path, "");
  if (code == "EntityTooLarge" || response.status == 507) return make_error(ErrorCode::full, "");
  if (response.is_not_implemented()) return make_error(ErrorCode::not_supported, "");
  return make_error(ErrorCode::io, "");
}

Result<RequestGroup> RequestGroup::begin(Endpoint& endpoint, const Context& ctx) {
  Result<HttpSessionPool::Lease> session = endpoint.sessions.acquire(ctx.deadline);
  if (!session) return std::unexpected(std::move(session.error()));
  return RequestGroup(endpoint, ctx, *std::move(session));
}

Result<RequestGroup> RequestGroup::begin(Endpoint& endpoint, TrackedCall& call) {
  Result<RequestGroup> group = begin(endpoint, call.ctx);
  if (group) group->flags_ = &call.flags;
  return group;
}

RequestGroup::RequestGroup(Endpoint& endpoint, const Context& ctx, HttpSessionPool::Lease session)
    : endpoint_(&endpoint), deadline_(ctx.deadline), cancelled_(ctx.cancelled), session_(std::move(session)) {}
RequestGroup::RequestGroup(RequestGroup&&) noexcept = default;
RequestGroup::~RequestGroup() = default;

size_t RequestGroup::start(S3Request request) {
  if (const auto feature = optional_feature_of(request); feature && endpoint_->features.lacks(*feature)) {
    remove_optional_feature(request);
  }
  auto pending = std::make_unique<PendingRequest>();
  pending->path = endpoint_->path_base + "/" + uri_encode(request.key, /*keep_slash=*/true);
  if (request.key.empty() && endpoint_->config.use_path_style) pending->path.pop_back();
  pending->query = canonical_query(request.query);
  pending->body_sha256 = sha256_hex(request.body);
  if (endpoint_->features.key_namespace == Namespace::hierarchical && has_backslash(request)) {
    pending->result =
        fail(ErrorCode::invalid_path, fmt::format("s3 {}: this store cannot keep a backslash in a key; add it to "
                                                  "normalize_encoding_chars",
                                                  describe_request(request)));
  }
  pending->request = std::move(request);
  const size_t id = ++last_id_;
  pending_.emplace(id, std::move(pending));
  send_due();
  return id;
}

void RequestGroup::send_due() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  for (auto& [id, pending] : pending_) {
    if (in_flight_ >= max_parallel()) return;
    if (!pending->in_flight && !pending->result && pending->due_ns <= now_ns) send(id, *pending);
  }
}

void RequestGroup::send(size_t id, PendingRequest& pending) {
  const S3Config& config = endpoint_->config;
  auto credentials = endpoint_->credentials->current(deadline_);
  if (!credentials) {
    pending.result = std::unexpected(std::move(credentials.error()));
    return;
  }
  pending.signed_with = *std::move(credentials);
  const int64_t now_s = Clock::system().wall_ns() / kNsPerSec + endpoint_->clock_offset_s.load();
  const std::string date = amz_date(now_s);
  Pairs headers = pending.request.headers;
  headers.emplace_back("host", endpoint_->host);
  headers.emplace_back("x-amz-content-sha256", pending.body_sha256);
  headers.emplace_back("x-amz-date", date);
  if (!pending.signed_with->session_token.empty()) {
    headers.emplace_back("x-amz-security-token", pending.signed_with->session_token);
  }
  const Signable signable{pending.request.method, pending.path, pending.query, headers, pending.body_sha256};
  headers.emplace_back("authorization", authorization(signable, *pending.signed_with, config.region, date));
  if (pending.request.body.data() != nullptr && pending.request.method == "POST") {
    headers.emplace_back("content-type", "application/xml");
  }
  if (pending.request.method == "GET" || pending.request.method == "HEAD") {
    // For proxies. These are not signed, because a proxy may change them.
    headers.emplace_back("cache-control", "no-cache");
    headers.emplace_back("accept-encoding", "identity");
  }
  HttpRequest http;
  http.method = pending.request.method;
  http.url = endpoint_->scheme_and_host + pending.path + (pending.query.empty() ? "" : "?" + pending.query);
  http.headers = std::move(headers);
  http.body = pending.request.body;
  http.stall_timeout_ms = config.stall_timeout_ms * (pending.request.is_slow ? kSlowTimeoutFactor : 1);
  ++pending.attempt;
  ++endpoint_->stats.requests[std::to_underlying(kind_of(pending.request))];
  endpoint_->stats.sent_bytes += pending.request.body.size();
  if (pending.attempt > 1) ++endpoint_->stats.retries;
  pending.sent_ns = Clock::system().monotonic_ns();
  if (Result<void> started = session_->start(id, http); !started) {
    pending.result = std::unexpected(std::move(started.error()));
    return;
  }
  pending.in_flight = true;
  ++in_flight_;
}

bool RequestGroup::correct_auth(PendingRequest& pending, const S3Response& response) {
  if (pending.auth_corrected || (response.status != 403 && response.status != 400 && response.status != 401))
    return false;
  // A HEAD response has no error body, so detect clock skew from the Date header.
  const int64_t server_s = parse_http_time(response.http.header("date")) / kNsPerSec;
  const int64_t local_s = Clock::system().wall_ns() / kNsPerSec;
  const int64_t offset_s = endpoint_->clock_offset_s.load();
  if (server_s != 0 && std::abs(server_s - local_s - offset_s) > kMaxClockSkewSeconds) {
    endpoint_->clock_offset_s = server_s - local_s;
    ++endpoint_->stats.clock_corrections;
    return pending.auth_corrected = true;
  }
  const std::string code = response.error ? response.error->code : "";
  // Without an error code, as for a HEAD, the credentials may be at fault. refresh() is told whether that is certain.
  const bool is_credential_error =
      code.empty() || code == "InvalidAccessKeyId" || code == "SignatureDoesNotMatch" || is_token_error(code);
  if (!is_credential_error || !endpoint_->credentials->refresh(*pending.signed_with, !code.empty(), deadline_)) {
    return false;
  }
  ++endpoint_->stats.credential_refreshes;
  return pending.auth_corrected = true;
}

bool RequestGroup::fall_back(PendingRequest& pending, const S3Response& response) {
  const std::optional<StoreFeature> feature =
      response.is_not_implemented() ? optional_feature_of(pending.request) : std::nullopt;
  // If PUT conditions are known to work, another part of the request was rejected. Removing them would not help.
  if (!feature || (pending.request.method == "PUT" && endpoint_->features.put_conditions_verified)) return false;
  endpoint_->features.set_missing(*feature);
  remove_optional_feature(pending.request);
  pending.query = canonical_query(pending.request.query);
  return true;
}

// A listing with the key as its prefix resolves two kinds of 403 response:
// - AWS returns 403 instead of 404 for a missing key, unless the caller may list the whole bucket. If the listing does
//   not contain the key, the response becomes 404.
// - A HEAD needs the permission to read the content. If the listing contains the key, the response becomes 200, with
//   the object's attributes from the listing.
void RequestGroup::resolve_denial(const std::string& key, bool is_head, S3Response& response) {
  if (response.error && response.error->code != "AccessDenied") return;
  const Result<S3Response> listed =
      run({.query = {
               {"list-type", "2"}, {"encoding-type", "url"}, {"prefix", key}, {"delimiter", "/"}, {"max-keys", "2"}}});
  if (listed && !response.error) response.error = listed->error;  // the response to a HEAD gives no reason
  if (!listed || !listed->ok()) return;
  Result<ListingPage> page = parse_listing(listed->http.body);
  // An empty page with a continuation does not prove that the key is missing.
  if (!page || (page->objects.empty() && page->prefixes.empty() && !page->next.empty())) return;
  // The key sorts before all other keys that start with it.
  if (page->objects.empty() || page->objects.front().key != key) {
    response = {.status = 404};
  } else if (is_head) {
    response = {.status = 200, .listed = std::move(page->objects.front())};
  }
}

// Schedules a retry, or fails the request with `error` if no attempt or not enough time is left.
void RequestGroup::retry_or_fail(PendingRequest& pending, Error error, int64_t min_delay_ms) {
  const int64_t wait_ms = std::max(backoff_ms(pending.attempt), min_delay_ms);
  const bool exhausted =
      pending.attempt >= endpoint_->config.attempts || pending.stalled_attempts >= kMaxStalledAttempts;
  if (exhausted || deadline_.remaining_ns() / kNsPerMs <= wait_ms) {
    error.message += fmt::format(" ({} {})", pending.attempt, pending.attempt == 1 ? "attempt" : "attempts");
    pending.result = std::unexpected(std::move(error));
    return;
  }
  pending.due_ns = Clock::system().monotonic_ns() + wait_ms * kNsPerMs;
}

void RequestGroup::finish(PendingRequest& pending, HttpResponse http) {
  pending.in_flight = false;
  --in_flight_;
  S3Stats& stats = endpoint_->stats;
  stats.latencies[std::to_underlying(kind_of(pending.request))].add(Clock::system().monotonic_ns() - pending.sent_ns);
  stats.received_bytes += http.body.size();
  const std::string description =
      fmt::format("s3 {} at {}", describe_request(pending.request), endpoint_->scheme_and_host);
  switch (http.fault) {
    case HttpFault::none: break;
    case HttpFault::permanent:
      pending.result = fail(ErrorCode::config, fmt::format("{}: {}", description, http.problem));
      return;
    case HttpFault::not_sent:
      ++stats.unreachable;
      return retry_or_fail(pending, {ErrorCode::io, fmt::format("{}: {}", description, http.problem)}, 0);
    case HttpFault::lost:
    case HttpFault::stalled:
      ++(http.fault == HttpFault::lost ? stats.lost : stats.stalled);
      if (http.fault == HttpFault::stalled) ++pending.stalled_attempts;
      pending.has_unknown_attempt = true;
      const ErrorCode kind = http.fault == HttpFault::lost ? ErrorCode::network : ErrorCode::timeout;
      return retry_or_fail(pending, {kind, fmt::format("{}: {}", description, http.problem)}, 0);
  }
  S3Response response;
  response.status = http.status;
  response.http = std::move(http);
  if (!endpoint_->has_responded.load()) endpoint_->has_responded = true;
  if (std::atomic<Namespace>& known = endpoint_->features.key_namespace; known == Namespace::unknown) {
    Namespace unknown = Namespace::unknown;
    known.compare_exchange_strong(unknown, namespace_of_server(response.http.header("server")));
  }
  if (response.status >= 300 || pending.request.is_slow) response.error = parse_error(response.http.body);
  if (response.ok() && response.error) response.status = 500;  // the request failed after the 200 header was sent
  if (is_transient(response.status, response.error)) {
    const bool busy = response.status == 429 || response.status == 503;
    ++(busy ? stats.throttled : stats.server_errors);
    pending.has_unknown_attempt = pending.has_unknown_attempt || (!busy && response.status >= 500);
    const std::string_view retry_after = response.http.header("retry-after");
    int64_t retry_after_s = 0;
    std::from_chars(retry_after.data(), retry_after.data() + retry_after.size(), retry_after_s);
    Error error = error_of(response, describe_request(pending.request), endpoint_->config);
    error.code = busy || response.status < 500 ? ErrorCode::io : ErrorCode::network;
    return retry_or_fail(pending, std::move(error), std::min<int64_t>(retry_after_s * 1000, kMaxBackoffMs));
  }
  if (response.status == 401 || response.status == 403) ++stats.denied;
  if (fall_back(pending, response) || correct_auth(pending, response)) {
    pending.due_ns = 0;
    return;
  }
  apply_ignored_range(pending.request, response);
  response.has_unknown_attempt = pending.has_unknown_attempt;
  pending.result = std::move(response);
}

int64_t RequestGroup::next_due_ns() const {
  int64_t next_ns = deadline_.at_monotonic_ns();
  for (const auto& [id, pending] : pending_) {
    if (!pending->in_flight && !pending->result) next_ns = std::min(next_ns, pending->due_ns);
  }
  return next_ns;
}

Result<S3Response> RequestGroup::wait(size_t id) {
  const auto it = pending_.find(id);
  PendingRequest& pending = *it->second;
  while (!pending.result) {
    if (deadline_.expired() || should_abandon_wait()) {
      const std::string description = "s3 " + describe_request(pending.request);
      pending.result = fail(pending.attempt == 0 ? ErrorCode::would_block : ErrorCode::timeout,
                            fmt::format("{}: no response before the deadline", description));
      break;
    }
    // At the concurrency limit, a due request cannot be sent until another one finishes.
    const bool full = in_flight_ >= max_parallel();
    const Deadline until = next_interrupt_check(full ? deadline_ : Deadline::at_ns(next_due_ns()));
    for (auto& done : session_->wait(until)) {
      if (const auto found = pending_.find(done.id); found != pending_.end()) {
        finish(*found->second, std::move(done.response));
      } else {
        --in_flight_;  // an interrupted wait() has abandoned this request
      }
    }
    send_due();
  }
  Result<S3Response> result = *std::move(pending.result);
  if (pending.has_unknown_attempt || pending.in_flight) {
    if (flags_ != nullptr && changes_objects(pending.request)) flags_->outcome_unknown = true;
    // An attempt may have been applied. Any other error code would tell the caller that nothing changed.
    if (!result && result.error().code != ErrorCode::timeout) result.error().code = ErrorCode::network;
  }
  const S3Request request = std::move(pending.request);
  pending_.erase(it);  // a transfer that is still running is cancelled when the session is released
  const bool reads_object = !request.key.empty() && (request.method == "GET" || request.method == "HEAD");
  if (result && result->status == 403 && reads_object) resolve_denial(request.key, request.method == "HEAD", *result);
  return result;
}

void RequestGroup::run_cleanup(S3Request request) {
  constexpr int64_t kCancelledCleanupMs = 3'000;
  std::optional<InterruptScope> uninterrupted;
  if (cancelled_ != nullptr && cancelled_->load()) {
    session_->cancel_all();  // abandoned transfers would occupy every connection
    in_flight_ = 0;
    deadline_ = Deadline::earlier(deadline_, Deadline::in_ms(kCancelledCleanupMs));
    uninterrupted.emplace([] { return false; });
  }
  (void)run(std::move(request));
}

Result<void> run_requests(RequestGroup& group, size_t count, const std::function<S3Request(size_t)>& make_request,
                          const std::function<Result<void>(size_t, Result<S3Response>)>& on_response) {
  // Start more requests than can be in flight, so that one slow response does not leave connections idle.
  const size_t window = group.max_parallel() * 2;
  std::deque<size_t> started;
  size_t next = 0;
  for (size_t i = 0; i < count; ++i) {
    for (; next < count && next < i + window; ++next) started.push_back(group.start(make_request(next)));
    Result<S3Response> response = group.wait(started.front());
    started.pop_front();
    Result<void> status = on_response(i, std::move(response));
    if (status) continue;
    // Wait for the started requests. Otherwise they could take effect after the caller has cleaned up.
    for (const size_t id : started) (void)on_response(++i, group.wait(id));
    return status;
  }
  return {};
}

}  // namespace ragfs::s3
