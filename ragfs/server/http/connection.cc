#include "ragfs/server/http/connection.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/async_result.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "ragfs/base/log_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/clock.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {

namespace asio = boost::asio;

namespace {

constexpr size_t kReadBytes = 8 << 10;          // initial size of the input buffer
constexpr size_t kBodyReadBytes = 64 << 10;     // its size while a body is received
constexpr size_t kWriteBytes = 256 << 10;       // per write call
constexpr uint64_t kSpoolWriteBytes = 1 << 20;  // of a large upload, per worker job
constexpr uint64_t kReserveAfterBytes = 4 << 20;
constexpr uint64_t kMaxReservedBytes = 128 << 20;
constexpr int64_t kHeaderTimeoutMs = 10'000;  // for a TLS handshake, and for a header from its first byte
constexpr int64_t kLingerMs = 2'000;
constexpr uint64_t kLingerBytes = 64 << 20;
constexpr int64_t kNever = INT64_MAX;
constexpr int64_t kMinBytesPerSecond = 4 << 10;
// ConnectionTable evicts connections by waiting time. A transfer resets that time only after this many bytes, so that a
// client cannot avoid eviction by sending or reading a few bytes at a time.
constexpr uint64_t kProgressBytes = 1 << 20;
constexpr uint64_t kMaxUnchargedResponseBytes = 1 << 20;  // larger responses count towards the body memory
// A scan is cancelled after this time if its client has disconnected. The delay is for clients that only shut down
// their sending side, which looks the same.
constexpr int64_t kOrphanedScanNs = 1'000'000'000;

HttpResponse out_of_body_memory() {
  return error_reply({ErrorCode::would_block, "too many message bodies in memory; nothing was done; try again"});
}

// An exception from a source, usually bad_alloc, must end only its connection and not the server.
Result<Bytes> next_part(BodySource& source) {
  try {
    RAGFS_PAUSE_POINT("body.next_part");
    return source.next();
  } catch (const std::exception& e) {
    return fail(ErrorCode::internal, e.what());
  }
}

// Returns the message before redaction, if there is one.
std::string error_of(const HttpResponse& response) {
  constexpr size_t kMaxLoggedBodyBytes = 512;
  if (response.error) return response.error->text();
  const std::string_view body = response.body.view();
  return std::string(body.substr(0, std::min(body.find('\n'), kMaxLoggedBodyBytes)));
}

void add(std::atomic<uint64_t>& counter, uint64_t by = 1) { counter.fetch_add(by, std::memory_order_relaxed); }

}  // namespace

Connection::Connection(Loop& loop, Services& services, const Dispatcher& dispatcher, AccessLog& log,
                       asio::ip::tcp::socket socket, asio::ssl::context* tls, ConnectionTable::EntryPtr entry)
    : loop_(loop),
      services_(services),
      dispatcher_(dispatcher),
      log_(log),
      entry_(std::move(entry)),
      transport_(std::move(socket), tls),
      in_(kReadBytes, '\0') {}

Connection::~Connection() { services_.connections.remove(entry_); }

void Connection::start(const std::shared_ptr<Connection>& connection) {
  Connection& self = *connection;
  self.loop_.add(&self);
  const auto on_exit = [connection](const std::exception_ptr&) {
    connection->transport_.close();
    connection->loop_.remove(connection.get());
  };
  asio::co_spawn(self.loop_.io(), self.run(), on_exit);
}

void Connection::enter(Phase phase, int64_t timeout_ms) {
  phase_ = phase;
  phase_start_ns_ = Clock::system().monotonic_ns();
  deadline_ns_ = timeout_ms < 0 ? kNever : phase_start_ns_ + timeout_ms * 1'000'000;
  int64_t since_ns = phase_start_ns_;
  if (phase == Phase::body || phase == Phase::sending) since_ns = progress_ns_;
  if (phase == Phase::work) since_ns = ConnectionTable::kBusy;
  entry_->waiting_since_ns.store(since_ns, std::memory_order_relaxed);
}

void Connection::begin_transfer() {
  credit_ns_ = services_.config.stall_timeout_ms * 1'000'000;
  progress_ns_ = Clock::system().monotonic_ns();
  progress_bytes_ = 0;
}

