// Removes and replaces files that a program may have open on a non-local file system.
//
// NFS and libfuse give such a file a hidden name until its last close, which is called a silly rename. SMB keeps its
// name occupied instead, so these functions do the silly rename themselves. An int result is 0 or a negated errno.
// Thread-safety: the functions have no state.
#pragma once

#include <functional>
#include <string_view>

#include "ragfs/base/file_system_kind.h"

namespace ragfs {

// Returns whether `name` has the form of such a hidden name.
bool is_silly_rename(std::string_view name);

// Like unlink(2), but the name is free afterwards on every kind of file system.
int unlink_file(PosixFiles& files, FileSystemKind kind, int dir_fd, const char* name);

// Replaces a file where rename(2) could destroy it (rename_probe.h). Moves `name` aside, calls `rename`, and removes
// the old file, or restores it after a failure. `name` is missing for a moment.
int replace_in_steps(PosixFiles& files, int dir_fd, const char* name, const std::function<int()>& rename);

}  // namespace ragfs
