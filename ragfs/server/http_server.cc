#include "ragfs/server/http_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ssl/context.hpp>
#include <chrono>
#include <filesystem>
#include <future>
#include <thread>

#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/setup/private_files.h"
#include "ragfs/server/http/connection.h"
#include "ragfs/server/http/handshakes.h"
#include "ragfs/server/http/socket_owner.h"

namespace ragfs::server {

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

namespace {

constexpr int64_t kMaxLoops = 8;
constexpr int kBacklog = 1024;
constexpr int64_t kAcceptRetryMs = 50;
constexpr int64_t kTcpHandshakeTimeoutMs = 4'000;  // at shutdown; a lost packet is sent again after 1 s and after 3 s

// A pipe was emptied when it was first read, so a reload keeps what it delivered.
bool is_drained_pipe(const std::string& file, const std::string& previous_file) {
  std::error_code ignored;
  return file == previous_file && std::filesystem::is_fifo(file, ignored);
}

// Command-line options and reloads change `server`, but not the instance's configuration.
Result<void> check_secrets(const Instance& instance, const ServerConfig& server) {
  Config config = instance.config();
  config.server = server;
  return check_secrets_not_served(config);
}

Result<std::shared_ptr<asio::ssl::context>> make_tls(const ServerConfig& config) {
  if (config.tls_certificate_file.empty()) return nullptr;
  auto context = std::make_shared<asio::ssl::context>(asio::ssl::context::tls_server);
  SSL_CTX_set_min_proto_version(context->native_handle(), TLS1_2_VERSION);
  context->set_options(asio::ssl::context::default_workarounds | asio::ssl::context::no_compression |
                       static_cast<long>(SSL_OP_NO_RENEGOTIATION) | static_cast<long>(SSL_OP_IGNORE_UNEXPECTED_EOF));
  error_code ec;
  context->use_certificate_chain_file(config.tls_certificate_file, ec);
  if (ec) {
    return fail(ErrorCode::config,
                fmt::format("server.tls_certificate_file: {}: {}", config.tls_certificate_file, ec.message()));
  }
  context->use_private_key_file(config.tls_key_file, asio::ssl::context::pem, ec);
  if (ec) return fail(ErrorCode::config, fmt::format("server.tls_key_file: {}: {}", config.tls_key_file, ec.message()));
  if (SSL_CTX_check_private_key(context->native_handle()) != 1) {
    return fail(ErrorCode::config,
                fmt::format("server.tls_key_file: {}: is not the key of the certificate", config.tls_key_file));
  }
  return context;
}

Result<tcp::endpoint> resolve(asio::io_context& io, const ServerConfig& config) {
  const size_t colon = config.address.rfind(':');  // Config::validate() guarantees that the address has a port
  const std::string port = config.address.substr(colon + 1);
  std::string host = config.address.substr(0, colon);
  if (host.size() > 2 && host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
  tcp::resolver resolver(io);
  error_code ec;
  const auto found = resolver.resolve(host, port, tcp::resolver::passive | tcp::resolver::numeric_service, ec);
  if (ec || found.empty()) {
    return fail(ErrorCode::config, fmt::format("server.address: {}: {}", config.address, ec.message()));
  }
  return found.begin()->endpoint();
}

}  // namespace

struct HttpServer::Impl {
  Impl(Instance& instance, const ServerConfig& config, std::string version)
      : services(instance, config, std::move(version)) {}

  // Without `accepts`, only binds the address. That does not keep another server from listening on it.
  Result<void> listen(bool accepts = true);
  void accept();
  void add_connection(Loop& loop, tcp::socket socket);
  void run_periodic_tasks();
  // Closes the port without resetting a connection. No connection is added after it has returned.
  void stop_listening(Deadline deadline);
  void drain_backlog_and_close_acceptor();
  void revoke(const std::vector<size_t>& callers);

