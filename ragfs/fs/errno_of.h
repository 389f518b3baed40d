// Converts an Error to the errno that an application receives, from the FUSE mount or from the fsspec file system.
// Thread safety: a pure function.
#pragma once

#include <cerrno>

#include "ragfs/error.h"

namespace ragfs {

// Returns the errno for `error`. A failure of the storage, such as a timeout, becomes EIO. It never becomes an errno
// like ENOENT, which the application would take for a fact about the path.
inline int errno_of(const Error& error) {
  switch (error.code) {
    case ErrorCode::not_found: return ENOENT;
    case ErrorCode::already_exists: return EEXIST;
    case ErrorCode::permission_denied:
    case ErrorCode::mount_point_not_found: return EACCES;
    case ErrorCode::not_a_directory: return ENOTDIR;
    case ErrorCode::is_a_directory: return EISDIR;
    case ErrorCode::directory_not_empty: return ENOTEMPTY;
    case ErrorCode::invalid_path:
    case ErrorCode::invalid_operation: return error.sys_errno != 0 ? error.sys_errno : EINVAL;
    case ErrorCode::would_block:
    case ErrorCode::lock_conflict: return EBUSY;
    case ErrorCode::too_large: return EFBIG;
    case ErrorCode::full: return ENOSPC;
    case ErrorCode::read_only: return EROFS;
    case ErrorCode::stale_handle: return ESTALE;
    case ErrorCode::not_supported: return EOPNOTSUPP;
    default: return EIO;
  }
}

}  // namespace ragfs
