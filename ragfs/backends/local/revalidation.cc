#include "ragfs/backends/local/revalidation.h"

namespace ragfs {

void revalidate_name(PosixFiles& files, const NamedEntry& entry) {
  switch (entry.file_system) {
    case FileSystemKind::nfs:
      // The client drops the cached names of a directory when it finds that the directory has changed.
      (void)revalidate_attributes(files, entry.file_system, entry.dir_fd);
      break;
    case FileSystemKind::smb:
      // The client looks up a missing name again only in order to create it. This call does that and then fails,
      // because a directory cannot have a hard link.
      (void)files.linkat(entry.dir_fd, ".", entry.dir_fd, entry.name.c_str());
      break;
    case FileSystemKind::local:
    case FileSystemKind::other: break;  // by default, FUSE does not cache missing names
  }
}

int revalidate_attributes(PosixFiles& files, FileSystemKind kind, int fd, const char* name) {
  if (kind == FileSystemKind::local) return 0;
  constexpr int kFlags = AT_STATX_FORCE_SYNC | AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW;
  struct statx status = {};
  return retry_interrupted([&] { return files.statx(fd, name, kFlags, STATX_BASIC_STATS, &status); });
}

void revalidate_in_daemon(PosixFiles& files, const NamedEntry& entry) {
  if (entry.file_system != FileSystemKind::other) return;
  struct stat status = {};
  if (files.fstatat(entry.dir_fd, entry.name.c_str(), &status, AT_SYMLINK_NOFOLLOW) < 0) return;
  if (S_ISREG(status.st_mode)) (void)open_entry(files, entry, O_RDONLY);
}

}  // namespace ragfs