  Services services;
  std::unique_ptr<AccessLog> log;
  std::shared_ptr<asio::ssl::context> tls;  // used on the first loop only, once it runs
  std::unique_ptr<Dispatcher> dispatcher;
  std::vector<std::unique_ptr<Loop>> loops;
  std::unique_ptr<tcp::acceptor> acceptor;             // on the first loop
  std::unique_ptr<asio::steady_timer> retry_timer;     // delays accept() after an error
  std::unique_ptr<asio::steady_timer> periodic_timer;  // for run_periodic_tasks()
  tcp::endpoint endpoint;
  size_t next_loop = 0;
  bool stopped = false;
};

Result<void> HttpServer::Impl::listen(bool accepts) {
  const ServerConfig& config = services.config;
  RAGFS_RETURN_IF_ERROR(check_secrets(services.instance, config));
  RAGFS_ASSIGN_OR_RETURN(auto tokens, TokenSet::load(config));
  RAGFS_ASSIGN_OR_RETURN(auto tls_context, make_tls(config));
  tls = std::move(tls_context);
  RAGFS_ASSIGN_OR_RETURN(auto opened, AccessLog::open(config.access_log, services.instance.config().log.format));
  log = std::move(opened);
  const int64_t cpus = std::max<int64_t>(1, std::thread::hardware_concurrency());
  const int64_t count = config.io_threads > 0 ? config.io_threads : std::min(cpus, kMaxLoops);
  for (int64_t i = 0; i < count; ++i) loops.push_back(std::make_unique<Loop>());
  asio::io_context& io = loops.front()->io();
  RAGFS_ASSIGN_OR_RETURN(const auto resolved, resolve(io, config));
  const bool loopback = resolved.address().is_loopback();
  if (!loopback && !config.insecure && (tokens.empty() || tls == nullptr)) {
    return fail(
        ErrorCode::config,
        fmt::format("server.address: {} is reachable from other machines; configure tokens (server.tokens_file) "
                    "and a certificate (server.tls_certificate_file), or pass --insecure",
                    config.address));
  }
  dispatcher = std::make_unique<Dispatcher>(services, std::move(tokens), loopback);
  acceptor = std::make_unique<tcp::acceptor>(io);
  error_code ec;
  acceptor->open(resolved.protocol(), ec);
  if (!ec) acceptor->set_option(tcp::acceptor::reuse_address(true), ec);
  if (!ec) acceptor->bind(resolved, ec);
  if (!ec && accepts) acceptor->listen(kBacklog, ec);
  if (!ec) endpoint = acceptor->local_endpoint(ec);
  if (ec) {
    const bool in_use = ec == asio::error::address_in_use;
    return fail(in_use ? ErrorCode::already_exists : ErrorCode::config,
                fmt::format("server.address: {}: {}{}", config.address, ec.message(),
                            in_use ? "; choose another port, or 0 for any free port" : ""),
                ec.value());
  }
  if (accepts && dispatcher->admits_only_own_user()) {
    if (const Result<void> checked = check_peer_users(acceptor->native_handle()); !checked) {
      return fail(ErrorCode::config,
                  fmt::format("this system does not tell which user a client runs as ({}); configure tokens "
                              "(server.tokens_file), or pass --insecure to admit every local user",
                              checked.error().text()));
    }
  }
  retry_timer = std::make_unique<asio::steady_timer>(io);
  periodic_timer = std::make_unique<asio::steady_timer>(io);
  return {};
}

void HttpServer::Impl::accept() {
  Loop& loop = *loops[next_loop++ % loops.size()];
  acceptor->async_accept(loop.io(), [this, &loop](const error_code& ec, tcp::socket socket) {
    if (!ec) add_connection(loop, std::move(socket));
    if (!acceptor->is_open()) return;  // closing does not cancel a handler that is already queued
    if (!ec) return accept();
    // The process is out of descriptors or memory, or the client has disconnected. Retry later.
    retry_timer->expires_after(std::chrono::milliseconds(kAcceptRetryMs));
    retry_timer->async_wait([this](const error_code& cancelled) {
      if (!cancelled) accept();
    });
  });
}

void HttpServer::Impl::add_connection(Loop& loop, tcp::socket socket) {
  const auto entry = std::make_shared<ConnectionTable::Entry>();
  // The table needs `close` now, but the Connection is created later, on its loop. Both lambdas share this pointer.
  const auto weak_connection = std::make_shared<std::weak_ptr<Connection>>();  // used on the loop's thread only
  entry->waiting_since_ns = Clock::system().monotonic_ns();
  entry->close = [&loop, weak_connection] {
    loop.post([weak_connection] {
      if (const auto connection = weak_connection->lock()) connection->evict();
    });
  };
  if (!services.connections.try_add(entry)) {  // removed when the Connection ends
    services.counters.connections_rejected.fetch_add(1);
    services.error_log->write_rate_limited(
        LogLevel::error, "action=request_failed status=503 error=too many connections; raise server.max_connections");
    constexpr std::string_view kTooManyConnections =
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: 64\r\n"
        "Retry-After: 1\r\nConnection: close\r\n\r\n"
        "{\"error\":\"too many connections; try again\",\"kind\":\"would_block\"}";
    error_code ec;
    socket.non_blocking(true, ec);
    // A TLS client gets no response, because sending one would require a handshake.
    if (tls == nullptr) socket.write_some(asio::buffer(kTooManyConnections.data(), kTooManyConnections.size()), ec);
    return;
  }
  auto shared_socket = std::make_shared<tcp::socket>(std::move(socket));
  loop.post([this, &loop, shared_socket, entry, weak_connection, context = tls] {
    const auto connection = std::make_shared<Connection>(loop, services, *dispatcher, *log, std::move(*shared_socket),
                                                         context.get(), entry);
    *weak_connection = connection;
    Connection::start(connection);
  });
}

void HttpServer::Impl::run_periodic_tasks() {
  if (log->enabled()) services.pool.submit([this] { log->flush(); });
  services.error_log->report_suppressed();
  services.counters.log_lines_lost.store(log->lost());
  constexpr int64_t kPeriodMs = 200;
  periodic_timer->expires_after(std::chrono::milliseconds(kPeriodMs));
  periodic_timer->async_wait([this](const error_code& ec) {
    if (!ec && acceptor->is_open()) run_periodic_tasks();  // as in accept()
  });
}

void HttpServer::Impl::stop_listening(Deadline deadline) {
  const Deadline handshake_deadline = Deadline::earlier(deadline, Deadline::in_ms(kTcpHandshakeTimeoutMs));
  if (const auto finished = finish_handshakes(acceptor->native_handle(), handshake_deadline); !finished) {
    services.instance.log()->write(
        LogLevel::info, "closing the port may reset clients that are still connecting: " + finished.error().message);
  }
  std::promise<void> closed;
  loops.front()->post([this, &closed] {
    drain_backlog_and_close_acceptor();
    // The handler of a completed async_accept() may still be queued. It must add its connection before stop() counts
    // the connections, so report the end from behind that handler.
    loops.front()->post([&closed] { closed.set_value(); });
  });
  closed.get_future().wait();  // takes a few system calls
}

// Accepts the connections in the listen backlog, so that their clients get a 503. After a TCP reset, a client could not
// know whether its request was executed.
void HttpServer::Impl::drain_backlog_and_close_acceptor() {
  error_code ec;
  acceptor->cancel(ec);
  acceptor->non_blocking(true, ec);
  for (int accepted = 0; accepted <= kBacklog; ++accepted) {  // Linux queues one more than the backlog
    Loop& loop = *loops[next_loop++ % loops.size()];
    tcp::socket socket(loop.io());
    acceptor->accept(socket, ec);
    if (ec) break;
    add_connection(loop, std::move(socket));
  }
  acceptor->close(ec);
  retry_timer->cancel();
  periodic_timer->cancel();
}

HttpServer::HttpServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}

Result<std::unique_ptr<HttpServer>> HttpServer::start(Instance& instance, const ServerConfig& config,
                                                      std::string version, IndexRisk accepted_risk) {
  auto impl = std::make_unique<Impl>(instance, config, std::move(version));
  impl->services.accepted_risk = accepted_risk;
  RAGFS_RETURN_IF_ERROR(impl->listen());
  (void)instance.health().check_now(Deadline::never());  // so that the first /ready is true
  instance.health().start(HealthMonitor::Polling::periodic);
  Impl& server = *impl;
  if (auto control = ControlSocket::open(server.services.admin, "ragfs serve")) {
    server.services.control = *std::move(control);
  } else {
    instance.log()->write(LogLevel::warn, "action=no_control_socket - " + control.error().message);
  }
  server.loops.front()->post([&server] {
    server.run_periodic_tasks();
    server.accept();
  });
  for (const auto& loop : server.loops) loop->start();
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(impl)));
}

