#include "ragfs/backends/s3/object_calls.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <deque>
#include "ragfs/clock.h"
#include "ragfs/base/random.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kNsPerSecond = 1'000'000'000;
constexpr int64_t kFirstPauseMs = 50;
constexpr int64_t kMaxPauseMs = 5'000;
constexpr int64_t kSlowFactor = 15;              // of the silence that copies on the server's side may keep
constexpr int64_t kToleratedClockError_s = 240;  // S3 refuses from 900 on

// Half of the pause is left to chance, so that callers who failed together do not come back together.
int64_t pause_ms(int attempt) {
  const int64_t full = std::min(kFirstPauseMs << std::min(attempt - 1, 10), kMaxPauseMs);
  return full / 2 + static_cast<int64_t>(random_u64() % static_cast<uint64_t>(full / 2 + 1));
}

bool is_passing(int status, const std::optional<S3Error>& error) {
  if (status == 429 || status >= 500) return status != 501;
  if (!error) return false;
  // 409 of two conditional writes at once, and 400 of a body that came too slowly.
  return error->code == "ConditionalRequestConflict" || error->code == "OperationAborted" ||
         error->code == "RequestTimeout";
}

// For messages.
std::string name_of(const S3Request& request) {
  if (request.key.empty()) return request.method == "GET" ? "listing" : "deleting";
  return fmt::format("{} {}", request.method, request.key);
}

size_t kind_of(const S3Request& request) {
  const auto is = [&](const char* method) { return request.method == method; };
  const auto kind = [&] {
    if (is("GET")) return request.key.empty() ? S3Call::list : S3Call::get;
    if (is("HEAD")) return S3Call::head;
    const bool copies =
        std::ranges::any_of(request.headers, [](const auto& header) { return header.first == "x-amz-copy-source"; });
    if (is("PUT")) return copies ? S3Call::copy : S3Call::put;
    // The bucket itself is posted to for a batch of deletions alone.
    return is("DELETE") || request.key.empty() ? S3Call::remove : S3Call::other;
  };
  return static_cast<size_t>(kind());
}

// Whether readers see what it does: the parts of an upload show only when that is completed.
bool changes_objects(const S3Request& request) {
  if (request.method == "POST") return request.query.front().first != "uploads";
  return request.method != "GET" && request.method != "HEAD" && request.query.empty();
}

std::string default_host(const S3Config& config) { return fmt::format("s3.{}.amazonaws.com", config.region); }

// The session token was rejected. InvalidTokenId is MinIO's code.
bool is_token_error(std::string_view code) {
  return code == "ExpiredToken" || code == "InvalidToken" || code == "InvalidTokenId" || code == "TokenRefreshRequired";
}

}  // namespace

Endpoint::Endpoint(const S3Config& given, std::unique_ptr<CredentialSource> source)
    : config(given),
      credentials(std::move(source)),
      sessions({given.connect_timeout_ms, given.ca_file}, static_cast<size_t>(given.max_calls)) {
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
  if (host.empty()) host = default_host(config);
  if (config.use_path_style) {
    path_base += "/" + config.bucket;
  } else {
    host = config.bucket + "." + host;
  }
  scheme_and_host = scheme + host;
}

struct ObjectCalls::Call {
  S3Request request;
  std::string path;   // encoded
  std::string query;  // canonical
  std::string body_sha256;
  std::shared_ptr<const Credentials> signed_with;
  int attempt = 0;
  bool corrected = false;
  bool under_way = false;
  bool left_attempt = false;
  int64_t due_ns = 0;
  int64_t sent_ns = 0;
  std::optional<Result<S3Answer>> result;
};

