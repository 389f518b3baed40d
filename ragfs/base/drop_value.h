// drop_value(): converts a Result<T> to a Result<void>, for callers that need only success or the error.
// Thread safety: a pure function.
#pragma once

#include "ragfs/error.h"

namespace ragfs {

template <typename T>
Result<void> drop_value(const Result<T>& result) {
  if (!result) return std::unexpected(result.error());
  return {};
}

}  // namespace ragfs
