#include "ragfs/server/http/handshakes.h"

#include <fmt/format.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cerrno>
#include <limits>
#include <string_view>
#include <system_error>

#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs::server {

namespace {

auto failed_step(std::string_view step, int error_number) {
  return fail(ErrorCode::unavailable, fmt::format("{}: {}", step, std::generic_category().message(error_number)),
              error_number);
}

// Binds the socket to a network interface that does not exist. A new SYN then matches no socket, so the kernel refuses
// it. Connections that have begun keep their own interface. A socket filter could drop the SYNs instead, but newer
// kernels allow that only with privileges, and the clients would wait a second for their refusal.
Result<void> refuse_new_connections(int listener) {
  constexpr int kMissingInterface = std::numeric_limits<int>::max();
  if (::setsockopt(listener, SOL_SOCKET, SO_BINDTOIFINDEX, &kMissingInterface, sizeof kMissingInterface) != 0) {
    return failed_step("setsockopt(SO_BINDTOIFINDEX)", errno);
  }
  return {};
}

// Asks the kernel whether the port of `listener` has a connection in the state SYN_RECV; see sock_diag(7).
Result<bool> has_handshakes(int listener) {
  sockaddr_in6 address{};  // sockaddr_in has its family and its port at the same offsets
  socklen_t address_size = sizeof address;
  if (::getsockname(listener, reinterpret_cast<sockaddr*>(&address), &address_size) != 0) {
    return failed_step("getsockname", errno);
  }
  struct {
    nlmsghdr header;
    inet_diag_req_v2 filter;
  } request{};
  request.header.nlmsg_len = sizeof request;
  request.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  request.header.nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP;
  request.filter.sdiag_family = static_cast<uint8_t>(address.sin6_family);
  request.filter.sdiag_protocol = IPPROTO_TCP;
  request.filter.idiag_states = 1U << TCP_SYN_RECV;
  request.filter.id.idiag_sport = address.sin6_port;

  const OwnedFd netlink(PosixFiles::system(), ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  if (!netlink) return failed_step("sock_diag", errno);
  if (::send(netlink.get(), &request, sizeof request, 0) < 0) return failed_step("sock_diag", errno);
  // The kernel has queued its reply during send(). The first message is a connection, or else the end of the list.
  struct {
    nlmsghdr header;
    int status;  // at the end of the list, or in an error message: 0 or a negated errno
  } reply{};
  if (::recv(netlink.get(), &reply, sizeof reply, MSG_DONTWAIT) < 0) return failed_step("sock_diag", errno);
  if (reply.header.nlmsg_type == SOCK_DIAG_BY_FAMILY) return true;
  if (reply.status != 0) return failed_step("sock_diag", -reply.status);
  return false;
}

}  // namespace

Result<void> finish_handshakes(int listener, Deadline deadline) {
  constexpr int64_t kPollMs = 10;
  RAGFS_RETURN_IF_ERROR(refuse_new_connections(listener));
  while (true) {
    RAGFS_ASSIGN_OR_RETURN(const bool must_wait, has_handshakes(listener));
    if (!must_wait) return {};
    if (deadline.expired()) return fail(ErrorCode::timeout, "a client has not completed its TCP handshake");
    sleep_until(Deadline::earlier(deadline, Deadline::in_ms(kPollMs)));
  }
}

}  // namespace ragfs::server
