// Recognizes file systems that can change without this kernel knowing, so that neither locks nor inotify are reliable.
//
// Thread safety: no state.
#pragma once

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>
#include <cstdint>

namespace ragfs {

// True if `fd` is on a network or FUSE file system.
inline bool is_on_remote_file_system(int fd) {
  // The last three are Lustre, GPFS and GFS2, which <linux/magic.h> lacks.
  constexpr std::array<uint32_t, 11> kTypes = {NFS_SUPER_MAGIC,  CIFS_SUPER_MAGIC, SMB2_SUPER_MAGIC, CEPH_SUPER_MAGIC,
                                               FUSE_SUPER_MAGIC, V9FS_MAGIC,       AFS_FS_MAGIC,     OCFS2_SUPER_MAGIC,
                                               0x0bd00bd0,       0x47504653,       0x01161970};
  struct statfs status = {};
  return ::fstatfs(fd, &status) == 0 && std::ranges::count(kTypes, static_cast<uint32_t>(status.f_type)) > 0;
}

}  // namespace ragfs