Error error_of(const S3Answer& answer, std::string_view what, const S3Config& config) {
  const std::string code = answer.error ? answer.error->code : fmt::format("status {}", answer.status);
  std::string said = answer.error ? answer.error->message : std::string();
  while (said.ends_with('.')) said.pop_back();
  const auto make = [&](ErrorCode kind, std::string_view advice) {
    std::string text = fmt::format("s3 {}: {}{}{}", what, code, said.empty() ? "" : ": ", said);
    if (!advice.empty()) text += fmt::format("; {}", advice);
    return Error{kind, std::move(text)};
  };
  if (code == "NoSuchBucket") {
    return make(ErrorCode::config, fmt::format("there is no bucket {} at this endpoint", config.bucket));
  }
  if (code == "SignatureDoesNotMatch") return make(ErrorCode::permission_denied, "check the secret access key");
  if (code == "InvalidAccessKeyId" || code == "XAdminUserNotFound")
    return make(ErrorCode::permission_denied, "the store does not know the access key");
  if (is_token_error(code)) {
    return make(ErrorCode::permission_denied, "renew the session token");
  }
  if (code == "RequestTimeTooSkewed") return make(ErrorCode::permission_denied, "set this machine's clock");
  std::string region(answer.http.header("x-amz-bucket-region"));
  if (region.empty() && answer.error) region = answer.error->region;
  const bool misdirected = answer.status == 301 || code == "AuthorizationHeaderMalformed" || answer.status == 307;
  if (misdirected) {
    return make(ErrorCode::config, region.empty()
                                       ? "check region and endpoint"
                                       : fmt::format("the bucket is in region {}; set region to it", region));
  }
  if (answer.status == 401 || answer.status == 403) {
    return make(ErrorCode::permission_denied,
                fmt::format("check the credentials and their rights on bucket {}", config.bucket));
  }
  if (answer.status == 404) return make(ErrorCode::not_found, "");
  if (code == "KeyTooLongError") return make(ErrorCode::invalid_path, "");
  if (code == "EntityTooLarge" || answer.status == 507) return make(ErrorCode::full, "");
  if (answer.status == 501) return make(ErrorCode::not_supported, "");
  return make(ErrorCode::io, "");
}

Result<ObjectCalls> ObjectCalls::begin(Endpoint& endpoint, const Context& ctx) {
  Result<HttpSessionPool::Lease> session = endpoint.sessions.acquire(ctx.deadline);
  if (!session) return std::unexpected(std::move(session.error()));
  return ObjectCalls(endpoint, ctx, *std::move(session));
}

Result<ObjectCalls> ObjectCalls::begin(Endpoint& endpoint, TrackedCall& call) {
  Result<ObjectCalls> calls = begin(endpoint, call.ctx);
  if (calls) calls->flags_ = &call.flags;
  return calls;
}

ObjectCalls::ObjectCalls(Endpoint& endpoint, const Context& ctx, HttpSessionPool::Lease session)
    : endpoint_(&endpoint), deadline_(ctx.deadline), session_(std::move(session)) {}
ObjectCalls::ObjectCalls(ObjectCalls&&) noexcept = default;
ObjectCalls::~ObjectCalls() = default;

size_t ObjectCalls::start(S3Request request) {
  auto call = std::make_unique<Call>();
  call->path = endpoint_->path_base + "/" + uri_encode(request.key, true);
  if (request.key.empty() && endpoint_->config.use_path_style) call->path.pop_back();
  call->query = canonical_query(request.query);
  call->body_sha256 = sha256_hex(request.body);
  call->request = std::move(request);
  const size_t number = ++last_;
  calls_.emplace(number, std::move(call));
  send_due();
  return number;
}

void ObjectCalls::send_due() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  for (auto& [number, call] : calls_) {
    if (under_way_ >= static_cast<size_t>(endpoint_->config.max_parallel)) return;
    if (!call->under_way && !call->result && call->due_ns <= now_ns) send(number, *call);
  }
}

