// prometheus-cpp's Exposer runs CivetWeb, an embedded HTTP server written in C, and passes its options on to it.
#include "openviking/client/metrics_endpoint.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <fmt/format.h>
#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>
#include <sys/socket.h>

#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "ragfs/runtime/metrics/metrics_page.h"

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

// Translates IP:PORT into a value for CivetWeb's listening_ports. CivetWeb itself would also accept lists, host names
// and a bare port, which listens on all interfaces.
std::optional<std::string> listening_ports_option(const std::string& address) {
  const size_t colon = address.rfind(':');
  if (colon == std::string::npos) return std::nullopt;
  uint16_t port = 0;
  const char* const end = address.data() + address.size();
  const auto parsed = std::from_chars(address.data() + colon + 1, end, port);
  if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
  std::string host = address.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  if (host == "localhost") host = "127.0.0.1";
  const bool ipv6 = host.contains(':');
  in6_addr ip{};
  if (::inet_pton(ipv6 ? AF_INET6 : AF_INET, host.c_str(), &ip) != 1) return std::nullopt;
  if (host == "::") return fmt::format("+{}", port);  // both IPv6 and IPv4
  return ipv6 ? fmt::format("[{}]:{}", host, port) : fmt::format("{}:{}", host, port);
}

// A CivetWeb built without IPv6 gives no usable error. An IPv6 address fails in the same way as an address that is in
// use, and "::" silently listens only on IPv4.
bool civetweb_lacks_ipv6() {
  constexpr unsigned kFeatureIpv6 = 8;  // MG_FEATURES_IPV6
  // Looked up by name, because prometheus-cpp may contain its own hidden copy of CivetWeb.
  const auto check_feature = reinterpret_cast<unsigned (*)(unsigned)>(::dlsym(RTLD_DEFAULT, "mg_check_feature"));
  return check_feature != nullptr && check_feature(kFeatureIpv6) == 0;
}

// Maps each listening TCP socket of this process to its port.
std::map<int, int> listening_sockets() {
  std::map<int, int> ports;
  std::error_code error;
  for (std::filesystem::directory_iterator at("/proc/self/fd", error), end; !error && at != end; at.increment(error)) {
    const int fd = std::atoi(at->path().filename().c_str());
    int listening = 0;
    socklen_t size = sizeof listening;
    if (::getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listening, &size) != 0 || listening == 0) continue;
    sockaddr_in6 name{};  // sockaddr_in has the port at the same offset
    size = sizeof name;
    if (::getsockname(fd, reinterpret_cast<sockaddr*>(&name), &size) != 0) continue;
    if (name.sin6_family == AF_INET || name.sin6_family == AF_INET6) ports[fd] = ntohs(name.sin6_port);
  }
  return ports;
}

}  // namespace

// The exposer is destroyed first, because it uses the other members until it stops.
struct MetricsEndpoint::Server {
  std::shared_ptr<PageCollector> collector;
  int socket = -1;  // owned by the exposer; -1 if it was not found
  ForkGuard socket_guard;
  std::optional<prometheus::Exposer> exposer;
};

// A child of fork() leaks the server, because its destructor would wait for threads that do not exist there.
MetricsEndpoint::MetricsEndpoint(std::unique_ptr<Server> server)
    : server_(std::move(server)), fork_guard_([this] { abandon(&server_); }) {}

Result<std::unique_ptr<MetricsEndpoint>> MetricsEndpoint::open(const std::string& address,
                                                               std::function<MetricsPage()> collect) {
  const std::optional<std::string> ports = listening_ports_option(address);
  if (!ports) return fail(ErrorCode::config, fmt::format("invalid address \"{}\"; expected IP:PORT", address));
  if ((ports->starts_with('[') || ports->starts_with('+')) && civetweb_lacks_ipv6()) {
    return fail(ErrorCode::config, fmt::format("cannot listen on {}, because this system's CivetWeb library was built "
                                               "without IPv6; use an IPv4 address",
                                               address));
  }
  auto server = std::make_unique<Server>();
  server->collector = std::make_shared<PageCollector>(std::move(collect));
  const std::map<int, int> sockets_before = listening_sockets();
  int port = 0;
  const DeferFork defer_fork;  // a fork() before close_on_fork() below would keep the port open in the child
  try {
    // With two threads and a timeout, one silent client cannot block scrapes.
    server->exposer.emplace(
        std::vector<std::string>{"listening_ports", *ports, "num_threads", "2", "request_timeout_ms", "5000"});
    server->exposer->RegisterCollectable(server->collector);
    port = server->exposer->GetListeningPorts().at(0);
  } catch (const std::exception&) {
    return fail(ErrorCode::io, fmt::format("cannot listen on {}; the address is in use or not supported", address));
  }
  // The exposer does not reveal its socket, so look for the new socket that listens on its port.
  for (const auto& [fd, socket_port] : listening_sockets()) {
    const auto before = sockets_before.find(fd);
    if (socket_port == port && (before == sockets_before.end() || before->second != port)) server->socket = fd;
  }
  server->socket_guard = close_on_fork(server->socket);
  return std::unique_ptr<MetricsEndpoint>(new MetricsEndpoint(std::move(server)));
}

MetricsEndpoint::~MetricsEndpoint() {
  // Wakes the accepting thread, which otherwise notices the stop only after its two-second poll.
  if (server_ != nullptr && server_->socket >= 0) ::shutdown(server_->socket, SHUT_RDWR);
}

}  // namespace ragfs::openviking
