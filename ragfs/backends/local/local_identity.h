// Computes the identity of a local directory: a string that is independent of the directory's name and mount point.
//
// Thread-safety: the functions have no state.
#pragma once

#include <string>
#include <vector>

#include "ragfs/base/posix_files.h"
#include "ragfs/error.h"

namespace ragfs {

// Returns "local:DEVICE:INODE:BIRTH_NS". The birth time distinguishes directories that reuse an inode number; it is 0
// if unavailable. `display_path` is used only in error messages. Errors: those of statx(2).
Result<std::string> local_identity(PosixFiles& files, int directory_fd, const std::string& display_path);

// Returns the identity that the same directory has in a process that cannot read birth times, because it lacks statx.
std::string identity_without_birth_time(const std::string& identity);

struct EnclosingDirectory {
  std::string identity;
  std::string path;  // empty if it encloses the directory only through another mount
};

// Returns the directories that contain `directory`: its ancestors, and the ancestors of every other place where this
// mount namespace shows it (bind mounts). Omits those that the process may not search.
std::vector<EnclosingDirectory> enclosing_directories(const std::string& directory,
                                                      PosixFiles& files = PosixFiles::system());

}  // namespace ragfs