void ObjectCalls::send(size_t number, Call& call) {
  const S3Config& config = endpoint_->config;
  const int64_t now_s = Clock::system().wall_ns() / kNsPerSecond + endpoint_->clock_offset_s.load();
  const std::string date = amz_date(now_s);
  call.signed_with = endpoint_->credentials->current();
  Pairs headers = call.request.headers;
  headers.emplace_back("host", endpoint_->host);
  headers.emplace_back("x-amz-content-sha256", call.body_sha256);
  headers.emplace_back("x-amz-date", date);
  if (!call.signed_with->session_token.empty()) {
    headers.emplace_back("x-amz-security-token", call.signed_with->session_token);
  }
  const Signable signable{call.request.method, call.path, call.query, headers, call.body_sha256};
  headers.emplace_back("authorization", authorization(signable, *call.signed_with, config.region, date));
  if (call.request.body.data() != nullptr && call.request.method == "POST") {
    headers.emplace_back("content-type", "application/xml");
  }
  HttpRequest http;
  http.method = call.request.method;
  http.url = endpoint_->scheme_and_host + call.path + (call.query.empty() ? "" : "?" + call.query);
  http.headers = std::move(headers);
  http.body = call.request.body;
  http.stall_timeout_ms = config.stall_timeout_ms * (call.request.is_slow ? kSlowFactor : 1);
  ++call.attempt;
  ++endpoint_->stats.requests[kind_of(call.request)];
  endpoint_->stats.sent_bytes += call.request.body.size();
  if (call.attempt > 1) ++endpoint_->stats.repeated;
  call.sent_ns = Clock::system().monotonic_ns();
  if (Result<void> started = session_->start(number, http); !started) {
    call.result = std::unexpected(std::move(started.error()));
    return;
  }
  call.under_way = true;
  ++under_way_;
}

bool ObjectCalls::corrected(Call& call, const S3Answer& answer) {
  if (call.corrected || (answer.status != 403 && answer.status != 400 && answer.status != 401)) return false;
  // A HEAD is refused without a word: its Date tells as much.
  const int64_t theirs_s = parse_http_time(answer.http.header("date")) / kNsPerSecond;
  const int64_t ours_s = Clock::system().wall_ns() / kNsPerSecond;
  const int64_t known_s = endpoint_->clock_offset_s.load();
  if (theirs_s != 0 && std::abs(theirs_s - ours_s - known_s) > kToleratedClockError_s) {
    endpoint_->clock_offset_s = theirs_s - ours_s;
    ++endpoint_->stats.clock_corrections;
    return call.corrected = true;
  }
  const std::string code = answer.error ? answer.error->code : "";
  const bool about_credentials = code.empty() || code == "InvalidAccessKeyId" || is_token_error(code);
  if (!about_credentials || !endpoint_->credentials->refresh(*call.signed_with)) return false;
  ++endpoint_->stats.credential_refreshes;
  return call.corrected = true;
}

// Sends the call again after a pause, or ends it with `otherwise`.
void ObjectCalls::again(Call& call, Error otherwise, int64_t at_least_ms) {
  const int64_t wait_ms = std::max(pause_ms(call.attempt), at_least_ms);
  if (call.attempt >= endpoint_->config.attempts || deadline_.remaining_ns() / kNsPerMs <= wait_ms) {
    otherwise.message += fmt::format(" ({} {})", call.attempt, call.attempt == 1 ? "attempt" : "attempts");
    call.result = std::unexpected(std::move(otherwise));
    return;
  }
  call.due_ns = Clock::system().monotonic_ns() + wait_ms * kNsPerMs;
}

