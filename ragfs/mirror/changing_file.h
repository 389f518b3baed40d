// Reads a file that changes too often for all its parts to be read from one version.
//
// Thread safety: no shared state.
#pragma once

#include <cstdint>

#include "ragfs/file_system.h"

namespace ragfs {

// Returns contents that the file had at a single moment: either the whole file, or its first `size_bytes`. If the file
// only grows, such a prefix equals an earlier version of the file. The result borrows `ctx` and `files`, and reading
// from it fails with `io` if the bytes of the prefix change. Errors: those of read().
Result<DataSource> open_changing_file(const Context& ctx, FileSystem& files, PathView path, uint64_t size_bytes);

}  // namespace ragfs
