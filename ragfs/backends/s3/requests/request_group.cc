#include "ragfs/backends/s3/requests/request_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <deque>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/features/proxy_probe.h"
#include "ragfs/backends/s3/features/request_adapter.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/endpoint_advice.h"
#include "ragfs/backends/s3/requests/late_requests.h"
#include "ragfs/backends/s3/requests/object_headers.h"
#include "ragfs/backends/s3/requests/pending_request.h"
#include "ragfs/base/backoff.h"
#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/lock_expiry.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kMaxRetryAfterMs = 5'000;
constexpr Backoff kRequestBackoff(/*first_ms=*/40, /*max_ms=*/4'000);
constexpr int64_t kSlowTimeoutFactor = 15;  // multiplies the stall timeout of is_slow requests
constexpr int kMaxStalledAttempts = 2;      // each one takes a whole stall timeout
constexpr int64_t kOutageBudgetFactor = 3;  // multiplies the stall timeout
constexpr int64_t kLockCheckMs = 250;
constexpr size_t kMaxLookupBytes = 64 << 10;   // a store that ignores the range sends the whole object
constexpr int64_t kMaxClockSkewSeconds = 240;  // S3 rejects a skew of 900 s or more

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

bool only_reads(const S3Request& request) { return request.method == "GET" || request.method == "HEAD"; }

// Whether readers can observe the request's effect. Uploaded parts are invisible until the upload is completed.
bool changes_objects(const S3Request& request) {
  // "POST ?uploads" only begins a multipart upload. A PUT or DELETE with a query uploads a part or aborts an upload.
  if (request.method == "POST") return request.query.front().first != "uploads";
  return !only_reads(request) && request.query.empty();
}

// S3 requires a checksum for DeleteObjects and, under Object Lock, for each object and part.
void add_checksum(S3Request& request) {
  if (kind_of(request) != S3Call::put && !has_name(request.query, "delete")) return;
  if (has_name(request.headers, "content-md5")) return;
  std::string md5 = md5_base64(request.body);
  if (!md5.empty()) request.headers.emplace_back("content-md5", std::move(md5));  // FIPS mode has no MD5
}

// Whether the caller needs only the headers of the object, so that the transfer of a large body is cut off.
bool ignores_content(const PendingRequest& pending) { return pending.request.is_lookup || pending.sends_head_as_get; }

// Learns StoreFeatures::breaks_heads from the response to a HEAD, and chooses the method of its next attempt. Returns
// whether that attempt must follow at once, because a GET has yet to show the reason for a denial.
bool retries_head_as_get(StoreFeatures& features, PendingRequest& pending, const S3Response& response) {
  if (pending.request.method != "HEAD") return false;
  const bool was_get = pending.sends_head_as_get;
  if (response.ok() || (was_get && response.proves_absence())) {
    set_if_unknown(features.breaks_heads, was_get ? Answer::yes : Answer::no);
  }
  const Answer breaks_heads = features.breaks_heads;
  const bool retries = !was_get && response.status == 403 && breaks_heads != Answer::no;
  pending.sends_head_as_get = retries || breaks_heads == Answer::yes;
  return retries;
}

// A store may quote the token that it rejects.
void hide_session_token(const Credentials& credentials, S3Error& error) {
  constexpr size_t kRecognizedBytes = 16;  // the quotation may be truncated
  if (credentials.session_token.empty()) return;
  const size_t at = error.message.find(credentials.session_token.substr(0, kRecognizedBytes));
  if (at != std::string::npos) error.message.replace(at, std::string::npos, "***");
}

bool rejects_credentials(const S3Response& response) {
  if (!response.error) return false;
  const std::string& code = response.error->code;
  return code == "InvalidAccessKeyId" || code == "SignatureDoesNotMatch" || is_token_error(code);
}

bool denies_access(const S3Response& response) { return response.error && response.error->code == "AccessDenied"; }

// Alibaba OSS has a code for each of its rate limits, such as TotalQpsLimitExceeded or UploadTrafficRateLimitExceeded.
bool is_slow_down(const S3Response& response) {
  if (response.status != 503 || !response.error) return false;
  const std::string& code = response.error->code;
  return code.starts_with("SlowDown") || code.ends_with("LimitExceeded") || code == "PartitionQpsLimitted";
}

// The delay that the store asks for, or 0.
int64_t retry_after_ms(const HttpResponse& http) {
  const std::string_view header = http.header("retry-after");
  int64_t seconds = 0;
  std::from_chars(header.data(), header.data() + header.size(), seconds);
  return std::clamp<int64_t>(seconds, 0, kMaxRetryAfterMs / 1000) * 1000;
}

}  // namespace

