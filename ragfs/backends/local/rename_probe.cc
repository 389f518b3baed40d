#include "ragfs/backends/local/rename_probe.h"

namespace ragfs {
namespace {

// Such an error says nothing about renames, and a rewrite in place would probably meet it too.
bool is_passing_failure(int result) {
  return result == -ENOSPC || result == -EDQUOT || result == -EIO || result == -EMFILE || result == -ENFILE ||
         result == -ENOMEM || result == -ESTALE;
}

}  // namespace

Result<bool> RenameProbe::may_replace(PathView path, const NamedEntry& entry) {
  // A probe would prove nothing on SMB, because the result depends on the host that has the file open.
  if (entry.file_system != FileSystemKind::other) return entry.file_system != FileSystemKind::smb;
  struct stat directory = {};
  if (const int found = stat_fd(files_, entry.dir_fd, directory); found < 0) return fail_errno(found, path);
  if (directory.st_dev == proven_device_) return true;
  const int result = try_replacing_open_file(entry.dir_fd);
  if (is_passing_failure(result)) return fail_errno(result, path);
  if (result < 0) return false;
  proven_device_ = directory.st_dev;
  return true;
}

int RenameProbe::try_replacing_open_file(int dir_fd) {
  const TempFile target(files_, names_, dir_fd, kNewFileMode);
  TempFile source(files_, names_, dir_fd, kNewFileMode);
  if (target.fd() < 0) return target.fd();
  if (source.fd() < 0) return source.fd();
  if (const int closed = source.close(); closed < 0) return closed;
  return source.try_rename(target.name().c_str(), /*exclusive=*/false);
}

}  // namespace ragfs
