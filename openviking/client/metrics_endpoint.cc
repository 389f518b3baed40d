#include "openviking/client/metrics_endpoint.h"

#include <fmt/format.h>

#include <boost/asio/buffer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read_until.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/streambuf.hpp>
#include <boost/asio/write.hpp>
#include <chrono>
#include <string_view>
#include <thread>
#include <utility>

namespace ragfs::openviking {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;
using Failure = boost::system::error_code;

constexpr size_t kMaxRequestBytes = 8192;
constexpr auto kTimeout = std::chrono::seconds(5);
constexpr auto kPause = std::chrono::seconds(1);

std::string answer_to(std::string_view request, const std::function<std::string()>& page) {
  const bool known = request.starts_with("GET /metrics ") || request.starts_with("GET /metrics?");
  const std::string body = known ? page() : "GET /metrics is all that is here\n";
  return fmt::format(
      "HTTP/1.1 {}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\n"
      "Connection: close\r\n\r\n{}",
      known ? "200 OK" : "404 Not Found", body.size(), body);
}

}  // namespace

struct MetricsEndpoint::Server {
  explicit Server(std::function<std::string()> made_by) : page(std::move(made_by)) {}

  Result<void> listen(const std::string& address) {
    const size_t colon = address.rfind(':');
    std::string host = address.substr(0, colon);
    if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
    Failure failed;
    const auto ip = asio::ip::make_address(host == "localhost" ? "127.0.0.1" : host, failed);
    const std::string port = colon == std::string::npos ? "" : address.substr(colon + 1);
    if (failed || port.empty() || port.size() > 5 || port.find_first_not_of("0123456789") != std::string::npos ||
        std::stoul(port) > UINT16_MAX) {
      return fail(ErrorCode::config, fmt::format("\"{}\" is not allowed; IP:PORT is expected", address));
    }
    const tcp::endpoint place(ip, static_cast<uint16_t>(std::stoul(port)));
    const auto step = [&](auto&& call) {
      if (!failed) call();
    };
    const DeferFork defer_fork;
    step([&] { acceptor.open(place.protocol(), failed); });
    acceptor_guard = close_on_fork(acceptor.native_handle());
    step([&] { acceptor.set_option(tcp::acceptor::reuse_address(true), failed); });
    step([&] { acceptor.bind(place, failed); });
    step([&] { acceptor.listen(asio::socket_base::max_listen_connections, failed); });
    if (failed) return fail(ErrorCode::io, fmt::format("{}: {}", address, failed.message()), failed.value());
    accept();
    thread = std::thread([this] { context.run(); });
    return {};
  }

  // One connection after the other; each has kTimeout.
  void accept() {
    request.consume(request.size());
    acceptor.async_accept(socket, [this](Failure failed) {
      socket_guard = close_on_fork(socket.native_handle());
      timer.expires_after(failed ? kPause : kTimeout);
      timer.async_wait([this, failed](Failure cancelled) {
        if (!cancelled) socket.close(ignored);
        if (failed) accept();  // no descriptor was left, for one
      });
      if (!failed) read();
    });
  }

  void read() {
    asio::async_read_until(socket, request, "\r\n\r\n", [this](Failure failed, size_t) {
      if (failed) return next();
      const auto bytes = request.data();
      answer = answer_to({static_cast<const char*>(bytes.data()), bytes.size()}, page);
      asio::async_write(socket, asio::buffer(answer), [this](Failure, size_t) { next(); });
    });
  }

  void next() {
    timer.cancel();
    socket.close(ignored);
    accept();
  }

  const std::function<std::string()> page;
  asio::io_context context{1};
  tcp::acceptor acceptor{context};
  tcp::socket socket{context};
  ForkGuard acceptor_guard;
  ForkGuard socket_guard;
  asio::steady_timer timer{context};
  asio::streambuf request{kMaxRequestBytes};
  std::string answer;
  Failure ignored;
  std::thread thread;
};

MetricsEndpoint::MetricsEndpoint(std::unique_ptr<Server> server)
    : server_(std::move(server)), fork_guard_([this] { abandon(&server_); }) {}

Result<std::unique_ptr<MetricsEndpoint>> MetricsEndpoint::open(const std::string& address,
                                                               std::function<std::string()> page) {
  auto server = std::make_unique<Server>(std::move(page));
  if (auto listening = server->listen(address); !listening) return std::unexpected(std::move(listening.error()));
  return std::unique_ptr<MetricsEndpoint>(new MetricsEndpoint(std::move(server)));
}

MetricsEndpoint::~MetricsEndpoint() {
  if (server_ == nullptr) return;
  server_->context.stop();
  if (server_->thread.joinable()) server_->thread.join();
}

uint16_t MetricsEndpoint::port() const {
  Failure ignored;
  return server_ == nullptr ? 0 : server_->acceptor.local_endpoint(ignored).port();
}

}  // namespace ragfs::openviking
