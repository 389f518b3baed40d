// Tells whether another process has exited, from a PID that it has stored.
// Thread safety: the functions may be called from any thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>

namespace ragfs {

// Names this boot of the kernel. Empty if it is unknown.
std::string boot_id();

// Names the boot and the PID namespace within which this process's PIDs are meaningful. Empty if they are unknown.
std::string pid_scope();

// `pid` must be positive and from the same pid_scope(). Returns false if the PID has been reused.
bool has_exited(pid_t pid);

// The start of a process in clock ticks since the boot, or 0 if it is unknown. It tells the users of one PID apart.
// `process` is a PID or "self".
uint64_t start_time_of(const std::string& process);

}  // namespace ragfs
