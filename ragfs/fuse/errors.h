// Creates and classifies the errors of the mount. errno_of() gives the errno that an application receives.
// Thread safety: pure functions.
#pragma once

#include <cerrno>

#include "ragfs/error.h"
#include "ragfs/fs/errno_of.h"
#include "ragfs/locks/unreleased_lock.h"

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

// Whether a mutation has been applied, and only the removal of its lock file has failed. The mount then proceeds as
// after a success, but gives the error to the application.
template <typename T>
bool only_left_its_lock(const Result<T>& result) {
  return !result && result.error().effect == Effect::complete && is_unreleased_lock(result.error());
}

// Whether an upload that has failed with `code` conflicts with the present state of the path, so that no retry can
// help.
inline bool is_conflict(ErrorCode code) {
  return code == ErrorCode::stale_handle || is_absence(code) || code == ErrorCode::already_exists ||
         code == ErrorCode::is_a_directory || code == ErrorCode::invalid_path;
}

// Whether a conditional write has failed because the file was missing, had another version, or already existed.
template <typename T>
bool has_lost_race(const Result<T>& result) {
  return is_missing(result) || failed_with(result, ErrorCode::stale_handle) ||
         failed_with(result, ErrorCode::already_exists);
}

}  // namespace ragfs::fuse