Endpoint::Endpoint(const S3Config& settings, std::unique_ptr<CredentialSource> source, HttpLimits limits)
    : config(settings),
      key_base(KeyCodec(settings.prefix, "").base()),
      address(bucket_address(settings)),
      credentials(std::move(source)),
      connections(std::move(limits), static_cast<size_t>(settings.max_calls)),
      outage(settings.stall_timeout_ms * kOutageBudgetFactor) {}

Result<RequestGroup> RequestGroup::begin(Endpoint& endpoint, const Context& ctx) {
  RAGFS_ASSIGN_OR_RETURN(ConnectionPool::Reservation slots, endpoint.connections.reserve(ctx.deadline));
  return RequestGroup(endpoint, ctx, std::move(slots));
}

Result<RequestGroup> RequestGroup::begin(Endpoint& endpoint, TrackedCall& call) {
  Result<RequestGroup> group = begin(endpoint, call.ctx);
  if (group) group->flags_ = &call.flags;
  return group;
}

RequestGroup::RequestGroup(Endpoint& endpoint, const Context& ctx, ConnectionPool::Reservation slots)
    : endpoint_(&endpoint),
      deadline_(ctx.deadline),
      cancellation_(ctx.cancellation),
      locks_(ctx.locks),
      waits_for_outages_(endpoint.config.waits_for_outages),
      session_(std::move(slots)) {}
RequestGroup::RequestGroup(RequestGroup&&) noexcept = default;
RequestGroup::~RequestGroup() = default;

size_t RequestGroup::start(S3Request request) {
  adapt_request(endpoint_->features, request);
  add_checksum(request);
  auto pending = std::make_unique<PendingRequest>();
  pending->path = endpoint_->address.path + "/" + uri_encode(request.key, /*keep_slash=*/true);
  if (request.key.empty() && endpoint_->address.is_path_style) pending->path.pop_back();
  pending->query = canonical_query(request.query);
  pending->body_sha256 = sha256_hex(request.body);
  pending->sends_head_as_get = request.method == "HEAD" && endpoint_->features.breaks_heads == Answer::yes;
  Result<void> safe = check_backslashes(*endpoint_, *this, request);
  if (safe && !only_reads(request) && !request.is_probe) safe = check_current_replies(*endpoint_, *this, request.key);
  if (!safe) pending->on_given_up(std::move(safe.error()));
  if ((request.method == "PUT" && request.query.empty()) || has_name(request.query, "uploads")) {
    add_encryption(endpoint_->config, request.headers);
  }
  pending->stalled_attempts = prior_stalls_;
  pending->request = std::move(request);
  const size_t id = ++last_id_;
  pending_.emplace(id, std::move(pending));
  send_due();
  return id;
}

void RequestGroup::send_due() {
  lacks_connection_ = false;
  const int64_t now_ns = Clock::system().monotonic_ns();
  for (auto& [id, pending] : pending_) {
    if (in_flight_ >= max_parallel()) return;
    if (pending->state() != PendingRequest::State::queued || pending->due_ns() > now_ns) continue;
    lacks_connection_ = !session_.try_reserve_connection();
    if (lacks_connection_ || !take_turn(now_ns)) return;
    send(id, *pending);
  }
}

