// Unix sockets and the messages of the control socket (control_socket.h).
//
// A connection carries one request and one reply, each a JSON object on one line:
//   request  {"operation": NAME, "arguments": {...}, "timeout_ms": N}   (admin.h; `timeout_ms` is optional)
//   reply    {"result": {...}} or {"kind": KIND, "error": TEXT}
// All descriptors are non-blocking and close on exec. A path may be longer than sockaddr_un allows, if /proc is
// mounted. Thread-safety: the functions have no state.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/json/json.h"

namespace ragfs {

// Creates the socket file `path` with mode 0600, and listens on it. Errors: those of the system calls.
Result<OwnedFd> listen_at(const std::string& path);

// Does not wait, even if the listening process is stopped. Errors: those of connect(2). `sys_errno` is ECONNREFUSED or
// ENOENT if no process listens, and EAGAIN if the listener's backlog is full.
Result<OwnedFd> connect_to(const std::string& path);

// Returns the effective user ID that the other process had when it connected or began to listen.
std::optional<uid_t> peer_user(int fd);

// Errors: timeout; network if the peer has closed the connection.
Result<void> send_message(int fd, const Json& message, Deadline deadline);
// Errors: as send_message(); serialization if the line is longer than `max_bytes` or is not a JSON object.
Result<Json> receive_message(int fd, size_t max_bytes, Deadline deadline);

}  // namespace ragfs
