// The parts that the default methods of FileSystem and Backend have in common.
// Thread safety: that of the callbacks.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

struct DirectoryCalls {
  std::function<Result<FileInfo>(PathView)> stat;
  std::function<FlaggedResult<void>(PathView)> mkdir;
};

// Creates `dir` and its missing ancestors. Errors: those of `calls`; not_a_directory; not_found if an ancestor was
// removed concurrently during every attempt.
FlaggedResult<void> ensure_directories(PathView dir, const DirectoryCalls& calls);

// Errors: not_supported unless every acknowledged mutation is already on stable storage.
Result<void> check_always_synced(const FileSystemTraits& traits, PathView path);

// Runs a batch as single calls, in order.
template <typename T, typename Item, typename Call>
std::vector<Result<T>> one_by_one(std::span<const Item> items, const Call& call) {
  std::vector<Result<T>> results;
  results.reserve(items.size());
  for (const Item& item : items) results.push_back(call(item));
  return results;
}

}  // namespace ragfs