bool RequestGroup::take_turn(int64_t now_ns) {
  // Turns are not fair, so a call that is about to time out does not wait for one.
  turn_ns_ = deadline_.remaining_ns() < kNsPerSec ? 0 : endpoint_->pacer.try_take_turn(now_ns);
  return turn_ns_ == 0;
}

void RequestGroup::track_response(PendingRequest& pending, const S3Response& response) {
  const bool is_busy = response.status == 429 || response.status == 503;
  if (is_busy) {
    endpoint_->pacer.on_refused(pending.sent_ns(), Clock::system().monotonic_ns());
  } else {
    endpoint_->pacer.on_accepted();
  }
  const bool is_failing = is_busy || (response.status >= 500 && is_transient(response.status, response.error));
  if (!is_failing) return endpoint_->outage.on_response();
  const bool is_rate_limit = response.status == 429 || is_slow_down(response);
  if (is_rate_limit) endpoint_->outage.on_store_identified();
  // The response to a HEAD has no error code.
  track_failure(pending, is_rate_limit || (is_busy && pending.request.method == "HEAD"));
}

void RequestGroup::track_failure(PendingRequest& pending, bool is_rate_limit) {
  OutageTracker& outage = endpoint_->outage;
  const bool has_budget = outage.on_failure(Clock::system().monotonic_ns(), pending.first_outage_ns);
  if (endpoint_->config.attempts == 1 || !outage.is_store_identified()) return;
  if (cancellation_ != nullptr && cancellation_->is_requested()) return;
  if (has_budget && (waits_for_outages_ || is_rate_limit)) ++pending.uncounted_attempts;
}

HttpRequest RequestGroup::signed_request(const PendingRequest& pending) const {
  const S3Config& config = endpoint_->config;
  const int64_t now_s = Clock::system().wall_ns() / kNsPerSec + endpoint_->clock_offset_s.load();
  const std::string date = amz_date(now_s);
  Pairs headers = pending.request.headers;
  headers.emplace_back("host", endpoint_->address.host);
  headers.emplace_back("x-amz-content-sha256", pending.body_sha256);
  headers.emplace_back("x-amz-date", date);
  if (!pending.signed_with->session_token.empty()) {
    headers.emplace_back("x-amz-security-token", pending.signed_with->session_token);
  }
  if (pending.request.body.data() != nullptr && pending.request.method == "POST") {
    headers.emplace_back("content-type", "application/xml");
  }
  const std::string method = pending.sends_head_as_get ? "GET" : pending.request.method;
  Signable signable{method, pending.path, pending.query, headers, pending.body_sha256};
  if (only_reads(pending.request)) {
    // A caching proxy removes these headers, and may evaluate them itself. The condition of a change stays signed, so
    // that the store refuses the change if a proxy removes the condition.
    std::erase_if(signable.headers,
                  [](const auto& header) { return header.first == "range" || header.first.starts_with("if-"); });
  }
  if (!config.is_anonymous) {
    headers.emplace_back("authorization", authorization(signable, *pending.signed_with, config.region, date));
  }
  if (only_reads(pending.request)) {
    // For proxies. These are not signed, because a proxy may change them.
    headers.emplace_back("cache-control", "no-cache");
    headers.emplace_back("accept-encoding", "identity");
  }
  HttpRequest http;
  http.method = method;
  http.url = endpoint_->address.origin() + pending.path + (pending.query.empty() ? "" : "?" + pending.query);
  http.headers = std::move(headers);
  http.body = pending.request.body;
  http.stall_timeout_ms = config.stall_timeout_ms * (pending.request.is_slow ? kSlowTimeoutFactor : 1);
  if (ignores_content(pending)) http.max_response_bytes = kMaxLookupBytes;
  return http;
}

