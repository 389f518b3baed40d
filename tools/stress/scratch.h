// ScratchDirectory, a temporary directory that its destructor removes.
//
// The directory is in /dev/shm if that has enough space. Its owner holds a file lock on it. A later process removes any
// directory that is no longer locked, which cleans up after killed processes.
// Thread safety: all functions may be called from any thread.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::stress {

class ScratchDirectory {
  struct PrivateTag {};  // restricts the constructor to make()

 public:
  // Errors: io.
  static Result<std::shared_ptr<ScratchDirectory>> make();
  ScratchDirectory(PrivateTag /*tag*/, std::string path, int lock) : path_(std::move(path)), lock_fd_(lock) {}
  ~ScratchDirectory();
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  const std::string& path() const { return path_; }

 private:
  const std::string path_;
  const int lock_fd_;
};

}  // namespace ragfs::stress
