// The rules of localfs for the modes, owners, attributes and times of the files that it changes.
// Thread-safety: the functions have no state.
#pragma once

#include "ragfs/backends/local/local_paths.h"

namespace ragfs {

// Returns the permission bits of `mode` without set-user-ID and, if the group may execute, without set-group-ID. The
// kernel clears these bits when an unprivileged user writes to a file, but not when root does. If they were kept, a
// client of a server that runs as root could replace the code of a privileged program.
mode_t mode_after_write(mode_t mode);

// Gives the empty file `temp_fd` the owner, group, mode, ACL and extended attributes of the existing `target`.
// Times and link counts are not copied.
// `temp_fd` must have mode 0600; at no step can more users open it than can open the target.
// Returns 0 or a negated errno; -EOPNOTSUPP if their inode flags (chattr) or quota projects differ. After that error,
// a write rewrites the target in place instead of replacing it (allows_rewrite() in file_replacer.cc).
int copy_metadata(PosixFiles& files, const Target& target, int temp_fd);

// Sets the modification time so that the file's version changes. Returns 0 or a negated errno.
int set_mtime(PosixFiles& files, int fd);
// The same after a write. If the file system cannot set times, the time of the write stays.
int update_mtime(PosixFiles& files, int fd);
// The same for a write that replaces the state `before`. A non-local file system may store only whole seconds, and no
// ctime or inode number. The time then runs ahead of the clock, by a minute at most, if the version needs that.
int advance_mtime(PosixFiles& files, FileSystemKind kind, int fd, const struct stat& before);

// Errors: permission_denied if `mode` would lock this process out of the root, or out of a tenant's directory.
Result<void> check_directory_mode(const Context& ctx, PathView path, uint32_t mode, bool is_root);

}  // namespace ragfs