void RequestGroup::send(size_t id, PendingRequest& pending) {
  auto credentials = endpoint_->credentials->current(deadline_);
  if (!credentials) return pending.on_given_up(std::move(credentials.error()));
  const bool confirms = locks_.intent != nullptr && changes_objects(pending.request);
  Result<void> allowed = confirms ? locks_.intent->confirm(deadline_) : Result<void>();
  if (allowed) allowed = check_lock(locks_);
  if (!allowed) return pending.on_given_up(std::move(allowed.error()));
  if (deadline_.expired()) return;  // wait() reports the deadline
  pending.signed_with = *std::move(credentials);
  HttpRequest http = signed_request(pending);
  pending.begin_attempt();
  ++endpoint_->stats.requests[std::to_underlying(kind_of(pending.request))];
  endpoint_->stats.sent_bytes += pending.request.body.size();
  if (pending.attempts().count > 1) ++endpoint_->stats.retries;
  session_.start(id, std::move(http));
  pending.on_sent();
  ++in_flight_;
  RAGFS_DCHECK(in_flight_ <= max_parallel());
}

bool RequestGroup::correct_auth(PendingRequest& pending, const S3Response& response) {
  if (pending.auth_corrected || (response.status != 403 && response.status != 400 && response.status != 401)) {
    return false;
  }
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
  const bool is_credential_error = code.empty() || rejects_credentials(response);
  if (!is_credential_error || !endpoint_->credentials->refresh(*pending.signed_with, !code.empty(), deadline_)) {
    return false;
  }
  ++endpoint_->stats.credential_refreshes;
  return pending.auth_corrected = true;
}

bool RequestGroup::fall_back(PendingRequest& pending, const S3Response& response) {
  if (!detect_missing_part(endpoint_->features, pending.request, response)) return false;
  if (!adapt_request(endpoint_->features, pending.request)) return false;
  pending.query = canonical_query(pending.request.query);
  return true;
}

// A listing with the key as its prefix resolves two kinds of 403 response:
// - AWS returns 403 instead of 404 for a missing key, unless the caller may list the whole bucket. If the listing does
//   not contain the key, the response becomes 404.
// - A HEAD needs the permission to read the content. If the listing contains the key, the response becomes 200, with
//   the object's attributes from the listing.
void RequestGroup::resolve_denial(const std::string& key, bool is_head, S3Response& response) {
  // An archived object denies a HEAD that is sent as a GET.
  if (response.error && response.error->code != "AccessDenied" && !(is_head && is_archived(response))) return;
  const Result<S3Response> listed = run(Bucket::find_request(*endpoint_, key));
  if (listed && !response.error) response.error = listed->error;  // the response to a HEAD gives no reason
  if (!listed || !listed->ok()) return;
  Result<ListingPage> page = parse_listing(listed->http.body);
  if (!page) return;
  if (const auto found = std::ranges::find(page->objects, key, &ListedObject::key); found != page->objects.end()) {
    if (is_head) response = {.status = 200, .listed = std::move(*found)};
    return;
  }
  const bool has_entries = !page->objects.empty() || !page->prefixes.empty();
  const bool has_passed_key = has_entries && endpoint_->features.sorts_keys == Answer::yes;
  if (page->next.empty() || has_passed_key) response = {.status = 404};
}

Result<S3Response> RequestGroup::explain_head(S3Request head, S3Response response) {
  constexpr int kMaxUnexplained = 3;  // the object may also appear or vanish between the two requests
  const bool may_repeat = ++head.unexplained_responses < kMaxUnexplained;
  if (response.status == 404) {
    if (!may_repeat) return std::unexpected(error_of(response, describe_request(head), endpoint_->config));
    S3Request lookup = Bucket::lookup_request(head.key);
    lookup.unexplained_responses = head.unexplained_responses;
    return run(std::move(lookup));
  }
  RAGFS_ASSIGN_OR_RETURN(const S3Response read, run(Bucket::get_request(head.key, /*offset=*/0, /*size=*/1)));
  if (read.status != response.status && may_repeat) return run(std::move(head));
  if (read.status == response.status && !read.is_bad_request()) response.error = read.error;
  return response;
}