void Connection::record_transferred(uint64_t bytes) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const int64_t earned_ns = static_cast<int64_t>(bytes) * (1'000'000'000 / kMinBytesPerSecond);
  credit_ns_ = std::clamp<int64_t>(credit_ns_ - (now_ns - phase_start_ns_) + earned_ns, 0,
                                   services_.config.stall_timeout_ms * 1'000'000);
  if (credit_ns_ == 0 && !closed_) {
    add(services_.counters.stalled);
    close();
  }
  progress_bytes_ += bytes;
  if (progress_bytes_ < kProgressBytes) return;
  progress_bytes_ = 0;
  progress_ns_ = now_ns;
}

void Connection::check(int64_t now_ns) {
  if (closed_) return;
  if (phase_ == Phase::work) {
    if (job_class_.scan && now_ns - request_start_ns_ >= kOrphanedScanNs && transport_.peer_closed()) close();
    return;
  }
  // Complete an eviction that could not close the connection, because it came before start() or while the request was
  // executing. A response is still sent, but only as long as no write waits for the client for more than kSweepMs.
  if (entry_->evicted && phase_ != Phase::sending) return evict();
  if (entry_->evicted && now_ns - phase_start_ns_ > Loop::kSweepMs * 1'000'000) return evict();
  if (now_ns < deadline_ns_) return;
  HttpCounters& counters = services_.counters;
  if (phase_ == Phase::header || phase_ == Phase::handshake) add(counters.header_timeouts);
  if (phase_ == Phase::body || phase_ == Phase::sending) add(counters.stalled);
  close();
}

void Connection::close_if_idle_since(int64_t since_ns) {
  const bool idle = phase_ == Phase::idle || phase_ == Phase::handshake || phase_ == Phase::lingering;
  if (idle && phase_start_ns_ <= since_ns) close();
}

void Connection::evict() {
  if (closed_ || phase_ == Phase::work) return;
  add(services_.counters.connections_evicted);
  close();
}

void Connection::close() {
  closed_ = true;
  cancellation_.request();
  transport_.close();  // pending reads and writes fail
  if (source_ != nullptr) source_->abandon();
}

bool Connection::has_own_user() {
  const Result<uid_t> user = transport_.user();
  if (!user && user.error().code != ErrorCode::not_found) {
    services_.error_log->write_rate_limited(LogLevel::error,
                                            "action=request_failed status=403 error=" +
                                                log_value("cannot identify the client's user: " + user.error().text()));
  }
  return user && std::ranges::count(services_.admitted_users, *user) > 0;
}

Connection::Awaitable<void> Connection::run() {
  is_from_other_user_ = dispatcher_.admits_only_own_user() && !has_own_user();
  enter(Phase::handshake, kHeaderTimeoutMs);
  const boost::system::error_code error = co_await transport_.handshake();
  if (error) co_return;
  while (true) {
    const bool more = co_await serve_one();
    if (!more) break;
  }
  free_body();
  parser_.reset();
  co_await linger();
}

Connection::Awaitable<bool> Connection::read_more() {
  if (in_begin_ == in_end_) in_begin_ = in_end_ = 0;
  if (in_begin_ > 0) {
    in_.replace(0, in_end_ - in_begin_, in_, in_begin_, in_end_ - in_begin_);
    in_end_ -= in_begin_;
    in_begin_ = 0;
  }
  if (in_end_ == in_.size()) in_.resize(in_.size() * 2);  // bounded by the parser's header limit
  const size_t n = co_await transport_.read_some(in_.data() + in_end_, in_.size() - in_end_);
  in_end_ += n;
  co_return n > 0;
}

Connection::Awaitable<bool> Connection::read_header() {
  enter(Phase::idle, services_.live.idle_timeout_ms);
  while (true) {
    if (in_end_ > in_begin_) {
      if (phase_ == Phase::idle) {
        enter(Phase::header, kHeaderTimeoutMs);
        request_start_ns_ = Clock::system().monotonic_ns();
      }
      in_begin_ += parser_->feed(std::string_view(in_.data() + in_begin_, in_end_ - in_begin_));
    }
    if (parser_->header_done() || parser_->error() != nullptr) co_return true;
    const bool more = co_await read_more();
    if (!more) co_return false;
  }
}

Result<void> Connection::spool_body(size_t caller) {
  HttpRequest& request = parser_->request();
  try {
    if (!request.spool) {
      request.spool = std::make_shared<Spool>(
          SpoolOptions{.memory_bytes = 0, .fallback_bytes = 0, .reserve = services_.spools.reservation(caller)});
    }
    Result<void> appended = request.spool->append(request.body);
    std::string().swap(request.body);
    return appended;
  } catch (const std::exception& e) {
    return fail(ErrorCode::internal, e.what());
  }
}

