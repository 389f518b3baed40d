// Recognizes file systems that change without an inotify event, and whose other writers cannot see our locks.
//
// Thread safety: no state.
#pragma once

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>
#include <cstdint>

namespace ragfs {

// True if `fd` is on a network or FUSE file system, or in /proc or /sys.
inline bool is_on_remote_file_system(int fd) {
  // The last three are Lustre, GPFS and GFS2, which <linux/magic.h> lacks.
  constexpr std::array<uint32_t, 13> kTypes = {NFS_SUPER_MAGIC,  CIFS_SUPER_MAGIC, SMB2_SUPER_MAGIC, CEPH_SUPER_MAGIC,
                                               FUSE_SUPER_MAGIC, V9FS_MAGIC,       AFS_FS_MAGIC,     OCFS2_SUPER_MAGIC,
                                               PROC_SUPER_MAGIC, SYSFS_MAGIC,      0x0bd00bd0,       0x47504653,
                                               0x01161970};
  struct statfs status = {};
  return ::fstatfs(fd, &status) == 0 && std::ranges::count(kTypes, static_cast<uint32_t>(status.f_type)) > 0;
}

}  // namespace ragfs
