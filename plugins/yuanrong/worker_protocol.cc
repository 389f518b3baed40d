#include "plugins/yuanrong/worker_protocol.h"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <memory>
#include <string_view>

#include "plugins/yuanrong/sdk.h"

namespace ragfs::yuanrong {
namespace {

enum class Protocol : uint8_t { unknown, zeromq, brpc };

// Returns "" if nothing arrives in time.
std::string receive(int connection) {
  std::array<char, 512> buffer{};
  const ssize_t size = ::recv(connection, buffer.data(), buffer.size(), 0);
  return {buffer.data(), static_cast<size_t>(std::max<ssize_t>(size, 0))};
}

// A ZeroMQ server speaks first, with a signature of ten bytes. A bRPC server waits for a request. It also understands
// HTTP, and rejects an unknown path with a header of its own.
Protocol protocol_of_message(std::string_view first) {
  if (first.size() >= 10 && first[0] == '\xff' && first[9] == '\x7f') return Protocol::zeromq;
  return first.contains("x-bd-error-code") ? Protocol::brpc : Protocol::unknown;
}

Protocol protocol_on(int connection, const addrinfo& address) {
  constexpr timeval kTimeout{.tv_sec = 0, .tv_usec = 250'000};
  ::setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &kTimeout, sizeof kTimeout);  // also limits connect()
  ::setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &kTimeout, sizeof kTimeout);
  if (::connect(connection, address.ai_addr, address.ai_addrlen) != 0) return Protocol::unknown;
  if (const std::string greeting = receive(connection); !greeting.empty()) return protocol_of_message(greeting);
  constexpr std::string_view kRequest = "GET /ragfs HTTP/1.0\r\n\r\n";
  if (::send(connection, kRequest.data(), kRequest.size(), MSG_NOSIGNAL) < 0) return Protocol::unknown;
  return protocol_of_message(receive(connection));  // This may also be the late greeting of a busy ZeroMQ server.
}

Protocol protocol_of(const WorkerAddress& worker) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(worker.host.c_str(), std::to_string(worker.port).c_str(), &hints, &found) != 0) {
    return Protocol::unknown;
  }
  const std::unique_ptr<addrinfo, decltype(&::freeaddrinfo)> address(found, ::freeaddrinfo);
  const int connection = ::socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (connection < 0) return Protocol::unknown;
  const Protocol protocol = protocol_on(connection, *address);
  ::close(connection);
  return protocol;
}

}  // namespace

std::string version_mismatch(const WorkerAddress& worker) {
  constexpr Protocol kOtherProtocol = RAGFS_YUANRONG_HAS_COORDINATOR ? Protocol::zeromq : Protocol::brpc;
  if (protocol_of(worker) != kOtherProtocol) return {};
  const std::string other = RAGFS_YUANRONG_HAS_COORDINATOR ? "0.8.1" : "0.10.1";
  return "openYuanrong's SDK is " RAGFS_YUANRONG_VERSION ", but the worker at " + worker.host + ":" +
         std::to_string(worker.port) + " speaks the protocol of " + other +
         "; give the SDK and the workers the same version (docs/guides/engines.md)";
}

}  // namespace ragfs::yuanrong