Result<S3Response> RequestGroup::complete_lookup(const S3Request& lookup, S3Response response) {
  if (response.status == 206 && response.object_bytes()) return response;
  if (response.is_stored_directory() && !lookup.key.ends_with('/')) return S3Response{.status = 404};
  // An empty object has no first byte (416), an archived one cannot be read, and some stores ignore or reject ranges.
  if (response.ok() || response.status == 416 || is_archived(response) || response.is_bad_request() ||
      response.is_not_implemented()) {
    return run({.method = "HEAD", .key = lookup.key, .unexplained_responses = lookup.unexplained_responses});
  }
  if (response.status == 403) resolve_denial(lookup.key, /*is_head=*/true, response);
  return response;
}

// Schedules a retry, or fails the request with `error` if no attempt or not enough time is left.
void RequestGroup::retry_or_fail(PendingRequest& pending, AttemptEnd end, Error error, int64_t min_delay_ms) {
  pending.last_error = error;
  const int sent = pending.attempts().count;
  const int counted = sent - pending.uncounted_attempts;
  const int64_t backoff_ns = kRequestBackoff.delay_ns(std::max(counted, std::min(sent, 5)));
  const int64_t wait_ms = std::max(backoff_ns / kNsPerMs, min_delay_ms);
  const bool exhausted = counted >= endpoint_->config.attempts || pending.stalled_attempts >= kMaxStalledAttempts;
  if (exhausted || deadline_.remaining_ns() / kNsPerMs <= wait_ms) {
    error.message += fmt::format(" ({} {})", sent, sent == 1 ? "attempt" : "attempts");
    return pending.on_result(end, std::unexpected(std::move(error)));
  }
  pending.on_retry(end, Clock::system().monotonic_ns() + wait_ms * kNsPerMs);
}

void RequestGroup::finish(PendingRequest& pending, HttpResponse http) {
  RAGFS_DCHECK(in_flight_ > 0);
  --in_flight_;
  S3Stats& stats = endpoint_->stats;
  const int64_t now_ns = Clock::system().monotonic_ns();
  stats.latencies[std::to_underlying(kind_of(pending.request))].add(now_ns - pending.sent_ns());
  stats.received_bytes += http.body.size();
  if (http.fault == HttpFault::unreadable && ignores_content(pending)) http.fault = HttpFault::none;  // cut off by us
  if (http.fault != HttpFault::none) return on_transport_fault(pending, http);
  // In a large batch, the requests delay each other.
  constexpr size_t kMaxConcurrent = 8;
  const bool is_small =
      !pending.request.is_slow && pending.request.body.size() + http.body.size() <= RoundTrips::kMaxBytes;
  if (is_small && in_flight_ < kMaxConcurrent) stats.round_trips.add(pending.sent_ns(), now_ns);

  S3Response response = interpret(pending, std::move(http));
  // A proxy sends its own 404 while it has no route to the store. For a HEAD, only explain_head() can tell. A
  // request that tests for an optional feature is not repeated, because some gateways never pass it on.
  const S3Request& request = pending.request;
  const bool is_optional = has_name(request.query, "delete") || has_name(request.query, "versioning") ||
                           (request.is_probe && request.method == "DELETE");
  if (response.is_unproven_absence() && request.method != "HEAD" && !is_optional) {
    return retry_or_fail(pending, AttemptEnd::not_started,
                         error_of(response, describe_request(request), endpoint_->config), /*min_delay_ms=*/0);
  }
  track_response(pending, response);
  if (retries_head_as_get(endpoint_->features, pending, response)) {
    return pending.on_retry(AttemptEnd::not_started, /*due_ns=*/0);
  }
  if (is_transient(response.status, response.error)) return on_transient_error(pending, response);
  if ((response.status == 401 || response.status == 403) && !is_archived(response)) ++stats.denied;
  if (rejects_credentials(response) || denies_access(response)) endpoint_->outage.on_refused();
  if (fall_back(pending, response) || correct_auth(pending, response)) {
    return pending.on_retry(AttemptEnd::not_started, /*due_ns=*/0);  // the cause is removed, so it needs no backoff
  }
  response.has_unknown_attempt = !pending.attempts().were_rejected();
  const AttemptEnd end = response.ok() ? AttemptEnd::succeeded : AttemptEnd::rejected;
  pending.on_result(end, std::move(response));
}