void ObjectCalls::finish(Call& call, HttpResponse http) {
  call.under_way = false;
  --under_way_;
  S3Stats& stats = endpoint_->stats;
  stats.latencies[kind_of(call.request)].add(Clock::system().monotonic_ns() - call.sent_ns);
  stats.received_bytes += http.body.size();
  const std::string what = fmt::format("s3 {} at {}", name_of(call.request), endpoint_->scheme_and_host);
  switch (http.fault) {
    case HttpFault::none: break;
    case HttpFault::permanent: call.result = fail(ErrorCode::config, fmt::format("{}: {}", what, http.problem)); return;
    case HttpFault::not_sent:
      ++stats.unreachable;
      return again(call, {ErrorCode::io, fmt::format("{}: {}", what, http.problem)}, 0);
    case HttpFault::lost:
    case HttpFault::stalled:
      ++(http.fault == HttpFault::lost ? stats.lost : stats.stalled);
      call.left_attempt = true;
      const ErrorCode kind = http.fault == HttpFault::lost ? ErrorCode::network : ErrorCode::timeout;
      return again(call, {kind, fmt::format("{}: {}", what, http.problem)}, 0);
  }
  S3Answer answer;
  answer.status = http.status;
  answer.http = std::move(http);
  if (answer.status >= 300 || call.request.is_slow) answer.error = parse_error(answer.http.body);
  if (answer.ok() && answer.error) answer.status = 500;  // it had begun to answer before it failed
  if (is_passing(answer.status, answer.error)) {
    const bool busy = answer.status == 429 || answer.status == 503;
    ++(busy ? stats.throttled : stats.server_errors);
    call.left_attempt = call.left_attempt || (!busy && answer.status >= 500);
    const std::string_view later = answer.http.header("retry-after");
    int64_t later_s = 0;
    std::from_chars(later.data(), later.data() + later.size(), later_s);
    Error error = error_of(answer, name_of(call.request), endpoint_->config);
    error.code = busy || answer.status < 500 ? ErrorCode::io : ErrorCode::network;
    return again(call, std::move(error), std::min<int64_t>(later_s * 1000, kMaxPauseMs));
  }
  if (answer.status == 401 || answer.status == 403) ++stats.refused;
  if (corrected(call, answer)) {
    call.due_ns = 0;
    return;
  }
  answer.left_attempt = call.left_attempt;
  call.result = std::move(answer);
}

int64_t ObjectCalls::next_due_ns() const {
  int64_t next_ns = deadline_.at_monotonic_ns();
  for (const auto& [number, call] : calls_) {
    if (!call->under_way && !call->result) next_ns = std::min(next_ns, call->due_ns);
  }
  return next_ns;
}

Result<S3Answer> ObjectCalls::wait(size_t number) {
  const auto at = calls_.find(number);
  Call& call = *at->second;
  while (!call.result) {
    if (deadline_.expired()) {
      const std::string what = "s3 " + name_of(call.request);
      call.result = fail(call.attempt == 0 ? ErrorCode::would_block : ErrorCode::timeout,
                         fmt::format("{}: no answer by the deadline", what));
      break;
    }
    // Past the bound of parallel requests a call that is due waits for another to end.
    const bool full = under_way_ >= static_cast<size_t>(endpoint_->config.max_parallel);
    const Deadline until = full ? deadline_ : Deadline::at_ns(next_due_ns());
    for (auto& done : session_->wait(until)) finish(*calls_.at(done.id), std::move(done.response));
    send_due();
  }
  Result<S3Answer> result = *std::move(call.result);
  if (call.left_attempt || call.under_way) {
    if (flags_ != nullptr && changes_objects(call.request)) flags_->outcome_unknown = true;
    // Whatever ended the attempts after it: other errors would say that nothing was done.
    if (!result && result.error().code != ErrorCode::timeout) result.error().code = ErrorCode::network;
  }
  calls_.erase(at);  // a transfer that is still running is cancelled when the session is released
  return result;
}

Result<void> ask_all(ObjectCalls& calls, size_t count, const std::function<S3Request(size_t)>& make,
                     const std::function<Result<void>(size_t, Result<S3Answer>)>& take) {
  // Some more than can be under way, so that one slow answer does not hold the others up.
  const size_t ahead = calls.most_parallel() * 2;
  std::deque<size_t> started;
  size_t next = 0;
  for (size_t taken = 0; taken < count; ++taken) {
    for (; next < count && next < taken + ahead; ++next) started.push_back(calls.start(make(next)));
    Result<S3Answer> answer = calls.wait(started.front());
    started.pop_front();
    Result<void> done = take(taken, std::move(answer));
    if (done) continue;
    // What is under way would take effect after this returned, and after whatever the caller then puts right.
    for (const size_t number : started) (void)take(++taken, calls.wait(number));
    return done;
  }
  return {};
}

}  // namespace ragfs::s3
