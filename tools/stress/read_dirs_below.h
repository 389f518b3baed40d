// Emulates FileSystem::read_dirs_below() with read_dir(), so that any backend can stand in for a remote one.
//
// Thread safety: no shared state.
#pragma once

#include <deque>
#include <utility>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

// Lists breadth first, and counts ten directories as one request.
inline FlaggedResult<std::vector<DirectoryListing>> emulate_read_dirs_below(const Context& ctx, FileSystem& fs,
                                                                            PathView root, size_t max_requests) {
  constexpr size_t kDirectoriesPerRequest = 10;
  std::vector<DirectoryListing> found;
  ResultFlags flags;
  std::deque<Path> next = {Path(root)};
  for (size_t remaining = max_requests * kDirectoriesPerRequest; remaining > 0 && !next.empty(); --remaining) {
    const Path dir = std::move(next.front());
    next.pop_front();
    FlaggedResult<std::vector<FileInfo>> entries = fs.read_dir(ctx, dir);
    flags |= flags_of(entries);
    if (!entries && dir == root) return std::unexpected(std::move(entries.error()));
    if (!entries) continue;
    for (const FileInfo& entry : *entries) {
      Result<Path> child = Path::join(dir, entry.name);
      if (entry.is_dir() && child) next.push_back(*std::move(child));
    }
    found.push_back({dir, *std::move(entries)});
  }
  FlaggedResult<std::vector<DirectoryListing>> result = std::move(found);
  add_flags(result, flags);
  return result;
}

}  // namespace ragfs
