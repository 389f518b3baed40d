// Functions that read from /proc about the thread that has made a FUSE request. They learn nothing about a thread of an
// outer PID namespace, because /proc does not show it.
//
// The thread may be closing files inside execve(), where it holds kernel locks while it waits for our reply. Reading
// some files of /proc needs the same locks and would deadlock, so these functions do not read those files.
// Thread safety: the functions have no state.
#pragma once

#include <sys/types.h>

#include <cstdint>

namespace ragfs::fuse {

inline constexpr pid_t kUnknownProcess = 0;

// Whether the thread IDs in FUSE requests can be looked up in /proc. False if /proc belongs to another PID namespace.
bool proc_shows_callers();

// fatal_signal_of() tells whether `thread` has been killed. The kernel cannot end a killed thread before it has our
// reply, so a long request must notice the kill. The kernel's INTERRUPT request cannot be used for that, for two
// reasons. It is also sent for harmless signals, such as a timer's, which must not make close() fail. And it is not
// sent while a killed process closes its files.
enum class FatalSignal : uint8_t { none, pending, unknown };
FatalSignal fatal_signal_of(pid_t thread);

struct Process {
  pid_t id = kUnknownProcess;
  bool is_exiting = false;  // the kernel is closing the files of the process, and discards the errors of those closes
};
Process process_of(pid_t thread);

// Whether `thread` has the file with this device and inode number open for writing. Examines only its first 256
// descriptors.
bool has_writable_descriptor(pid_t thread, dev_t device, uint64_t inode_number);

}  // namespace ragfs::fuse
