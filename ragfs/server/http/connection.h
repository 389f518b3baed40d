// Connection: serves the requests of one client connection, one at a time.
//
// It reads a request, runs its handler (on a worker if the handler may block) and sends the response. The next part of
// a streamed response is produced only after the previous part has been sent. A slow client therefore occupies its
// connection and one part, but never a worker. Every wait for the client has a deadline, which Loop enforces.
//
// - A Loop is an event loop thread that calls check() periodically.
// - ConnectionTable limits the connections and the memory of all message bodies, and evicts waiting connections at a
//   limit. `entry_` is this connection's state in it. To "charge" a body is to count its size towards the memory limit.
// - An Admission is the result of routing and authorizing a request.
// - A scan is a request that reads a whole tree or file.
//
// Thread-safety: not synchronized; used only on the thread of its Loop.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <memory>
#include <string>

#include "ragfs/context.h"
#include "ragfs/server/dispatch/dispatcher.h"
#include "ragfs/server/http/access_log.h"
#include "ragfs/server/http/loop.h"
#include "ragfs/server/http/request_parser.h"
#include "ragfs/server/http/transport.h"

namespace ragfs::server {

class Connection {
 public:
  Connection(Loop& loop, Services& services, const Dispatcher& dispatcher, AccessLog& log,
             boost::asio::ip::tcp::socket socket, boost::asio::ssl::context* tls, ConnectionTable::EntryPtr entry);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // Starts the coroutine that serves the connection. The coroutine keeps `connection` alive until it ends.
  static void start(const std::shared_ptr<Connection>& connection);
  // Closes the connection if its deadline has passed, if it was evicted, or if the client has abandoned a scan.
  void check(int64_t now_ns);
  // Closes the connection if it has had no request in progress since `since_ns`.
  void close_if_idle_since(int64_t since_ns);
  // Closes the connection on behalf of ConnectionTable. A request that is being executed still gets its response.
  void evict();
  // Closes the connection and cancels its request.
  void close();
  // The Caller::id of the request in progress, or 0.
  size_t caller_id() const { return caller_id_; }

 private:
  // The event that the connection waits for. `idle`: the first byte of a request. `work`: a worker, with no deadline.
  // `lingering`: the end of the client's input; see linger().
  enum class Phase : uint8_t { handshake, idle, header, body, work, sending, lingering };
  template <typename T>
  using Awaitable = boost::asio::awaitable<T>;

  Awaitable<void> run();
  // Serves one request. Returns false if the connection must be closed.
  Awaitable<bool> serve_one();
  // Whether the kernel confirms that the client runs as the server's user or as root.
  bool has_own_user();
  void begin_request();
  // Fills `admission` from the header, unless that is malformed.
  void admit(Admission& admission);
  // False once the parser or `admission` has rejected the request. reject() then returns the response.
  bool is_accepted(const Admission& admission) const;
  HttpResponse reject(Admission& admission);
  bool may_keep_alive(const HttpResponse& response) const;
  void end_request(const HttpResponse& response, const Admission& admission, bool complete);
  // These return false if the client has disconnected. A rejection is left in the parser or in `admission`.
  Awaitable<bool> read_header();
  Awaitable<bool> read_body(Admission& admission);
  Awaitable<bool> read_more();
  // Runs `job` on a worker and resumes on the loop. Returns false if the queue is full. A `continuation`, which
  // handles the next part of a body, is exempt from the queue limit.
  Awaitable<bool> on_worker(std::function<void()> job, bool continuation);
  // Runs the handler: on the loop if the route or its fast path does not block, otherwise on a worker.
  Awaitable<HttpResponse> execute(Admission& admission);
  // These return false if the output is incomplete. send_source() sends the parts of a streamed response.
  Awaitable<bool> send(HttpResponse& response, bool keep_alive);
  Awaitable<bool> send_source(BodySource& source, bool chunked);
  Awaitable<bool> write_all(std::string_view first, std::string_view second);
  // Shuts down the sending side, then discards input until the client closes or a time or byte limit is reached.
  // Closing a socket with unread input causes a TCP reset, and the client could then lose the response.
  Awaitable<void> linger();
  std::string format_header(const HttpResponse& response, bool keep_alive) const;
  // Starts a phase. A negative `timeout_ms` means no deadline.
  void enter(Phase phase, int64_t timeout_ms);
  // Enforce a minimum transfer rate. The credit is the time that the connection may still wait for the client. It
  // starts at stall_timeout_ms, which is also its maximum. Waiting reduces it, and every kMinBytesPerSecond bytes add
  // one second. At zero, the connection is closed.
  void begin_transfer();
  void record_transferred(uint64_t bytes);
  // Charges the part of the request body that has arrived, or moves it to the request's spool. Sets
  // `admission.rejection` if the body exceeds its size limit or there is no space for it.
  Awaitable<void> store_body(Admission& admission);
  // Moves the received bytes to the request's spool. Runs on a worker.
  Result<void> spool_body(size_t caller);
  void free_body();
  // Frees the request body and releases its charge, then charges the body of `response` if it is large. If that fails,
  // replaces `response` with an error, which the client must treat like a lost reply.
  void replace_body_charge(HttpResponse& response);
  void log(const HttpResponse& response, const Admission& admission, bool complete);
  // Writes a response with a 5xx status, or one whose body failed, to the server's log.
  void log_failure(const HttpResponse& response, const Admission& admission, std::string_view error);

  Loop& loop_;
  Services& services_;
  const Dispatcher& dispatcher_;
  AccessLog& log_;
  const ConnectionTable::EntryPtr entry_;
  Transport transport_;
  std::string in_;  // input buffer; [in_begin_, in_end_) is not parsed yet
  size_t in_begin_ = 0;
  size_t in_end_ = 0;
  std::unique_ptr<RequestParser> parser_;
  Phase phase_ = Phase::idle;
  int64_t phase_start_ns_ = 0;
  int64_t deadline_ns_ = 0;
  int64_t request_start_ns_ = 0;  // first byte of the request
  int64_t credit_ns_ = 0;         // see begin_transfer()
  int64_t progress_ns_ = 0;       // start of the transfer's waiting time, by which ConnectionTable evicts
  uint64_t progress_bytes_ = 0;   // transferred since then; at kProgressBytes (connection.cc), both are reset
  uint64_t received_bytes_ = 0;   // of the request's body
  uint64_t sent_bytes_ = 0;
  BodySource* source_ = nullptr;  // of the response that is being sent
  // Selects the WorkerPool queue for the request's handler and for the parts of its response.
  JobClass job_class_;
  Cancellation cancellation_;  // read by the worker that executes the request
  size_t caller_id_ = 0;
  std::string body_error_;           // why `source_` could not produce the rest of the response; "" = no error
  bool is_from_other_user_ = false;  // see HttpRequest
  bool closed_ = false;
};

}  // namespace ragfs::server
