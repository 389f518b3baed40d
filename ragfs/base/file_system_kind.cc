#include "ragfs/base/file_system_kind.h"

#include <linux/magic.h>

#include "ragfs/base/file_io.h"

namespace ragfs {
namespace {

// <linux/magic.h> lacks these.
constexpr uint32_t kZfsMagic = 0x2fc12fc1;
constexpr uint32_t kBcachefsMagic = 0xca451a4e;

uint32_t magic_number_of(PosixFiles& files, int fd) {
  struct statfs status = {};
  if (retry_interrupted([&] { return files.fstatfs(fd, &status); }) < 0) return 0;
  return static_cast<uint32_t>(status.f_type);
}

FileSystemKind kind_of_magic_number(uint32_t magic) {
  switch (magic) {
    case EXT4_SUPER_MAGIC:
    case XFS_SUPER_MAGIC:
    case BTRFS_SUPER_MAGIC:
    case F2FS_SUPER_MAGIC:
    case kZfsMagic:
    case kBcachefsMagic:
    case TMPFS_MAGIC:
    case RAMFS_MAGIC:
    case OVERLAYFS_SUPER_MAGIC:
    case SQUASHFS_MAGIC:
    case EROFS_SUPER_MAGIC_V1: return FileSystemKind::local;
    case NFS_SUPER_MAGIC: return FileSystemKind::nfs;
    case CIFS_SUPER_MAGIC:
    case SMB2_SUPER_MAGIC: return FileSystemKind::smb;
    default: return FileSystemKind::other;
  }
}

}  // namespace

FileSystemKind file_system_kind(PosixFiles& files, int fd) { return kind_of_magic_number(magic_number_of(files, fd)); }

bool has_reliable_syncfs(PosixFiles& files, int fd) {
  const uint32_t magic = magic_number_of(files, fd);
  // Some releases of OpenZFS return early, and the upper layer of an overlay may be ZFS.
  if (magic == kZfsMagic || magic == OVERLAYFS_SUPER_MAGIC) return false;
  return kind_of_magic_number(magic) == FileSystemKind::local;
}

}  // namespace ragfs
