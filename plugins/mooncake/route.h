// Finds the address at which the other nodes of a store reach this machine. mooncake_network.py does the same.
//
// Thread safety: may be called from any thread.
#pragma once

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <string>

namespace ragfs::mooncake {

// Returns the local IPv4 address of the route to `server`, or "" if there is none. `server` is HOST:PORT, or
// etcd://HOST:PORT;... Sends no packet to it.
inline std::string local_address_towards(std::string server) {
  if (const size_t scheme = server.find("://"); scheme != std::string::npos) server.erase(0, scheme + 3);
  addrinfo hints{};
  hints.ai_family = AF_INET;
  addrinfo* found = nullptr;
  if (::getaddrinfo(server.substr(0, server.find(':')).c_str(), "1", &hints, &found) != 0) return {};
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> remote(found, ::freeaddrinfo);
  const int fd = ::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return {};
  sockaddr local{};
  socklen_t size = sizeof local;
  const bool has_route =
      ::connect(fd, remote->ai_addr, remote->ai_addrlen) == 0 && ::getsockname(fd, &local, &size) == 0;
  ::close(fd);
  std::array<char, NI_MAXHOST> text{};
  if (!has_route || ::getnameinfo(&local, size, text.data(), text.size(), nullptr, 0, NI_NUMERICHOST) != 0) return {};
  return text.data();
}

}  // namespace ragfs::mooncake
