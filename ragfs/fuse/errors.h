// Converts an Error to the errno that an application receives.
// Thread safety: pure functions.
#pragma once

#include <cerrno>

#include "ragfs/error.h"

namespace ragfs::fuse {

// Returns an error for a request that POSIX or a rule of the mount forbids. The application receives exactly
// `error_number` as its errno.
inline std::unexpected<Error> refuse(int error_number) { return fail(ErrorCode::invalid_operation, "", error_number); }

template <typename T>
bool failed_with(const Result<T>& result, ErrorCode code) {
  return !result && result.error().code == code;
}

template <typename T>
bool is_missing(const Result<T>& result) {
  return !result && is_absence(result.error().code);
}

// Whether a conditional write has failed because the file was missing, had another version, or already existed.
template <typename T>
bool has_lost_race(const Result<T>& result) {
  return is_missing(result) || failed_with(result, ErrorCode::stale_handle) ||
         failed_with(result, ErrorCode::already_exists);
}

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

}  // namespace ragfs::fuse