Result<void> HttpServer::check(Instance& instance, const ServerConfig& config) {
  return Impl(instance, config, "").listen(/*accepts=*/false);
}

Result<void> HttpServer::check_credentials(const ServerConfig& config) {
  RAGFS_RETURN_IF_ERROR(TokenSet::load(config));
  RAGFS_RETURN_IF_ERROR(make_tls(config));
  return {};
}

HttpServer::~HttpServer() { stop(Deadline::in_ms(0)); }

std::string HttpServer::url() const {
  const auto address = impl_->endpoint.address();
  const std::string host = address.is_v6() ? "[" + address.to_string() + "]" : address.to_string();
  return fmt::format("{}://{}:{}", impl_->services.config.tls_certificate_file.empty() ? "http" : "https", host,
                     impl_->endpoint.port());
}

// Returns when every loop has run the functions that were posted before.
void HttpServer::Impl::revoke(const std::vector<size_t>& callers) {
  constexpr auto kMaxWait = std::chrono::seconds(10);
  for (const auto& loop : loops) {
    const auto done = std::make_shared<std::promise<void>>();
    const std::future<void> finished = done->get_future();
    loop->post([target = loop.get(), callers, done] {
      target->close_requests_of(callers);
      done->set_value();
    });
    (void)finished.wait_for(kMaxWait);
  }
  for (const size_t caller : callers) services.handles.close_all(caller);
}

