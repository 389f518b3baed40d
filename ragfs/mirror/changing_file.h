// Reads a file that changes too often for all its parts to be read from one version.
//
// Thread safety: no shared state.
#pragma once

#include <cstdint>

#include "ragfs/file_system.h"

namespace ragfs {

// Returns one state of the file, or the first `size_bytes` of one. For a file that only grows, that is an earlier
// state. The result borrows `ctx` and `files`, and fails with io if those bytes change. Errors: those of read().
Result<DataSource> open_changing_file(const Context& ctx, FileSystem& files, PathView path, uint64_t size_bytes);

}  // namespace ragfs
