#include "openviking/client/metrics_endpoint.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>
#include <sys/socket.h>

#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/runtime/metrics_page.h"

namespace ragfs::openviking {
namespace {

class PageCollector final : public prometheus::Collectable {
 public:
  explicit PageCollector(std::function<MetricsPage()> collect) : collect_(std::move(collect)) {}

  std::vector<prometheus::MetricFamily> Collect() const override {
    try {
      return collect_().families();
    } catch (const std::exception&) {  // must not unwind through the exposer's C code
      return {};
    }
  }

 private:
  const std::function<MetricsPage()> collect_;
};

struct ListenAddress {
  bool ipv6 = false;
  in6_addr ip{};  // an IPv4 address uses the first four bytes
  uint16_t port = 0;
  std::string option;  // in the syntax of CivetWeb's listening_ports
};

// CivetWeb would also accept lists, host names and a bare port, which listens on all interfaces.
std::optional<ListenAddress> parse_listen_address(const std::string& text) {
  const size_t colon = text.rfind(':');
  if (colon == std::string::npos) return std::nullopt;
  ListenAddress address;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data() + colon + 1, end, address.port);
  if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
  std::string host = text.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  if (host == "localhost") host = "127.0.0.1";
  address.ipv6 = host.contains(':');
  if (::inet_pton(address.ipv6 ? AF_INET6 : AF_INET, host.c_str(), &address.ip) != 1) return std::nullopt;
  const std::string port = std::to_string(address.port);
  // "+PORT" accepts both IPv6 and IPv4.
  address.option = host == "::" ? "+" + port : (address.ipv6 ? "[" + host + "]" : host) + ":" + port;
  return address;
}

bool listens_on(int fd, const ListenAddress& address) {
  int listening = 0;
  socklen_t size = sizeof listening;
  if (::getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listening, &size) != 0 || listening == 0) return false;
  sockaddr_in6 v6{};
  size = sizeof v6;
  if (::getsockname(fd, reinterpret_cast<sockaddr*>(&v6), &size) != 0) return false;
  if (v6.sin6_family != (address.ipv6 ? AF_INET6 : AF_INET) || ntohs(v6.sin6_port) != address.port) return false;
  if (address.ipv6) return std::memcmp(&v6.sin6_addr, &address.ip, sizeof v6.sin6_addr) == 0;
  sockaddr_in v4{};
  std::memcpy(&v4, &v6, sizeof v4);
  return std::memcmp(&v4.sin_addr, &address.ip, sizeof v4.sin_addr) == 0;
}

// The exposer does not reveal its socket. Returns -1 if the socket cannot be found.
int find_listening_socket(const ListenAddress& address) {
  std::error_code error;
  for (std::filesystem::directory_iterator at("/proc/self/fd", error), end; !error && at != end; at.increment(error)) {
    const int fd = std::atoi(at->path().filename().c_str());
    if (listens_on(fd, address)) return fd;
  }
  return -1;
}

}  // namespace

// The exposer is destroyed first, because it uses the other members until it stops.
struct MetricsEndpoint::Server {
  std::shared_ptr<PageCollector> collector;
  int socket = -1;  // owned by the exposer
  ForkGuard socket_guard;
  std::optional<prometheus::Exposer> exposer;
};

MetricsEndpoint::MetricsEndpoint(std::unique_ptr<Server> server)
    : server_(std::move(server)), fork_guard_([this] { abandon(&server_); }) {}

Result<std::unique_ptr<MetricsEndpoint>> MetricsEndpoint::open(const std::string& address,
                                                               std::function<MetricsPage()> collect) {
  std::optional<ListenAddress> parsed = parse_listen_address(address);
  if (!parsed) return fail(ErrorCode::config, fmt::format("\"{}\" is not allowed; IP:PORT is expected", address));
  auto server = std::make_unique<Server>();
  server->collector = std::make_shared<PageCollector>(std::move(collect));
  const DeferFork defer_fork;
  try {
    // With two threads and a timeout, one silent client cannot block scrapes.
    server->exposer.emplace(
        std::vector<std::string>{"listening_ports", parsed->option, "num_threads", "2", "request_timeout_ms", "5000"});
    server->exposer->RegisterCollectable(server->collector);
    parsed->port = static_cast<uint16_t>(server->exposer->GetListeningPorts().at(0));
  } catch (const std::exception&) {
    return fail(ErrorCode::io, fmt::format("cannot listen on {}; the address may be in use", address));
  }
  server->socket = find_listening_socket(*parsed);
  server->socket_guard = close_on_fork(server->socket);
  return std::unique_ptr<MetricsEndpoint>(new MetricsEndpoint(std::move(server)));
}

MetricsEndpoint::~MetricsEndpoint() {
  // Wakes the accepting thread, which otherwise notices the stop only after its two-second poll.
  if (server_ != nullptr && server_->socket >= 0) ::shutdown(server_->socket, SHUT_RDWR);
}

}  // namespace ragfs::openviking
