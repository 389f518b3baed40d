// Tells whether another process has exited, from a PID that it has stored.
// Thread safety: the functions may be called from any thread.
#pragma once

#include <sys/types.h>

#include <string>

namespace ragfs {

// Names the boot and the PID namespace within which this process's PIDs are meaningful. Empty if they are unknown.
std::string pid_scope();

// `pid` must be positive and from the same pid_scope(). Returns false if the PID has been reused.
bool has_exited(pid_t pid);

}  // namespace ragfs
