// Ends the TCP handshakes of a listening socket, so that closing the socket resets no connection.
//
// A client sends its request as soon as the kernel has replied to its SYN, which is before the server calls accept().
// Closing the listening socket resets all such connections, and their clients cannot know whether their requests were
// executed. A client whose connect() is refused knows that nothing was executed.
// Thread-safety: no state. Another thread may accept connections from the socket meanwhile.
#pragma once

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::server {

// Makes the kernel refuse new connections to `listener`, and waits until the handshakes that have begun are complete.
// Afterwards, the listen backlog no longer grows, so the caller can empty it and close the socket.
// Errors: timeout if a client has not completed its handshake at `deadline`; unavailable if the kernel does not allow a
// step, as Linux before 5.7 does for a normal user. The socket can be used and closed in either case.
Result<void> finish_handshakes(int listener, Deadline deadline);

}  // namespace ragfs::server
