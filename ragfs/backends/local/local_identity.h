// The identity of a local directory: what names its data, wherever it is mounted and whatever it is called.
//
// Not for: files. Thread-safety: functions without state.
#pragma once

#include <string>
#include <vector>

#include "ragfs/error.h"
#include "ragfs/base/posix_files.h"

namespace ragfs {

// `shown`: what an error names. Errors: those of the system.
Result<std::string> local_identity(PosixFiles& files, int directory_fd, const std::string& shown);

struct EnclosingDirectory {
  std::string identity;
  std::string path;  // empty if it encloses the directory only through another mount
};

// Returns the directories that contain `directory`: its ancestors, and the ancestors of every other place where this
// mount namespace shows it (bind mounts). Omits those that the process may not search.
std::vector<EnclosingDirectory> enclosing_directories(const std::string& directory,
                                                      PosixFiles& files = PosixFiles::system());

}  // namespace ragfs
