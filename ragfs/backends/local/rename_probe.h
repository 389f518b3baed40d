// RenameProbe: finds out whether a rename may replace a file that some program has open.
//
// An SMB server refuses such a rename. Linux then deletes the target, tries again, and fails again, so the file is
// lost. Other file systems inherit this if they are built on SMB or Windows.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/temp_files.h"

namespace ragfs {

class RenameProbe {
 public:
  // The arguments must outlive the object.
  RenameProbe(PosixFiles& files, TempNames& names) : files_(files), names_(names) {}

  // For FileSystemKind::other, tries it with two temporary files beside `entry`, and remembers a success.
  // Errors, which name `path`: full, io.
  Result<bool> may_replace(PathView path, const NamedEntry& entry);

 private:
  // Returns 0 or a negated errno.
  int try_replacing_open_file(int dir_fd);

  PosixFiles& files_;
  TempNames& names_;
  std::atomic<dev_t> proven_device_{0};
};

}  // namespace ragfs
