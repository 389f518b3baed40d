// AtomicFileStore: a directory of small files that are replaced atomically, even if the process is killed.
//
// It holds data that must survive between the processes of a restart test (restarts.h). Files are not synced, so they
// do not survive a power failure. Names must be valid file names and must not begin with a dot.
// Thread safety: all methods may be called from any thread, but from only one process at a time.
#pragma once

#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::stress {

class AtomicFileStore {
 public:
  // Creates `dir` and its parents, and removes temporary files that a killed process left.
  explicit AtomicFileStore(std::string dir);

  // Replaces the file with the concatenation of `parts`. Errors: those of the system calls.
  Result<void> write(std::string_view name, std::initializer_list<std::string_view> parts) const;
  // Returns nullopt if the file does not exist.
  Result<std::optional<std::string>> read(std::string_view name) const;
  // Returns true if the file was removed.
  bool remove(std::string_view name) const;
  std::vector<std::string> names() const;  // sorted

 private:
  std::string path_of(std::string_view name) const { return dir_ + "/" + std::string(name); }
  const std::string dir_;
};

}  // namespace ragfs::stress