S3Response RequestGroup::interpret(const PendingRequest& pending, HttpResponse http) {
  const S3Request& request = pending.request;
  S3Response response;
  response.status = http.status;
  response.http = std::move(http);
  learn_from(*endpoint_, request, response);
  if (names_caching_proxy(response.http)) endpoint_->features.suspects_proxy = true;
  // The body of a successful GET is a file's content, even if it looks like an error document.
  const bool may_hold_error = response.status >= 300 || request.is_slow || request.check_outcome;
  if (may_hold_error) response.error = parse_error(response.http.body);
  if (response.error) hide_session_token(*pending.signed_with, *response.error);
  if (!response.ok()) return response;

  const bool reads_content = kind_of(request) == S3Call::get && request.query.empty();
  const bool needs_proof = request.check_outcome || reads_content;
  if (!response.error && needs_proof && !proves_success(request, response)) {
    response.error = S3Error{.code = fmt::format("status {}", response.status), .message = "no proof of success"};
  }
  if (response.error) response.status = 500;  // the request failed after the 200 header was sent
  return response;
}

void RequestGroup::on_transport_fault(PendingRequest& pending, const HttpResponse& http) {
  S3Stats& stats = endpoint_->stats;
  std::string message =
      fmt::format("s3 {} at {}: {}", describe_request(pending.request), endpoint_->address.origin(), http.problem);
  if (!endpoint_->has_responded) {
    if (const std::string advice = connection_advice(http, endpoint_->config); !advice.empty())
      message += "; " + advice;
  }
  switch (http.fault) {
    case HttpFault::none: return;
    case HttpFault::permanent: return pending.on_result(AttemptEnd::not_started, fail(ErrorCode::config, message));
    case HttpFault::unreadable: return pending.on_result(AttemptEnd::unanswered, fail(ErrorCode::config, message));
    case HttpFault::not_sent:
      ++stats.unreachable;
      track_failure(pending, /*is_rate_limit=*/false);
      return retry_or_fail(pending, AttemptEnd::not_started, {ErrorCode::io, message}, /*min_delay_ms=*/0);
    case HttpFault::lost:
      ++stats.lost;
      track_failure(pending, /*is_rate_limit=*/false);
      return retry_or_fail(pending, AttemptEnd::unanswered, {ErrorCode::network, message}, /*min_delay_ms=*/0);
    case HttpFault::stalled:
      ++stats.stalled;
      ++pending.stalled_attempts;
      endpoint_->outage.on_silence(Clock::system().monotonic_ns());
      return retry_or_fail(pending, AttemptEnd::unanswered, {ErrorCode::timeout, message}, /*min_delay_ms=*/0);
  }
}

void RequestGroup::on_transient_error(PendingRequest& pending, const S3Response& response) {
  const bool is_busy = response.status == 429 || response.status == 503;
  ++(is_busy ? endpoint_->stats.throttled : endpoint_->stats.server_errors);
  // Only these two show that the store has not started the request. Any other 5xx may come from a proxy that has
  // passed the request on.
  const bool is_refusal = response.status < 500;
  const AttemptEnd end = is_refusal || is_slow_down(response) ? AttemptEnd::throttled : AttemptEnd::unanswered;

  Error error = error_of(response, describe_request(pending.request), endpoint_->config);
  error.code = is_busy || is_refusal ? ErrorCode::io : ErrorCode::network;
  // The Python module raises another exception for throttling, which it recognizes by this errno.
  if (response.status == 429 || is_slow_down(response)) error.sys_errno = EREMOTEIO;
  retry_or_fail(pending, end, std::move(error), retry_after_ms(response.http));
}