Result<void> HttpServer::reload(const ServerConfig& config, std::string_view log_format) {
  Impl& server = *impl_;
  const ServerConfig& first = server.services.config;
  RAGFS_RETURN_IF_ERROR(check_secrets(server.services.instance, config));
  const bool keeps_tokens = is_drained_pipe(config.tokens_file, first.tokens_file);
  RAGFS_ASSIGN_OR_RETURN(TokenSet tokens, keeps_tokens ? Result<TokenSet>() : TokenSet::load(config));
  Result<std::shared_ptr<asio::ssl::context>> tls;
  if (!is_drained_pipe(config.tls_certificate_file, first.tls_certificate_file) &&
      !is_drained_pipe(config.tls_key_file, first.tls_key_file)) {
    tls = make_tls(config);
  }
  RAGFS_RETURN_IF_ERROR(tls);
  RAGFS_ASSIGN_OR_RETURN(const auto log, AccessLog::open(config.access_log, log_format));
  // Nothing below can fail.
  server.log->adopt(*log);
  server.services.live.set(config);
  if (*tls != nullptr) server.loops.front()->post([&server, context = *tls] { server.tls = context; });
  server.revoke(keeps_tokens ? std::vector<size_t>() : server.dispatcher->replace_tokens(std::move(tokens)));
  return {};
}

Result<void> HttpServer::reopen_access_log() { return impl_->log->reopen(); }

bool HttpServer::stop(Deadline deadline) {
  if (impl_->stopped) return true;
  impl_->stopped = true;
  Impl& server = *impl_;
  ConnectionTable& connections = server.services.connections;
  server.services.draining = true;
  // Keep accepting for a grace period, so that new requests get a 503 before the port closes.
  (void)connections.wait_until_empty(Deadline::earlier(deadline, Deadline::in_ms(Loop::kGraceMs)));
  server.stop_listening(deadline);
  for (const auto& loop : server.loops) loop->post([&loop] { loop->close_idle(); });
  const bool drained = connections.wait_until_empty(deadline);
  for (const auto& loop : server.loops) loop->post([&loop] { loop->close_all(); });
  (void)connections.wait_until_empty(Deadline::never());  // closing has cancelled their requests
  server.services.pool.stop();
  if (server.services.control != nullptr) server.services.control->stop();
  for (const auto& loop : server.loops) loop->stop();
  server.log->flush();
  return drained;
}

}  // namespace ragfs::server