Connection::Awaitable<void> Connection::store_body(Admission& admission) {
  HttpRequest& request = parser_->request();
  received_bytes_ = request.body_bytes();
  admission.rejection = dispatcher_.check_body_size(admission, request, received_bytes_);
  if (admission.rejection) co_return;
  const uint64_t memory_limit = services_.config.max_request_body_bytes;
  const bool spools = std::max(received_bytes_, request.content_length) > memory_limit;
  if (!spools && !parser_->done() && received_bytes_ > kReserveAfterBytes) {
    // Growing a large string would briefly double its memory. Reserved pages take none until they are written.
    const uint64_t expected_bytes = request.content_length > 0 ? request.content_length : memory_limit + in_.size();
    request.body.reserve(std::min(expected_bytes, kMaxReservedBytes));
  }
  if (spools && (parser_->done() || request.body.size() >= std::min(kSpoolWriteBytes, memory_limit))) {
    Result<void> stored = fail(ErrorCode::unavailable, "the server is shutting down; nothing was done");
    std::function<void()> job = [&] { stored = spool_body(admission.caller.id); };
    job_class_ = {admission.caller.id, false};
    co_await on_worker(std::move(job), true);
    if (!stored) {
      admission.rejection = dispatcher_.redact_reply(admission, request, error_reply(stored.error()));
      co_return;
    }
  }
  if (services_.connections.set_body_bytes(*entry_, request.body.size(), spools ? 0 : request.content_length)) {
    co_return;
  }
  add(services_.counters.overloaded);
  admission.rejection = out_of_body_memory();
}

void Connection::free_body() {
  HttpRequest& request = parser_->request();
  std::string().swap(request.body);
  // Closing a large file may block.
  if (request.spool) services_.pool.submit_unbounded([spool = std::move(request.spool)]() mutable { spool.reset(); });
  services_.connections.set_body_bytes(*entry_, 0);
}

void Connection::replace_body_charge(HttpResponse& response) {
  free_body();
  if (response.body.size() <= kMaxUnchargedResponseBytes) return;
  // Capped, so that any single response fits.
  const uint64_t bytes = std::min<uint64_t>(response.body.size(), services_.config.max_request_body_bytes);
  if (services_.connections.set_body_bytes(*entry_, bytes)) return;
  services_.connections.set_body_bytes(*entry_, 0);
  add(services_.counters.overloaded);
  // The request has run, and may have dequeued a message.
  response = error_reply({ErrorCode::would_block, "too many message bodies in memory; the response was dropped"});
}

Connection::Awaitable<bool> Connection::read_body(Admission& admission) {
  begin_transfer();
  if (parser_->request().expects_continue && !parser_->done()) {
    const bool sent = co_await write_all("HTTP/1.1 100 Continue\r\n\r\n", "");
    if (!sent) co_return false;
  }
  // A part of the body may have arrived with the header.
  if (!parser_->request().body.empty()) co_await store_body(admission);
  if (!parser_->done() && in_.size() < kBodyReadBytes) in_.resize(kBodyReadBytes);
  while (!parser_->done() && is_accepted(admission)) {
    enter(Phase::body, credit_ns_ / 1'000'000);
    const bool more = co_await read_more();
    if (!more) co_return false;
    in_begin_ += parser_->feed(std::string_view(in_.data() + in_begin_, in_end_ - in_begin_));
    record_transferred(parser_->request().body_bytes() - received_bytes_);
    if (closed_) co_return false;
    co_await store_body(admission);
  }
  if (in_end_ - in_begin_ == 0 && in_.size() > kReadBytes) {
    in_begin_ = in_end_ = 0;
    in_.resize(kReadBytes);
    in_.shrink_to_fit();
  }
  co_return true;
}

Connection::Awaitable<bool> Connection::on_worker(std::function<void()> job, bool continuation) {
  bool accepted = true;
  auto start = [&](auto handler) {
    const auto resume = std::make_shared<decltype(handler)>(std::move(handler));
    Loop& loop = loop_;
    const auto resume_on_loop = [&loop, resume] { loop.post([resume] { (*resume)(); }); };
    WorkerPool::Job run_and_resume = [work = std::move(job), resume_on_loop] {
      work();
      resume_on_loop();
    };
    accepted = continuation ? services_.pool.submit_unbounded(std::move(run_and_resume), job_class_)
                            : services_.pool.submit(std::move(run_and_resume), job_class_);
    if (!accepted) resume_on_loop();
  };
  enter(Phase::work, -1);
  co_await asio::async_initiate<decltype(asio::use_awaitable), void()>(std::move(start), asio::use_awaitable);
  if (!accepted) add(services_.counters.overloaded);
  co_return accepted;
}

