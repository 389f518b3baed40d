#include "ragfs/clients/redis/transport.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/name_resolver.h"

namespace ragfs::redis {
namespace {

Result<std::vector<SocketAddress>> addresses_of(const Endpoint& endpoint, Deadline deadline) {
  if (endpoint.path.empty()) return resolve(endpoint.host, endpoint.port, deadline);
  SocketAddress address;
  auto& local = reinterpret_cast<sockaddr_un&>(address.storage);
  local.sun_family = AF_UNIX;
  std::strncpy(local.sun_path, endpoint.path.c_str(), sizeof local.sun_path - 1);
  address.size = sizeof(sockaddr_un);
  return std::vector<SocketAddress>{address};
}

// Returns a connected non-blocking socket, or the negated errno.
int connect_to(const SocketAddress& address, Deadline deadline, ForkGuard& socket_guard) {
  int fd = -1;
  {
    const DeferFork defer_fork;  // a child forked before close_on_fork() would keep the connection open
    fd = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return -errno;
    socket_guard = close_on_fork(fd);
  }
  int error = 0;
  if (::connect(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0) {
    error = errno;
    if (error == EINPROGRESS) {
      socklen_t size = sizeof error;
      if (!wait_for_socket(fd, POLLOUT, deadline)) {
        error = ETIMEDOUT;
      } else if (::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) {
        error = errno;
      }
    }
  }
  if (error != 0) {
    ::close(fd);
    return -error;
  }
  const int on = 1;
  if (address.storage.ss_family != AF_UNIX) ::setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  ::setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  return fd;
}

std::string describe_socket_errno(int sys_errno) {
  if (sys_errno == 0) return "the server closed the connection";
  if (sys_errno == ETIMEDOUT) return "timed out";
  return ::strerror(sys_errno);
}

}  // namespace

std::unexpected<Error> Transport::io_error(std::string_view operation, int sys_errno) const {
  const ErrorCode code = sys_errno == ETIMEDOUT ? ErrorCode::timeout : ErrorCode::unavailable;
  const std::string reason = describe_socket_errno(sys_errno);
  return fail(code, fmt::format("redis {}: {}: {}", server_, operation, reason), sys_errno);
}

Result<std::unique_ptr<Transport>> Transport::connect(const Endpoint& endpoint, std::shared_ptr<const TlsContext> tls,
                                                      Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(auto addresses, addresses_of(endpoint, deadline));
  int fd = -EHOSTUNREACH;
  ForkGuard socket_guard;
  for (size_t i = 0; i < addresses.size() && fd < 0; ++i) {
    // Split the remaining time, so that one unreachable address cannot use all of it.
    const auto share = deadline.is_never()
                           ? deadline
                           : Deadline::in_ns(deadline.remaining_ns() / static_cast<int64_t>(addresses.size() - i));
    fd = connect_to(addresses[i], share, socket_guard);
  }
  // If every address failed, `fd` is a negated errno, and the object serves only to format the error.
  std::unique_ptr<Transport> created(new Transport(fd, std::move(socket_guard), endpoint.text()));
  if (fd < 0) return created->io_error("connect", -fd);
  if (!endpoint.tls) return created;
  RAGFS_ASSIGN_OR_RETURN(auto stream, TlsStream::create(std::move(tls), fd, endpoint.host));
  created->tls_ = std::move(stream);
  RAGFS_RETURN_IF_ERROR(created->tls_handshake(deadline));
  return created;
}

Transport::~Transport() {
  tls_.reset();
  if (fd_ >= 0) ::close(fd_);
}

void Transport::shut_down() noexcept { ::shutdown(fd_, SHUT_RDWR); }

Result<void> Transport::wait(short events, std::string_view operation, Deadline deadline) const {
  if (wait_for_socket(fd_, events, deadline)) return {};
  return io_error(operation, ETIMEDOUT);
}

Result<void> Transport::wait_for(TlsStream::Want want, std::string_view operation, Deadline deadline) const {
  return wait(want == TlsStream::Want::write ? POLLOUT : POLLIN, operation, deadline);
}

Result<void> Transport::tls_handshake(Deadline deadline) {
  for (;;) {
    const auto progress = tls_->handshake();
    if (!progress) return fail(progress.error().code, fmt::format("redis {}: {}", server_, progress.error().message));
    if (progress->bytes > 0) return {};  // the handshake has finished
    RAGFS_RETURN_IF_ERROR(wait_for(progress->want, "TLS handshake", deadline));
  }
}

Result<TlsStream::Progress> Transport::try_write(std::string_view bytes) {
  if (tls_ != nullptr) return tls_->write(bytes);
  const ssize_t sent = ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
  if (sent > 0) return TlsStream::Progress{.bytes = static_cast<size_t>(sent)};
  if (sent < 0 && errno != EAGAIN && errno != EINTR) return io_error("send", errno);
  return TlsStream::Progress{.want = TlsStream::Want::write};
}

Result<TlsStream::Progress> Transport::try_read(std::span<char> to) {
  if (tls_ != nullptr) return tls_->read(to);
  const ssize_t got = ::recv(fd_, to.data(), to.size(), 0);
  if (got > 0) return TlsStream::Progress{.bytes = static_cast<size_t>(got)};
  if (got == 0) return io_error("receive", 0);
  if (errno != EAGAIN && errno != EINTR) return io_error("receive", errno);
  return TlsStream::Progress{.want = TlsStream::Want::read};
}

Result<void> Transport::write_all(std::string_view bytes, Deadline deadline) {
  while (!bytes.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const TlsStream::Progress progress, try_write(bytes));
    bytes.remove_prefix(progress.bytes);
    if (progress.bytes > 0) continue;
    RAGFS_RETURN_IF_ERROR(wait_for(progress.want, "send", deadline));
  }
  return {};
}

Result<size_t> Transport::read_some(std::span<char> to, bool expect_wait, Deadline deadline) {
  // With TLS, decrypted data may be buffered although the socket is not readable, so the read must come first.
  if (expect_wait && tls_ == nullptr) {
    RAGFS_RETURN_IF_ERROR(wait(POLLIN, "receive", deadline));
  }
  for (;;) {
    RAGFS_ASSIGN_OR_RETURN(const TlsStream::Progress progress, try_read(to));
    if (progress.bytes > 0) return progress.bytes;
    RAGFS_RETURN_IF_ERROR(wait_for(progress.want, "receive", deadline));
  }
}

bool Transport::looks_alive() const {
  pollfd at{.fd = fd_, .events = POLLIN | POLLRDHUP, .revents = 0};
  // A TLS server may send session tickets at any time, so readable data is not an error there.
  const short bad = tls_ != nullptr ? POLLRDHUP | POLLHUP | POLLERR : POLLIN | POLLRDHUP | POLLHUP | POLLERR;
  return ::poll(&at, 1, 0) <= 0 || (at.revents & bad) == 0;
}

}  // namespace ragfs::redis