Error RequestGroup::abandonment_error(const PendingRequest& pending) const {
  // Callers take a timeout for a silent store. Whether a retry was in flight at the deadline is a matter of chance.
  const bool has_failed_before = pending.first_outage_ns.has_value() && deadline_.expired();
  if (has_failed_before && !changes_objects(pending.request)) return pending.last_error;
  const bool is_unsent = pending.attempts().count == 0 && !deadline_.expired();
  return {is_unsent ? ErrorCode::would_block : ErrorCode::timeout,
          fmt::format("s3 {}: no response before the deadline", describe_request(pending.request))};
}

int64_t RequestGroup::next_due_ns() const {
  int64_t next_ns = deadline_.at_monotonic_ns();
  for (const auto& [id, pending] : pending_) {
    if (pending->state() != PendingRequest::State::queued) continue;
    // HttpSession::wait() rounds down to milliseconds, and would spin before a turn.
    next_ns = std::min(next_ns, std::max(pending->due_ns(), turn_ns_ + kNsPerMs));
  }
  return next_ns;
}

bool RequestGroup::excludes_writers() const {
  return locks_.path_expiry != nullptr || (locks_.intent != nullptr && locks_.intent->is_exclusive());
}

Result<void> RequestGroup::check_locks() {
  const Result<void> held = check_lock(locks_);
  return held && locks_.intent != nullptr ? locks_.intent->renew() : held;
}

void RequestGroup::receive(const PendingRequest& awaited) {
  // At the concurrency limit, a due request cannot be sent until another one finishes.
  const bool full = in_flight_ >= max_parallel() || lacks_connection_;
  Deadline until = Deadline::earlier(full ? deadline_ : Deadline::at_ns(next_due_ns()), lock_deadline(locks_));
  if (awaited.awaits_check()) until = Deadline::earlier(until, Deadline::at_ns(awaited.due_ns()));
  if (locks_.intent != nullptr) until = Deadline::earlier(until, Deadline::in_ms(kLockCheckMs));
  for (auto& done : session_.wait(next_interrupt_check(until))) {
    if (const auto found = pending_.find(done.id); found != pending_.end()) {
      finish(*found->second, std::move(done.response));
    } else {
      RAGFS_DCHECK(in_flight_ > 0);
      --in_flight_;  // an interrupted wait() has abandoned this request
    }
  }
}

void RequestGroup::check_outcome(PendingRequest& pending) {
  CheckedOutcome outcome = fail(ErrorCode::timeout, "the store does not respond");
  prior_stalls_ = pending.stalled_attempts;  // the check must not prolong the wait for a silent store
  if (prior_stalls_ < kMaxStalledAttempts) outcome = pending.request.check_outcome(*this, pending.attempts());
  prior_stalls_ = 0;
  if (!outcome && !pending.attempts().were_rejected()) return pending.on_undecided(outcome.error());
  if (!outcome || std::holds_alternative<NotApplied>(*outcome)) return pending.on_not_applied();
  pending.on_settled(std::get<S3Response>(*std::move(outcome)));
}

