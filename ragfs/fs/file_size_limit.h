// Checks a file's size against FileSystemTraits::max_file_bytes. Code that knows the size in advance calls this before
// it reads the content, and so gives the same error as the backend, but at once.
//
// Thread safety: no shared state.
#pragma once

#include <fmt/format.h>

#include <cstdint>

#include "ragfs/error.h"
#include "ragfs/traits.h"

namespace ragfs {

// Errors: invalid_operation, with the message of OpenViking's own module.
inline Result<void> check_file_size(const FileSystemTraits& traits, uint64_t bytes) {
  if (!traits.max_file_bytes || bytes <= *traits.max_file_bytes) return {};
  return fail(ErrorCode::invalid_operation, fmt::format("file size exceeds maximum limit of {}MB (got {} bytes)",
                                                        *traits.max_file_bytes >> 20, bytes));
}

}  // namespace ragfs
