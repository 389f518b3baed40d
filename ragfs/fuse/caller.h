// Tells whether the thread that waits for a request has been killed.
//
// The kernel cannot end such a thread before it has our reply. It sends INTERRUPT, but for every signal, and a timer
// must not make close() fail. It sends nothing for the files that a killed process closes.
// Thread safety: the function has no state.
#pragma once

#include <sys/types.h>

#include <optional>

namespace ragfs::fuse {

// Returns nothing if /proc does not show `thread`, as for a thread of an outer PID namespace.
std::optional<bool> is_killed(pid_t thread);

}  // namespace ragfs::fuse
