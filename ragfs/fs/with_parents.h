// Runs mutations that create the missing ancestors of their paths.
//
// The parent usually exists, so it is created only after a first attempt has failed.
// Thread safety: that of the file system.
#pragma once

#include <span>
#include <utility>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

// Whether a mutation may succeed once its parent exists.
template <typename R>
bool lacks_parent(const R& result) {
  return !result.has_value() && result.error().code == ErrorCode::not_found && result.error().effect == Effect::none;
}

// Call this after lacks_parent(). It bypasses the cache, which may show a parent that another program has removed.
FlaggedResult<void> create_missing_parents(FileSystem& fs, const Context& ctx, PathView path);

// Runs `operation`, which creates `path`. If a parent is missing, creates it and runs `operation` again.
template <typename Operation>
auto with_parents(FileSystem& fs, const Context& ctx, PathView path, const Operation& operation)
    -> decltype(operation()) {
  auto result = operation();
  if (!lacks_parent(result)) return result;
  FlaggedResult<void> created = create_missing_parents(fs, ctx, path);
  if (!created) return std::unexpected(std::move(created.error()));
  return operation();
}

// The same for FileSystem::write_many(). Only the items that have lacked a parent are written again.
std::vector<Result<WriteResult>> write_many_with_parents(FileSystem& fs, const Context& ctx,
                                                         std::span<const WriteItem> items);

}  // namespace ragfs
