// Determines how much memory this process may use, for choosing a default cache size at startup.
//
// Thread safety: no shared state.
#pragma once

#include <cstdint>
#include <string>

namespace ragfs {

// Returns the minimum of the machine's physical memory and the limits of the process's cgroup and its ancestors (cgroup
// v1 and v2). This is a limit, not the free memory. Returns UINT64_MAX if none can be read. Only tests pass arguments.
uint64_t memory_limit_bytes(const std::string& proc = "/proc", const std::string& cgroups = "/sys/fs/cgroup");

}  // namespace ragfs
