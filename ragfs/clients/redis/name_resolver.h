// Resolves a host name within a deadline.
//
// getaddrinfo() cannot be interrupted, so each lookup runs on a detached thread that may outlive the deadline. The
// number of these threads per process is limited; further lookups fail immediately. Numeric addresses need no thread.
// Thread-safety: may be called from any thread.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <string>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::redis {

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t size = 0;
};

// Errors: unavailable (unknown name, or too many pending lookups), timeout.
Result<std::vector<SocketAddress>> resolve(const std::string& host, uint16_t port, Deadline deadline);

}  // namespace ragfs::redis
