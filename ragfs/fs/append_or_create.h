// append_or_create(): appends to a file, and creates it if it is missing, like `>>` in a shell.
//
// Thread safety: as the file system.
#pragma once

#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

// If two writers race to create the file, the loser appends, so no data is lost. Errors: those of FileSystem::write().
inline Result<WriteResult> append_or_create(FileSystem& fs, const Context& ctx, PathView path, std::string_view data) {
  constexpr int kMaxCreateAttempts = 11;  // others may keep creating and removing the file
  for (int attempt = 0; attempt < kMaxCreateAttempts; ++attempt) {
    Result<WriteResult> appended = fs.write(ctx, path, data, 0, WriteFlag::append);
    if (appended || appended.error().code != ErrorCode::not_found) return appended;
    Result<WriteResult> created = fs.write(ctx, path, data, 0, WriteFlag::create_new);
    if (created || created.error().code != ErrorCode::already_exists) return created;
  }
  return fs.write(ctx, path, data, 0, WriteFlag::append);
}

}  // namespace ragfs
