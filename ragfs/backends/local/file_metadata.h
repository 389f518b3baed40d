// Copies a file's metadata to the temporary file that will replace it. Times and link counts are not copied.
// Thread-safety: the functions have no state.
#pragma once

#include "ragfs/backends/local/local_paths.h"

namespace ragfs {

// Returns the permission bits that a file keeps when an unprivileged user writes to it. The kernel lets root keep
// set-user-ID and set-group-ID, which would allow a client of a root server to plant a privileged program.
mode_t mode_after_write(mode_t mode);

// Gives the empty file `temp_fd` the owner, group, mode, ACL and extended attributes of the existing `target`.
// `temp_fd` must have mode 0600; at no step can more users open it than can open the target.
// Returns 0 or a negated errno; -EOPNOTSUPP if their inode flags (chattr) or quota projects differ.
int copy_metadata(PosixFiles& files, const Target& target, int temp_fd);

}  // namespace ragfs
