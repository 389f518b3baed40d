// drop_value(): converts a Result<T> to a Result<void>, for callers that need only success or the error.
// Thread safety: a pure function.
#pragma once

#include "ragfs/base/result_macros.h"
#include "ragfs/error.h"

namespace ragfs {

template <typename T>
Result<void> drop_value(const Result<T>& result) {
  RAGFS_RETURN_IF_ERROR(result);
  return {};
}

}  // namespace ragfs
