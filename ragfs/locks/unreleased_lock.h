// The error of a release that has left its lock file behind, and its place in the result of a mutation.
//
// Such a file blocks other writers until it expires, so the caller must learn of it even if its change has succeeded.
// Thread-safety: pure functions.
#pragma once

#include <cerrno>
#include <utility>

#include "ragfs/error.h"
#include "ragfs/file_system.h"

namespace ragfs {

// The code of such an error is permission_denied or internal.
inline bool is_unreleased_lock(const Error& error) {
  return error.sys_errno == ENOLCK && (error.code == ErrorCode::permission_denied || error.code == ErrorCode::internal);
}

// Adds the outcome of the release of a mutation's locks to `result`, the outcome of the mutation.
template <typename R>
R with_release(R result, Result<void> released) {
  if (released) return result;
  Error& error = released.error();
  // Callers may take a missing path for a success, as `rm -f` does, so the lock's error replaces that one.
  if (!result.has_value() && !is_absence(result.error().code)) {
    result.error().message += "; " + error.message;
    return result;
  }
  error.flags = flags_of(result);
  error.effect = result.has_value() ? Effect::complete : result.error().effect;
  return std::unexpected(std::move(error));
}

}  // namespace ragfs
