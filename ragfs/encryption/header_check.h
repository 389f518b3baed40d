// Detects, without a key, that a file of an encrypted mount has lost its encryption header.
// Thread safety: no shared state.
#pragma once

#include <span>
#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

// `stored` is the whole stored file, or at least its first 512 bytes. Errors: invalid_data, which names `path`.
Result<void> check_header(PathView path, std::string_view stored);

// Call it before a copy of the stored bytes, which would duplicate a damaged file and could replace an intact one.
// A source that is no readable file passes, because the copy reports it. Errors: as check_header(); those of `storage`.
Result<void> check_copy_source(FileSystem& storage, const Context& ctx, PathView from);
// Whether check_copy_source() fails for any of `items`.
bool has_bad_copy_source(FileSystem& storage, const Context& ctx, std::span<const CopyItem> items);

}  // namespace ragfs
