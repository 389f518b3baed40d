// Scratch: what runs of the harness need on their way, and leave nothing of.
//
// ScratchDirectory is in memory where there is room: nothing here is about power cuts. A run that is killed leaves its
// directory to the next one, which removes it; a lock on it tells the two apart.
// Thread-safety: free functions; an object belongs to whoever made it.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::stress {

class ScratchDirectory {
  struct Made {};  // only make() has one

 public:
  // Errors: io.
  static Result<std::shared_ptr<ScratchDirectory>> make();
  ScratchDirectory(Made /*by*/, std::string path, int lock) : path_(std::move(path)), lock_(lock) {}
  ~ScratchDirectory();
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  const std::string& path() const { return path_; }

 private:
  const std::string path_;
  const int lock_;
};

// Does nothing until then. Of a thread that takes turns: lets others go on.
void rest(Deadline until);

}  // namespace ragfs::stress
