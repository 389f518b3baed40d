// Asks the kernel which local user owns a TCP socket; see sock_diag(7). A server without tokens identifies its clients
// in this way.
//
// Thread-safety: no shared state. The calls do not block. own_users() reads the environment.
#pragma once

#include <sys/types.h>

#include <vector>

#include "ragfs/error.h"

namespace ragfs::server {

// Returns the user who owns the client's end of the loopback connection `socket`.
// Errors: not_found if the client has closed its socket; those of the system calls.
Result<uid_t> peer_user(int socket);

// Checks that the kernel can answer peer_user() for the clients of `listener`, and can tell this process's user from
// all others. Errors: not_supported; those of the system calls.
Result<void> check_peer_users(int listener);

// Returns the users whom a server without tokens answers: root, its own user, and the one who has started it with sudo.
std::vector<uid_t> own_users();

}  // namespace ragfs::server
