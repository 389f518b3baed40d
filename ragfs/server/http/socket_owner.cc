#include "ragfs/server/http/socket_owner.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <string>
#include <string_view>

#include "ragfs/base/file_io.h"
#include "ragfs/base/posix_files.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::server {
namespace {

// One end of a connection, in network byte order.
struct SocketEnd {
  uint8_t family = 0;
  uint16_t port = 0;
  in6_addr address = {};  // an IPv4 address is in the first four bytes
};

// `get_name` is getsockname() or getpeername().
Result<SocketEnd> end_of(int socket, int (*get_name)(int, sockaddr*, socklen_t*)) {
  sockaddr_in6 name{};
  socklen_t size = sizeof name;
  if (get_name(socket, reinterpret_cast<sockaddr*>(&name), &size) != 0) {
    return std::unexpected(error_from_errno(errno, "the address of a socket"));
  }
  if (name.sin6_family == AF_INET6) return SocketEnd{AF_INET6, name.sin6_port, name.sin6_addr};
  sockaddr_in ipv4{};
  std::memcpy(&ipv4, &name, sizeof ipv4);
  SocketEnd end{AF_INET, ipv4.sin_port};
  std::memcpy(&end.address, &ipv4.sin_addr, sizeof ipv4.sin_addr);
  return end;
}

// Describes the socket that is bound to `local` and connected to `remote`. If there is none, the kernel describes the
// socket that listens on `local` instead.
Result<inet_diag_msg> describe_socket(const SocketEnd& local, const SocketEnd& remote) {
  constexpr uint32_t kLoopbackInterface = 1;  // in every network namespace
  struct {
    nlmsghdr header;
    inet_diag_req_v2 query;
  } request{};
  request.header.nlmsg_len = sizeof request;
  request.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  request.header.nlmsg_flags = NLM_F_REQUEST;
  request.query.sdiag_family = local.family;
  request.query.sdiag_protocol = IPPROTO_TCP;
  inet_diag_sockid& id = request.query.id;
  id.idiag_sport = local.port;
  id.idiag_dport = remote.port;
  std::memcpy(&id.idiag_src, &local.address, sizeof id.idiag_src);
  std::memcpy(&id.idiag_dst, &remote.address, sizeof id.idiag_dst);
  id.idiag_if = kLoopbackInterface;
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;

  struct {
    nlmsghdr header;
    inet_diag_msg socket;
  } reply{};
  const OwnedFd netlink(PosixFiles::system(), ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  // The kernel queues its reply during send().
  if (!netlink || ::send(netlink.get(), &request, sizeof request, 0) < 0 ||
      ::recv(netlink.get(), &reply, sizeof reply, MSG_DONTWAIT) < 0) {
    return std::unexpected(error_from_errno(errno, "sock_diag"));
  }
  if (reply.header.nlmsg_type == SOCK_DIAG_BY_FAMILY) return reply.socket;
  int negated_errno = 0;  // the first field of an error message
  std::memcpy(&negated_errno, &reply.socket, sizeof negated_errno);
  return std::unexpected(error_from_errno(-negated_errno, "sock_diag"));
}

// In a user namespace, the kernel reports every user that has no ID there as the overflow user, normally 65534.
bool stands_for_unmapped_users(uid_t user) {
  constexpr uid_t kDefaultOverflowUser = 65534;
  uid_t overflow = 0;
  if (!(std::ifstream("/proc/sys/kernel/overflowuid") >> overflow)) overflow = kDefaultOverflowUser;
  if (user != overflow) return false;
  std::ifstream map("/proc/self/uid_map");
  if (!map) return ::access("/proc/self", F_OK) != 0;  // a kernel without user namespaces has no such file
  uint64_t mapped = 0;
  for (uint64_t inside = 0, outside = 0, count = 0; map >> inside >> outside >> count;) mapped += count;
  return mapped < UINT32_MAX;
}

}  // namespace

Result<uid_t> peer_user(int socket) {
  const auto closed = [] { return fail(ErrorCode::not_found, "the client has closed its socket"); };
  RAGFS_ASSIGN_OR_RETURN(const SocketEnd server, end_of(socket, ::getsockname));
  const Result<SocketEnd> client = end_of(socket, ::getpeername);
  if (!client) return closed();
  RAGFS_ASSIGN_OR_RETURN(const inet_diag_msg peer, describe_socket(*client, server));
  // A client that has only shut down its sending side still has its socket, in one of the states FIN_WAIT. A closed
  // socket can have the same states, but it has no inode, and the kernel may report root as its owner.
  const bool is_connected =
      peer.idiag_state == TCP_ESTABLISHED || peer.idiag_state == TCP_FIN_WAIT1 || peer.idiag_state == TCP_FIN_WAIT2;
  if (!is_connected || peer.idiag_inode == 0) return closed();
  // If the client has reset this connection, the answer may describe a new connection from the same port.
  if (!end_of(socket, ::getpeername)) return closed();
  return peer.idiag_uid;
}

Result<void> check_peer_users(int listener) {
  RAGFS_ASSIGN_OR_RETURN(const SocketEnd server, end_of(listener, ::getsockname));
  RAGFS_RETURN_IF_ERROR(describe_socket(server, SocketEnd()));
  if (!stands_for_unmapped_users(::geteuid())) return {};
  return fail(ErrorCode::not_supported,
              "all users outside this user namespace appear as the server's own user, " + std::to_string(::geteuid()));
}

std::vector<uid_t> own_users() {
  std::vector<uid_t> users = {0, ::geteuid()};
  const char* const variable = std::getenv("SUDO_UID");
  const std::string_view text = variable != nullptr ? variable : "";
  uid_t caller = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), caller);
  if (error == std::errc() && end == text.end() && !stands_for_unmapped_users(caller)) users.push_back(caller);
  return users;
}

}  // namespace ragfs::server
