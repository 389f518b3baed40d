// Asks the kernel which local user owns a TCP socket; see sock_diag(7). A server without tokens identifies its clients
// in this way.
//
// Thread-safety: no shared state. The calls do not block.
#pragma once

#include <sys/types.h>

#include "ragfs/error.h"

namespace ragfs::server {

// Returns the user who owns the client's end of the loopback connection `socket`.
// Errors: not_found if the client has closed its socket; those of the system calls.
Result<uid_t> peer_user(int socket);

// Checks that the kernel can answer peer_user() for the clients of `listener`. Errors: those of the system calls.
Result<void> check_peer_users(int listener);

}  // namespace ragfs::server
