#include "ragfs/backends/local/rename_probe.h"

namespace ragfs {

bool RenameProbe::may_replace(const NamedEntry& entry) {
  // A probe would prove nothing on SMB, because the result depends on the host that has the file open.
  if (entry.file_system != FileSystemKind::other) return entry.file_system != FileSystemKind::smb;
  struct stat directory = {};
  if (stat_fd(files_, entry.dir_fd, directory) < 0) return false;
  if (directory.st_dev == proven_device_) return true;
  if (!try_replacing_open_file(entry.dir_fd)) return false;
  proven_device_ = directory.st_dev;
  return true;
}

bool RenameProbe::try_replacing_open_file(int dir_fd) {
  const TempFile target(files_, names_, dir_fd, kNewFileMode);
  TempFile source(files_, names_, dir_fd, kNewFileMode);
  if (target.fd() < 0 || source.fd() < 0 || source.close() < 0) return false;
  return source.try_rename(target.name().c_str(), /*exclusive=*/false) == 0;
}

}  // namespace ragfs
