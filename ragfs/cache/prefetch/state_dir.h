// StateDir: the local directory that holds the list of hot keys of one cache namespace.
//
// The hot keys are the most frequently read entries, which the next run can prefetch (prefetch/hot_keys_file.h).
// The directory is created with mode 0700. It must be outside all directories that RAGFS serves, because clients could
// otherwise modify it.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/error.h"

namespace ragfs {

class StateDir {
 public:
  // An empty `path` means that there is no state directory. `files` must outlive this object. Creates nothing.
  explicit StateDir(std::string path, PosixFiles& files = PosixFiles::system());

  // Returns $XDG_STATE_HOME/ragfs/<name>, else ~/.local/state/ragfs/<name>, else "".
  static std::string default_path(std::string_view name);

  // Checks that the state directory is outside the directories in `served`, which clients of RAGFS can modify. Symbolic
  // links are resolved first. Errors: config if the state directory is one of those directories, or is inside one.
  Result<void> check_outside(const std::vector<std::string>& served) const;

  bool configured() const { return !path_.empty(); }
  const std::string& path() const { return path_; }
  // Creates the state directory and its parents if they are missing.
  // Errors: config if no path is configured; system errors.
  Result<void> make() const;
  // Opens the state directory. Errors: not_found; system errors.
  Result<OwnedFd> open() const;
  PosixFiles& files() const { return files_; }

 private:
  std::string path_;
  PosixFiles& files_;
};

}  // namespace ragfs
