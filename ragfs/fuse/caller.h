// What /proc tells about the thread that has made a request. It does not show the threads of an outer PID namespace.
//
// That thread may be closing files in execve(), with locks that some files of /proc need. These functions avoid them.
// Thread safety: the functions have no state.
#pragma once

#include <sys/types.h>

#include <cstdint>

namespace ragfs::fuse {

inline constexpr pid_t kUnknownProcess = 0;

// False if /proc belongs to another PID namespace than the IDs in the requests.
bool proc_shows_callers();

// The kernel cannot end a killed thread before it has our reply. It sends INTERRUPT, but for every signal, and a timer
// must not make close() fail. It sends nothing for the files that a killed process closes.
enum class FatalSignal : uint8_t { none, pending, unknown };
FatalSignal fatal_signal_of(pid_t thread);

struct Process {
  pid_t id = kUnknownProcess;
  bool is_exiting = false;  // the kernel is closing its files, and discards the errors
};
Process process_of(pid_t thread);

// Whether one of the first 256 descriptors of `thread` can write the file.
bool has_writable_descriptor(pid_t thread, dev_t device, uint64_t inode_number);

}  // namespace ragfs::fuse