Connection::Awaitable<HttpResponse> Connection::execute(Admission& admission) {
  HttpResponse response;
  HttpRequest& request = parser_->request();
  if (admission.route->run_on == RunOn::loop) {
    response = dispatcher_.handle(admission, request);
    co_return response;
  }
  if (std::optional<HttpResponse> cached = dispatcher_.try_handle(admission, request)) {
    add(services_.counters.fast_path_hits);
    co_return *std::move(cached);
  }
  std::function<void()> job = [&] {
    response = dispatcher_.handle(admission, request);
    request.spool.reset();  // before the response, so that the client's next upload finds the space free
  };
  admission.deadline = Deadline::in_ms(services_.live.request_timeout_ms);
  admission.cancellation = &cancellation_;
  job_class_ = {admission.caller.id, admission.rules->is_scan()};
  const bool accepted = co_await on_worker(std::move(job), false);
  if (!accepted) response = error_reply({ErrorCode::would_block, "the server is busy; nothing was done; try again"});
  co_return response;
}

void Connection::begin_request() {
  services_.connections.set_body_bytes(*entry_, 0);
  received_bytes_ = 0;
  sent_bytes_ = 0;
  parser_ = std::make_unique<RequestParser>(RequestLimits{});
}

void Connection::admit(Admission& admission) {
  if (parser_->error() != nullptr) return;
  parser_->request().is_from_other_user = is_from_other_user_;
  admission = dispatcher_.admit(parser_->request());
  if (admission.rejection) return;
  // ConnectionTable counts the connection towards this caller. An open route does not prove who the caller is.
  if (admission.route->access != Access::open) entry_->owner.store(admission.caller.id, std::memory_order_relaxed);
  caller_id_ = admission.caller.id;
}

bool Connection::is_accepted(const Admission& admission) const {
  return parser_->error() == nullptr && !admission.rejection;
}

HttpResponse Connection::reject(Admission& admission) {
  if (const ParseError* const error = parser_->error()) {
    add(services_.counters.malformed);
    HttpResponse response = error_reply(error->status, "invalid_argument", error->message);
    response.close = true;  // the start of the next request is unknown
    return response;
  }
  HttpResponse response = std::move(*admission.rejection);
  if (!parser_->done()) response.close = true;  // the unread body would be parsed as the next request
  return response;
}

bool Connection::may_keep_alive(const HttpResponse& response) const {
  const HttpRequest& request = parser_->request();
  // HTTP/1.0 has no chunked encoding, so closing the connection marks the end of a body of unknown length.
  if (response.source && !response.source_size && !request.http11) return false;
  return request.keep_alive && !response.close && !services_.draining && !entry_->evicted;
}

void Connection::end_request(const HttpResponse& response, const Admission& admission, bool complete) {
  if (!complete) add(services_.counters.incomplete_responses);
  if (!body_error_.empty()) log_failure(response, admission, body_error_);  // the connection closes next
  log(response, admission, complete);
  caller_id_ = 0;
}

Connection::Awaitable<bool> Connection::serve_one() {
  begin_request();
  const bool got_header = co_await read_header();
  if (!got_header) co_return false;
  add(services_.counters.requests_total);

  Admission admission;
  admit(admission);
  if (is_accepted(admission)) {
    const bool got_body = co_await read_body(admission);
    if (!got_body) co_return false;
  }

  HttpResponse response;
  if (is_accepted(admission)) {  // the body may have been malformed or too large
    response = co_await execute(admission);
  } else {
    response = reject(admission);
  }
  replace_body_charge(response);
  if (response.status >= 500) log_failure(response, admission, error_of(response));

  const bool keep_alive = may_keep_alive(response);
  begin_transfer();
  const bool complete = co_await send(response, keep_alive);
  end_request(response, admission, complete);
  co_return keep_alive&& complete;
}

void Connection::log_failure(const HttpResponse& response, const Admission& admission, std::string_view error) {
  const std::string* path = admission.target.parameter("path");
  services_.error_log->write_rate_limited(
      LogLevel::error,
      fmt::format("action=request_failed status={} remote={} token={} method={} route={} path={} error={}",
                  response.status, transport_.remote(), admission.caller.number, parser_->request().method,
                  log_value(admission.target.path()), path == nullptr ? "-" : log_value(*path), log_value(error)));
}

