// KeptFiles: small files in one directory, each of them whole or not there, whenever a process is killed.
//
// For: what must outlast the processes of a stress run (restarts.h). Nothing is synced: a killed process loses no
// writes. Not for: power cuts, or names that a directory does not take as they are. Thread-safety: all methods may be
// called from any thread of one process at a time.
#pragma once

#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::stress {

class KeptFiles {
 public:
  // `dir` is made with its parents. What a killed writer left half written is taken away.
  explicit KeptFiles(std::string dir);

  // Replaces the file. Errors: those of the system.
  Result<void> write(std::string_view name, std::initializer_list<std::string_view> parts) const;
  // Nothing when it is not there.
  Result<std::optional<std::string>> read(std::string_view name) const;
  // False when it was not there.
  bool remove(std::string_view name) const;
  std::vector<std::string> names() const;  // sorted

 private:
  std::string at(std::string_view name) const { return dir_ + "/" + std::string(name); }
  const std::string dir_;
};

}  // namespace ragfs::stress
