// Reads files that hold credentials: tokens, passwords and keys.
//
// Errors never contain the file's contents.
// Thread-safety: no shared state.
#pragma once

#include <cstddef>
#include <string>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr size_t kMaxSecretFileBytes = size_t{1} << 20;

// Returns the contents without a leading UTF-8 byte order mark. `file` may be a pipe.
// Errors: config, if the file cannot be read or exceeds kMaxSecretFileBytes.
Result<std::string> read_secret_file(const std::string& file);

}  // namespace ragfs
