// Transport: a byte stream to one server over TCP or a Unix socket, optionally with TLS. Every blocking call has a
// deadline.
//
// Thread-safety: one thread may read while another writes. Any thread may call shut_down(), which makes both fail.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/base/fork_guard.h"
#include "ragfs/clients/redis/redis_config.h"
#include "ragfs/clients/redis/tls.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::redis {

class Transport {
 public:
  // Resolves the name, connects, and performs the handshake if the endpoint uses TLS; `tls` must then be set.
  // Errors: unavailable, timeout. The message names the endpoint and the failed step.
  static Result<std::unique_ptr<Transport>> connect(const Endpoint& endpoint, std::shared_ptr<const TlsContext> tls,
                                                    Deadline deadline);
  ~Transport();
  Transport(const Transport&) = delete;
  Transport& operator=(const Transport&) = delete;

  // Errors of these two: timeout; unavailable, also if the server has closed the connection.
  Result<void> write_all(std::string_view bytes, Deadline deadline);
  // Reads at least one byte. Set `expect_wait` if data has probably not arrived yet. The call then starts with poll(),
  // which avoids a recv() that would find nothing.
  Result<size_t> read_some(std::span<char> to, bool expect_wait, Deadline deadline);
  // Returns false if the server has closed the connection or, without TLS, has sent unsolicited data.
  // Does not block.
  bool looks_alive() const;
  void shut_down() noexcept;
  const std::string& server() const { return server_; }

 private:
  Transport(int fd, ForkGuard socket_guard, std::string server)
      : fd_(fd), socket_guard_(std::move(socket_guard)), server_(std::move(server)) {}
  // One attempt that does not block, with or without TLS.
  Result<TlsStream::Progress> try_write(std::string_view bytes);
  Result<TlsStream::Progress> try_read(std::span<char> to);
  Result<void> wait(short events, std::string_view operation, Deadline deadline) const;
  Result<void> wait_for(TlsStream::Want want, std::string_view operation, Deadline deadline) const;
  Result<void> tls_handshake(Deadline deadline);
  std::unexpected<Error> io_error(std::string_view operation, int sys_errno) const;

  const int fd_;
  const ForkGuard socket_guard_;  // a child of fork() loses its copy of fd_
  const std::string server_;
  std::unique_ptr<TlsStream> tls_;
};

}  // namespace ragfs::redis
