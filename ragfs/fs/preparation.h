// Errors of the writes that only prepare a mutation, such as those of lock files, parent directories and records.
// Thread safety: pure functions.
#pragma once

#include <utility>

#include "ragfs/error.h"

namespace ragfs {

// Returns the error of a preparing write as that of the caller's mutation, which has not begun.
inline Error preparation_error(Error error) {
  error.effect = Effect::none;
  error.flags.may_apply_late = false;
  if (error.code == ErrorCode::cache_not_updated) error.code = ErrorCode::unavailable;
  return error;
}

// The same for a result. A success is unchanged.
template <typename R>
R as_preparation(R result) {
  if (!result.has_value()) result.error() = preparation_error(std::move(result.error()));
  return result;
}

}  // namespace ragfs
