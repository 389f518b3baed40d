// Makes the kernel ask the server of a non-local file system, instead of using the names and attributes that it caches
// for up to a minute. On a local file system, these functions make no system call.
// Thread-safety: the functions have no state.
#pragma once

#include "ragfs/backends/local/local_paths.h"

namespace ragfs {

// After this call, a lookup of `entry` finds a file that another host has created or replaced.
void revalidate_name(PosixFiles& files, const NamedEntry& entry);

// After this call, stat() of `name` in the directory `fd` is current. An empty `name` means `fd` itself.
// Returns 0 or a negated errno.
int revalidate_attributes(PosixFiles& files, FileSystemKind kind, int fd, const char* name = "");

// The daemon of a FUSE file system may have a cache of its own, which only open() bypasses. sshfs has one.
void revalidate_in_daemon(PosixFiles& files, const NamedEntry& entry);

}  // namespace ragfs