void Connection::log(const HttpResponse& response, const Admission& admission, bool complete) {
  const int64_t duration_ns = Clock::system().monotonic_ns() - request_start_ns_;
  services_.counters.record_response(response.status, duration_ns);
  const Access access = admission.route == nullptr ? Access::open : admission.route->access;
  if (access == Access::read || access == Access::write) services_.file_latency.add(duration_ns);
  if (!log_.enabled()) return;
  AccessEntry entry;
  entry.remote = transport_.remote();
  entry.account = admission.caller.account;
  entry.caller = admission.caller.number;
  entry.method = parser_->request().method;
  entry.route = admission.target.path();
  if (const std::string* path = admission.target.parameter("path")) entry.path = *path;
  entry.status = response.status;
  entry.bytes_in = received_bytes_;
  entry.bytes_out = sent_bytes_;
  entry.duration_ns = duration_ns;
  entry.complete = complete;
  log_.add(entry);
}

std::string Connection::format_header(const HttpResponse& response, bool keep_alive) const {
  std::string header;
  header.reserve(256);
  header += fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\n", response.status, reason_phrase(response.status),
                        response.content_type);
  if (response.status == 304) {
    // No body follows, and a Content-Length would describe the file.
  } else if (!response.source) {
    header += fmt::format("Content-Length: {}\r\n", response.body.size());
  } else if (response.source_size) {
    header += fmt::format("Content-Length: {}\r\n", *response.source_size);
  } else if (parser_->request().http11) {
    header += "Transfer-Encoding: chunked\r\n";
  }
  for (const auto& [name, value] : response.headers) {
    header += fmt::format("{}: {}\r\n", name, value);
  }
  if (!keep_alive) header += "Connection: close\r\n";
  if (keep_alive && !parser_->request().http11) header += "Connection: keep-alive\r\n";
  header += "\r\n";
  return header;
}

Connection::Awaitable<bool> Connection::write_all(std::string_view first, std::string_view second) {
  while (!first.empty() || !second.empty()) {
    enter(Phase::sending, credit_ns_ / 1'000'000);
    const size_t n = co_await transport_.write_some(first, second.substr(0, kWriteBytes));
    if (n == 0) co_return false;
    record_transferred(n);
    const size_t from_first = std::min(n, first.size());
    first.remove_prefix(from_first);
    second.remove_prefix(n - from_first);
    sent_bytes_ += n - from_first;
  }
  co_return true;
}

Connection::Awaitable<bool> Connection::send(HttpResponse& response, bool keep_alive) {
  const bool is_head = parser_->request().method == "HEAD";
  const bool chunked = response.source && !response.source_size && parser_->request().http11;
  const std::string header = format_header(response, keep_alive);
  const std::string_view body = is_head ? std::string_view() : response.body.view();
  const bool streams = response.source && !is_head;
  bool complete = co_await write_all(header, body);
  if (complete && streams) complete = co_await send_source(*response.source, chunked);
  // The destructor of a source may block, so it runs on a worker.
  if (response.source) {
    services_.pool.submit_unbounded([source = std::move(response.source)]() mutable { source.reset(); });
  }
  if (!complete || !streams || !chunked) co_return complete;
  const bool terminated = co_await write_all("0\r\n\r\n", "");
  co_return terminated;
}

Connection::Awaitable<bool> Connection::send_source(BodySource& source, bool chunked) {
  source_ = &source;
  bool complete = false;
  while (!closed_) {
    Result<Bytes> part;
    std::function<void()> job = [&] { part = next_part(source); };
    bool accepted = true;
    if (source.is_ready()) {
      job();
    } else {
      accepted = co_await on_worker(std::move(job), true);
    }
    if (accepted && !part && !closed_) body_error_ = "the body was cut short: " + part.error().text();
    if (!accepted || !part) break;
    if (part->empty()) {
      complete = true;
      break;
    }
    const std::string size = chunked ? fmt::format("{:x}\r\n", part->size()) : std::string();
    const bool sent = co_await write_all(size, part->view());
    if (!sent) break;
    if (chunked) {
      const bool sent_crlf = co_await write_all("\r\n", "");
      if (!sent_crlf) break;
    }
  }
  source_ = nullptr;
  co_return complete;
}

Connection::Awaitable<void> Connection::linger() {
  if (closed_) co_return;
  enter(Phase::lingering, kLingerMs);
  transport_.shutdown_send();
  uint64_t dropped = 0;
  while (dropped < kLingerBytes) {
    const size_t n = co_await transport_.read_some(in_.data(), in_.size());
    if (n == 0) break;
    dropped += n;
  }
}

}  // namespace ragfs::server
