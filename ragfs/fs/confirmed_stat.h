// stat_confirming(): a stat for a mutation that gives up if it finds something unusual.
//
// The cache may not have noticed an outside change. If the mutation proceeds, its backend call finds the true state.
// Otherwise there is no such call, so the backend must confirm the answer.
// Thread safety: as the file system.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

enum class Unusual : uint8_t { absence, directory, anything_but_a_file };

// A stat for a caller that creates `path` if it is missing. That mutation finds the true state, so the absence needs no
// check, and may be as old as a listing.
inline Result<FileInfo> stat_before_creating(FileSystem& fs, const Context& ctx, PathView path) {
  if (fs.try_not_found(ctx, path, ReadCall::read_dir)) return fail_at(ErrorCode::not_found, path);
  return fs.stat(ctx, path);
}

inline Result<FileInfo> stat_confirming(Unusual unusual, FileSystem& fs, const Context& ctx, PathView path) {
  Context uncached = ctx;
  uncached.bypass.cache = true;
  const bool confirms_absence = unusual != Unusual::directory;
  const bool confirms_directory = unusual != Unusual::absence;
  // An ordinary stat may reach the backend, and a confirmation would then be a second request.
  std::optional<FileInfo> cached = fs.try_stat(ctx, path);
  if (cached && !(cached->is_dir() && confirms_directory)) return *std::move(cached);
  if (!confirms_absence && fs.try_not_found(ctx, path, ReadCall::read_dir)) return fail_at(ErrorCode::not_found, path);
  return fs.stat(uncached, path);
}

// A stat that chooses between the lock of a subtree and that of one path. The backend must confirm the weaker lock,
// because another program may have replaced a cached file by a directory.
inline Result<FileInfo> stat_for_lock(FileSystem& fs, const Context& ctx, PathView path) {
  std::optional<FileInfo> cached = fs.try_stat(ctx, path);
  if (cached && (cached->is_dir() || ctx.bypass.auto_pathlock)) return *std::move(cached);
  Context uncached = ctx;
  uncached.bypass.cache = true;
  return fs.stat(uncached, path);
}

}  // namespace ragfs