void RequestGroup::report_unknown_outcome(const PendingRequest& pending, Result<S3Response>& result) {
  if (!changes_objects(pending.request) || pending.request.is_probe) return;  // a probe changes no path of the call
  if (pending.doubt() == PendingRequest::Doubt::none) return;
  if (pending.request.is_repeatable && result && (result->ok() || result->status == 404 || result->status == 412))
    return;
  if (flags_ != nullptr) flags_->may_apply_late = true;
  if (pending.doubt() == PendingRequest::Doubt::may_be_in_transit && locks_.intent != nullptr) {
    keep_lock_for_late_request(pending.request, endpoint_->features, *locks_.intent);
  }
  // After a rejection, an earlier attempt may still be applied, unless its condition or its object is gone too.
  if (result) {
    const bool is_object_gone = result->status == 404 && !pending.request.is_slow;
    if (result->ok() || result->status == 412 || is_object_gone) return;
    result = std::unexpected(error_of(*result, describe_request(pending.request), endpoint_->config));
  }
  // Any other error code would tell the caller that nothing changed.
  const bool timed_out = result.error().code == ErrorCode::timeout || result.error().code == ErrorCode::lock_conflict;
  result =
      with_effect(Effect::unknown, fail(timed_out ? ErrorCode::timeout : ErrorCode::network, result.error().message));
}

Result<S3Response> RequestGroup::wait(size_t id) {
  const auto it = pending_.find(id);
  RAGFS_DCHECK(it != pending_.end());
  PendingRequest& pending = *it->second;
  while (!pending.is_final()) {
    if (deadline_.expired() || should_abandon_wait()) {
      const bool is_unanswered = deadline_.expired() && pending.state() == PendingRequest::State::in_flight;
      if (is_unanswered) endpoint_->outage.on_silence(Clock::system().monotonic_ns());
      pending.on_given_up(abandonment_error(pending));
      break;
    }
    if (Result<void> held = check_locks(); !held) {
      pending.on_given_up(std::move(held.error()));
      break;
    }
    // In check_before_result, due_ns() is still that of the last attempt, so the check runs at once.
    if (pending.awaits_check() && Deadline::at_ns(pending.due_ns()).expired()) {
      check_outcome(pending);
    } else {
      receive(pending);
    }
    send_due();
  }
  Result<S3Response> result = pending.take_result();
  report_unknown_outcome(pending, result);
  S3Request request = std::move(pending.request);
  pending_.erase(it);  // a transfer that is still running is cancelled when the session is released
  if (result) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_wrong, is_wrong_refusal(*endpoint_, *this, request, *result));
    if (is_wrong && adapt_request(endpoint_->features, request)) return run(std::move(request));
  }
  // A proxy may have sent only this request to another store, so a missing bucket says nothing about the object.
  if (result && result->error && result->error->code == "NoSuchBucket" && !request.key.empty() && !request.is_probe) {
    return std::unexpected(error_of(*result, describe_request(request), endpoint_->config));
  }
  if (result && request.is_lookup) return complete_lookup(request, *std::move(result));
  const bool needs_proof = result && result->is_unproven_absence() && !request.caller_proves_absence;
  if (result && request.method == "HEAD" && (result->status == 400 || needs_proof)) {
    return explain_head(std::move(request), *std::move(result));
  }
  const bool reads_object = !request.key.empty() && only_reads(request);
  if (result && result->status == 403 && reads_object) resolve_denial(request.key, request.method == "HEAD", *result);
  if (reads_object) hide_stored_directory(*endpoint_, *this, request.key, result);
  return result;
}

void RequestGroup::run_cleanup(S3Request request) {
  constexpr int64_t kCleanupMs = 3'000;
  if (!pending_.empty()) {  // the other requests must stay bound by the deadline and the locks
    (void)run(std::move(request));
    return;
  }
  session_.cancel_all();  // abandoned transfers would occupy every connection
  in_flight_ = 0;
  const Deadline deadline = deadline_;
  std::optional<UninterruptibleScope> uninterrupted;
  if (cancellation_ != nullptr && cancellation_->is_requested()) uninterrupted.emplace();
  if (uninterrupted || deadline_.remaining_ns() < kCleanupMs * kNsPerMs) deadline_ = Deadline::in_ms(kCleanupMs);
  const HeldLocks locks = std::exchange(locks_, {});
  const bool waits_for_outages = std::exchange(waits_for_outages_, false);
  (void)run(std::move(request));
  waits_for_outages_ = waits_for_outages;
  locks_ = locks;
  deadline_ = deadline;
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
